//! The bounds of a replica's queues, rounds and appends.
//!
//! Only a heavy load reaches them. They belong to the host, so that the simulator can shrink them until a few clients do.

use lockstead_core::Limits;

/// The bounds of one replica. None of them is part of a format, so the nodes of a cluster may differ in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The most requests or batches of them in the leader task's queue. Further callers wait for a slot.
    pub queued_requests: usize,
    /// About the number of requests that fill an entry.
    pub round_requests: usize,
    /// See [`Limits::batch_full_bytes`].
    pub entry_bytes: usize,
    /// See [`Limits::sweep_max`].
    pub swept_locks: usize,
    /// The most bytes that one entry restates. This keeps the delay for a renewal in the same entry below the time of a
    /// sync.
    pub restated_bytes: usize,
    /// The most rounds in flight.
    pub flights: usize,
    /// The size of the first append, and of the next one after a failure. The first ones may only search for the end of
    /// the follower's log, and be thrown away.
    pub first_append_bytes: usize,
    /// The size up to which appends grow while they succeed. No append follows while this many bytes are unanswered.
    pub append_bytes: usize,
    /// The most appends to one follower that are unanswered.
    pub unanswered_appends: usize,
    /// The most events that are kept for watchers, if that is less than usual.
    pub kept_events: Option<usize>,
}

impl Default for Bounds {
    fn default() -> Self {
        let Limits { batch_full_bytes, sweep_max, .. } = Limits::default();
        Self {
            queued_requests: 16_384,
            round_requests: 256,
            entry_bytes: batch_full_bytes,
            swept_locks: sweep_max,
            restated_bytes: 16 << 10,
            flights: 32,
            first_append_bytes: 64 << 10,
            append_bytes: 4 << 20,
            unanswered_appends: 64,
            kept_events: None,
        }
    }
}
