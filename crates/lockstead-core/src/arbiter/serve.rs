//! The queue rule, which says when a request gets its locks, and the code that serves the queues by it.
//!
//! # The rule
//!
//! Each lock has a FIFO queue. A request is granted as soon as it *fits* on every one of its locks. It fits on a lock
//! if there is room for it beside all holds and all earlier waiters, with those waiters counted as if they held the
//! lock already. There is room if the permits, added up, stay within the lowest limit among them: see [`Load`]. An
//! exclusive request takes 1 permit with a limit of 1, and a shared request takes 1 permit without a limit.
//!
//! So a reader does not pass a waiting writer, and small requests do not starve a large one. A request for several
//! locks waits in the queue of each, and holds none of them until it gets all. A later request is granted before an
//! earlier one only if it leaves room for the earlier one. There are two exceptions: `pass.rs`, and the runs of a
//! scheduled job, of which the latest period goes first.
//!
//! A request for a pool waits in the queue of each of its locks too, but is granted as soon as it fits on one of them.
//! It gets the first such lock of its list, and leaves the other queues.
//!
//! Nothing fits on a paused lock. A pause can last for days, so a waiter that needs such a lock together with others is
//! *parked*: it keeps its position, but the rule doesn't count it until the pause is over.
//!
//! A request that fits still waits in three cases:
//! - Its owner has a hold or an earlier waiter for the lock, on other terms. (On the same terms they share one hold.)
//! - It is a waiter whose position is only kept for its client's next request: see [`Waiter::kept_until`].
//! - The cluster was restored, and the hold-off is not over.
//!
//! # Serving the queues
//!
//! When a hold ends or a waiter leaves, the queues of all its locks become *due*: they are listed in
//! `Arbiter::due_queues`, each with the load that was freed. Marking a queue as due grants nothing. The grants follow
//! in `serve_due_queues`, which runs after each request and each expiry of the sweep, so a release and the next grant
//! usually share one log entry. If the entry is full, the queue stays due and the next round goes on with it.
//!
//! `serve` examines only the waiters that the freed load has made fit. It skips those that already fitted on this lock.
//! Something else blocks them, usually another lock, and the release of that lock will make its own queue due. This
//! keeps a release cheap when many requests wait for several locks each. If one of the three cases above blocks a
//! waiter, its queue becomes due with [`Load::FULL`] as the freed load, and then `serve` skips nobody.
//!
//! For example, a semaphore `s` has a limit of 2 and one holder, and the lock `x` has an exclusive holder. A waits for
//! one permit each of `s` and `x`. Behind it, B and C each wait for one permit of `s`. A fits on `s`. B does not,
//! because the holder, A and B add up to 3 permits. Now the holder of `s` releases. `serve` skips A, which fitted
//! before, but still counts its permit. It grants to B, and stops at C, which does not fit.

use std::collections::HashMap;

use super::Undo;
use super::acquire::Turn;
use super::decide::RoundBuilder;
use super::queue::{QueuePosition, Waiter};
use crate::base::name::{KeyName, LockKey, OwnerName};
use crate::requests::request::{Acquire, Outcome};
use crate::state::hold::Hold;
use crate::state::terms::{Load, Terms};
use crate::table::Lookup;

