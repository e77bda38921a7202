//! The tries of acquires, from their arrival at a node to their end there.
//!
//! The judge doesn't look into the leader's queues. It takes each try for a waiter, for as long as the leader
//! might have it. So it may miss a wrong refusal in a crowd, but never blames a right one.

use std::collections::BTreeMap;

use lockstead_core::{Acquire, Fence, LockKey, NodeId};

use super::requests::Abandoned;
use super::{Judge, Serial, fit};
use crate::trace::now;

/// A try is kept for this long after its end, because the refusal of another may still be on its way.
const KEPT_MS: u64 = 8_000;
/// The longest time for which faults keep the leader from learning that a caller has left.
const UNNOTICED_MS_MAX: u64 = 30_000;

pub(crate) type TryNumber = u64;

#[derive(Default)]
pub(super) struct Tries {
    pub(super) recent: BTreeMap<TryNumber, Try>,
    count: TryNumber,
}

pub(super) struct Try {
    pub(super) serial: Serial,
    pub(super) acquire: Acquire,
    node: NodeId,
    pub(super) arrived: u64,
    /// The moment at which its node stopped waiting for a decision.
    pub(super) ended: Option<u64>,
    /// The moment from which no leader has it any more.
    pub(super) withdrawn: u64,
    /// In a calm, the moment since which nothing has stood in the way of a decision.
    pub(super) due_since: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TryEnd {
    /// The leader has decided it, or has given it up.
    Settled,
    /// The leader may still have it.
    Unknown,
}

impl Try {
    pub(super) fn is_for(&self, lock: &LockKey) -> bool {
        self.acquire.terms().locks().any(|wanted| wanted == lock)
    }

    /// How long its place may be kept after its end, in true time.
    pub(super) fn kept_ms(&self) -> u64 {
        if self.acquire.continued { 5_075 } else { 0 }
    }

    /// Whether it may have been a waiter at some moment since this one. Even a try without a wait can be, for one round.
    pub(super) fn may_wait(&self, since_ms: u64) -> bool {
        self.withdrawn >= since_ms
    }
}

impl Judge {
    pub(crate) fn try_arrives(&mut self, serial: Serial, node: NodeId, acquire: Acquire) -> TryNumber {
        let (tries, arrived) = (&mut self.tries, now());
        tries.recent.retain(|_, earlier| earlier.withdrawn.saturating_add(KEPT_MS) > arrived);
        tries.count += 1;
        let (ended, withdrawn, due_since) = (None, u64::MAX, None);
        tries.recent.insert(tries.count, Try { serial, acquire, node, arrived, ended, withdrawn, due_since });
        tries.count
    }

    pub(crate) fn try_ends(&mut self, number: TryNumber, end: TryEnd) {
        if let Some(ending) = self.tries.recent.get_mut(&number).filter(|ending| ending.ended.is_none()) {
            ending.ended = Some(now());
            let is_gone = end == TryEnd::Settled && !ending.acquire.continued;
            ending.withdrawn = now() + if is_gone { 0 } else { UNNOTICED_MS_MAX };
        }
    }

    /// Notes that a node has dropped a try without passing a decision on.
    pub(crate) fn try_is_abandoned(&mut self, number: TryNumber) {
        self.try_ends(number, TryEnd::Unknown);
        if let Some(&Try { serial, node, arrived, .. }) = self.tries.recent.get(&number) {
            self.abandoned.push(Abandoned::new(serial, node, self.is_calm_since(arrived)));
        }
    }

    /// Whether a pause, a hold-off or these holders, with the tries that may have waited before it at some moment from
    /// `since_ms` on, keep a try from a lock. An owner also waits for its own released hold, even if there is room.
    pub(super) fn is_blocked(&self, number: TryNumber, lock: &LockKey, holders: &[Fence], since_ms: u64) -> bool {
        let own = &self.tries.recent[&number];
        let held = holders.iter().map(|fence| self.log.shares[fence]).chain([own.acquire.terms().share]);
        let queued_by = if self.is_calm_since(own.arrived) { own.arrived + self.plan.prompt_ms() } else { u64::MAX };
        // Of the runs of a job the latest period goes first, also while its position is only kept.
        let is_later_run = |other: &Acquire| own.acquire.period().is_some_and(|period| other.period() > Some(period));
        let is_before = |other: &Try| {
            self.requests[other.serial].facts.made_at <= queued_by
                || other.acquire.continued && is_later_run(&other.acquire)
        };
        let others = self.tries.recent.iter().filter(|(other, _)| **other != number).map(|(_, other)| other);
        let waiting = others.filter(|other| other.may_wait(since_ms) && other.is_for(lock) && is_before(other));
        let since = self.log.index_before(since_ms);
        let is_own_released = |fence| self.steps.releases.get(fence).is_some_and(|it| it.serial == own.serial);
        self.notes.was_paused(lock, since)
            || holders.iter().any(is_own_released)
            || self.log.was_held_off(since)
            || !fit(held.clone())
            || !fit(held.chain(waiting.map(|other| other.acquire.terms().share)))
    }
}

/// Whether a request has to wait, if it is blocked on these locks: one is enough, unless it is for a pool.
pub(super) fn has_to_wait(acquire: &Acquire, is_blocked: impl FnMut(&LockKey) -> bool) -> bool {
    let terms = acquire.terms();
    if terms.is_pool { terms.locks().all(is_blocked) } else { terms.locks().any(is_blocked) }
}
