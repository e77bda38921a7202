//! Who waits for which lock, in the order in which they will be served.
//!
//! Invariants:
//! 1. A request waits in at most one waiter; a waiter has at least one handle, unless its place is kept for its next
//!    request; a lock without waiters is not kept.
//! 2. Every handle stands once in `places` and once in `ends`.
//! 3. A waiter is stored once, and its place stands in the queue of each of its locks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::keys::Caller;
use crate::name::{LockKey, OwnerName, RequestId};
use crate::request::{Acquire, Op, Request, RequestNumber};
use crate::terms::{Load, Share};
use crate::units::LocalTime;

/// Clients cut a long wait into requests of 50 s. One that has waited for about as long is probably followed by another.
const CONTINUED_WAIT_MS_MIN: u64 = 45_000;
/// How long the place of such a request is kept for the next one, so that nobody passes between the two.
const POSITION_KEPT_MS: u64 = 2_000;

/// A request's place in every order: first come, first served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueuePosition {
    /// Since when it waits, on the node's own clock, earlier tries included. Negative if that was before this node
    /// started: two waiters that come back to a node just started must not fall together.
    since_ms: i64,
    number: RequestNumber,
}

/// One request that waits: where its answer goes and when it ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingRequest {
    pub(super) number: RequestNumber,
    pub(super) arrived: LocalTime,
    pub(super) ends: LocalTime,
    pub(super) wait_ends: LocalTime,
}

/// One place in a queue. A retry that took over another request shares its place: two handles, one grant.
#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) position: QueuePosition,
    /// Who sent the newest of its requests.
    pub(super) by: Caller,
    /// What that asked.
    pub(super) acquire: Acquire,
    pub(super) requests: Vec<WaitingRequest>,
    /// Set between two requests of one wait. The waiter then counts as usual, but gets nothing, and leaves at this time.
    pub(super) kept_until: Option<LocalTime>,
}

/// The waiters of one lock.
#[derive(Debug, Default)]
struct Queue {
    waiters: BTreeMap<QueuePosition, Share>,
    request_ids: HashMap<RequestId, QueuePosition>,
    owners: BTreeSet<(OwnerName, QueuePosition)>,
}

/// Who waits for what.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    /// How many requests wait.
    pub requests: u64,
    /// For how many locks.
    pub locks: u64,
    /// How long the oldest of them has waited, in milliseconds; 0 if nobody waits.
    pub longest_wait_ms: u64,
    /// The locks, the one with the oldest waiter first. If they were too many to be shown, half of these have the oldest
    /// waiters of all, and the rest the longest queues.
    pub shown: Vec<WaitedFor>,
}

/// A lock that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitedFor {
    /// The lock.
    pub lock: LockKey,
    /// How many wait for it.
    pub waiting: u64,
    /// How long the first of them has waited, in milliseconds, earlier tries included.
    pub longest_wait_ms: u64,
}

/// All waiters.
#[derive(Debug, Default)]
pub(super) struct Queues {
    waiters: BTreeMap<QueuePosition, Waiter>,
    locks: HashMap<LockKey, Queue>,
    positions: HashMap<RequestNumber, QueuePosition>,
    ends: BTreeSet<(LocalTime, RequestNumber)>,
    kept: BTreeSet<(LocalTime, QueuePosition)>,
}

impl QueuePosition {
    pub(super) const FIRST: Self = Self { since_ms: i64::MIN, number: RequestNumber(0) };
    pub(super) const LAST: Self = Self { since_ms: i64::MAX, number: RequestNumber(u64::MAX) };

    pub(super) fn of(request: &Request) -> Self {
        let queued_ms = match &request.op {
            Op::Acquire(acquire) if acquire.request_id.is_some() => acquire.queued_ms,
            _ => 0,
        };
        Self { since_ms: signed(request.arrived.0).saturating_sub(signed(queued_ms)), number: request.number }
    }

    pub(super) fn waiting_ms(self, now: LocalTime) -> u64 {
        u64::try_from(signed(now.0).saturating_sub(self.since_ms)).unwrap_or(0)
    }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

impl WaitingRequest {
    pub(super) fn of(request: &Request, acquire: &Acquire) -> Self {
        Self {
            number: request.number,
            arrived: request.arrived,
            ends: request.ends,
            wait_ends: request.arrived.plus_ms(acquire.wait_ms),
        }
    }

