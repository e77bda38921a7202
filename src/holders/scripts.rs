//! The script of an interpreter. `python3` alone doesn't tell an operator which program holds a lock.
//!
//! It has a label of its own, because filters and scripts rely on the value of `program`.

use std::ffi::{OsStr, OsString};
use std::os::unix::process::parent_id;
use std::path::Path;

use super::hints::{self, SCRIPT};
use super::labels::{Labels, PROGRAM, cut};
use crate::system::read_lossy;

/// Their names without a version.
const INTERPRETERS: [&str; 13] =
    ["sh", "ash", "bash", "dash", "ksh", "zsh", "python", "pypy", "perl", "ruby", "php", "node", "java"];

/// Adds the script of a command, unless the user has named the program.
pub(crate) fn with_script_of(labels: Labels, command: &[OsString]) -> Labels {
    let program = command.first().and_then(|program| Path::new(program).file_name());
    match script_of(command).filter(|_| labels.get(PROGRAM).map(OsStr::new) == program) {
        Some(script) => hints::with(labels, SCRIPT, cut(script)),
        None => labels,
    }
}

/// Adds the script of the process that has started this one.
pub(crate) fn with_script_of_caller(labels: Labels) -> Labels {
    let command: Vec<_> =
        read_lossy(&format!("/proc/{}/cmdline", parent_id())).split('\0').map(OsString::from).collect();
    with_script_of(labels, &command)
}

/// The labels with the script as a part of the program.
pub(super) fn joined(labels: &Labels) -> Labels {
    let mut joined = labels.clone();
    if let Some((program, script)) = joined.get_mut(PROGRAM).zip(labels.get(SCRIPT)) {
        *program = format!("{program} {script}");
    }
    joined
}

/// The first operand counts only if it is a file, because inline code may have a secret.
fn script_of(command: &[OsString]) -> Option<String> {
    let (program, arguments) = command.split_first()?;
    let name = Path::new(program).file_name()?.to_str()?.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
    let operand = Path::new(arguments.iter().find(|argument| !argument.as_encoded_bytes().starts_with(b"-"))?);
    let script = operand.file_name().filter(|_| INTERPRETERS.contains(&name) && operand.is_file())?;
    Some(script.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_after_an_interpreter_is_a_script() {
        let script = |line: &str| script_of(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        assert_eq!(script("/usr/bin/python3.11 -u src/main.rs secret").as_deref(), Some("main.rs"));
        assert_eq!(["sh -c secret src/main.rs", "cat src/main.rs", "bash"].map(script), [None, None, None]);
    }
}
