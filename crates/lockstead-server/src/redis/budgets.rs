//! The CPU time and the memory that all Redis connections of a node share.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::failure::Failure;
use crate::pager::Pager;

/// The budget of each pager: about a quarter of a core.
const BYTES_PER_SECOND: u32 = 20_000_000;
/// One listing has many pages. With this burst, they pause after a few milliseconds of CPU time.
const BURST: Duration = Duration::from_millis(10);
/// The most listings that run at a time. Each keeps the keys that it has found so far.
pub(super) const LISTINGS_MAX: usize = 64;
/// The most transactions with a long reply that run at a time.
const LONG_REPLIES_MAX: usize = 4;
/// The most calls to the script caches of other nodes at a time. They share the links with the requests for locks.
const SCRIPT_CALLS_MAX: usize = 16;
/// How long a command may wait for a permit.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Budgets {
    /// `KEYS`, `SCAN` and flushes take a turn for each page.
    pub(super) pages: Pager,
    /// A subscription takes a turn for each read of its changes.
    pub(super) messages: Pager,
    listings: Arc<Semaphore>,
    long_replies: Arc<Semaphore>,
    script_calls: Arc<Semaphore>,
}

impl Budgets {
    pub(super) fn new() -> Self {
        Self {
            pages: Pager::new(BYTES_PER_SECOND).with_burst(BURST),
            messages: Pager::new(BYTES_PER_SECOND),
            listings: Arc::new(Semaphore::new(LISTINGS_MAX)),
            long_replies: Arc::new(Semaphore::new(LONG_REPLIES_MAX)),
            script_calls: Arc::new(Semaphore::new(SCRIPT_CALLS_MAX)),
        }
    }

    /// Waits for the permit to list keys.
    pub(super) async fn listing_permit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        permit_of(&self.listings, "too many clients list keys at this node").await
    }

    /// Waits for the permit to make the long reply of a transaction.
    pub(super) async fn long_reply_permit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        permit_of(&self.long_replies, "too many transactions with long replies are waiting").await
    }

    /// Waits for the permit to call the script caches of the other nodes.
    pub(super) async fn script_call_permit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        permit_of(&self.script_calls, "too many clients load or look for scripts at this node").await
    }
}

async fn permit_of(permits: &Arc<Semaphore>, why_not: &str) -> Result<OwnedSemaphorePermit, Failure> {
    let permit = timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or_else(|| Failure::TryAgain(why_not.to_owned()))
}