    /// When it has to be looked at again.
    fn due(&self) -> LocalTime {
        self.wait_ends.min(self.ends)
    }
}

impl Waiter {
    /// The waiter without one of its handles; `None` if that was the last.
    fn without(&self, number: RequestNumber) -> Option<Self> {
        let requests: Vec<_> = self.requests.iter().filter(|waiting| waiting.number != number).copied().collect();
        (!requests.is_empty()).then(|| Self { requests, ..self.clone() })
    }

    /// What stays of a waiter whose last request has waited in vain, if another one is likely to follow.
    pub(super) fn kept_from(&self, now: LocalTime) -> Option<Self> {
        let is_continued = self.acquire.request_id.is_some() && self.acquire.wait_ms >= CONTINUED_WAIT_MS_MIN;
        let kept_until = Some(now.plus_ms(POSITION_KEPT_MS));
        (is_continued && self.requests.len() == 1).then(|| Self { requests: Vec::new(), kept_until, ..self.clone() })
    }

    pub(super) fn request(&self, number: RequestNumber) -> Option<&WaitingRequest> {
        self.requests.iter().find(|waiting| waiting.number == number)
    }
}

impl Queue {
    fn insert(&mut self, Waiter { position, acquire, .. }: &Waiter) {
        if let Some(request_id) = &acquire.request_id {
            self.request_ids.insert(request_id.clone(), *position);
        }
        if let Some(owner) = &acquire.owner {
            self.owners.insert((owner.clone(), *position));
        }
        self.waiters.insert(*position, acquire.terms().share);
    }

    fn remove(&mut self, Waiter { position, acquire, .. }: &Waiter) {
        if let Some(request_id) = &acquire.request_id {
            self.request_ids.remove(request_id);
        }
        if let Some(owner) = &acquire.owner {
            self.owners.remove(&(owner.clone(), *position));
        }
        self.waiters.remove(position);
    }
}

impl Queues {
    pub(super) fn insert(&mut self, waiter: Waiter) {
        for waiting in &waiter.requests {
            self.positions.insert(waiting.number, waiter.position);
            self.ends.insert((waiting.due(), waiting.number));
        }
        self.kept.extend(waiter.kept_until.map(|until| (until, waiter.position)));
        for lock in waiter.acquire.terms().locks() {
            self.locks.entry(lock.clone()).or_default().insert(&waiter);
        }
        let before = self.waiters.insert(waiter.position, waiter);
        assert!(before.is_none(), "invariant 1 of the queues: two waiters at one place");
        assert_eq!(self.positions.len(), self.ends.len(), "invariant 2 of the queues");
    }

    pub(super) fn remove(&mut self, position: QueuePosition) -> Option<Waiter> {
        let waiter = self.waiters.remove(&position)?;
        for lock in waiter.acquire.terms().locks() {
            let Some(queue) = self.locks.get_mut(lock) else { continue };
            queue.remove(&waiter);
            if queue.waiters.is_empty() {
                self.locks.remove(lock);
            }
        }
        for waiting in &waiter.requests {
            self.positions.remove(&waiting.number);
            self.ends.remove(&(waiting.due(), waiting.number));
        }
        if let Some(until) = waiter.kept_until {
            self.kept.remove(&(until, position));
        }
        Some(waiter)
    }

    /// Takes one request out of its waiter. Gives the waiter as it was.
    pub(super) fn withdraw(&mut self, number: RequestNumber) -> Option<Waiter> {
        let before = self.remove(*self.positions.get(&number)?)?;
        if let Some(rest) = before.without(number) {
            self.insert(rest);
        }
        Some(before)
    }

    pub(super) fn at(&self, position: QueuePosition) -> Option<&Waiter> {
        self.waiters.get(&position)
    }

    /// The waiter that a request waits in.
    pub(super) fn of_request(&self, number: RequestNumber) -> Option<&Waiter> {
        self.at(*self.positions.get(&number)?)
    }

    pub(super) fn of_request_id(&self, lock: &LockKey, request_id: &RequestId) -> Option<&Waiter> {
        self.at(*self.locks.get(lock)?.request_ids.get(request_id)?)
    }

