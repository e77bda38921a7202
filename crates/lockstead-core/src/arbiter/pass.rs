//! The one exception to the queue rule: on an idle lock, waiters may pass a waiter for several locks.
//!
//! Under the queue rule, a waiter for `a` and `b` blocks later requests for `b` while it waits for `a`, although nobody
//! holds `b`. If the holder of `a` then asks for `b`, the two are deadlocked.
//!
//! So once nobody has held `b` for a minute, `b` *opens* to the waiters that are in its queue at that moment. They may
//! then pass the earlier waiters that are blocked by other locks. They do so in queue order, each time that nobody
//! holds `b`. A request that arrives later may not pass until `b` has been idle for another minute, so new requests
//! can't starve the waiter for `a` and `b`. That waiter keeps its position, and is served first as soon as it fits.

use std::collections::{BTreeSet, HashMap};

use super::Undo;
use super::decide::RoundBuilder;
use super::queue::{QueuePosition, Waiter};
use crate::base::name::LockKey;
use crate::base::units::LocalTime;
use crate::state::terms::Terms;

/// How long a lock must be without a holder before its waiters may pass.
const IDLE_MS: u64 = 60_000;

/// The idle timer of one lock, and who may pass on it. A lock has this state once a request for several locks has
/// waited for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pass {
    /// When the lock opens to its waiters, if nobody holds it then.
    opens: LocalTime,
    /// The last position in the queue when the lock last opened. Waiters up to here may pass; `None` before it has
    /// opened.
    upto: Option<QueuePosition>,
    /// When the queue is next searched for waiters that may pass: at `opens`, or at once after a hold has ended on a
    /// lock that has opened.
    due: LocalTime,
}

/// The [`Pass`] of each lock that has one. It is removed once the lock has no waiters.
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
    /// Starts the idle timers of a new waiter's locks, if it needs several at once. A timer that is running already is
    /// not reset.
    pub(super) fn start_idle_timers(&mut self, terms: Terms<'_>) {
        for lock in terms.locks().filter(|_| terms.has_several() && !terms.is_pool) {
            if !self.arbiter.passes.locks.contains_key(lock) {
                self.set_pass(lock, Some(Pass::opening_after(self.now.local, None)));
            }
        }
    }

    /// Restarts the idle timers of the locks of a hold that has ended. Waiters that may pass already keep that right,
    /// and are examined in this round.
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

    /// Grants to the waiters that may pass now.
    ///
    /// The leader needs no timer for this. Wherever waiters are blocked, some hold or pause exists. The leader then runs a
    /// round for every tick, or every second.
    pub(super) fn serve_passing(&mut self) {
        // Serve the due queues first, so that nobody passes a waiter that can be granted by the queue rule.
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
                // The entry is full. Make these locks due again, so that the next round continues the search.
                for lock in &due {
                    let pass = self.arbiter.passes.locks.get(lock);
                    self.set_pass(lock, pass.map(|pass| Pass { due: self.now.local, ..*pass }));
                }
                return;
            }
        }
    }

    /// Returns the locks whose queues must be searched now, and schedules their next search. A lock that has been idle
    /// for long enough opens to all its present waiters.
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
        self.view.of(lock).any().is_none() && !self.is_held_off() && self.view.pause(lock).is_none()
    }

    /// The last position that may pass on a lock now; `None` if the lock has not opened or is not idle.
    fn open_upto(&self, lock: &LockKey) -> Option<QueuePosition> {
        self.arbiter.passes.locks.get(lock)?.upto.filter(|_| self.is_idle(lock))
    }

    /// Grants to these waiters in queue order. A waiter has room on a lock if it may pass and fits beside the holds,
    /// or if it fits by the queue rule. Returns false if the entry became full.
    fn pass_in_order(&mut self, waiters: BTreeSet<QueuePosition>) -> bool {
        // `open_upto` is cached for each lock, so that the first grant does not close the lock and several shared
        // waiters can pass together. The lock closes at the first waiter that does not fit beside the holds, so that
        // nobody passes that waiter.
        let mut open: HashMap<LockKey, Option<QueuePosition>> = HashMap::new();
        // `first_blocked` is cached for each lock too. A grant turns a waiter into a hold with the same load, so the
        // result stays right for the waiters behind it. A grant from a pool frees load, and clears the cache as in `serve`.
        let mut first_blocked: HashMap<LockKey, QueuePosition> = HashMap::new();
        for position in waiters {
            let Some(Waiter { acquire, kept_until, .. }) = self.arbiter.queues.at(position) else { continue };
            let (terms, mut blocked) = (acquire.terms(), BTreeSet::new());
            self.examined += terms.places();
            for lock in terms.locks() {
                let upto = open.entry(lock.clone()).or_insert_with(|| self.open_upto(lock));
                if *upto < Some(position) {
                    let first = first_blocked.entry(lock.clone()).or_insert_with(|| self.first_blocked(lock));
                    blocked.extend((*first <= position).then_some(lock));
                } else if !self.view.load(lock).with(terms.share).fits() {
                    *upto = None;
                    blocked.insert(lock);
                }
            }
            let Some(lock) = terms.lock_to_grant(|lock| !blocked.contains(lock)).cloned() else { continue };
            if kept_until.is_some() {
                // This waiter is next, but its client is between two requests. Close its locks, so that nobody passes
                // it meanwhile.
                open.extend(terms.locks().map(|lock| (lock.clone(), None)));
                continue;
            }
            let pool_grants = self.pool_grants;
            if !self.grant_to_waiter(position, &lock, QueuePosition::FIRST) {
                return false;
            }
            if self.pool_grants > pool_grants {
                first_blocked.clear();
            }
        }
        true
    }
}
