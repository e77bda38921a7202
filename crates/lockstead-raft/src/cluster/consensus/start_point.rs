//! The index up to which the log was committed when this process first met a leader. A node that lacks it is still
//! catching up after its start.

use std::sync::{Arc, OnceLock};

use crate::types::{LogId, Vote};

/// Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct StartPoint(Arc<OnceLock<u64>>);

impl StartPoint {
    /// `None` until this node has met a leader, or has led.
    pub(crate) fn index(&self) -> Option<u64> {
        self.0.get().copied()
    }

    /// Notes a leader's commit index. A new leader knows the true one only once it has committed in its own term.
    pub(super) fn note_commit(&self, leader: &Vote, committed: Option<&LogId>) {
        if let Some(committed) = committed.filter(|log_id| log_id.committed_leader_id().term == leader.leader_id.term) {
            self.0.get_or_init(|| committed.index());
        }
    }

    /// Notes that this node leads, so that it has every committed entry.
    pub(super) fn note_leading(&self) {
        self.0.get_or_init(|| 0);
    }
}
