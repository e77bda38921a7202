//! What came out: a refusal is an answer, not an error.

use std::time::Duration;

use bytes::Bytes;
use lockstead_api::{AcquireAnswer, BreakAnswer, RenewAnswer, Secret};

use crate::protocol::lease::Lease;

/// An outcome with the node's answer as it came.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reply<T> {
    /// What came out.
    pub outcome: T,
    /// The JSON of the answer.
    pub body: Bytes,
}

impl<T> Reply<T> {
    /// An outcome, and the JSON from which it was read.
    #[must_use]
    pub fn new(outcome: T, body: Bytes) -> Self {
        Self { outcome, body }
    }
}

/// A lock that is the caller's.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Granted {
    /// Token, fence, TTL.
    pub answer: AcquireAnswer,
    /// How long to count on it.
    pub lease: Lease,
    /// The id under which a repeated acquire gets the same grant. A secret. To rely on that, give an
    /// [`crate::Acquire::request_id`]: if the client has had to cancel an id of its own, this is an unused one.
    pub request_id: String,
    /// No release has crossed the grant up to this moment. `None` unless its acquire could get an old token.
    pub(crate) checked: Option<Checkpoint>,
}

/// A moment in the life of this process: how many of its release calls had ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint(pub(crate) u64);

/// What a release got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The hold is over, by this release.
    Released,
    /// The token matches no live hold: it was over before.
    NotHolder,
}

/// What a break got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BreakOutcome {
    /// The holder can't renew the lock any more.
    Broken(BreakAnswer),
    /// The lock is not held with this fence, perhaps because an earlier try of this call has freed it.
    Over,
    /// The lock is not held with this fence: nothing was changed.
    NotHolder,
}

/// What a renewal got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RenewOutcome {
    /// The hold goes on.
    Renewed(Renewed),
    /// The claim matches no live hold: it is over.
    NotHolder,
}

/// A hold that goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renewed {
    /// Fence and TTL.
    pub answer: RenewAnswer,
    /// How long to count on it.
    pub lease: Lease,
}

impl Granted {
    /// The number to send with every write to what the lock protects.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.answer.fence.0
    }

    /// What proves the hold to a renewal and a release.
    #[must_use]
    pub fn token(&self) -> Secret {
        self.answer.token.into()
    }

    /// How long the hold surely lasts from now on; zero once nobody should count on it.
    #[must_use]
    pub fn valid_for(&self) -> Duration {
        self.lease.valid_for()
    }
}

impl Renewed {
    /// How long the hold surely lasts from now on; zero once nobody should count on it.
    #[must_use]
    pub fn valid_for(&self) -> Duration {
        self.lease.valid_for()
    }
}
