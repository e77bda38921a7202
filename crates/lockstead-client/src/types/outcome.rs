//! What came out: a refusal is an answer, not an error.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use lockstead_api::{AcquireAnswer, BreakAnswer, HolderBody, RenewAnswer, Secret};
use lockstead_core::Fence;

use crate::types::lease::Lease;

/// An outcome with the node's answer as it came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<T> {
    /// What came out.
    pub outcome: T,
    /// The JSON of the answer.
    pub body: Bytes,
}

/// What an acquire got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AcquireOutcome {
    /// The lock is the caller's.
    Granted(Granted),
    /// Somebody else holds it, or waits before the caller, and the wait is over.
    Held(Held),
    /// The cluster holds as much as it may.
    LimitExceeded {
        /// What there is too much of: `locks`, `bytes` or `fences`.
        what: String,
        /// The most there may be.
        limit: u64,
        /// How much there is.
        current: u64,
        /// The same for people.
        message: String,
    },
}

/// A lock that is the caller's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    /// Token, fence, TTL.
    pub answer: AcquireAnswer,
    /// How long to count on it.
    pub lease: Lease,
    /// The id under which a repeated acquire gets the same grant. A secret. To rely on that, give an
    /// [`crate::Acquire::request_id`]: if the client has had to cancel an id of its own, this is an unused one.
    pub request_id: String,
}

/// A lock that could not be had. [`crate::InTheWay`] also has its name, and counts its holders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// Its oldest holders, at most 100; empty if only waiters are in the way.
    pub holders: Vec<HolderBody>,
    /// How many requests wait for it.
    pub queue_len: u64,
    /// For how long nothing at all is granted after a restore or recovery, in milliseconds; 0 otherwise.
    pub hold_off_ms: u64,
    /// The lock is kept for work that is done, and the request was for work that isn't. Or the period of a scheduled job
    /// has succeeded already.
    pub is_done: bool,
}

impl fmt::Display for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.holders.first() {
            // In a file.
            Some(HolderBody { fence: Fence(0), metadata, .. }) => {
                write!(f, "the lock is held by {}", metadata.values().map(String::as_str).collect::<String>())
            }
            // A node shows only the oldest holders.
            Some(oldest) if self.holders.len() > 1 => {
                let (count, fence) = (self.holders.len(), oldest.fence.0);
                write!(f, "at least {count} others hold the lock, the oldest with fence {fence}")
            }
            Some(holder) => {
                let (fence, left_ms) = (holder.fence.0, holder.expires_in_ms);
                let who = if holder.cooldown.is_some() { "a former holder keeps" } else { "somebody else holds" };
                write!(f, "{who} the lock, with fence {fence}, for {left_ms} ms more")
            }
            None if self.is_done => f.write_str("the job is already done for this period"),
            None if self.hold_off_ms > 0 => {
                write!(f, "no locks are granted for {} ms more: the cluster was restored", self.hold_off_ms)
            }
            None if self.queue_len == 0 => f.write_str("the lock is paused, or others wait for it"),
            None => write!(f, "others wait for the lock: {}", self.queue_len),
        }
    }
}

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
