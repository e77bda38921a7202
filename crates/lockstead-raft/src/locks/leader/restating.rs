//! The rule for when the leader restates old live records, so that the log before them can be purged.
//!
//! The snapshot index lies before the oldest live record, so one lock that is held for a long time would keep the whole
//! log. Once the log from that record on is larger than a bound, the leader writes the oldest records again, a few with
//! each entry. A log-structured store cleans its segments in the same way. The bound is at least twice the size of all
//! live records in the log, so restated records make up at most half of the bytes written.
//!
//! Sources: Rosenblum and Ousterhout, "The Design and Implementation of a Log-Structured File System" (1992), 3.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lockstead_core::Restating;

use crate::host::Bounds;
use crate::storage::store::{ENTRY_EXTRA_BYTES, LogStore, Machine};

/// Decides which records have to be restated. Clones share their state.
#[derive(Clone)]
pub(crate) struct RestatingRule {
    log: LogStore,
    tail_bytes_max: u64,
    /// See [`Bounds::restated_bytes`].
    bytes_max: usize,
    /// An operator has asked to restate all live records up to this log index.
    asked_upto: Arc<AtomicU64>,
}

impl RestatingRule {
    /// Creates a rule that bounds the log's tail by `tail_bytes_max`, or by twice the size of the live records if that
    /// is more.
    pub(crate) fn new(log: LogStore, tail_bytes_max: u64, bounds: &Bounds) -> Self {
        Self { log, tail_bytes_max, bytes_max: bounds.restated_bytes, asked_upto: Arc::default() }
    }

    /// Asks for all live records to be restated, and returns the log index up to which they will be. While an earlier
    /// request is unfinished, it returns that request's index, so that a caller that keeps retrying sees the work end.
    pub(crate) fn ask(&self, state: &Machine) -> u64 {
        let asked = self.asked_upto.load(Ordering::SeqCst);
        if state.table.oldest_statement().is_some_and(|oldest| oldest <= asked) {
            return asked;
        }
        self.asked_upto.fetch_max(state.applied_index(), Ordering::SeqCst).max(state.applied_index())
    }

    /// Returns what the next entry has to restate, if anything.
    pub(crate) fn due(&self, state: &Machine) -> Option<Restating> {
        let oldest = state.table.oldest_statement()?;
        let by_length = self.log.index_before_last(self.bound(state)).unwrap_or(0);
        let upto = by_length.max(self.asked_upto.load(Ordering::SeqCst));
        (oldest <= upto).then_some(Restating { upto, bytes_max: self.bytes_max })
    }

    /// Returns the size of the tail above which records are restated. Each live record counts as an entry of its own,
    /// so a log of restated records alone never exceeds half the bound. Otherwise restating could cause more restating
    /// without end.
    fn bound(&self, state: &Machine) -> u64 {
        let records = u64::try_from(state.table.live_records()).unwrap_or(u64::MAX);
        let live_bytes = state.table.live_bytes().saturating_add(records.saturating_mul(ENTRY_EXTRA_BYTES));
        self.tail_bytes_max.max(live_bytes.saturating_mul(2))
    }
}
