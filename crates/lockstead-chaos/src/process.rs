//! The start of other programs, apart from the settings of whoever runs the tests.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

/// A command that inherits no `LOCKSTEAD_*` variable. One could point a test at a real cluster, or change what a node does.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"LOCKSTEAD_")) {
        command.env_remove(name);
    }
    command
}
