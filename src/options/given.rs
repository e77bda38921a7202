//! The options as they stand on the command line. clap's types can't tell a given value from its default.

use std::env;
use std::ffi::OsStr;

/// Whether the command line has this long option. Its last `command_len` words are the command of `exec`, and don't count.
pub(crate) fn is_given(option: &str, command_len: usize) -> bool {
    let own_len = env::args_os().len().saturating_sub(command_len);
    env::args_os().take(own_len).take_while(|word| word != "--").any(|word| is_option(&word, option))
}

/// Whether a word is this long option, with or without `=VALUE`.
pub(crate) fn is_option(word: &OsStr, option: &str) -> bool {
    word.to_string_lossy().split('=').next() == Some(option)
}
