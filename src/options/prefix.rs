//! Prefixes of lock names, and hints for those who write a pattern instead.
//!
//! A name may contain any character, so `*` is never a wildcard here. A hint is given only if nothing was found.

use clap::Args;

use crate::output::{quoted, say};

/// The prefix of a list. It is written `--prefix` as in other commands, or alone.
#[derive(Args, Clone, Debug)]
pub(crate) struct PrefixArgs {
    /// The same as --prefix.
    #[arg(value_name = "PREFIX")]
    start: Option<String>,
    /// Show only names that begin with this, as in jobs/.
    #[arg(long, conflicts_with = "start")]
    prefix: Option<String>,
}

impl PrefixArgs {
    /// The prefix; empty for all names.
    pub(crate) fn as_str(&self) -> &str {
        self.prefix.as_deref().or(self.start.as_deref()).unwrap_or_default()
    }
}

/// Gives a hint if a prefix that matches nothing looks like a pattern.
pub(crate) fn hint_at_prefix(prefix: &str) {
    if let Some(start) = before_wildcard(prefix) {
        say(&format!("hint: * is not a wildcard here. For all names that begin with {start:?}, use {}", option(start)));
    }
}

/// Gives a hint if a name that was not found looks like a pattern or a prefix. `command` is one that takes `--prefix`.
pub(crate) fn hint_at_name(name: &str, command: &str) {
    if let Some(start) = before_wildcard(name).or(name.ends_with('/').then_some(name)) {
        let (name, option) = (quoted(name), option(start));
        say(&format!("hint: {name} is taken as one exact name. For a prefix, run `lockstead {command} {option}`"));
    }
}

/// Says that a list is not complete. This goes to stderr, because scripts parse the list.
pub(crate) fn say_filtered() {
    say("this covers only the names that your API key may read. `lockstead whoami` shows them");
}

/// The part before the first `*`, which may be that of a regular expression's `/.*`.
fn before_wildcard(text: &str) -> Option<&str> {
    let (start, _) = text.split_once('*')?;
    Some(start.strip_suffix('.').filter(|start| start.is_empty() || start.ends_with('/')).unwrap_or(start))
}

fn option(prefix: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-:".contains(&byte);
    if prefix.starts_with(|first| first != '-') && prefix.bytes().all(is_plain) {
        return format!("--prefix {prefix}");
    }
    format!("--prefix='{}'", prefix.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_becomes_an_option_that_can_be_pasted() {
        let options =
            ["jobs/*", "jobs/.*", "a.*", "*", "my jobs/**"].map(|text| option(before_wildcard(text).unwrap()));
        assert_eq!(options, ["--prefix jobs/", "--prefix jobs/", "--prefix a.", "--prefix=''", "--prefix='my jobs/'"]);
        assert_eq!(before_wildcard("jobs/"), None);
    }
}
