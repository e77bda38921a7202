//! Changes of the log, and the summaries by which the journal and sled check each other.

use serde::{Deserialize, Serialize};

use super::codec::EncodedEntry;
use crate::types::{LogId, Vote};

/// A change of the log or the vote, as it goes to the journal and then to sled.
#[derive(Debug)]
pub(super) enum Change {
    Entry(EncodedEntry),
    Vote(Vote),
    /// Removes the entries from `from` on. `last` is the last log id afterwards.
    Truncate {
        from: u64,
        last: Option<LogId>,
    },
    /// Removes the entries up to `upto`. `last` is the last log id afterwards.
    Purge {
        upto: LogId,
        last: Option<LogId>,
    },
}

/// The vote and both ends of the log. Recovery compares them with what it reads, to detect lost data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Witness {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
}

impl Witness {
    pub(super) fn note(&mut self, change: &Change) {
        match change {
            Change::Entry(entry) => self.last = Some(entry.log_id),
            Change::Vote(vote) => self.vote = Some(*vote),
            Change::Truncate { last, .. } => self.last = *last,
            Change::Purge { upto, last } => (self.purged, self.last) = (Some(*upto), *last),
        }
    }
}

/// sled's record of how much of the journal it has. It is synced together with the data that it describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The journal's id.
    pub(super) journal: u64,
    /// The number of segments that exist.
    pub(super) segments: usize,
    /// Everything up to this group of the journal is in sled.
    pub(super) filled: u64,
    /// The vote and the ends of the log as of that group.
    pub(super) witness: Witness,
}

/// Formats a log id for a message.
pub(super) fn shown(log_id: Option<LogId>) -> String {
    log_id.map_or_else(|| "none".to_owned(), |log_id| log_id.to_string())
}
