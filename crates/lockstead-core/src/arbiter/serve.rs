//! The queue rule: a request is granted as soon as it fits, on each of its locks, beside every hold and every earlier
//! waiter, as if those waiters held already.
//!
//! So readers don't pass a waiting writer, small requests don't starve a large one, and a request for several locks takes
//! none of them before it gets all.
//!
//! Whatever ends or leaves makes the queues of all its locks due. Serving them is the last part of each step of a drain.
//! A waiter that would fit even beside what was freed is not looked at: another lock keeps it waiting, and becomes due in
//! its own time. So many waiters for several locks cost little each time one of them leaves.

use std::collections::HashMap;

use super::Undo;
use super::decide::RoundBuilder;
use super::queue::{QueuePosition, Waiter};
use crate::name::{KeyName, LockKey, OwnerName};
use crate::record::Hold;
use crate::request::{Acquire, Outcome};
use crate::table::Lookup;
use crate::terms::{Load, Terms};

impl RoundBuilder<'_> {
    /// The first lock on which a request at `place` can't be granted now.
    pub(super) fn blocking_lock<'a>(
        &self,
        acquire: &'a Acquire,
        position: QueuePosition,
        key: Option<&KeyName>,
    ) -> Option<&'a LockKey> {
        let terms = acquire.terms();
        terms.locks().find(|lock| {
            !self.load_before(lock, position).with(terms.share).fits()
                || self.is_blocked_by_owner(lock, acquire, position, key)
        })
    }

    /// The load of a lock's holds and of its waiters before `place`. The count stops once they don't fit.
    fn load_before(&self, lock: &LockKey, position: QueuePosition) -> Load {
        let mut load = self.view.of(lock).load();
        for (_, share) in self.arbiter.queues.shares(lock, None).take_while(|(earlier, _)| *earlier < position) {
            load = load.with(share);
            if !load.fits() {
                break;
            }
        }
        load
    }

    /// The first waiter of a lock that does not fit. Nobody behind it does.
    pub(super) fn first_blocked(&self, lock: &LockKey) -> QueuePosition {
        let mut load = self.view.of(lock).load();
        let blocked = self.arbiter.queues.shares(lock, None).find(|(_, share)| {
            load = load.with(*share);
            !load.fits()
        });
        blocked.map_or(QueuePosition::LAST, |(position, _)| position)
    }

    /// An owner never has two holds of one lock, so it waits for its own hold, and for its earlier waiters on other terms.
    fn is_blocked_by_owner(
        &self,
        lock: &LockKey,
        acquire: &Acquire,
        position: QueuePosition,
        key: Option<&KeyName>,
    ) -> bool {
        let Some(owner) = &acquire.owner else { return false };
        let mut earlier = self.arbiter.queues.of_owner(lock, owner).take_while(|waiter| waiter.position < position);
        self.hold_of_owner(lock, owner, key).is_some()
            || earlier.any(|waiter| waiter.acquire.terms() != acquire.terms())
    }

    pub(super) fn hold_of_owner(&self, lock: &LockKey, owner: &OwnerName, key: Option<&KeyName>) -> Option<&Hold> {
        self.view.of(lock).find(&Lookup::Owner(owner.clone())).find(|hold| hold.belongs_to(owner, key))
    }

    pub(super) fn is_waited_for(&self, hold: &Hold) -> bool {
        hold.terms().locks().any(|lock| self.arbiter.queues.has_waiters(lock))
    }

    /// Makes the queues of these locks due, because a hold or a waiter on these terms has gone.
    pub(super) fn mark_due(&mut self, terms: Terms<'_>, owner: Option<&OwnerName>) {
        for lock in terms.locks() {
            self.mark_lock_due(lock, self.arbiter.queues.freed(lock, terms.share, owner));
        }
    }

    /// Makes the queues of these locks due, with every waiter to be looked at.
    pub(super) fn mark_due_for_all(&mut self, terms: Terms<'_>) {
        for lock in terms.locks() {
            self.mark_lock_due(lock, Load::FULL);
        }
    }

    fn mark_lock_due(&mut self, lock: &LockKey, freed: Load) {
        let before = self.arbiter.note_freed(lock, freed);
        if before.is_some() || self.arbiter.due_queues.contains_key(lock) {
            self.push_undo(Undo::DueQueue(lock.clone(), before));
        }
        if !self.arbiter.queues.has_waiters(lock) {
            self.set_pass(lock, None);
        }
    }

    /// Serves the queues that are due; whether the batch had room. What is left is the first thing that the next drain
    /// does.
    pub(super) fn serve_due_queues(&mut self) -> bool {
        while !self.is_held_off()
            && let Some((lock, freed)) = self.arbiter.due_queues.pop_first()
        {
            self.push_undo(Undo::DueQueue(lock.clone(), Some(freed)));
            if !self.serve(&lock, freed, QueuePosition::LAST) {
                self.mark_lock_due(&lock, freed);
                return false;
            }
        }
        true
    }

    /// Serves the waiters before `place` on those of these locks that are due; whether the batch had room.
    pub(super) fn serve_before(&mut self, terms: Terms<'_>, position: QueuePosition) -> bool {
        self.is_held_off()
            || terms.locks().all(|lock| {
                self.arbiter.due_queues.get(lock).copied().is_none_or(|freed| self.serve(lock, freed, position))
            })
    }

    /// Grants to each waiter of a lock before `until` that fits since `freed` has gone; whether the batch had room.
    fn serve(&mut self, lock: &LockKey, freed: Load, until: QueuePosition) -> bool {
        // A grant does not move these. A refusal may, but then the locks are due again.
        let mut first_blocked: HashMap<LockKey, QueuePosition> = HashMap::new();
        let (mut load, mut cursor) = (self.view.of(lock).load(), None);
        loop {
            let next = self.arbiter.queues.shares(lock, cursor).find(|(_, share)| {
                load = load.with(*share);
                !load.with(freed).fits()
            });
            let Some((position, _)) = next.filter(|(position, _)| *position < until && load.fits()) else {
                return true;
            };
            let Some(Waiter { acquire, .. }) = self.arbiter.queues.at(position) else { return true };
            let terms = acquire.terms();
            cursor = Some(position);
            self.examined += terms.places();
            let is_blocked_on = |other: &LockKey| {
                other != lock
                    && *first_blocked.entry(other.clone()).or_insert_with(|| self.first_blocked(other)) <= position
            };
            if terms.locks().any(is_blocked_on) {
                continue;
            }
            if !self.grant_to_waiter(position, position) {
                return false;
            }
        }
    }

    /// Grants to a waiter that has room on all its locks, unless it is between two requests or waits for its own owner:
    /// for a hold, or for a waiter before `turn`. Returns whether the batch had room.
    pub(super) fn grant_to_waiter(&mut self, position: QueuePosition, owner_until: QueuePosition) -> bool {
        let Some(Waiter { by, acquire, kept_until: None, .. }) = self.arbiter.queues.at(position) else { return true };
        let terms = acquire.terms();
        let authorized = self.authorize_acquire(by, terms);
        if authorized.as_ref().is_ok_and(|key| {
            terms.locks().any(|lock| self.is_blocked_by_owner(lock, acquire, owner_until, key.as_ref()))
        }) {
            return true;
        }
        if !self.has_room() {
            return false;
        }
        let Some(waiter) = self.arbiter.queues.remove(position) else { return true };
        match authorized.and_then(|key| self.grant(&waiter.acquire, &waiter.requests, key.as_ref())) {
            Ok(()) => self.push_undo(Undo::Waiter { now_at: None, before: Some(waiter) }),
            Err(refusal) => self.refuse_waiter(waiter, &refusal),
        }
        true
    }

    /// Ends the wait of one who does not get its locks any more. It has left the queue.
    pub(super) fn refuse_waiter(&mut self, waiter: Waiter, refusal: &Outcome) {
        for waiting in &waiter.requests {
            self.answer(waiting.number, self.now.local.ms_since(waiting.arrived), refusal.clone());
        }
        self.mark_due(waiter.acquire.terms(), waiter.acquire.owner.as_ref());
        self.push_undo(Undo::Waiter { now_at: None, before: Some(waiter) });
    }
}
