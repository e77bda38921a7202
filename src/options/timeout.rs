//! The hint for a `--timeout` that was probably meant as `--wait` or `--max-time`, as in flock(1) and timeout(1).

use std::env;

pub(crate) const HINT: &str =
    "--timeout only limits how long to try to reach a cluster. To wait for the lock, use --wait";

/// Whether the command line has `--timeout`. Its last `command_len` words are the command of `exec`, and don't count.
pub(crate) fn is_given(command_len: usize) -> bool {
    let own_len = env::args_os().len().saturating_sub(command_len);
    let mut options = env::args_os().take(own_len).take_while(|word| word != "--");
    options.any(|word| word.to_string_lossy().split('=').next() == Some("--timeout"))
}
