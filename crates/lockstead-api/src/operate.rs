//! What operators ask about locks, and what the systems ask that locks protect.

use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Break, BreakReason, Broken, Fence, WaitedFor, Waits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::locks::lock;

/// Breaks a lock: its holder can't renew it any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BreakBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The fencing token of the grant that is to end. A later holder is not touched.
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_u64))]
    pub fence: u64,
    /// Why, for people: 1 to 256 bytes. Everyone who looks at the lock sees it, and so does the log.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,
    /// Free the lock at once. Only if you are sure that its holder has stopped: else two programs hold the lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holder_is_dead: bool,
}

impl BreakBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn check(self) -> Result<Break, &'static str> {
        Ok(Break {
            lock: lock(&self.name)?,
            fence: Some(Fence(self.fence)).filter(|fence| (Fence(1)..=FENCE_MAX).contains(fence)).ok_or("fence")?,
            reason: BreakReason::parse(&self.reason).map_err(|_| "reason")?,
            holder_is_dead: self.holder_is_dead,
        })
    }
}

/// The lock is broken, now or before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BreakAnswer {
    /// The lock.
    pub name: String,
    /// The fencing token of the grant that ended.
    #[schemars(with = "u64")]
    pub fence: Fence,
    /// How long nobody else gets the lock, in milliseconds: its holder may still count on it.
    pub free_in_ms: u64,
}

impl BreakAnswer {
    /// The answer to the break of `name`.
    #[must_use]
    pub fn new(name: &str, broken: &Broken) -> Self {
        Self { name: name.to_owned(), fence: broken.fence, free_in_ms: broken.left_ms }
    }
}

/// Whether a fence is the one in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckAnswer {
    /// The lock was held with this fencing token at some moment after the request.
    pub current: bool,
}

/// What is waited for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitingAnswer {
    /// How many requests wait.
    pub waiting: u64,
    /// For how many locks.
    pub locks_waited_for: u64,
    /// How long the first of them that is no standby has waited, in milliseconds; 0 without any.
    pub longest_wait_ms: u64,
    /// The locks: possible deadlocks first, those with only standbys last, and else the longest wait first. If there are
    /// more than `limit`, half of these have the longest waits, and the others the longest queues.
    pub locks: Vec<WaitedForBody>,
}

/// A lock that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct WaitedForBody {
    /// The lock.
    pub name: String,
    /// How many requests wait for it. One for a pool counts only for the first lock of its list.
    pub waiting: u64,
    /// How long the first of them has waited, in milliseconds. Standbys count only if nobody else waits.
    pub longest_wait_ms: u64,
}

impl From<Waits> for WaitingAnswer {
    fn from(waits: Waits) -> Self {
        let show = |WaitedFor { lock, waiting, longest_wait_ms }: WaitedFor| WaitedForBody {
            name: lock.name().to_owned(),
            waiting,
            longest_wait_ms,
        };
        Self {
            waiting: waits.requests,
            locks_waited_for: waits.locks,
            longest_wait_ms: waits.longest_wait_ms,
            locks: waits.shown.into_iter().map(show).collect(),
        }
    }
}
