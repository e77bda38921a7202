//! The waiters, in one FIFO queue for each lock. This file only stores and indexes them; `serve.rs` decides who is
//! granted.
//!
//! A waiter is not the same as a request. It usually has one request. It has more if retries with the same request id
//! have joined it, and none while its position is kept between two requests of a long wait.
//!
//! All queues share one order, that of [`QueuePosition`]. So two waiters are in the same order in every queue that has
//! both, and can't block each other in a cycle.
//!
//! Invariants:
//! 1. A request waits in at most one waiter. A waiter has at least one request, unless its position is kept. A lock
//!    without waiters has no queue.
//! 2. Every waiting request is listed once in `positions` and once in `ends`.
//! 3. A waiter is stored once, and its position is listed in the queue of each of its locks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;

use crate::base::name::{LockKey, OwnerName, RequestId};
use crate::base::units::LocalTime;
use crate::insight::is_standby;
use crate::requests::request::{Acquire, Op, Request, RequestNumber};
use crate::state::keys::Caller;
use crate::state::terms::{Load, Share};

/// Clients that don't say `continued` split a long wait into requests of 50 s. So a request that asks to wait at least
/// this long is probably followed by another.
const CONTINUED_WAIT_MS_MIN: u64 = 45_000;
/// How long the position of such a request is kept for the next one, so that no other waiter passes between the two.
const POSITION_KEPT_MS: u64 = 2_000;
/// The same after a request that says `continued`. Its client surely asks again, but its event loop may be blocked for a
/// few seconds first.
const POSITION_KEPT_AFTER_POLL_MS: u64 = 5_000;
/// The most positions that are kept, each counted once per lock. They have no request, so no waiting room bounds them.
const KEPT_PLACES_MAX: u64 = 65_536;

/// A request's position in every queue, and among the pending acquires. Lower positions are served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueuePosition {
    /// When the wait began, on the node's own clock, earlier tries included. It is negative if that was before this
    /// node started. Clamping it to 0 would lose the order of waiters that retry on a node that has just started.
    since_ms: i64,
    number: RequestNumber,
}

/// One request of a waiter. `ends` is its timeout, after which nobody expects an answer. At `wait_ends` it is refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingRequest {
    pub(super) number: RequestNumber,
    pub(super) arrived: LocalTime,
    pub(super) ends: LocalTime,
    pub(super) wait_ends: LocalTime,
}

/// An acquire in the queues of its locks. A retry with the same request id joins the waiter, and one grant answers all
/// its requests.
#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub(super) position: QueuePosition,
    /// The caller of the newest request.
    pub(super) by: Caller,
    /// The content of the newest request.
    pub(super) acquire: Acquire,
    pub(super) requests: Vec<WaitingRequest>,
    /// Set while the position is kept between two requests of one long wait. The waiter then blocks later waiters as
    /// usual, but is not granted. It is removed at this time, unless the next request has joined it.
    pub(super) kept_until: Option<LocalTime>,
    /// Set while it needs several locks, and one of them is paused. It then blocks nobody.
    pub(super) is_parked: bool,
}

/// The waiters of one lock.
#[derive(Debug, Default)]
struct Queue {
    waiters: BTreeSet<QueuePosition>,
    /// Those of them that are not parked. So serving a queue costs nothing for parked waiters.
    shares: BTreeMap<QueuePosition, Share>,
    request_ids: HashMap<RequestId, QueuePosition>,
    owners: BTreeSet<(OwnerName, QueuePosition)>,
}

/// All waiters, with their indexes.
#[derive(Debug, Default)]
pub(super) struct Queues {
    waiters: BTreeMap<QueuePosition, Waiter>,
    locks: HashMap<LockKey, Queue>,
    /// The position of each waiting request's waiter.
    positions: HashMap<RequestNumber, QueuePosition>,
    /// The waiting requests, ordered by [`WaitingRequest::due`].
    ends: BTreeSet<(LocalTime, RequestNumber)>,
    /// The kept positions, ordered by when they lapse.
    kept: BTreeSet<(LocalTime, QueuePosition)>,
    kept_places: u64,
    /// The waiters that are no standbys.
    urgent: BTreeSet<QueuePosition>,
}

impl QueuePosition {
    pub(super) const FIRST: Self = Self { since_ms: i64::MIN, number: RequestNumber(0) };
    pub(super) const LAST: Self = Self { since_ms: i64::MAX, number: RequestNumber(u64::MAX) };

    /// The position of a request. An acquire with a request id counts from its first try, so it keeps its turn when it
    /// is retried.
    pub(super) fn of(request: &Request) -> Self {
        let queued_ms = match &request.op {
            Op::Acquire(acquire) if acquire.request_id.is_some() => acquire.queued_ms,
            _ => 0,
        };
        Self { since_ms: signed(request.arrived.0).saturating_sub(signed(queued_ms)), number: request.number }
    }

    /// A position for this request that is just behind `self`.
    pub(super) fn next_for(self, number: RequestNumber) -> Self {
        Self { since_ms: self.since_ms.saturating_add(1), number }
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

    /// When its wait ends or it times out, whichever is first.
    fn due(&self) -> LocalTime {
        self.wait_ends.min(self.ends)
    }
}

impl Waiter {
    /// The waiter without one of its requests; `None` if that was the last.
    fn without(&self, number: RequestNumber) -> Option<Self> {
        let requests: Vec<_> = self.requests.iter().filter(|waiting| waiting.number != number).copied().collect();
        (!requests.is_empty()).then(|| Self { requests, ..self.clone() })
    }

