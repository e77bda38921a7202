//! What operators ask about locks, and what the systems ask that locks protect.

use lockstead_core::insight::{QueueReport, QueueSummary};
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Break, Broken, Fence, LockKey, WaitedFor};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::holders::names_of;
use crate::insight::Blocker;
use crate::jobs::PauseBody;
use crate::locks::{lock, reason};

/// Breaks a lock: its holder can't renew it any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BreakBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The fencing token of the holder that is to lose the lock. A holder with another token is not affected.
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_u64))]
    pub fence: u64,
    /// Why you break the lock, as free text of 1 to 256 bytes. The reason is logged, and shown to everyone who looks at
    /// the lock.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,
    /// Free the lock at once. Set this only if you are sure that the holder has stopped. Otherwise two programs may use
    /// the lock at the same time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holder_is_dead: bool,
}

impl BreakBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<Break, Fault> {
        Ok(Break {
            lock: lock(&self.name)?,
            fence: Some(Fence(self.fence))
                .filter(|fence| (Fence(1)..=FENCE_MAX).contains(fence))
                .ok_or(Fault::Field("fence"))?,
            reason: reason(&self.reason)?,
            holder_is_dead: self.holder_is_dead,
        })
    }
}

/// The hold is broken, now or before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct BreakAnswer {
    /// The lock.
    pub name: String,
    /// The fencing token of the grant that ended.
    #[schemars(with = "u64")]
    pub fence: Fence,
    /// How long until somebody else can get the lock, in milliseconds. Until then, the old holder may still be working.
    pub free_in_ms: u64,
    /// All locks that the holder took in the same request. They are broken together.
    pub names: Vec<String>,
}

impl BreakAnswer {
    /// The answer to the break of `name`. `locks` are those of the hold, and none for a single lock.
    #[must_use]
    pub fn new(name: &str, broken: &Broken, locks: &[LockKey]) -> Self {
        let names = if locks.is_empty() { vec![name.to_owned()] } else { names_of(locks) };
        Self { name: name.to_owned(), fence: broken.fence, free_in_ms: broken.left_ms, names }
    }
}

/// Whether a fence is the one in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct CheckAnswer {
    /// True if the lock was held with this fencing token at some moment between your request and the response.
    pub current: bool,
}

impl CheckAnswer {
    /// The answer for a fence that is, or is not, in force.
    #[must_use]
    pub fn new(current: bool) -> Self {
        Self { current }
    }
}

/// What is waited for, as far as your key may read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WaitingAnswer {
    /// How many requests wait.
    pub waiting: u64,
    /// How many waiting requests are standbys: waiters with the label `standby=true`, which only wait to take over when
    /// the holder stops.
    pub standbys: u64,
    /// How many locks have waiters.
    pub locks_waited_for: u64,
    /// The longest current wait, in milliseconds. Waiters with the label `standby=true` don't count. 0 if there are no
    /// other waiters.
    pub longest_wait_ms: u64,
    /// The number of persistent cycles in which holders appear to wait for each other's locks.
    pub possible_deadlocks: u64,
    /// The locks that have waiters, sorted by longest wait. However, possible deadlocks come first, and locks whose
    /// waiters all have the label `standby=true` come last. If more than `limit` locks have waiters, half of the list
    /// is chosen by longest wait, and the rest by longest queue.
    pub locks: Vec<WaitedForBody>,
    /// True if your API key may read only some locks. Locks that it may not read are left out of both the list and the
    /// counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

/// A lock that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct WaitedForBody {
    /// The lock.
    pub name: String,
    /// How many requests wait for the lock. A request with `any_of` counts only for the first lock in its list.
    pub waiting: u64,
    /// How long the lock's first waiter has waited, in milliseconds. Waiters with the label `standby=true` count only
    /// if nobody else waits.
    pub longest_wait_ms: u64,
    /// How many of the lock's waiters have the label `standby=true`.
    pub standbys: u64,
    /// The chain of blockers, with at most 32 entries. The first entry blocks the lock's first waiter, ignoring waiters
    /// with the label `standby=true`. Each further entry blocks the entry before it. If `locks` is long, the locks near
    /// its end have an empty chain. An entry may appear twice if a cycle of waits is too recent to count as a possible
    /// deadlock.
    pub chain: Vec<Blocker>,
    /// Set while the lock is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseBody>,
}

impl WaitingAnswer {
    /// The leader's report, with the pause of each lock.
    #[must_use]
    pub fn new(report: QueueReport, pause_of: impl Fn(&LockKey) -> Option<PauseBody>) -> Self {
        let QueueReport { requests, standbys, locks, longest_wait_ms, cycles, shown } = report;
        let show = |QueueSummary { waited_for: WaitedFor { lock, waiting, longest_wait_ms }, standbys, chain }| {
            WaitedForBody {
                name: lock.name().to_owned(),
                waiting,
                longest_wait_ms,
                standbys,
                chain: chain.into_iter().map(Blocker::from).collect(),
                paused: pause_of(&lock),
            }
        };
        Self {
            waiting: requests,
            standbys,
            locks_waited_for: locks,
            longest_wait_ms,
            possible_deadlocks: cycles,
            locks: shown.into_iter().map(show).collect(),
            filtered: false,
        }
    }
}
