//! The arbiter: decides what lies before it, one drain at a time, and says what the log shall carry.
//!
//! One arbiter serves one term of a leader. `decide` reads the applied table and gives a [`Round`]: at
//! most one batch, and the answers that follow once it is applied. One batch is in flight at a time: `decide` is not
//! called again before the last drain's batch was applied (the drain is then dropped) or surely refused (then
//! [`Arbiter::take_back`]). Requests may be submitted and cancelled meanwhile.
//!
//! Invariants:
//! 1. A request lies in exactly one place: among the pending, in one waiter, or in a drain.
//! 2. A request is granted as soon as it fits, on each of its locks, beside every hold and every earlier waiter. Earlier
//!    is by (since, number). So nobody is served later because of somebody who came later. `pass.rs` has the one
//!    exception.
//! 3. A drain that was taken back leaves no trace: deciding again gives what deciding once gives. Requests cancelled
//!    meanwhile stay cancelled.
//! 4. A fence is claimed if an answer other than its first grant carried it; a claimed fence is never given back.
//! 5. Each request, expiry and grant is a step of its own, of at most [`REQUEST_BYTES_MAX`]. A full batch takes no further
//!    step; the rest goes into the next batch. So a hold can always end, however long its queue is.
//! 6. Lease time at a decision is not below the table's.
//! 7. Whether a caller may have what it asks is judged when that is decided, and once more when a waiter gets its lock.
//! 8. Absent here: clocks, randomness, I/O. The same state and input give the same drain.

mod acquire;
mod decide;
mod jobs;
mod pass;
mod queue;
mod refuse;
mod restate;
mod serve;
mod swap;
mod view;

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::jobs::JOBS_MAX_DEFAULT;
use crate::name::LockKey;
use crate::record::{BATCH_BYTES_MAX, BatchEncoder, REQUEST_BYTES_MAX};
use crate::request::{Answer, Request, RequestNumber};
use crate::table::Table;
use crate::terms::Load;
use crate::units::{Fence, LeaseTime, LocalTime, Token, WallTime};

use decide::RoundBuilder;
use pass::{Pass, Passes};
use queue::{QueuePosition, Queues, Waiter};
pub use queue::{WaitedFor, Waits};

#[doc(hidden)]
pub use crate::compat::Drain;

/// The bounds of a leader's decisions.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most places of the table, as [`Table::places`] counts them.
    pub locks_max: u64,
    /// The most that live holds may take, in bytes as [`Table::live_bytes`] counts them. Renewals may add a little.
    pub bytes_max: u64,
    /// A batch that has so many bytes is full: it takes on no other piece of work, but finishes the one at hand.
    pub batch_full_bytes: usize,
    /// The most expired holds dropped by one batch beyond those that its requests touch.
    pub sweep_max: usize,
    /// The most job records.
    pub jobs_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        let batch_full_bytes = BATCH_BYTES_MAX - REQUEST_BYTES_MAX;
        Self { locks_max: 1_000_000, bytes_max: 1 << 30, batch_full_bytes, sweep_max: 128, jobs_max: JOBS_MAX_DEFAULT }
    }
}

/// The clocks at a decision.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Lease time: what ends is measured by it.
    pub lease: LeaseTime,
    /// [`crate::LeaseClock::latest`]: what is promised counts from here.
    pub lease_latest: LeaseTime,
    /// The node's own clock.
    pub local: LocalTime,
    /// The wall clock: for people, and for when keys expire.
    pub wall: WallTime,
}

/// What a batch shall say once more, so that the log can be purged further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restating {
    /// Live records whose newest statement is at or before this log index, the oldest first.
    pub upto: u64,
    /// About the most bytes of one batch that go to it; one record goes in always. Never more than leaves room for any
    /// request beside it.
    pub bytes_max: usize,
}

/// What one drain decided.
#[derive(Debug)]
pub struct Round {
    /// The batch to propose; `None` if nothing is to be logged.
    pub batch: Option<BatchEncoder>,
    /// The answers, to be given once the batch is applied, or after a quorum round if there is none.
    pub answers: Vec<Answer>,
    /// One for each answer, in the same order.
    pub decided: Vec<Decided>,
    /// Requests that ended undecided: their callers were told so by then, and no answer is expected.
    pub overdue: Vec<RequestNumber>,
    /// How many holds the batch drops past their deadline.
    pub expired: u64,
    /// How many live records the batch restates.
    pub restated: u64,
    /// What to undo, oldest first, if the batch is surely refused.
    undo: Vec<Undo>,
}

