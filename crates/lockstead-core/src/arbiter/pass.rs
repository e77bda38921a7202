//! The one exception to the queue rule: passing a waiter for several locks on a lock that nobody holds.
//!
//! A waiter for `a` and `b` keeps `b` from later requests while it waits for `a`. If the holder of `a` then asks for `b`,
//! neither can go on. So when nobody has held `b` for a minute, those who wait for it at that moment may pass the waiters
//! for several locks before them. They do so in their order, each time that nobody holds `b`. Those who were passed keep
//! their places, and are served first as soon as they fit.

use std::collections::{BTreeSet, HashMap};

use super::Undo;
use super::decide::Deciding;
use super::queue::{Place, Waiter};
use crate::name::LockKey;
use crate::terms::Terms;
use crate::units::LocalTime;

/// How long a lock has to stand unused before its waiters may pass.
const UNUSED_MS: u64 = 60_000;

/// The state of one lock for which a request for several has waited.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    /// When the lock will have stood unused for long enough, unless it is held by then.
    opens: LocalTime,
    /// Waiters up to this place may pass.
    upto: Option<Place>,
    /// When the queue is next searched for them: at `opens`, or as soon as a hold has ended.
    due: LocalTime,
}

/// The states of all such locks. A lock is forgotten once nobody waits for it.
#[derive(Debug, Default)]
pub(super) struct Passes {
    locks: HashMap<LockKey, Pass>,
    by_due: BTreeSet<(LocalTime, LockKey)>,
}

impl Pass {
    fn opening_after(now: LocalTime, upto: Option<Place>) -> Self {
        let opens = now.plus_ms(UNUSED_MS);
        Self { opens, upto, due: opens }
    }
}

impl Passes {
    /// Sets or removes the state of a lock, and returns the one before.
    pub(super) fn set(&mut self, lock: &LockKey, pass: Option<Pass>) -> Option<Pass> {
        let before = self.locks.remove(lock);
        if let Some(before) = before {
            self.by_due.remove(&(before.due, lock.clone()));
        }
        if let Some(pass) = pass {
            self.locks.insert(lock.clone(), pass);
            self.by_due.insert((pass.due, lock.clone()));
        }
        before
    }

    fn first_due(&self, now: LocalTime) -> Option<(LockKey, Pass)> {
        let (_, lock) = self.by_due.first().filter(|(due, _)| *due <= now)?;
        Some((lock.clone(), *self.locks.get(lock)?))
    }
}

impl Deciding<'_> {
    /// Starts the minute on the locks of a new waiter for several, where it doesn't run yet.
    pub(super) fn start_unused_times(&mut self, terms: Terms<'_>) {
        for lock in terms.locks().filter(|_| terms.has_several()) {
            if !self.arbiter.passes.locks.contains_key(lock) {
                self.set_pass(lock, Some(Pass::opening_after(self.now.local, None)));
            }
        }
    }

    /// Starts the minute again on the locks of a hold that has ended.
    pub(super) fn restart_unused_times(&mut self, terms: Terms<'_>) {
        for lock in terms.locks() {
            if let Some(&Pass { upto, .. }) = self.arbiter.passes.locks.get(lock) {
                let pass = Pass::opening_after(self.now.local, upto);
                self.set_pass(lock, Some(Pass { due: upto.map_or(pass.due, |_| self.now.local), ..pass }));
            }
        }
    }

    pub(super) fn set_pass(&mut self, lock: &LockKey, pass: Option<Pass>) {
        let before = self.arbiter.passes.set(lock, pass);
        if before.is_some() || pass.is_some() {
            self.remember(Undo::Pass(lock.clone(), before));
        }
    }

    /// Grants to the waiters that may pass now. It needs no timer: behind a waiter there is a hold, so the leader ticks.
    pub(super) fn let_pass(&mut self) {
        // Whoever fits by the queue rule comes first.
        while self.serve_put_off()
            && let Some((lock, pass)) = self.arbiter.passes.first_due(self.now.local)
            && self.may_look_further()
        {
            let is_unused = self.view.of(&lock).any().is_none() && !self.is_held_off();
            let mut next = Pass { due: pass.opens, ..pass };
            if pass.opens <= self.now.local {
                let upto = if is_unused { self.arbiter.queues.last_place(&lock) } else { pass.upto };
                next = Pass::opening_after(self.now.local, upto);
            }
            self.set_pass(&lock, self.arbiter.queues.has_waiters(&lock).then_some(next));
            if let Some(upto) = next.upto.filter(|_| is_unused)
                && !self.pass_on(&lock, upto)
            {
                return self.set_pass(&lock, Some(Pass { due: self.now.local, ..next }));
            }
        }
    }

    /// Grants an unused lock to its waiters up to a place, past those that wait for other locks. Returns whether the batch
    /// had room.
    fn pass_on(&mut self, lock: &LockKey, upto: Place) -> bool {
        let (mut misfits, mut passed) = (HashMap::<LockKey, Place>::new(), None);
        loop {
            let next = self.arbiter.queues.shares(lock, passed).next();
            let Some((place, share)) = next.filter(|(place, _)| *place <= upto) else { return true };
            if !self.view.of(lock).load().with(share).fits() {
                return true;
            }
            let Some(Waiter { acquire, kept_until, .. }) = self.arbiter.queues.at(place) else { return true };
            let terms = acquire.terms();
            passed = Some(place);
            self.looked_at += terms.places();
            let is_in_the_way = |other: &LockKey| {
                let misfit = || self.first_misfit(other);
                other != lock
                    && !self.may_pass(other, place)
                    && *misfits.entry(other.clone()).or_insert_with(misfit) <= place
            };
            if terms.locks().any(is_in_the_way) {
                continue;
            }
            if kept_until.is_some() {
                // It is next, and gets the lock when it has asked again.
                return true;
            }
            // A grant out of turn changes who fits on these locks.
            misfits.retain(|other, _| terms.locks().all(|taken| taken != other));
            if !self.grant_to_waiter(place) {
                return false;
            }
        }
    }

    fn may_pass(&self, lock: &LockKey, place: Place) -> bool {
        let upto = self.arbiter.passes.locks.get(lock).and_then(|pass| pass.upto);
        upto >= Some(place) && self.view.of(lock).any().is_none()
    }
}
