//! The CPU time and the memory that all Redis connections of a node share.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::failure::Failure;

/// The most transactions with a long reply that run at a time.
const LONG_REPLIES_MAX: usize = 4;
/// How long a command may wait for a permit.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Budgets {
    long_replies: Arc<Semaphore>,
}

impl Budgets {
    pub(super) fn new() -> Self {
        Self { long_replies: Arc::new(Semaphore::new(LONG_REPLIES_MAX)) }
    }

    /// Waits for the permit to make the long reply of a transaction.
    pub(super) async fn long_reply_permit(&self) -> Result<OwnedSemaphorePermit, Failure> {
        permit_of(&self.long_replies, "too many transactions with long replies are waiting").await
    }
}

async fn permit_of(permits: &Arc<Semaphore>, why_not: &str) -> Result<OwnedSemaphorePermit, Failure> {
    let permit = timeout(WAIT_MAX, Arc::clone(permits).acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or_else(|| Failure::TryAgain(why_not.to_owned()))
}
