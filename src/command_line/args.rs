//! The list of subcommands. The doc comments here are the text of `--help`.

use clap::{Args, Parser, Subcommand};

use crate::commands::{
    acquire, backup, bench, break_lock, cert, check, completion, dev, exec, get, history, hold_off, job, key, list,
    man, member, pause, recover, release, renew, sequence, setup, status, top, upgrade, waiting, watch, whoami,
};
use crate::serve;

const AFTER_HELP: &str = "\
The connection options, such as --endpoints, may also come before the command.

Exit codes:
  0      done
  1      get: nobody holds the lock; job: no such job, or a job is overdue
         or has failed
  2      wrong options, or a wrong request
  69     no node answers, there is no quorum, or the outcome is unknown
  70     internal error
  75     somebody else has the lock, too few permits are left, the lock is
         paused, or it was already granted with a higher --sequence
  76     the lock was lost, or is not held with this token or fencing token
  77     refused: the cluster grants no locks yet after a restore, the cluster
         is full, the API key is not allowed, or an upgrade is not finished
  79     --newest: a newer build has had the lock, or waits for it
  128+n  signal n ended the command
For the exit codes of a node, see `lockstead serve --help`.";

/// Distributed locks with fencing tokens, replicated by Raft.
#[derive(Debug, Parser)]
#[command(name = "lockstead", version, after_help = AFTER_HELP)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one node of a cluster.
    #[command(after_help = serve::AFTER_HELP)]
    Serve(Box<serve::ServeOptions>),
    /// Write the certificates and the configuration of a new cluster, in a folder for each host.
    #[command(after_help = setup::AFTER_HELP)]
    Setup(setup::SetupArgs),
    /// Run a cluster on this machine, to try things out.
    #[command(after_help = dev::AFTER_HELP)]
    Dev(dev::DevArgs),
    /// Run a command while holding a lock, and stop it if the lock is lost.
    #[command(before_help = exec::EXAMPLES, after_help = exec::AFTER_HELP)]
    Exec(exec::ExecArgs),
    /// The part of `exec` that holds the lock.
    #[command(hide = true)]
    ExecHold(exec::ExecHoldArgs),
    /// The part of `exec` that becomes the command.
    #[command(hide = true)]
    ExecRun(exec::ExecRunArgs),
    /// The part of `exec` that passes the terminal's signals on.
    #[command(hide = true)]
    ExecRelay(exec::ExecRelayArgs),
    /// Acquire a lock and print its token, or with --owner its fencing token.
    #[command(after_help = acquire::AFTER_HELP)]
    Acquire(acquire::AcquireArgs),
    /// Release a lock, and all locks that were taken in the same request.
    #[command(after_help = release::AFTER_HELP)]
    Release(release::ReleaseArgs),
    /// Renew a lock, and all locks that were taken in the same request.
    #[command(after_help = renew::AFTER_HELP)]
    Renew(renew::RenewArgs),
    /// Show who holds a lock and who waits for it.
    #[command(after_help = get::AFTER_HELP)]
    Get(get::GetArgs),
    /// List the locks that are held.
    #[command(after_help = list::AFTER_HELP)]
    List(list::ListArgs),
    /// Show which locks are waited for, and who blocks whom.
    #[command(after_help = waiting::AFTER_HELP)]
    Waiting(waiting::WaitingArgs),
    /// Show the most contended locks of the last minutes.
    #[command(after_help = top::AFTER_HELP)]
    Top(top::TopArgs),
    /// Print each change of a lock as it happens.
    #[command(after_help = watch::AFTER_HELP)]
    Watch(watch::WatchArgs),
    /// Show who held a lock, for how long, and how each grant ended.
    #[command(after_help = history::AFTER_HELP)]
    History(history::HistoryArgs),
    /// Check whether a lock is still held with a fencing token.
    #[command(after_help = check::AFTER_HELP)]
    Check(check::CheckArgs),
    /// Break a lock that its holder does not release.
    #[command(after_help = break_lock::AFTER_HELP)]
    Break(break_lock::BreakArgs),
    /// Pause a lock, so that nobody new gets it.
    #[command(after_help = pause::AFTER_HELP)]
    Pause(pause::PauseArgs),
    /// End the pause of a lock.
    Resume(pause::ResumeArgs),
    /// List and reset the locks' stored --sequence numbers.
    #[command(subcommand, after_help = sequence::AFTER_HELP)]
    Sequence(sequence::SequenceCommand),
    /// List, show, pause, reset and forget scheduled jobs. `exec --schedule` runs them.
    #[command(subcommand, after_help = job::AFTER_HELP)]
    Job(job::JobCommand),
    /// Show each endpoint's view of the cluster, and where the views differ.
    #[command(after_help = status::AFTER_HELP)]
    Status(status::StatusArgs),
    /// Show, add, promote, demote, remove and move members, or make another node the leader.
    #[command(subcommand, after_help = member::after_help())]
    Member(member::MemberCommand),
    /// End the hold-off early. The hold-off is the time after a restore in which no locks are granted.
    #[command(subcommand)]
    HoldOff(hold_off::HoldOffCommand),
    /// Show or finish a rolling upgrade.
    #[command(subcommand, after_help = upgrade::AFTER_HELP)]
    Upgrade(upgrade::UpgradeCommand),
    /// Create and show the certificates of a cluster.
    #[command(subcommand, after_help = cert::AFTER_HELP)]
    Cert(cert::CertCommand),
    /// Create, list, rotate and revoke API keys.
    #[command(subcommand, after_help = key::AFTER_HELP)]
    Key(key::KeyCommand),
    /// Show the name and permissions of your API key, and the cluster's name if it has one.
    Whoami(whoami::WhoamiArgs),
    /// Save or inspect a backup. A backup contains no held locks. It contains the highest fencing token, the members,
    /// hashes of the API keys, pauses, sequence numbers and the records of scheduled jobs.
    #[command(subcommand, after_help = backup::AFTER_HELP)]
    Backup(backup::BackupCommand),
    /// Turn the last surviving node into a new cluster. The new cluster starts with no locks held.
    ///
    /// Use this only if the quorum is lost for good. Data that only the lost nodes had is gone. Make sure that the lost
    /// nodes never start again. Stop the surviving node before you run this command. Afterwards, start it with the same
    /// options as before, and let new nodes join.
    #[command(after_help = recover::AFTER_HELP)]
    Recover(recover::RecoverArgs),
    /// Measure how many locks a cluster grants per second, and the latency of a grant.
    #[command(after_help = bench::AFTER_HELP)]
    Bench(bench::BenchArgs),
    /// Print a completion script for a shell.
    #[command(after_help = completion::AFTER_HELP)]
    Completion(completion::CompletionArgs),
    /// Write manual pages into a directory.
    Man(man::ManArgs),
}