impl RoundBuilder<'_> {
    /// Whether the queue rule keeps a request at `position` from this one of its locks.
    pub(super) fn is_blocked_on(
        &self,
        lock: &LockKey,
        acquire: &Acquire,
        position: QueuePosition,
        key: Option<&KeyName>,
    ) -> bool {
        !self.load_before(lock, position).with(acquire.terms().share).fits()
            || self.is_blocked_by_owner(lock, acquire, position, key)
    }

    /// The load of a lock's holds and of its waiters before `position`. Counting stops once the load is over the limit,
    /// because more waiters can't change that result.
    pub(super) fn load_before(&self, lock: &LockKey, position: QueuePosition) -> Load {
        let mut load = self.view.load(lock);
        for (_, share) in self.arbiter.queues.shares(lock, None).take_while(|(earlier, _)| *earlier < position) {
            load = load.with(share);
            if !load.fits() {
                break;
            }
        }
        load
    }

    /// The position of the first waiter that does not fit on a lock, or [`QueuePosition::LAST`] if all fit. No waiter
    /// behind it fits either, because each of them has to count it.
    pub(super) fn first_blocked(&self, lock: &LockKey) -> QueuePosition {
        let mut load = self.view.load(lock);
        let blocked = self.arbiter.queues.shares(lock, None).find(|(_, share)| {
            load = load.with(*share);
            !load.fits()
        });
        blocked.map_or(QueuePosition::LAST, |(position, _)| position)
    }

    /// Whether the request must wait for its own owner. An owner never has two holds of one lock, even if there is room
    /// for both. So the request waits while the owner holds the lock, or has a waiter on other terms before `position`.
    /// Waiters of one owner on the same terms don't block each other: they share one grant.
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
            || earlier.any(|waiter| !waiter.is_parked && waiter.acquire.terms() != acquire.terms())
    }

    pub(super) fn hold_of_owner(&self, lock: &LockKey, owner: &OwnerName, key: Option<&KeyName>) -> Option<&Hold> {
        self.view.of(lock).find(&Lookup::Owner(owner.clone())).find(|hold| hold.belongs_to(owner, key))
    }

    pub(super) fn is_waited_for(&self, hold: &Hold) -> bool {
        hold.terms().locks().any(|lock| self.arbiter.queues.has_waiters(lock))
    }

    /// Marks the queues of these locks as due, because a hold or a waiter with these terms and this owner has gone.
    pub(super) fn mark_due(&mut self, terms: Terms<'_>, owner: Option<&OwnerName>) {
        for lock in terms.locks() {
            self.mark_lock_due(lock, self.arbiter.queues.freed(lock, terms.share, owner));
        }
    }

    /// Marks the queues of these locks as due, so that `serve` skips no waiter. This is for a waiter that may be ready
    /// although nothing was freed: it has moved forward, its client has come back, or it waits for a hold-off or a pause to end.
    pub(super) fn mark_due_for_all(&mut self, terms: Terms<'_>) {
        for lock in terms.locks() {
            self.mark_lock_due(lock, Load::FULL);
        }
    }

    /// Marks one queue as due. A lock without waiters has no queue to serve, so the arbiter forgets its state instead.
    fn mark_lock_due(&mut self, lock: &LockKey, freed: Load) {
        let before = self.arbiter.note_freed(lock, freed);
        if before.is_some() || self.arbiter.due_queues.contains_key(lock) {
            self.push_undo(Undo::DueQueue(lock.clone(), before));
        }
        if !self.arbiter.queues.has_waiters(lock) {
            self.set_pass(lock, None);
        }
    }

    /// Serves all due queues, including those that become due meanwhile. During a hold-off it serves none, and they
    /// stay due.
    ///
    /// Returns false if the entry became full. The remaining queues then stay due, and the next round serves them
    /// before it decides any pending request.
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

    /// Serves the waiters before `position` in the due queues. Returns false if the entry became full.
    ///
    /// An acquire calls this before it is decided, because holds of its locks may just have expired. The waiters behind
    /// `position` are served after the acquire, so the queues stay due. There can be such waiters because a retry is
    /// queued by the time of its first try.
    pub(super) fn serve_before(&mut self, position: QueuePosition) -> bool {
        while !self.is_held_off() {
            let (due, pool_grants) = (self.arbiter.due_queues.clone(), self.pool_grants);
            if !due.iter().all(|(lock, freed)| self.serve(lock, *freed, position)) {
                return false;
            }
            // A waiter that was granted from a pool has left queues that may have been served already.
            if self.pool_grants == pool_grants {
                break;
            }
        }
        true
    }

    /// Walks a lock's queue up to `until`, and grants to each waiter that fits now but did not fit before `freed` was
    /// freed. Returns false if the entry became full.
    fn serve(&mut self, lock: &LockKey, freed: Load, until: QueuePosition) -> bool {
        // The first waiter that does not fit, cached for each of the waiters' other locks. A grant turns a waiter into
        // a hold with the same load, so the cache stays right. A refusal or a grant from a pool frees load, and can make
        // the cache and `load` too strict. But it also marks the waiter's locks as due, so they are served again. That
        // is too late for the next waiter for a pool, which would settle for a later choice, so a grant from a pool
        // clears the cache. A refusal doesn't, because nothing limits the number of refusals in a round.
        let mut first_blocked: HashMap<LockKey, QueuePosition> = HashMap::new();
        // `load` counts the holds and every waiter up to `cursor`, whether it was granted or not.
        let (mut load, mut cursor) = (self.view.load(lock), None);
        loop {
            // Skip the waiters that would fit even with `freed` still taken: this lock was not what blocked them.
            let next = self.arbiter.queues.shares(lock, cursor).find(|(_, share)| {
                load = load.with(*share);
                !load.with(freed).fits()
            });
            // If this waiter does not fit now either, no waiter behind it does.
            let Some((position, _)) = next.filter(|(position, _)| *position < until && load.fits()) else {
                return true;
            };
            let Some(waiter @ Waiter { acquire, .. }) = self.arbiter.queues.at(position) else { return true };
            let terms = acquire.terms();
            cursor = Some(position);
            self.examined += terms.places();
            let has_room = |other: &LockKey| {
                other == lock
                    || position < *first_blocked.entry(other.clone()).or_insert_with(|| self.first_blocked(other))
            };
            let Some(granted) = terms.lock_to_grant(has_room).cloned() else { continue };
            let (taker, pool_grants) = (self.taker_of_turn(waiter), self.pool_grants);
            if !self.grant_to_waiter(taker, &granted, position) {
                return false;
            }
            if self.pool_grants > pool_grants {
                first_blocked.clear();
            }
        }
    }

    /// Grants to a waiter under `lock`, where it fits as the caller has checked. Returns false only if the entry is full.
    ///
    /// The waiter stays in the queue if its position is only kept for its next request, or if its owner has a hold, or
    /// a waiter on other terms before `owner_until`. It is refused if its API key no longer allows the request, or if a
    /// limit, its job record or its sequence number forbids the grant.
    pub(super) fn grant_to_waiter(
        &mut self,
        position: QueuePosition,
        lock: &LockKey,
        owner_until: QueuePosition,
    ) -> bool {
        let Some(Waiter { by, acquire, kept_until: None, .. }) = self.arbiter.queues.at(position) else { return true };
        let terms = acquire.terms();
        let authorized = self.authorize_acquire(by, terms);
        if authorized.as_ref().is_ok_and(|key| {
            terms.locks().any(|lock| self.is_blocked_by_owner(lock, acquire, owner_until, key.as_ref()))
        }) {
            return true;
        }
        if !self.entry_has_space() {
            return false;
        }
        let Some(waiter) = self.arbiter.queues.remove(position) else { return true };
        if let Err(refusal) = authorized
            .and_then(|key| self.grant(&waiter.acquire, lock, &waiter.requests, Turn::Queued(position), key.as_ref()))
        {
            self.refuse_waiter(waiter, &refusal);
            return true;
        }
        let terms = waiter.acquire.terms();
        if terms.is_pool {
            // The waiters behind it may fit now on the locks that it did not get.
            self.mark_due(terms, None);
            self.count_further_locks(terms);
            self.pool_grants += 1;
        }
        self.push_undo(Undo::Waiter { now_at: None, before: Some(Box::new(waiter)) });
        true
    }

    /// Refuses all requests of a waiter that the caller has removed from the queues. Its queues become due, because the
    /// waiters behind it may fit now.
    pub(super) fn refuse_waiter(&mut self, waiter: Waiter, refusal: &Outcome) {
        for waiting in &waiter.requests {
            self.answer(waiting.number, self.now.local.ms_since(waiting.arrived), refusal.clone());
        }
        self.mark_due(waiter.acquire.terms(), waiter.acquire.owner.as_ref());
        self.push_undo(Undo::Waiter { now_at: None, before: Some(Box::new(waiter)) });
    }
}
