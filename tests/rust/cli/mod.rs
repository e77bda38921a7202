//! The command line, as scripts and people use it.
//!
//! A test with `#[cfg(not(posix_form))]` needs what only the Linux form of `exec` does: see "On macOS" in
//! docs/exec-reference.md.

#![cfg_attr(posix_form, expect(dead_code, unused_imports, reason = "only tests of the Linux form need these"))]

mod certs;
mod check;
mod commands;
mod daemons;
mod dev;
mod endpoints;
mod exec;
mod exec_mistakes;
mod file_guards;
mod file_paths;
mod file_queue;
mod habits;
mod help;
mod host;
mod input;
mod insight;
mod job_end;
mod jobs;
mod keep;
mod keys;
mod layout;
mod member;
mod names;
mod newest;
mod notes;
mod on_file;
mod own_holds;
mod periods;
mod pipelines;
mod pools;
mod pty;
mod recovery;
mod releases;
mod reruns;
mod restore;
mod retries;
mod run;
mod runbooks;
mod schedule;
mod serve;
mod setup;
mod starts;
mod stdout;
mod terminal;
mod terms;
mod unreachable;
mod watch;
mod wrong_ports;