/// The parser of this subcommand alone, if it is `exec` or one of its parts.
pub(super) fn part_of_exec(name: &str) -> Option<clap::Command> {
    let command = clap::Command::new(name.to_owned());
    match name {
        "exec" => Some(exec::ExecArgs::augment_args(command)),
        "exec-hold" => Some(exec::ExecHoldArgs::augment_args(command).hide(true)),
        "exec-run" => Some(exec::ExecRunArgs::augment_args(command).hide(true)),
        "exec-relay" => Some(exec::ExecRelayArgs::augment_args(command).hide(true)),
        _ => None,
    }
}

/// Parses the words after `lockstead`, for the tests of a subcommand's options.
#[cfg(test)]
pub(crate) fn parse(line: &[&str]) -> Command {
    Cli::try_parse_from([&["lockstead"], line].concat()).unwrap().command
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn check_refused(line: &[&str], expected: &str) {
        let error = Cli::try_parse_from([&["lockstead"], line].concat()).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains(expected), "{error}");
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn mistakes_say_what_is_needed() {
        check_refused(&["acquire", "l", "--ttl", "30"], "needs a unit");
        check_refused(&["acquire", "l", "--wait", "30"], "forever");
        check_refused(&["acquire", "l", "--endpoints", "localhost"], "a port from 1 to 65535");
        check_refused(&["acquire"], "<NAME>");
        check_refused(&["renew", "l", "--owner", "o", "--token", "t"], "cannot be used with");
        check_refused(&["dev", "--nodes", "8"], "1..=7");
    }
}
