//! Connection options that stand before their command, as in `lockstead --endpoints URLS list`.
//!
//! They are moved behind the command's name before clap sees them. clap's global options would make every command accept
//! them, and `serve --ca FILE` must stay an error.

use std::ffi::OsString;

use clap::{Args, Command};

use super::cluster::ApiArgs;

/// Moves the connection options that begin at `words[at]` behind the word that follows them. They are dropped if no
/// command follows, so that the help is shown.
pub(crate) fn move_behind_command(words: &mut Vec<OsString>, at: usize) {
    let mut end = at;
    while let Some(len) = words.get(end).and_then(|word| option_len(&word.to_string_lossy())) {
        end = words.len().min(end + len);
    }
    if words.get(end).is_some_and(|command| command != "help") {
        words[at..=end].rotate_right(1);
    } else if end > at {
        words.drain(at..end);
    }
}

/// The number of words that a connection option takes, with its value; `None` for any other word.
fn option_len(word: &str) -> Option<usize> {
    let word = word.strip_prefix("--")?;
    let (long, has_value) = word.split_once('=').map_or((word, false), |(long, _)| (long, true));
    let known = ApiArgs::augment_args(Command::new("connection"));
    let option = known.get_arguments().find(|option| option.get_long() == Some(long))?;
    Some(if option.get_action().takes_values() && !has_value { 2 } else { 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_connection_options_are_moved() {
        for (line, expected) in [
            ("l --ca exec --timeout=1s --json exec L -- x", "l exec --ca exec --timeout=1s --json L -- x"),
            ("l exec L --ca f", "l exec L --ca f"),
            ("l --ttl 1s exec L", "l --ttl 1s exec L"),
            ("l --ca f help get", "l help get"),
            ("l --ca", "l"),
            ("l", "l"),
        ] {
            let mut words = line.split(' ').map(OsString::from).collect();
            move_behind_command(&mut words, 1);
            assert_eq!(words.join(" ".as_ref()), expected);
        }
    }
}
