//! Cancelling an acquire by its request id.
//!
//! A client may have sent several copies of an acquire, and a proxy may deliver one at any later time. So a cancel ends
//! what the copies have got so far, and the leader refuses those that follow. Their order doesn't matter then.
//!
//! Invariants:
//! 1. A cancel never ends an owner's hold. Another caller with that owner may count on its token.
//! 2. Only the leader remembers cancelled ids, and only for a while. A copy that comes after they are forgotten takes the
//!    lock for nobody, until its TTL is over. It never gives a lock two holders.

use std::collections::{HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use super::Undo;
use super::decide::RoundBuilder;
use super::queue::Waiter;
use crate::base::name::{KeyName, LockKey};
use crate::base::units::LocalTime;
use crate::requests::request::{Acquire, Cancel, Outcome, Request};
use crate::state::hold::Hold;
use crate::state::record::DropReason;
use crate::state::terms::Via;
use crate::table::Lookup;

/// How long a cancelled id is refused.
const REMEMBERED_MS: u64 = 120_000;
/// Beyond this many ids, the oldest are forgotten earlier.
const REMEMBERED_MAX: usize = 250_000;

/// The ids of cancelled acquires and of ended steps, each hashed with its API key, so that no key can cancel another's requests in advance.
#[derive(Debug, Default)]
pub(super) struct CancelledIds {
    hashes: HashSet<u64>,
    /// The same hashes with the time at which each is forgotten, the oldest first.
    in_order: VecDeque<(LocalTime, u64)>,
}

fn hash_of(key: Option<&KeyName>, id: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    (key, id).hash(&mut hasher);
    hasher.finish()
}

impl CancelledIds {
    /// Returns false if the id is known already.
    fn insert(&mut self, hash: u64, now: LocalTime) -> bool {
        let is_new = self.hashes.insert(hash);
        self.in_order.extend(is_new.then_some((now.plus_ms(REMEMBERED_MS), hash)));
        is_new
    }

    pub(super) fn forget_newest(&mut self) {
        if let Some((_, hash)) = self.in_order.pop_back() {
            self.hashes.remove(&hash);
        }
    }

    pub(super) fn forget_old(&mut self, now: LocalTime) {
        while let Some(&(until, hash)) = self.in_order.front()
            && (until <= now || self.in_order.len() > REMEMBERED_MAX)
        {
            self.in_order.pop_front();
            self.hashes.remove(&hash);
            if self.in_order.is_empty() {
                *self = Self::default();
            }
        }
    }
}

impl RoundBuilder<'_> {
    /// Whether an acquire is the late copy of a cancelled one.
    pub(super) fn is_cancelled(&self, acquire: &Acquire, key: Option<&KeyName>) -> bool {
        acquire.request_id.as_ref().is_some_and(|id| self.refuses_copies_of(id, key))
    }

    pub(super) fn refuses_copies_of(&self, id: &impl Hash, key: Option<&KeyName>) -> bool {
        let hashes = &self.arbiter.cancelled_ids.hashes;
        !hashes.is_empty() && hashes.contains(&hash_of(key, id))
    }

    /// Remembers an id for a while, so that late copies of its request are refused.
    pub(super) fn refuse_copies_of(&mut self, id: &impl Hash, key: Option<&KeyName>) {
        if self.arbiter.cancelled_ids.insert(hash_of(key, id), self.now.local) {
            self.push_undo(Undo::CancelledId);
        }
    }

    /// Decides a cancel. Returns false if the entry became full before all holds were ended.
    pub(super) fn cancel(&mut self, request: &Request, cancel: &Cancel, key: Option<&KeyName>) -> bool {
        let waited_ms = self.waited_ms(request);
        let is_foreign_hold =
            |hold: &Hold| !hold.is_of(key) || self.authorize_acquire(&request.by, hold.terms()).is_err();
        let is_foreign_waiter = |Waiter { by, acquire, .. }: &Waiter| {
            self.authorize_acquire(by, acquire.terms()).is_ok_and(|of_waiter| of_waiter.as_ref() != key)
        };
        if self.holds_to_cancel(cancel).any(is_foreign_hold) || self.waiters_to_cancel(cancel).any(is_foreign_waiter) {
            self.answer(request.number, waited_ms, Outcome::OtherKey);
            return true;
        }
        self.refuse_copies_of(&cancel.request_id, key);
        for position in self.waiters_to_cancel(cancel).map(|waiter| waiter.position).collect::<Vec<_>>() {
            if let Some(waiter) = self.arbiter.queues.remove(position) {
                self.refuse_waiter(waiter, &Outcome::Cancelled);
            }
        }
        // There are several holds only if the id was used for different pools.
        let mut has_ended = false;
        loop {
            let Some(hold) = self.holds_to_cancel(cancel).next().cloned() else { break };
            if !self.entry_has_space() {
                return false;
            }
            self.end(&hold, DropReason::GivenBack);
            has_ended = true;
        }
        if has_ended {
            self.answer_logged(request.number, waited_ms, Outcome::GaveBack);
        } else {
            self.answer(request.number, waited_ms, Outcome::CancelNoted);
        }
        true
    }

    /// The locks on which a cancel would make room.
    pub(super) fn freed_by<'s>(&'s self, cancel: &'s Cancel) -> impl Iterator<Item = &'s LockKey> {
        let of_waiters = self.waiters_to_cancel(cancel).map(|waiter| waiter.acquire.terms());
        self.holds_to_cancel(cancel).map(Hold::terms).chain(of_waiters).flat_map(crate::state::terms::Terms::locks)
    }

    /// The holds that a cancel ends. One of several locks comes once for each. A cooldown has no request id.
    fn holds_to_cancel<'s>(&'s self, cancel: &'s Cancel) -> impl Iterator<Item = &'s Hold> {
        let lookup = Lookup::RequestId(cancel.request_id.clone());
        let holds = cancel.terms().locks().filter_map(move |lock| self.view.of(lock).find(&lookup).next());
        holds.filter(|hold| {
            hold.owner.is_none() && hold.terms().via == Via::Native && Some(hold.fence) != cancel.except_fence
        })
    }

    /// The waiters that a cancel ends. One for several locks comes once for each.
    fn waiters_to_cancel<'s>(&'s self, cancel: &'s Cancel) -> impl Iterator<Item = &'s Waiter> {
        let waiters =
            cancel.terms().locks().filter_map(|lock| self.arbiter.queues.of_request_id(lock, &cancel.request_id));
        waiters.filter(|waiter| waiter.acquire.terms().via == Via::Native)
    }
}
