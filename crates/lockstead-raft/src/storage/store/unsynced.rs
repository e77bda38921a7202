//! The age of the oldest change that is not durable yet. A sync that hangs never reports its time, so only this shows it.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The moments at which the unsynced changes were queued, oldest first. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Unsynced(watch::Sender<Changes>);

#[derive(Default)]
struct Changes {
    queued_at: VecDeque<Instant>,
    /// The number of changes that are durable.
    synced: u64,
}

/// One unsynced change. A back end drops these in their order, each after its sync.
pub(crate) struct UnsyncedChange(Unsynced);

impl Unsynced {
    pub(super) fn add(&self) -> UnsyncedChange {
        self.0.send_if_modified(|changes| {
            changes.queued_at.push_back(Instant::now());
            false
        });
        UnsyncedChange(self.clone())
    }

    /// Zero if all changes are durable.
    pub(super) fn age(&self) -> Duration {
        self.0.borrow().queued_at.front().map_or_default(Instant::elapsed)
    }

    pub(super) fn until_synced(&self) -> impl Future<Output = ()> + Send {
        let mut changes = self.0.subscribe();
        let queued = {
            let now = changes.borrow();
            now.synced + now.queued_at.len() as u64
        };
        // Each change has the sender, so the wait can't fail.
        async move { drop(changes.wait_for(|now| now.synced >= queued).await) }
    }
}

impl Drop for UnsyncedChange {
    fn drop(&mut self) {
        self.0.0.send_modify(|changes| {
            changes.queued_at.pop_front();
            changes.synced += 1;
        });
    }
}
