//! The model's rules for swaps: all steps or none, and only if every lock is as expected.

use std::collections::BTreeSet;

use super::model_locks::{Holder, Model, Said, takes};
use super::*;
use crate::record::REQUEST_BYTES_MAX;
use crate::request::Limited;
use crate::terms::Via;

fn is_well_formed(swap: &Swap) -> bool {
    let suits = |step: &Step| match step.change {
        None => true,
        Some(Change::Take(..)) => step.expected != Standing::Taken,
        Some(Change::Retime(..) | Change::End) => matches!(step.expected, Standing::Open { .. }),
    };
    let locks: BTreeSet<_> = swap.steps.iter().map(|step| &step.lock).collect();
    locks.len() == swap.steps.len() && swap.steps.iter().all(suits)
}

impl Model {
    pub(super) fn standing(&self, lock: &LockKey) -> Standing {
        let is_waited_for = self.queue.iter().any(|waiter| takes(&waiter.asked, lock) && self.counts(&waiter.asked));
        match self.holds.iter().find(|hold| takes(&hold.asked, lock)) {
            Some(hold) if hold.is_of_swap() && !hold.is_cooldown => {
                Standing::Open { fence: hold.fence, request_id: hold.asked.request_id.clone().unwrap() }
            }
            None if !self.pauses.contains_key(lock) && !is_waited_for => Standing::Free,
            _ => Standing::Taken,
        }
    }

    pub(super) fn swap(&mut self, swap: &Swap) -> Said {
        if !is_well_formed(swap) {
            let limit = REQUEST_BYTES_MAX as u64;
            return Said::Exactly(Outcome::LimitExceeded { what: Limited::Bytes, limit, current: 0 });
        }
        let is_done = |step: &Step| match self.standing(&step.lock) {
            Standing::Open { request_id, .. } => request_id == swap.request_id,
            Standing::Free | Standing::Taken => false,
        };
        if swap.steps.iter().any(is_done) {
            return Said::Exactly(Outcome::Swapped);
        }
        if swap.steps.iter().any(|step| step.expected != self.standing(&step.lock)) {
            return Said::Seen(swap.steps.iter().map(|step| self.descriptions(&step.lock)).collect());
        }
        for step in &swap.steps {
            self.swap_one(step, &swap.request_id);
        }
        Said::Exactly(Outcome::Swapped)
    }

    /// The right descriptions of a lock. With several holders, the time left may be that of any of them.
    fn descriptions(&self, lock: &LockKey) -> Vec<Found> {
        let left_ms = if self.pauses.contains_key(lock) { 1_000 } else { 0 };
        let without_hold = Found { standing: self.standing(lock), left_ms, metadata: Metadata::default() };
        let describe = |hold: &Holder| Found {
            standing: without_hold.standing.clone(),
            left_ms: hold.left_ms(self.now),
            metadata: if hold.is_cooldown { Metadata::default() } else { hold.asked.metadata.clone() },
        };
        let found: Vec<_> = self.holds.iter().filter(|hold| takes(&hold.asked, lock)).map(describe).collect();
        if found.is_empty() { vec![without_hold] } else { found }
    }

    fn swap_one(&mut self, Step { lock, change, .. }: &Step, request_id: &RequestId) {
        let Some(change) = change else { return };
        let before = self.holds.extract_if(.., |hold| takes(&hold.asked, lock)).last();
        let (ttl, labels, (fence, since)) = match change {
            Change::End => return,
            Change::Take(ttl, labels) => (ttl, labels, (self.fences.of_next_take(), self.now)),
            Change::Retime(ttl, labels) => (ttl, labels, before.map(|hold| (hold.fence, hold.since)).unwrap()),
        };
        let asked = Acquire {
            request_id: Some(request_id.clone()),
            metadata: labels.clone(),
            extent: Extent::via(Via::Redis),
            ..acquire(&["acquire", "-", lock.name()])
        };
        self.holds.push(Holder::new(fence, asked, since, self.now + ttl.as_ms()));
    }
}
