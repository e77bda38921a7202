//! The labels that are meant for the node, and not for people. By `exec` it joins the holds and waits of nested commands,
//! and `standby` marks a long wait as normal. `sequence` is for people too: the node keeps no number with a waiter or a past hold.
//!
//! A hint never replaces a label of the user, and is left out if the labels have no room for it.

use lockstead_core::name::METADATA_BYTES_MAX;
use rustix::process::Pid;

use super::labels::Labels;
use crate::system::mark;

const EXEC: &str = "exec";
const STANDBY: &str = "standby";
pub(super) const SCRIPT: &str = "program_script";
pub(crate) const SEQUENCE: &str = "sequence";
/// A node reads this many words of the label `exec`.
const ENCLOSING_MAX: usize = 16;

/// Adds the marks of the enclosing execs, and the process id of the `exec` that asks. The label `pid` is no
/// substitute, because a user may replace it.
pub(crate) fn with_mark(labels: Labels, exec: Option<Pid>) -> Labels {
    let mut words = mark::enclosing();
    words.truncate(ENCLOSING_MAX);
    words.extend(exec.map(|exec| exec.as_raw_pid().to_string()));
    if words.is_empty() { labels } else { with(labels, EXEC, words.join(" ")) }
}

/// Adds the number of `--sequence` or `--newest`.
pub(crate) fn with_sequence(labels: Labels, number: Option<u64>) -> Labels {
    number.into_iter().fold(labels, |labels, number| with(labels, SEQUENCE, number.to_string()))
}

pub(crate) fn has_sequence(labels: &Labels, number: u64) -> bool {
    labels.get(SEQUENCE) == Some(&number.to_string())
}

/// The labels for a line that names this number itself.
pub(super) fn without_sequence(mut labels: Labels, number: u64) -> Labels {
    if has_sequence(&labels, number) {
        labels.remove(SEQUENCE);
    }
    labels
}

/// Adds the label of a standby.
pub(crate) fn as_standby(labels: Labels) -> Labels {
    with(labels, STANDBY, "true".to_owned())
}

/// Whether a waiter with these labels is a standby.
pub(crate) fn is_standby(labels: &Labels) -> bool {
    labels.get(STANDBY).is_some_and(|value| is_hint(STANDBY, value))
}

/// Whether a label is a hint. A user's own label with the same key has another kind of value.
pub(super) fn is_hint(key: &str, value: &str) -> bool {
    match key {
        EXEC => !value.is_empty() && value.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b':' | b' ')),
        STANDBY => value == "true",
        SCRIPT => true,
        _ => false,
    }
}

pub(super) fn with(mut labels: Labels, key: &str, value: String) -> Labels {
    let bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes + key.len() + value.len() <= METADATA_BYTES_MAX {
        labels.entry(key.to_owned()).or_insert(value);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_gives_way_to_the_labels_of_the_user() {
        let labels = |key: &str, value: &str| Labels::from([(key.to_owned(), value.to_owned())]);
        assert!(is_standby(&as_standby(labels("k", &"v".repeat(4_084)))));
        for own in [labels("k", &"v".repeat(4_085)), labels(STANDBY, "false")] {
            assert_eq!(as_standby(own.clone()), own);
        }
        assert!(is_hint(EXEC, "7:42 9") && !is_hint(EXEC, "deploy.sh") && !is_hint(STANDBY, "false"));
    }
}