/// A request that a drain decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decided {
    /// The request.
    pub number: RequestNumber,
    /// Its own effect (a grant, a renewal, a release, a give-back) is in the batch.
    pub logged: bool,
}

/// How to undo one change to the arbiter's memory.
#[derive(Debug)]
enum Undo {
    /// A request was taken from the pending.
    Pending(Request),
    /// A waiter was added, changed, moved or removed.
    Waiter { now_at: Option<QueuePosition>, before: Option<Waiter> },
    /// A fence was claimed.
    Claimed(Fence),
    /// A claim ended with its hold.
    Unclaimed(Fence),
    /// A lock's queue became due or was served. This is what had been freed of it before.
    DueQueue(LockKey, Option<Load>),
    /// It changed who may pass on a lock, or when. This was the state before.
    Pass(LockKey, Option<Pass>),
}

/// The arbiter of one term.
#[derive(Debug)]
pub struct Arbiter {
    term: u64,
    limits: Limits,
    pending: BTreeMap<QueuePosition, Request>,
    pending_positions: HashMap<RequestNumber, QueuePosition>,
    queues: Queues,
    passes: Passes,
    claims: HashSet<Fence>,
    /// Locks whose queues are due to be served, with what was freed of each since it was served last. Some stay after a
    /// drain if nothing is granted yet, or its batch was full.
    due_queues: BTreeMap<LockKey, Load>,
    /// The same for waiters that were cancelled since the last drain.
    freed_by_cancels: Vec<(LockKey, Load)>,
    /// The last drain left work that needs no new request.
    has_work_left: bool,
    /// Requests cancelled since the last drain: they stay cancelled if it is taken back.
    cancelled: Vec<RequestNumber>,
}

impl Arbiter {
    /// The arbiter of `term`, with nothing to decide yet.
    #[must_use]
    pub fn new(term: u64, limits: Limits) -> Self {
        Self {
            term,
            limits,
            pending: BTreeMap::new(),
            pending_positions: HashMap::new(),
            queues: Queues::default(),
            passes: Passes::default(),
            claims: HashSet::new(),
            due_queues: BTreeMap::new(),
            freed_by_cancels: Vec::new(),
            has_work_left: false,
            cancelled: Vec::new(),
        }
    }

    /// Its term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Puts a request before the arbiter.
    ///
    /// # Panics
    /// If a request of its number lies undecided already.
    pub fn submit(&mut self, request: Request) {
        let position = QueuePosition::of(&request);
        let before = self.pending_positions.insert(request.number, position);
        assert!(before.is_none(), "invariant 1 of the arbiter: a request number was used twice");
        self.pending.insert(position, request);
    }

    /// Withdraws a request, waiting or not yet decided. Unknown numbers are ignored. A request that another took over
    /// only loses its own answer.
    pub fn cancel(&mut self, number: RequestNumber) {
        self.withdraw(number);
        self.cancelled.push(number);
    }

    /// Decides what lies before it, as far as one batch goes. `now.lease` is not below the table's time.
    ///
    /// `token` makes a fresh secret at each call. With `tick_due` the batch may be one without records, and so may the
    /// first after a hold-off, due or not. With `restating` old records are restated at its head, and a batch may hold
    /// nothing else.
    ///
    /// # Panics
    /// If lease time fell behind the table.
    pub fn decide(
        &mut self,
        table: &Table,
        now: Now,
        tick_due: bool,
        restating: Option<Restating>,
        token: &mut dyn FnMut() -> Token,
    ) -> Round {
        assert!(now.lease >= table.time(), "invariant 6 of the arbiter: lease time fell behind the table");
        self.cancelled.clear();
        self.has_work_left = false;
        for (lock, freed) in std::mem::take(&mut self.freed_by_cancels) {
            self.note_freed(&lock, freed);
            if !self.queues.has_waiters(&lock) {
                self.passes.set(&lock, None);
            }
        }
        let mut builder = RoundBuilder::new(self, table, now, token);
        if let Some(restating) = restating {
            builder.restate(restating);
        }
        builder.end_overdue();
        builder.serve_due_queues();
        builder.end_waits();
        builder.decide_pending();
        builder.sweep();
        builder.serve_passing();
        builder.finish(tick_due)
    }

