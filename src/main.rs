//! Lockstead: a replicated consensus lock store, in one binary.
//!
//! Each module uses only those that are listed after it:
//!
//! - [`command_line`] reads the arguments and the environment.
//! - [`commands`] has the subcommands, each with its own options.
//! - [`serve`] runs a node.
//! - [`runtime`] runs a subcommand's requests, and ends them when a signal arrives.
//! - [`holders`] describes the holders and waiters of locks.
//! - [`options`] has the options that several subcommands share.
//! - [`system`] deals with the signals, processes and files of this machine.
//! - [`output`] has text, tables, log lines and exit codes.

mod command_line;
mod commands;
mod holders;
#[cfg(test)]
#[path = "../tests/rust/harness/mutations.rs"]
mod mutations;
mod options;
mod output;
mod runtime;
mod serve;
mod system;

use clap::CommandFactory;

use crate::command_line::{Cli, Command};
use crate::commands::{
    acquire, backup, bench, break_lock, cert, check, completion, dev, exec, get, history, hold_off, job, key, list,
    man, member, pause, recover, release, renew, sequence, setup, status, top, upgrade, waiting, watch, whoami,
};
use crate::output::logging::stderr_if_used;
use crate::output::{Exit, Failure, say};

fn main() {
    let exit = run().unwrap_or_else(Failure::report);
    if let Some(stderr) = stderr_if_used() {
        stderr.drain();
    }
    exit.now()
}

fn run() -> Result<Exit, Failure> {
    let (command, warnings) = command_line::read()?;
    if !matches!(command, Command::Serve(_)) {
        for warning in &warnings {
            say(warning);
        }
    }
    match command {
        Command::Serve(options) => serve::run(options, &warnings),
        Command::Setup(args) => setup::run(&args),
        Command::Dev(args) => dev::run(&args),
        Command::Exec(args) => exec::run(&args),
        // `exec` acts on the end of its holder, so that must not wait for a reader of stderr.
        Command::ExecHold(args) => exec::hold(&args).unwrap_or_else(Failure::report).now(),
        Command::ExecRelay(args) => exec::relay(args.group),
        Command::ExecRun(args) => Err(exec::become_command(&args)),
        Command::Acquire(args) => acquire::run(args),
        Command::Release(args) => release::run(args),
        Command::Renew(args) => renew::run(args),
        Command::Get(args) => get::run(&args),
        Command::List(args) => list::run(&args),
        Command::Waiting(args) => waiting::run(&args),
        Command::Top(args) => top::run(&args),
        Command::Watch(args) => watch::run(&args),
        Command::History(args) => history::run(&args),
        Command::Check(args) => check::run(&args),
        Command::Break(args) => break_lock::run(args),
        Command::Pause(args) => pause::pause(args),
        Command::Resume(args) => pause::resume(args),
        Command::Sequence(command) => sequence::run(command),
        Command::Job(command) => job::run(command),
        Command::Status(args) => status::run(&args),
        Command::Member(command) => member::run(command),
        Command::HoldOff(command) => hold_off::run(command),
        Command::Upgrade(command) => upgrade::run(command),
        Command::Cert(command) => cert::run(command),
        Command::Key(command) => key::run(command),
        Command::Whoami(args) => whoami::run(&args),
        Command::Backup(args) => backup::run(args),
        Command::Recover(args) => recover::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Completion(args) => completion::run(&args, &command_line::command()),
        Command::Man(args) => man::run(&args, Cli::command()),
    }
}
