//! The age of the oldest change that is not durable yet. A sync that hangs never reports its time, so only this shows it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The moments at which the unsynced changes were queued, oldest first. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Unsynced(Arc<Mutex<VecDeque<Instant>>>);

/// One unsynced change. A back end drops these in their order, each after its sync.
pub(crate) struct UnsyncedChange(Unsynced);

impl Unsynced {
    pub(super) fn add(&self) -> UnsyncedChange {
        self.moments().push_back(Instant::now());
        UnsyncedChange(self.clone())
    }

    /// Zero if all changes are durable.
    pub(super) fn age(&self) -> Duration {
        self.moments().front().map(Instant::elapsed).unwrap_or_default()
    }

    fn moments(&self) -> MutexGuard<'_, VecDeque<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnsyncedChange {
    fn drop(&mut self) {
        self.0.moments().pop_front();
    }
}
