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
use super::decide::Deciding;
use super::queue::{Place, Waiter};
use crate::name::{KeyName, LockKey, OwnerName};
use crate::record::Hold;
use crate::request::{Acquire, Outcome};
use crate::table::Clue;
use crate::terms::{Load, Terms};

impl Deciding<'_> {
    /// The first lock on which a request at `place` can't be granted now.
    pub(super) fn in_the_way<'a>(
        &self,
        acquire: &'a Acquire,
        place: Place,
        key: Option<&KeyName>,
    ) -> Option<&'a LockKey> {
        let terms = acquire.terms();
        terms.locks().find(|lock| {
            !self.load_before(lock, place).with(terms.share).fits() || self.has_own_rival(lock, acquire, place, key)
        })
    }

    /// The load of a lock's holds and of its waiters before `place`. The count stops once they don't fit.
    fn load_before(&self, lock: &LockKey, place: Place) -> Load {
        let mut load = self.view.of(lock).load();
        for (_, share) in self.arbiter.queues.shares(lock, None).take_while(|(earlier, _)| *earlier < place) {
            load = load.with(share);
            if !load.fits() {
                break;
            }
        }
        load
    }

    /// The first waiter of a lock that does not fit. Nobody behind it does.
    pub(super) fn first_misfit(&self, lock: &LockKey) -> Place {
        let mut load = self.view.of(lock).load();
        let misfit = self.arbiter.queues.shares(lock, None).find(|(_, share)| {
            load = load.with(*share);
            !load.fits()
        });
        misfit.map_or(Place::LAST, |(place, _)| place)
    }

    /// An owner never has two holds of one lock, so it waits for its own hold, and for its earlier waiters on other terms.
    fn has_own_rival(&self, lock: &LockKey, acquire: &Acquire, place: Place, key: Option<&KeyName>) -> bool {
        let Some(owner) = &acquire.owner else { return false };
        let mut earlier = self.arbiter.queues.of_owner(lock, owner).take_while(|waiter| waiter.place < place);
        self.hold_of_owner(lock, owner, key).is_some()
            || earlier.any(|waiter| waiter.acquire.terms() != acquire.terms())
    }

    pub(super) fn hold_of_owner(&self, lock: &LockKey, owner: &OwnerName, key: Option<&KeyName>) -> Option<&Hold> {
        self.view.of(lock).find(&Clue::Owner(owner.clone())).find(|hold| hold.belongs_to(owner, key))
    }

    pub(super) fn is_waited_for(&self, hold: &Hold) -> bool {
        hold.terms().locks().any(|lock| self.arbiter.queues.has_waiters(lock))
    }

    /// Makes the queues of these locks due, because a hold or a waiter on these terms has gone.
    pub(super) fn put_off(&mut self, terms: Terms<'_>, owner: Option<&OwnerName>) {
        for lock in terms.locks() {
            self.put_off_lock(lock, self.arbiter.queues.freed(lock, terms.share, owner));
        }
    }

    /// Makes the queues of these locks due, with every waiter to be looked at.
    pub(super) fn put_off_whole(&mut self, terms: Terms<'_>) {
        for lock in terms.locks() {
            self.put_off_lock(lock, Load::FULL);
        }
    }

    fn put_off_lock(&mut self, lock: &LockKey, freed: Load) {
        let before = self.arbiter.note_freed(lock, freed);
        if before.is_some() || self.arbiter.put_off.contains_key(lock) {
            self.remember(Undo::PutOff(lock.clone(), before));
        }
        if !self.arbiter.queues.has_waiters(lock) {
            self.set_pass(lock, None);
        }
    }

    /// Serves the queues that are due; whether the batch had room. What is left is the first thing that the next drain
    /// does.
    pub(super) fn serve_put_off(&mut self) -> bool {
        while !self.is_held_off()
            && let Some((lock, freed)) = self.arbiter.put_off.pop_first()
        {
            self.remember(Undo::PutOff(lock.clone(), Some(freed)));
            if !self.serve(&lock, freed, Place::LAST) {
                self.put_off_lock(&lock, freed);
                return false;
            }
        }
        true
    }

    /// Serves the waiters before `place` on those of these locks that are due; whether the batch had room.
    pub(super) fn serve_before(&mut self, terms: Terms<'_>, place: Place) -> bool {
        self.is_held_off()
            || terms
                .locks()
                .all(|lock| self.arbiter.put_off.get(lock).copied().is_none_or(|freed| self.serve(lock, freed, place)))
    }

    /// Grants to each waiter of a lock before `until` that fits since `freed` has gone; whether the batch had room.
    fn serve(&mut self, lock: &LockKey, freed: Load, until: Place) -> bool {
        // A grant does not move these. A refusal may, but then the locks are due again.
        let mut misfits: HashMap<LockKey, Place> = HashMap::new();
        let (mut load, mut passed) = (self.view.of(lock).load(), None);
        loop {
            let next = self.arbiter.queues.shares(lock, passed).find(|(_, share)| {
                load = load.with(*share);
                !load.with(freed).fits()
            });
            let Some((place, _)) = next.filter(|(place, _)| *place < until && load.fits()) else { return true };
            let Some(Waiter { acquire, .. }) = self.arbiter.queues.at(place) else { return true };
            let terms = acquire.terms();
            passed = Some(place);
            self.looked_at += terms.places();
            let is_behind_misfit = |other: &LockKey| {
                other != lock && *misfits.entry(other.clone()).or_insert_with(|| self.first_misfit(other)) <= place
            };
            if terms.locks().any(is_behind_misfit) {
                continue;
            }
            if !self.grant_to_waiter(place, place) {
                return false;
            }
        }
    }

    /// Grants to a waiter that has room on all its locks, unless it is between two requests or waits for its own owner:
    /// for a hold, or for a waiter before `turn`. Returns whether the batch had room.
    pub(super) fn grant_to_waiter(&mut self, place: Place, turn: Place) -> bool {
        let Some(Waiter { by, acquire, kept_until: None, .. }) = self.arbiter.queues.at(place) else { return true };
        let terms = acquire.terms();
        let judged = self.judge_acquire(by, terms);
        if judged
            .as_ref()
            .is_ok_and(|key| terms.locks().any(|lock| self.has_own_rival(lock, acquire, turn, key.as_ref())))
        {
            return true;
        }
        if !self.has_room() {
            return false;
        }
        let Some(waiter) = self.arbiter.queues.remove(place) else { return true };
        match judged.and_then(|key| self.grant(&waiter.acquire, &waiter.handles, key.as_ref())) {
            Ok(()) => self.remember(Undo::Waiter { now_at: None, before: Some(waiter) }),
            Err(refusal) => self.turn_away(waiter, &refusal),
        }
        true
    }

    /// Ends the wait of one who does not get its locks any more. It has left the queue.
    pub(super) fn turn_away(&mut self, waiter: Waiter, refusal: &Outcome) {
        for handle in &waiter.handles {
            self.answer(handle.number, self.now.local.ms_since(handle.arrived), refusal.clone());
        }
        self.put_off(waiter.acquire.terms(), waiter.acquire.owner.as_ref());
        self.remember(Undo::Waiter { now_at: None, before: Some(waiter) });
    }
}
