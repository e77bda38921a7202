//! Warnings and refusals for command lines that clap accepts, and that are probably not what the user meant.

use std::env;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Access, access};

use super::args::{ExecArgs, words_behind_dashes};
use crate::options::{Backend, is_given, is_option, timeout};
use crate::output::{Exit, Failure, Screen, quoted, say};

/// The options that make no sense with `--owner`, and why.
const NOT_WITH_OWNER: [(&[&str], &str); 5] = [
    (
        &["--wait", "--ttl", "--delay", "--label", "--shared", "--limit", "--permits", "--also"],
        "exec only joins the owner's hold. Give this option to `lockstead acquire`",
    ),
    (
        &["--any-of", "--sequence", "--schedule", "--zone", "--catch-up", "--start-within", "--overdue-after"],
        "this option decides whether a lock is granted, and exec only joins the owner's hold",
    ),
    (&["--keep"], "exec leaves the lock held anyway. To hold it for longer, use `lockstead renew --owner`"),
    (&["--repeat"], "exec can't take the lock again once it is lost. To run a failed command again, use --retries"),
    (&["--skip-ok"], "if the owner has lost the lock, nobody else does the work of this step"),
];

impl ExecArgs {
    pub(super) fn check_options_of_owner(&self) -> Result<(), Failure> {
        for (options, why) in NOT_WITH_OWNER {
            if let Some(option) = options.iter().find(|option| is_given(option, self.command.len())) {
                return Err(Failure::usage(format!("{option} can't be used with --owner: {why}")));
            }
        }
        if let Backend::Files(_) = self.resolve_backend()? {
            return Err(Failure::usage("--owner needs a cluster: a file lock is free when its last process ends"));
        }
        Ok(())
    }

    /// Clap doesn't ask for `--schedule` beside an option that conflicts with it, and released versions accept such lines.
    pub(super) fn warn_if_the_schedule_is_missing(&self) {
        for (option, is_given) in [
            ("--zone", self.zone.is_some()),
            ("--catch-up", self.catch_up),
            ("--start-within", self.start_within.is_some()),
            ("--overdue-after", self.overdue_after.is_some()),
        ] {
            if is_given && self.schedule.is_none() {
                say(&format!("warning: {option} has no effect without --schedule"));
            }
        }
    }

    /// Explains a `--timeout` that stands alone, but only on a terminal. It may well be correct, and cron would mail the
    /// hint after every run.
    pub(super) fn explain_timeout_at_the_start(&self) {
        if self.explains_timeout_early() {
            self.explain_timeout();
        }
    }

    /// Explains `--timeout` after the message that the lock is held, unless the start has done so.
    pub(super) fn explain_timeout_after_a_refusal(&self) {
        if !self.explains_timeout_early() {
            self.explain_timeout();
        }
    }

    fn explains_timeout_early(&self) -> bool {
        self.max_time.is_none() && Screen::of_stderr().is_some()
    }

    fn explain_timeout(&self) {
        let may_wait = self.wait.length() != Some(Duration::ZERO) || (self.repeat && self.schedule.is_some());
        if !may_wait && !self.quiet && is_given("--timeout", self.command.len()) {
            say(&format!("{}. To limit the command's time, use --max-time", timeout::HINT));
        }
    }

    /// Refuses `exec build --file x.lock -- make` before it creates a file named `build`, if `x.lock` is no program.
    pub(super) fn check_use_of_file(&self) -> Result<(), Failure> {
        let words: Vec<_> = env::args_os().take_while(|word| word != "--").collect();
        let [.., option, program] = &words[..] else { return Ok(()) };
        if option != "--file" || *program != self.command[0] || self.command.get(1).is_none_or(|word| word != "--") {
            return Ok(());
        }
        let Some(search_path) = env::var_os("PATH") else { return Ok(()) };
        let mut places = env::split_paths(&search_path).map(|it| it.join(program)).chain([program.into()]);
        if places.any(|place| access(place, Access::EXEC_OK).is_ok()) {
            return Ok(());
        }
        let program = program.to_string_lossy();
        let code = if program.contains('/') && Path::new(&*program).exists() { 126 } else { 127 };
        let advice = format!("--file takes no value: to lock that file, leave {} out", quoted(&self.name));
        Err(Failure::new(Exit::Command(code), format!("can't run {}. {advice}", quoted(&program))))
    }

    /// Warns if the lock's name comes after `--`, which only a name with a leading dash needs. If `$LOCK` is empty, `exec
    /// $LOCK -- sh job.sh` takes a lock named `sh`.
    pub(super) fn warn_if_the_name_is_missing(&self) {
        if words_behind_dashes() > self.command.len() && !self.name.starts_with('-') {
            let (name, command) = (quoted(&self.name), quoted(&self.command[0].to_string_lossy()));
            say(&format!(
                "no lock name stands before `--`, so the lock is {name} and the command is {command}. Is a variable empty?"
            ));
        }
    }

    /// Warns of options that decide whether the job runs, if they stand after the command and no `--` stands before it.
    /// Other options are common in other programs too, and `git pull --quiet` must not make cron mail every run.
    pub(super) fn warn_of_options_after_the_command(&self) {
        if words_behind_dashes() >= self.command.len() {
            return;
        }
        // The options after a nested `lockstead` are its own.
        let words = self.command.iter().take_while(|word| !Path::new(word).ends_with("lockstead"));
        for option in ["--schedule", "--sequence", "--skip-ok"] {
            if words.clone().any(|word| is_option(word, option)) {
                say(&format!(
                    "warning: {option} stands after the command, so the command gets it and exec ignores it. Move it \
                     before the command, or put `--` before the command if this is intended"
                ));
            }
        }
    }
}
