//! The start of the command, in a process group of its own.

use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use lockstead_client::Lease;
use nix::sys::signal::{SigSet, Signal as Maskable};
use rustix::process::{Pid, Signal, getpid, getppid, kill_process};

use super::args::{ExecArgs, ExecRunArgs};
use super::children::{Children, Started, this_program};
use super::lock::Lock;
use super::rewind::Bookmark;
use super::schedule::period_text;
use crate::output::{Exit, Failure};
use crate::system::{mark, platform};

/// Starts the process that becomes the command at SIGCONT. Until then the holder can learn its group, and the group can get
/// the terminal.
pub(super) async fn prepare(
    args: &ExecArgs,
    lock: &Lock,
    mask: SigSet,
    rewind: &[Bookmark],
    children: &Children,
) -> Result<Started, Failure> {
    let mut command = this_program("exec-run");
    command.args([getpid().as_raw_pid().to_string(), serde_json::to_string(&lock.lease()).unwrap_or_default()]);
    command.args(rewind.iter().copied().map(Bookmark::as_option));
    command.args(mask.iter().map(|signal| format!("--blocked={signal}"))).arg("--").args(&args.command);
    // The command does not get the lock token. CI jobs print their environment, and a command that takes another lock
    // would use the wrong token.
    command.env("LOCKSTEAD_NAME", &lock.name);
    match lock.fence {
        // The fencing token of an enclosing exec must not pass for that of this lock.
        0 => command.env_remove("LOCKSTEAD_FENCE"),
        fence => command.env("LOCKSTEAD_FENCE", fence.to_string()),
    };
    command.envs(lock.period.map(|period| ("LOCKSTEAD_PERIOD", period_text(period))));
    command.env(mark::VARIABLE, mark::for_job(lock.fence)).process_group(0);
    let (started, _) = children
        .spawn(&mut command)
        .map_err(|error| Failure::new(Exit::Internal, format!("the command can't be started: {error}")))?;
    children.until(|| (started.status().is_some() || started.stopped_by().is_some()).then_some(())).await;
    Ok(started)
}

/// The last step of the start: this process becomes the command. From now on Linux kills it if exec dies.
pub(crate) fn become_command(args: &ExecRunArgs) -> Failure {
    let has_exec = || getppid().map(Pid::as_raw_pid) == Some(args.parent);
    // In the POSIX form, the end of exec continues this process instead of killing it.
    let is_supervised =
        platform::die_with_parent() && has_exec() && kill_process(getpid(), Signal::STOP).is_ok() && has_exec();
    for file in &args.rewind {
        if let Err(error) = file.rewind() {
            let message =
                format!("the file on descriptor {} can't be rewound for another run: {error}", file.descriptor);
            return Failure::new(Exit::Command(126), message);
        }
    }
    let is_valid = |lease: Option<Lease>| lease.is_none_or(|lease| !lease.valid_for().is_zero());
    if !is_supervised || !serde_json::from_str(&args.lease).is_ok_and(is_valid) {
        return Failure::new(Exit::Lost, "the command never started: the lock was lost first");
    }
    let (blocked, unblocked): (Vec<_>, Vec<_>) = Maskable::iterator().partition(|signal| args.blocked.contains(signal));
    let _valid_sets = (SigSet::from_iter(blocked).thread_block(), SigSet::from_iter(unblocked).thread_unblock());
    let (program, arguments) = (&args.command[0], &args.command[1..]);
    let error = Command::new(program).args(arguments).exec();
    let exit = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
    let advice = if needs_a_shell(program) { ". exec starts no shell: use -- sh -c 'COMMAND'" } else { "" };
    Failure::new(Exit::Command(exit), format!("can't run {}: {error}{advice}", program.display()))
}

/// Whether a program that could not be started looks like a line for a shell, or like one of its built-in commands.
fn needs_a_shell(program: &OsStr) -> bool {
    let text = program.to_string_lossy();
    let has_syntax = text.contains(|letter: char| letter.is_whitespace() || "|&;<>()$`*=~".contains(letter));
    let is_built_in = matches!(&*text, "cd" | "." | "source" | "export" | "set" | "eval" | "exit" | "umask" | "ulimit");
    is_built_in || (has_syntax && !Path::new(program).exists())
}
