//! Lockstead: a replicated consensus lock store, in one binary.

mod acquire;
mod args;
mod backup;
mod bench;
mod calls;
mod cert;
mod config;
mod dev;
mod duration;
mod exec;
mod exit;
mod file_locks;
mod get;
mod help;
mod input;
mod job;
mod key;
mod labels;
mod lineage;
mod lines;
mod list;
mod logging;
mod mark;
mod member;
#[cfg(test)]
#[path = "../tests/harness/mutations.rs"]
mod mutations;
mod node_id;
mod place;
mod processes;
mod recover;
mod renew;
mod serve;
mod sharing;
mod signals;
mod status;
mod stdout;
mod terms;
mod text;
mod upgrade;
mod watch;

use crate::args::Command;
use crate::exit::Failure;
use crate::member::HoldOffCommand;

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
        Command::Release(args) => renew::release(args),
        Command::Renew(args) => renew::run(args),
        Command::Get(args) => get::run(&args),
        Command::List(args) => list::run(&args),
        Command::Waiting(args) => list::waiting(&args),
        Command::Watch(args) => watch::run(&args),
        Command::History(args) => watch::history(&args),
        Command::Break(args) => list::break_lock(args),
        Command::Job(command) => job::run(command),
        Command::Status(args) => status::run(&args),
        Command::Member(command) => member::run(command),
        Command::HoldOff(HoldOffCommand::End(args)) => member::end_hold_off(args),
        Command::Upgrade(command) => upgrade::run(command),
        Command::Cert(command) => cert::run(command),
        Command::Key(command) => key::run(command),
        Command::Backup(args) => backup::run(args),
        Command::Recover(args) => recover::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::Completion(args) => help::complete(&args),
        Command::Man(args) => help::write_manual(&args),
    }
}