    /// An owner's waiters, in order.
    pub(super) fn of_owner(&self, lock: &LockKey, owner: &OwnerName) -> impl Iterator<Item = &Waiter> {
        let range = (owner.clone(), QueuePosition::FIRST)..=(owner.clone(), QueuePosition::LAST);
        let queue = self.locks.get(lock).into_iter();
        queue.flat_map(move |queue| queue.owners.range(range.clone()).filter_map(|(_, position)| self.at(*position)))
    }

    /// What a hold or a waiter frees of a lock as it goes. Another waiter of its owner may have waited for it though both
    /// fitted, so then it counts as the whole lock.
    pub(super) fn freed(&self, lock: &LockKey, share: Share, owner: Option<&OwnerName>) -> Load {
        let owner_waits = owner.is_some_and(|owner| self.of_owner(lock, owner).next().is_some());
        if owner_waits { Load::FULL } else { share.into() }
    }

    pub(super) fn has_waiters(&self, lock: &LockKey) -> bool {
        self.locks.contains_key(lock)
    }

    /// The places of a lock's queue that come after `after`, in order, each with what its waiter would take.
    pub(super) fn shares(
        &self,
        lock: &LockKey,
        after: Option<QueuePosition>,
    ) -> impl Iterator<Item = (QueuePosition, Share)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let queue = self.locks.get(lock).into_iter();
        queue.flat_map(move |queue| queue.waiters.range(range)).map(|(position, share)| (*position, *share))
    }

    pub(super) fn last_position(&self, lock: &LockKey) -> Option<QueuePosition> {
        self.locks.get(lock)?.waiters.last_key_value().map(|(position, _)| *position)
    }

    /// How many places a lock's queue has.
    pub(super) fn len(&self, lock: &LockKey) -> u64 {
        self.locks.get(lock).map_or(0, |queue| queue.waiters.len() as u64)
    }

    pub(super) fn in_order(&self, lock: &LockKey) -> impl Iterator<Item = &Waiter> {
        self.shares(lock, None).filter_map(|(position, _)| self.at(position))
    }

    /// Requests whose wait or life is over at `now`, the earliest first.
    pub(super) fn due(&self, now: LocalTime) -> Vec<RequestNumber> {
        self.ends.iter().take_while(|(due, _)| *due <= now).map(|(_, number)| *number).collect()
    }

    /// Takes out a waiter whose next request has not come in time.
    pub(super) fn pop_lapsed(&mut self, now: LocalTime) -> Option<Waiter> {
        let (_, position) = self.kept.first().filter(|(until, _)| *until <= now)?;
        self.remove(*position)
    }

    pub(super) fn next_due(&self) -> Option<LocalTime> {
        self.ends.first().map(|(due, _)| *due).into_iter().chain(self.kept.first().map(|(until, _)| *until)).min()
    }

    /// How many requests wait.
    pub(super) fn requests(&self) -> usize {
        self.ends.len()
    }

    /// How long the oldest waiter has waited, in milliseconds; `None` without any.
    pub(super) fn longest_wait_ms(&self, now: LocalTime) -> Option<u64> {
        self.waiters.first_key_value().map(|(oldest, _)| oldest.waiting_ms(now))
    }

    pub(super) fn waits(&self, shown_max: usize, now: LocalTime) -> Waits {
        let oldest = |queue: &Queue| queue.waiters.first_key_value().map(|(position, _)| *position);
        let mut shown: Vec<_> = self.locks.iter().collect();
        shown.sort_unstable_by_key(|(_, queue)| oldest(queue));
        if shown.len() > shown_max {
            shown[shown_max / 2..].sort_unstable_by_key(|(_, queue)| (Reverse(queue.waiters.len()), oldest(queue)));
            shown.truncate(shown_max);
            shown.sort_unstable_by_key(|(_, queue)| oldest(queue));
        }
        let show = |(lock, queue): (&LockKey, &Queue)| WaitedFor {
            lock: lock.clone(),
            waiting: queue.waiters.len() as u64,
            longest_wait_ms: oldest(queue).map_or(0, |position| position.waiting_ms(now)),
        };
        Waits {
            requests: self.requests() as u64,
            locks: self.locks.len() as u64,
            longest_wait_ms: self.longest_wait_ms(now).unwrap_or(0),
            shown: shown.into_iter().map(show).collect(),
        }
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = RequestNumber> {
        self.positions.keys().copied()
    }
}
