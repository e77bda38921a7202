//! Compare and swap for the locks of Redis clients, which have no tokens.
//!
//! A node works out what a command or script would do to its locks if they were as expected. The leader does that if they
//! are, and else says how they are.

use serde::{Deserialize, Serialize};

use crate::base::name::{LockKey, Metadata, RequestId};
use crate::base::units::{Fence, Ttl};
use crate::state::record::REQUEST_BYTES_MAX;

/// The most locks of a swap.
pub const STEPS_MAX: usize = 64;
/// The most that the record of a hold takes beside its name, its labels and its request id.
const HOLD_BYTES_MAX: usize = 160;
/// The most that the record of an end takes beside its name.
const DROP_BYTES_MAX: usize = 16;

/// Changes several locks at once, if all are as expected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swap {
    /// Goes into each hold that it takes or retimes. So a repeat finds that it is done, and every change shows.
    pub request_id: RequestId,
    /// One for each lock.
    pub steps: Vec<Step>,
}

/// What a swap expects of a lock, and does to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The lock.
    pub lock: LockKey,
    /// How it has to be.
    pub expected: Standing,
    /// `None` only looks.
    pub change: Option<Change>,
}

/// A lock as a swap compares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// Nobody holds it or waits for it.
    Free,
    /// A swap has taken it. A deadline would not tell two states apart: a break keeps it.
    Open {
        /// The fence of the hold.
        fence: Fence,
        /// The swap that changed it last.
        request_id: RequestId,
    },
    /// Any other hold, a cooldown, a waiter or the hold-off is in the way.
    Taken,
}

/// What a swap does to a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A new hold with a new fence, on a lock that is free or open. Waiters stay behind it.
    Take(Ttl, Metadata),
    /// An open hold lasts for this long from now on, even if that is shorter.
    Retime(Ttl, Metadata),
    /// An open hold ends.
    End,
}

/// A lock as a swap has found it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// How it is.
    pub standing: Standing,
    /// For how long it stays so if nobody changes it, in milliseconds. 0 if that is unknown.
    pub left_ms: u64,
    /// The labels of an open hold.
    pub metadata: Metadata,
}

impl Found {
    /// A lock that is free.
    #[must_use]
    pub fn free() -> Self {
        Self { standing: Standing::Free, left_ms: 0, metadata: Metadata::default() }
    }
}

impl Swap {
    /// Whether it would change a lock.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.steps.iter().any(|step| step.change.is_some())
    }

    /// The step whose event shows that it was applied: the first that leaves a hold, or else the first that ends one.
    /// The log names the swap of such an end in a record of its own.
    #[must_use]
    pub fn witness(&self) -> Option<&Step> {
        let changing = || self.steps.iter().filter(|step| step.change.is_some());
        changing().find(|step| step.change != Some(Change::End)).or_else(|| changing().next())
    }

    /// Whether it changes locks, but leaves no hold that has its request id.
    #[must_use]
    pub fn only_ends(&self) -> bool {
        self.witness().is_some_and(|step| step.change == Some(Change::End))
    }

    /// Whether it has 1 to [`STEPS_MAX`] different locks, each change suits what is expected, and all records fit into
    /// one step of a round.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        let is_first = |(at, step): (usize, &Step)| self.steps[..at].iter().all(|earlier| earlier.lock != step.lock);
        let ended_by = if self.only_ends() { self.request_id.as_str().len() + DROP_BYTES_MAX } else { 0 };
        (1..=STEPS_MAX).contains(&self.steps.len())
            && self.steps.iter().enumerate().all(is_first)
            && self.steps.iter().all(Step::is_possible)
            && ended_by + self.steps.iter().map(|step| self.bytes_max_of(step)).sum::<usize>() <= REQUEST_BYTES_MAX
    }

    fn bytes_max_of(&self, step: &Step) -> usize {
        let drop = step.lock.len_bytes() + DROP_BYTES_MAX;
        let hold = |labels: &Metadata| {
            step.lock.len_bytes() + labels.len_bytes().unwrap_or(0) + self.request_id.as_str().len() + HOLD_BYTES_MAX
        };
        match &step.change {
            None => 0,
            Some(Change::End) => drop,
            Some(Change::Take(_, labels)) if step.expected != Standing::Free => drop + hold(labels),
            Some(Change::Take(_, labels) | Change::Retime(_, labels)) => hold(labels),
        }
    }
}

impl Step {
    fn is_possible(&self) -> bool {
        matches!(
            (&self.expected, &self.change),
            (_, None) | (Standing::Open { .. }, _) | (Standing::Free, Some(Change::Take(..)))
        )
    }
}
