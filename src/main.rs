//! Lockstead: a replicated consensus lock store, in one binary.

mod command_line;
mod commands;
mod holders;
#[cfg(test)]
#[path = "../tests/harness/mutations.rs"]
mod mutations;
mod options;
mod output;
mod runtime;
mod serve;
mod system;

use clap::CommandFactory;

use crate::command_line::args::{Cli, Command};
use crate::command_line::{help, input};
use crate::commands::{
    acquire, backup, bench, break_lock, cert, completion, dev, exec, get, history, hold_off, job, key, list, man,
    member, recover, release, renew, status, upgrade, waiting, watch,
};
use crate::output::exit::{self, Failure};

fn main() {
    run().unwrap_or_else(Failure::report).now()
}

fn run() -> Result<exit::Exit, Failure> {
    let (command, warnings) = input::read()?;
    if !matches!(command, Command::Serve(_)) {
        for warning in &warnings {
            exit::say(warning);
        }
    }
    match command {
        Command::Serve(options) => serve::run(options, &warnings),
        Command::Dev(args) => dev::run(&args),
        Command::Exec(args) => exec::run(&args),
        Command::ExecHold(args) => exec::hold(&args),
        Command::ExecRelay { group } => exec::relay(group),
        Command::ExecRun(args) => Err(exec::become_command(&args)),
        Command::Acquire(args) => acquire::run(args),
        Command::Release(args) => release::run(args),
        Command::Renew(args) => renew::run(args),
        Command::Get(args) => get::run(&args),
        Command::List(args) => list::run(&args),
        Command::Waiting(args) => waiting::run(&args),
        Command::Watch(args) => watch::run(&args),
        Command::History(args) => history::run(&args),
        Command::Break(args) => break_lock::run(args),
        Command::Job(command) => job::run(command),
        Command::Status(args) => status::run(&args),
        Command::Member(command) => member::run(command),
        Command::HoldOff(command) => hold_off::run(command),
        Command::Upgrade(command) => upgrade::run(command),
        Command::Cert(command) => cert::run(command),
        Command::Key(command) => key::run(command),
        Command::Backup(args) => backup::run(args),
        Command::Recover(args) => recover::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Completion(args) => completion::run(&args, &help::command()),
        Command::Man(args) => man::run(&args, Cli::command()),
    }
}