    /// Puts the requests of a drain whose batch was surely refused back in their places.
    pub fn take_back(&mut self, round: Round) {
        for undo in round.undo.into_iter().rev() {
            self.undo(undo);
        }
        for number in std::mem::take(&mut self.cancelled) {
            self.withdraw(number);
        }
        self.has_work_left = true;
    }

    /// Whether another `decide` is due at once: requests lie undecided, a waiter has left others behind, or the last batch
    /// had no room for all there was.
    #[must_use]
    pub fn has_pending(&self) -> bool {
        self.has_work_left
            || !self.pending.is_empty()
            || self.freed_by_cancels.iter().any(|(lock, _)| self.queues.has_waiters(lock))
    }

    /// How many requests wait for a lock. A request and the retry that took it over count as two while both are alive.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.queues.requests()
    }

    /// How long the oldest of them has waited, in milliseconds; `None` without any.
    #[must_use]
    pub fn longest_wait_ms(&self, now: LocalTime) -> Option<u64> {
        self.queues.longest_wait_ms(now)
    }

    /// Who waits for what, with `shown_max` locks at most.
    #[must_use]
    pub fn waits(&self, shown_max: usize, now: LocalTime) -> Waits {
        self.queues.waits(shown_max, now)
    }

    /// When the earliest waiter's wait, request or kept place ends, on the node's own clock.
    #[must_use]
    pub fn next_wait_end(&self) -> Option<LocalTime> {
        self.queues.next_due()
    }

    /// Every request not yet answered; the term is over.
    #[must_use]
    pub fn close(self) -> Vec<RequestNumber> {
        let mut numbers: Vec<_> = self.pending_positions.keys().copied().chain(self.queues.numbers()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Whether an answer other than the first grant carried this fence, so that it is not given back.
    #[must_use]
    pub fn is_claimed(&self, fence: Fence) -> bool {
        self.claims.contains(&fence)
    }

    fn withdraw(&mut self, number: RequestNumber) {
        if let Some(position) = self.pending_positions.remove(&number) {
            self.pending.remove(&position);
        }
        if let Some(Waiter { acquire, .. }) = self.queues.withdraw(number) {
            let freed = |lock| self.queues.freed(lock, acquire.terms().share, acquire.owner.as_ref());
            self.freed_by_cancels.extend(acquire.terms().locks().map(|lock| (lock.clone(), freed(lock))));
        }
    }

    /// Makes a lock's queue due, if it has one. Gives what had been freed of it before.
    fn note_freed(&mut self, lock: &LockKey, freed: Load) -> Option<Load> {
        if !self.queues.has_waiters(lock) {
            return self.due_queues.remove(lock);
        }
        let in_all = self.due_queues.get(lock).map_or(freed, |before| before.with(freed));
        self.due_queues.insert(lock.clone(), in_all)
    }

    fn pop_pending(&mut self) -> Option<Request> {
        let (_, request) = self.pending.pop_first()?;
        self.pending_positions.remove(&request.number);
        Some(request)
    }

    fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Pending(request) => self.submit(request),
            Undo::Waiter { now_at, before } => {
                // A cancel since then may have removed it.
                now_at.and_then(|position| self.queues.remove(position));
                if let Some(waiter) = before {
                    self.queues.insert(waiter);
                }
            }
            Undo::Claimed(fence) => {
                self.claims.remove(&fence);
            }
            Undo::Unclaimed(fence) => {
                self.claims.insert(fence);
            }
            Undo::DueQueue(lock, None) => {
                self.due_queues.remove(&lock);
            }
            Undo::DueQueue(lock, Some(freed)) => {
                self.due_queues.insert(lock, freed);
            }
            Undo::Pass(lock, before) => {
                self.passes.set(&lock, before);
            }
        }
    }
}

#[cfg(test)]
mod tests;
