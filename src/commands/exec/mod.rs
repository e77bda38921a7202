//! `lockstead exec`: runs a command while a lock is held, in a cluster or in a file.
//!
//! Three processes take part. If any one of them dies or hangs, the others stop the job before its lock expires:
//! - *exec* ([`supervisor`]) starts the command, passes signals on, and stops the job if the lock is lost. It calls no
//!   node while a command runs. `supervisor/tries.rs` decides when it starts one.
//! - *the holder* ([`holder`]) keeps the lock. If exec dies, it stops the job.
//! - *the command* runs in a process group of its own. If exec dies, the kernel kills it. Together with all that it
//!   starts, it is *the job* ([`job`]).
//!
//! In a terminal, a fourth process ([`mod@relay`]) passes Ctrl-C on to the caller.
//!
//! Invariants:
//! 1. While the job runs, exec knows a lease that is not over, or is about to stop the job.
//! 2. The lock is released only once the whole job is gone.

mod args;
mod children;
mod command;
mod declare;
mod holder;
mod in_the_way;
mod job;
mod lock;
mod messages;
mod on_file;
mod refusal;
mod relay;
mod schedule;
mod supervisor;
mod terminal;
mod times;

use std::env;
use std::time::Duration;

use crate::options::{Backend, client};
use crate::output::{Exit, Failure, format_duration, quoted, say};
use crate::runtime::on_this_thread;
use children::Children;
use declare::Declaration;
use schedule::Schedule;
use supervisor::Supervisor;
use times::Times;

pub(crate) use args::{AFTER_HELP, ExecArgs, ExecHoldArgs, ExecRunArgs};
pub(crate) use command::become_command;
pub(crate) use holder::run as hold;
pub(crate) use relay::run as relay;

/// The shortest `--keep`, which is the shortest TTL that a node accepts.
const KEEP_MIN: Duration = Duration::from_millis(100);

/// Runs a command while holding a lock.
pub(crate) fn run(args: &ExecArgs) -> Result<Exit, Failure> {
    warn_if_the_name_is_missing(args);
    let times = Times::of(args)?;
    args.terms.check(&args.name)?;
    if args.keep.is_some_and(|keep| keep < KEEP_MIN) {
        return Err(Failure::usage(format!("--keep must be at least {}", format_duration(KEEP_MIN))));
    }
    if args.keep.is_some_and(|keep| args.wait.length().is_none_or(|wait| wait >= keep)) {
        return Err(Failure::usage("--wait must be shorter than --keep, or the command runs twice in one period"));
    }
    let scheduled = match Schedule::of(args)? {
        None => None,
        Some(schedule) => match args.backend.resolve()? {
            Backend::Cluster(nodes) => Some((schedule, Declaration::new(args, client(&nodes)?))),
            Backend::Directory(_) => {
                return Err(Failure::usage("--schedule needs a cluster: a file lock keeps no record of runs"));
            }
        },
    };
    on_this_thread(async { Supervisor::new(args, times, &Children::watch()?)?.run(scheduled).await })
}

/// Warns if the lock's name comes after `--`, which only a name with a leading dash needs. If `$LOCK` is empty, `exec
/// $LOCK -- sh job.sh` takes a lock named `sh`.
fn warn_if_the_name_is_missing(args: &ExecArgs) {
    let behind_dashes = env::args_os().skip_while(|word| word != "--").skip(1).count();
    if behind_dashes > args.command.len() && !args.name.starts_with('-') {
        let (name, command) = (quoted(&args.name), quoted(&args.command[0].to_string_lossy()));
        say(&format!(
            "no lock name stands before `--`, so the lock is {name} and the command is {command}. Is a variable empty?"
        ));
    }
}
