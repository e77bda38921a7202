//! The changes of some locks from a moment on, as this node applies them.

use lockstead_core::events::Watched;
use lockstead_core::{LockKey, LockName};
use lockstead_raft::{Cursor, Seen};

use super::failure::Failure;
use crate::node::{Locks, READ_TIME_MAX};

/// One read returns about this many bytes of events at most.
const READ_BYTES_MAX: usize = 64 * 1_024;

pub(super) struct Changes(Cursor);

impl Changes {
    /// The changes after those that this node has applied. It may lag, so the first of them may have happened already.
    pub(super) fn from_now(node: &impl Locks, mut cursor: Cursor) -> Result<Self, Failure> {
        node.with_feed(|_, feed| feed.place_now(&mut cursor)).map_err(Failure::of_api)?;
        Ok(Self(cursor))
    }

    /// As [`Self::from_now`], for all changes of one lock.
    pub(super) fn of_lock(node: &impl Locks, lock: &LockKey) -> Result<Self, Failure> {
        let name = LockName::parse(lock.name()).expect("the name of a lock is valid");
        Self::from_now(node, Cursor::new(Watched::Name(name), true))
    }

    pub(super) fn watched(&self) -> &Watched {
        self.0.watched()
    }

    /// The next changes. `None` if the node has forgotten some.
    pub(super) fn read(&mut self, node: &impl Locks) -> Option<Vec<Seen>> {
        node.with_feed(|_, feed| feed.read(&mut self.0, READ_BYTES_MAX)).ok().flatten()
    }

    /// Whether `is_wanted` holds for a change that this node has applied. `None` if the node has forgotten some.
    pub(super) async fn any(&mut self, node: &impl Locks, mut is_wanted: impl FnMut(&Seen) -> bool) -> Option<bool> {
        loop {
            let is_found = self.read(node)?.iter().any(&mut is_wanted);
            if is_found || self.0.has_read_all() {
                return Some(is_found);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Resolves once there may be something to read.
    pub(super) async fn readable(&mut self) {
        self.0.readable().await;
    }
}

/// Waits until this node has applied all that was committed before this call.
pub(super) async fn catch_up(node: &impl Locks) -> Result<(), Failure> {
    node.read(|_| (), READ_TIME_MAX).await.map_err(Failure::of_api)
}
