//! Items that exist only for programs written against an earlier release.

use std::sync::Arc;

pub use lockstead_api::{
    AddressKind, ClusterAnswer as ClusterView, MemberAnswer as MemberReply, MemberBody as MemberView, MemberChange,
    MemberError, MemberRefusal, MemberRequest, MembershipId, SnapshotAnswer as SnapshotTaken,
    SnapshotBody as SnapshotView, ToGo,
};
use lockstead_core::events::Ring;
use lockstead_core::{HolderView, LockKey, LockView};

use crate::admin::lifecycle::RestoreError;
use crate::error::SubmitError;
use crate::host::SystemClock;
use crate::locks::requests::{Reply, Undelivered};
use crate::replica::Replica;
use crate::storage::feed::Feed;

/// Why [`Replica::bootstrap`] failed.
#[derive(Debug, thiserror::Error)]
#[error("this node could not found a cluster: {0}")]
pub struct BootstrapError(pub String);

impl From<BootstrapError> for RestoreError {
    fn from(error: BootstrapError) -> Self {
        Self::Bootstrap(error.0)
    }
}

/// An empty feed that belongs to no replica.
impl Default for Feed {
    fn default() -> Self {
        Self::new(Arc::new(SystemClock), Ring::default())
    }
}

/// A reply that belongs to no replica, so that its grant is never given back.
impl From<Reply> for Undelivered<'_> {
    fn from(reply: Reply) -> Self {
        Self::new(reply, &SystemClock)
    }
}

impl Replica {
    /// As [`Replica::found`], for a cluster of this node alone.
    ///
    /// # Errors
    /// [`BootstrapError`] if the node belongs to a cluster already.
    pub async fn bootstrap(&self) -> Result<(), BootstrapError> {
        self.found(1).await.map(drop).map_err(|error| match error {
            RestoreError::Bootstrap(why) => BootstrapError(why),
            RestoreError::Lineage(why) => BootstrapError(why.to_string()),
        })
    }

    /// The holders of a lock in this node's own table, which may be old. See [`Replica::read_now`].
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn read_stale(&self, lock: &LockKey) -> Result<Option<LockView>, SubmitError> {
        self.read_now(|table| {
            let holders: Vec<_> = table.holds(lock).iter().map(|hold| HolderView::of(hold, table.time())).collect();
            (!holders.is_empty()).then_some(LockView { holders, waiters: Vec::new() })
        })
    }
}
