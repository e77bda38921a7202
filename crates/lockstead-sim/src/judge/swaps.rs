//! The swaps of Redis clients. A client must be told that its swap was applied if, and only if, the log has it.

use std::collections::BTreeMap;

use lockstead_core::swap::{Change, Standing, Step, Swap};
use lockstead_core::{Fence, Hold, Outcome};

use super::{Judge, Visit};
use crate::report::Rule;
use crate::trace::{fail, now};

/// The true times at which the changes of swaps were committed.
#[derive(Default)]
pub(super) struct Swaps {
    /// By the request id of a hold that was taken or retimed.
    stated: BTreeMap<String, u64>,
    released: BTreeMap<Fence, u64>,
}

impl Swaps {
    pub(super) fn note_stated(&mut self, hold: &Hold) {
        if let Some(request_id) = hold.request_id.as_ref().filter(|_| hold.is_redis()) {
            self.stated.entry(request_id.as_str().to_owned()).or_insert_with(now);
        }
    }

    pub(super) fn note_released(&mut self, fence: Fence) {
        self.released.insert(fence, now());
    }
}

impl Judge {
    /// Whether the locks were as a swap has expected them, or as it is told.
    pub(super) fn was_swap_so(&self, swap: &Swap, visit: Visit, outcome: &Outcome) -> bool {
        let was = |lock, standing: &Standing, since_ms: u64| {
            let since = self.log.index_before(since_ms);
            match standing {
                Standing::Free => self.log.had_holders(lock, since, <[Fence]>::is_empty),
                Standing::Open { fence, .. } => self.log.had_holders(lock, since, |fences| fences == [*fence]),
                Standing::Taken => {
                    self.log.had_holders(lock, since, |fences| !fences.is_empty())
                        || self.notes.was_paused(lock, since)
                        || self.log.was_held_off(since)
                        || self.tries.recent.values().any(|other| other.may_wait(since_ms) && other.is_for(lock))
                }
            }
        };
        if let Outcome::Seen(found) = outcome {
            let steps = || swap.steps.iter().zip(found);
            return steps().any(|(step, found)| step.expected != found.standing)
                && steps().all(|(step, found)| was(&step.lock, &found.standing, visit.arrived));
        }
        (!swap.writes() || self.was_applied(swap, visit.decided))
            && swap.steps.iter().all(|step| was(&step.lock, &step.expected, visit.arrived))
    }

    /// Checks an error that says that a swap has changed nothing.
    pub(crate) fn check_not_applied(&self, swap: &Swap) {
        if self.was_applied(swap, now()) {
            let text = format!("the swap {} was applied, but is said to have had no effect", swap.request_id.as_str());
            fail(Rule::NoGhostHolds, swap.steps.first().map(|step| &step.lock), text);
        }
    }

    /// Whether a change of this swap was committed by some moment. No two swaps end the same hold.
    pub(super) fn was_applied(&self, swap: &Swap, by_ms: u64) -> bool {
        let Swaps { stated, released } = &self.swaps;
        let committed_at = |step: &Step| match (step.change.as_ref()?, &step.expected) {
            (Change::End, Standing::Open { fence, .. }) => released.get(fence),
            _ => stated.get(swap.request_id.as_str()),
        };
        swap.steps.iter().filter_map(committed_at).any(|at_ms| *at_ms <= by_ms)
    }
}