    /// The waiter that keeps this position after its only request is refused at the end of its wait; `None` if no
    /// further request is expected.
    pub(super) fn kept_from(&self, now: LocalTime) -> Option<Self> {
        let Acquire { request_id, continued, wait_ms, .. } = &self.acquire;
        let is_continued = request_id.is_some() && (*continued || *wait_ms >= CONTINUED_WAIT_MS_MIN);
        let kept_ms = if *continued { POSITION_KEPT_AFTER_POLL_MS } else { POSITION_KEPT_MS };
        let kept_until = Some(now.plus_ms(kept_ms));
        (is_continued && self.requests.len() == 1).then(|| Self { requests: Vec::new(), kept_until, ..self.clone() })
    }

    pub(super) fn request(&self, number: RequestNumber) -> Option<&WaitingRequest> {
        self.requests.iter().find(|waiting| waiting.number == number)
    }
}

impl Queue {
    fn insert(&mut self, Waiter { position, acquire, is_parked, .. }: &Waiter) {
        if let Some(request_id) = &acquire.request_id {
            self.request_ids.insert(request_id.clone(), *position);
        }
        if let Some(owner) = &acquire.owner {
            self.owners.insert((owner.clone(), *position));
        }
        self.waiters.insert(*position);
        if !is_parked {
            self.shares.insert(*position, acquire.terms().share);
        }
    }

    fn remove(&mut self, Waiter { position, acquire, .. }: &Waiter) {
        if let Some(request_id) = &acquire.request_id {
            self.request_ids.remove(request_id);
        }
        if let Some(owner) = &acquire.owner {
            self.owners.remove(&(owner.clone(), *position));
        }
        self.waiters.remove(position);
        self.shares.remove(position);
    }
}

impl Queues {
    pub(super) fn insert(&mut self, waiter: Waiter) {
        for waiting in &waiter.requests {
            self.positions.insert(waiting.number, waiter.position);
            self.ends.insert((waiting.due(), waiting.number));
        }
        if let Some(until) = waiter.kept_until {
            self.kept.insert((until, waiter.position));
            self.kept_places += waiter.acquire.terms().places();
        }
        for lock in waiter.acquire.terms().locks() {
            self.locks.entry(lock.clone()).or_default().insert(&waiter);
        }
        if !is_standby(&waiter.acquire.metadata) {
            self.urgent.insert(waiter.position);
        }
        let before = self.waiters.insert(waiter.position, waiter);
        assert!(before.is_none(), "invariant 1 of the queues: two waiters at one place");
        assert_eq!(self.positions.len(), self.ends.len(), "invariant 2 of the queues");
    }

    pub(super) fn remove(&mut self, position: QueuePosition) -> Option<Waiter> {
        let waiter = self.waiters.remove(&position)?;
        self.urgent.remove(&position);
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
            self.kept_places -= waiter.acquire.terms().places();
        }
        Some(waiter)
    }

    /// Removes one request from its waiter, and the waiter with its last request. Returns the waiter as it was before.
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

    /// The load that a hold or a waiter frees on a lock when it goes. This is its share, unless its owner has a waiter
    /// on the lock. That waiter may have been blocked by its owner although it fitted, so the result is then
    /// [`Load::FULL`], which makes `serve` skip no waiter.
    pub(super) fn freed(&self, lock: &LockKey, share: Share, owner: Option<&OwnerName>) -> Load {
        let owner_waits = owner.is_some_and(|owner| self.of_owner(lock, owner).next().is_some());
        if owner_waits { Load::FULL } else { share.into() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(super) fn has_waiters(&self, lock: &LockKey) -> bool {
        self.locks.contains_key(lock)
    }

    /// The positions in a lock's queue after `after`, in order, each with the share that its waiter asks for. Parked
    /// waiters are left out.
    pub(super) fn shares(
        &self,
        lock: &LockKey,
        after: Option<QueuePosition>,
    ) -> impl Iterator<Item = (QueuePosition, Share)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let queue = self.locks.get(lock).into_iter();
        queue.flat_map(move |queue| queue.shares.range(range)).map(|(position, share)| (*position, *share))
    }

    pub(super) fn last_position(&self, lock: &LockKey) -> Option<QueuePosition> {
        self.locks.get(lock)?.waiters.last().copied()
    }

    /// How many waiters a lock has. Parked ones don't count: `--skip-ok` takes a waiter for somebody who will do the work.
    pub(super) fn len(&self, lock: &LockKey) -> u64 {
        self.locks.get(lock).map_or(0, |queue| queue.shares.len() as u64)
    }

    pub(super) fn in_order(&self, lock: &LockKey) -> impl Iterator<Item = &Waiter> {
        self.locks.get(lock).into_iter().flat_map(|queue| &queue.waiters).filter_map(|position| self.at(*position))
    }

    /// The requests whose wait is over or that have timed out at `now`, the earliest first.
    pub(super) fn due(&self, now: LocalTime) -> Vec<RequestNumber> {
        self.ends.iter().take_while(|(due, _)| *due <= now).map(|(_, number)| *number).collect()
    }

    pub(super) fn may_keep_more(&self) -> bool {
        self.kept_places < KEPT_PLACES_MAX
    }

    /// Removes a waiter whose kept position has lapsed, because its next request did not come in time.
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

    /// How long the oldest waiter that is no standby has waited, in milliseconds; `None` without any.
    pub(super) fn longest_wait_ms(&self, now: LocalTime) -> Option<u64> {
        self.urgent.first().map(|oldest| oldest.waiting_ms(now))
    }

    /// All waiters, in order.
    pub(super) fn all(&self) -> impl Iterator<Item = &Waiter> {
        self.waiters.values()
    }

    #[cfg(test)]
    pub(super) fn numbers(&self) -> impl Iterator<Item = RequestNumber> {
        self.positions.keys().copied()
    }
}
