//! The one exception to the queue rule: passing a waiter for several locks on a lock that nobody holds.
//!
//! A waiter for `a` and `b` keeps `b` from later requests while it waits for `a`. If the holder of `a` then asks for `b`,
//! neither can go on. So when nobody has held `b` for a minute, those who wait for it at that moment may pass the waiters
//! for several locks before them. They do so in their order, each time that nobody holds `b`. Those who were passed keep
//! their places, and are served first as soon as they fit.

use std::collections::{BTreeSet, HashMap};

use super::Undo;
use super::decide::RoundBuilder;
use super::queue::{QueuePosition, Waiter};
use crate::name::LockKey;
use crate::terms::Terms;
use crate::units::LocalTime;

/// How long a lock has to stand unused before its waiters may pass.
const IDLE_MS: u64 = 60_000;

/// The state of one lock for which a request for several has waited.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    /// When the lock will have stood unused for long enough, unless it is held by then.
    opens: LocalTime,
    /// Waiters up to this place may pass.
    upto: Option<QueuePosition>,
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
    fn opening_after(now: LocalTime, upto: Option<QueuePosition>) -> Self {
        let opens = now.plus_ms(IDLE_MS);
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

impl RoundBuilder<'_> {
    /// Starts the minute on the locks of a new waiter for several, where it doesn't run yet.
    pub(super) fn start_idle_timers(&mut self, terms: Terms<'_>) {
        for lock in terms.locks().filter(|_| terms.has_several()) {
            if !self.arbiter.passes.locks.contains_key(lock) {
                self.set_pass(lock, Some(Pass::opening_after(self.now.local, None)));
            }
        }
    }

    /// Starts the minute again on the locks of a hold that has ended.
    pub(super) fn restart_idle_timers(&mut self, terms: Terms<'_>) {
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
            self.push_undo(Undo::Pass(lock.clone(), before));
        }
    }

    /// Grants to the waiters that may pass now. It needs no timer: behind a waiter there is a hold, so the leader ticks.
    pub(super) fn serve_passing(&mut self) {
        // Whoever fits by the queue rule comes first.
        while self.serve_due_queues()
            && self.arbiter.passes.first_due(self.now.local).is_some()
            && self.may_examine_more()
        {
            let due = self.take_due();
            let waiters = due.iter().flat_map(|lock| {
                let upto = self.open_upto(lock);
                let positions = self.arbiter.queues.shares(lock, None).map(|(position, _)| position);
                positions.take_while(move |position| Some(*position) <= upto)
            });
            if !self.pass_in_order(waiters.collect()) {
                for lock in &due {
                    let pass = self.arbiter.passes.locks.get(lock);
                    self.set_pass(lock, pass.map(|pass| Pass { due: self.now.local, ..*pass }));
                }
                return;
            }
        }
    }

    /// The locks whose queues are to be searched now. Those that have stood unused for long enough open to their waiters.
    fn take_due(&mut self) -> Vec<LockKey> {
        let mut due = Vec::new();
        while let Some((lock, pass)) = self.arbiter.passes.first_due(self.now.local) {
            let last = self.arbiter.queues.last_position(&lock);
            let next = if pass.opens <= self.now.local {
                Pass::opening_after(self.now.local, if self.is_idle(&lock) { last } else { pass.upto })
            } else {
                Pass { due: pass.opens, ..pass }
            };
            self.set_pass(&lock, last.and(Some(next)));
            due.push(lock);
        }
        due
    }

    fn is_idle(&self, lock: &LockKey) -> bool {
        self.view.of(lock).any().is_none() && !self.is_held_off()
    }

    /// The last waiter that may pass on a lock now.
    fn open_upto(&self, lock: &LockKey) -> Option<QueuePosition> {
        self.arbiter.passes.locks.get(lock)?.upto.filter(|_| self.is_idle(lock))
    }

    /// Grants to each of these waiters that, on each of its locks, may pass or fits by the queue rule. Returns whether the
    /// batch had room.
    fn pass_in_order(&mut self, waiters: BTreeSet<QueuePosition>) -> bool {
        // A lock stays open beside those who have just passed, until a waiter doesn't fit. Nobody may pass that one.
        let mut open: HashMap<LockKey, Option<QueuePosition>> = HashMap::new();
        // A grant does not move these for the waiters behind it.
        let mut first_blocked: HashMap<LockKey, QueuePosition> = HashMap::new();
        for position in waiters {
            let Some(Waiter { acquire, kept_until, .. }) = self.arbiter.queues.at(position) else { continue };
            let (terms, mut fits) = (acquire.terms(), true);
            self.examined += terms.places();
            for lock in terms.locks() {
                let upto = open.entry(lock.clone()).or_insert_with(|| self.open_upto(lock));
                if *upto < Some(position) {
                    fits &= position < *first_blocked.entry(lock.clone()).or_insert_with(|| self.first_blocked(lock));
                } else if !self.view.of(lock).load().with(terms.share).fits() {
                    (*upto, fits) = (None, false);
                }
            }
            if fits && kept_until.is_some() {
                // It is next, once it has asked again.
                open.extend(terms.locks().map(|lock| (lock.clone(), None)));
            } else if fits && !self.grant_to_waiter(position, QueuePosition::FIRST) {
                return false;
            }
        }
        true
    }
}
