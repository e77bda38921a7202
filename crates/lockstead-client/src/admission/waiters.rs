//! The bound on the callers with the same request that wait at the nodes, where each needs a connection. Further callers
//! queue here, in order.
//!
//! A caller that holds a lock passes a full line, because the leader could not see its deadlock otherwise.
//!
//! Those at the nodes may stall, because their futures are not polled any more. The nodes forget them then, so the queued
//! callers must not wait for them either.

use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::platform::os::has_few_descriptors_left;
use crate::protocol::request::Acquire;
use crate::protocol::terms::AcquireTerms;
use crate::registry::caller_holds::CallerHolds;
use crate::retry::retry_loop::SILENCE;

const AT_NODES_MAX: usize = 128;
/// The most callers that have passed a line, over all lines.
const PASSED_MAX: usize = 128;
/// A caller that runs sends its next request within this time after the end of its poll, even if no node answers.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The waiting acquires of one client. It has only the lines that have a caller.
#[derive(Default)]
pub(crate) struct Waiters {
    lines: Mutex<HashMap<Key, Line>>,
    /// Only one caller passes a line with the same holds.
    passed: Mutex<HashSet<(Key, CallerHolds)>>,
    /// When a waiter borrowed a connection that it has not given back yet.
    borrowed_at: Mutex<Option<Instant>>,
}

/// With the owner and the caller's request id, a nested acquire never queues behind callers that wait for its lock.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    names: Vec<String>,
    is_pool: bool,
    shared: bool,
    limit: Option<u32>,
    permits: Option<u32>,
    owner: Option<String>,
    request_id: Option<String>,
    schedule: Option<String>,
    unless_done: bool,
}

struct Line {
    turns: Arc<Semaphore>,
    callers: usize,
    /// Without another request by then, the callers at the nodes have stalled.
    stalls_at: Instant,
}

/// A caller in a line. Dropping it passes its turn on.
pub(crate) struct Waiter<'a> {
    waiters: &'a Waiters,
    key: Key,
    turn: Option<OwnedSemaphorePermit>,
    passed_with: Option<CallerHolds>,
    is_borrowing: AtomicBool,
}

impl Waiters {
    /// Whether the line is full, but its callers can't fill the lock. Only a node can then say that the lock is full.
    pub(crate) fn may_have_room(&self, request: &Acquire, terms: &AcquireTerms) -> bool {
        holders_max(request, terms).is_none_or(|holders| holders > AT_NODES_MAX)
            && self.lines().get(&Key::of(request, terms)).is_some_and(|line| line.callers >= AT_NODES_MAX)
    }

    /// Returns at the caller's turn, or else at the end of its wait: only a node can say that the lock is held.
    pub(crate) async fn until_turn(
        &self,
        request: &Acquire,
        terms: &AcquireTerms,
        holds: Option<&CallerHolds>,
        elapsed: Duration,
    ) -> Waiter<'_> {
        let wait_left = request.wait.length().map(|length| length.saturating_sub(elapsed));
        let wait_end = wait_left.and_then(|left| Instant::now().checked_add(left));
        let key = Key::of(request, terms);
        let turns = self.join(&key);
        let turn = Arc::clone(&turns).try_acquire_owned().ok();
        let passed_with = holds.filter(|holds| turn.is_none() && self.pass(&key, holds)).cloned();
        let mut waiter = Waiter { waiters: self, key, turn, passed_with, is_borrowing: false.into() };
        if waiter.turn.is_some() || waiter.passed_with.is_some() {
            return waiter;
        }
        let mut turn = pin!(turns.acquire_owned());
        loop {
            let stalls_at = self.lines()[&waiter.key].stalls_at;
            let leave_at = wait_end.map_or(stalls_at, |wait_end| wait_end.min(stalls_at));
            let is_over = leave_at <= Instant::now();
            waiter.turn = timeout_at(leave_at, &mut turn).await.ok().and_then(Result::ok);
            if waiter.turn.is_some() || is_over {
                return waiter;
            }
        }
    }

    fn pass(&self, key: &Key, holds: &CallerHolds) -> bool {
        let mut passed = self.passed.lock().unwrap_or_else(PoisonError::into_inner);
        holds.has_fence() && passed.len() < PASSED_MAX && passed.insert((key.clone(), holds.clone()))
    }

    fn join(&self, key: &Key) -> Arc<Semaphore> {
        let mut lines = self.lines();
        let line = lines.entry(key.clone()).or_insert_with(|| Line {
            turns: Arc::new(Semaphore::new(AT_NODES_MAX)),
            callers: 0,
            stalls_at: Instant::now() + SILENCE_MAX,
        });
        line.callers += 1;
        Arc::clone(&line.turns)
    }

    fn lines(&self) -> MutexGuard<'_, HashMap<Key, Line>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A request id is a secret.
impl std::fmt::Debug for Waiters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Waiters").finish_non_exhaustive()
    }
}

impl Waiter<'_> {
    /// Whether a waiter that gets no file descriptor may ask briefly on an ordinary connection. Its lock could otherwise lie
    /// free for ever. One waiter does so at a time, or one per second while no answer comes.
    pub(crate) fn may_borrow(&self, unanswered_for: Duration) -> bool {
        let mut borrowed_at = self.waiters.borrowed_at.lock().unwrap_or_else(PoisonError::into_inner);
        let is_free = borrowed_at.is_none_or(|at| at.elapsed() >= SILENCE);
        let may = unanswered_for >= SILENCE && is_free && has_few_descriptors_left();
        if may {
            *borrowed_at = Some(Instant::now());
            self.is_borrowing.store(true, Ordering::Relaxed);
        }
        may
    }

    /// Takes in that a poll is answered, and returns whether any of its tries has borrowed a connection.
    pub(crate) fn end_borrowing(&self) -> bool {
        let has_borrowed = self.is_borrowing.swap(false, Ordering::Relaxed);
        if has_borrowed {
            *self.waiters.borrowed_at.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        has_borrowed
    }

    /// Takes in that the caller sends a request with this `wait`.
    pub(crate) fn note_request(&self, wait: Duration) {
        if self.turn.is_some()
            && let Some(line) = self.waiters.lines().get_mut(&self.key)
        {
            line.stalls_at = line.stalls_at.max(Instant::now() + wait + SILENCE_MAX);
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(holds) = self.passed_with.take() {
            self.waiters.passed.lock().unwrap_or_else(PoisonError::into_inner).remove(&(self.key.clone(), holds));
        }
        let mut lines = self.waiters.lines();
        if let Some(line) = lines.get_mut(&self.key) {
            line.callers -= 1;
            if line.callers == 0 {
                lines.remove(&self.key);
            }
        }
    }
}

impl Key {
    fn of(request: &Acquire, terms: &AcquireTerms) -> Self {
        Self {
            names: terms.names(request).cloned().collect(),
            is_pool: terms.any_of.is_some(),
            shared: terms.shared,
            limit: terms.limit,
            permits: terms.permits,
            owner: request.owner.clone(),
            request_id: request.request_id.clone(),
            schedule: terms.schedule.expression.clone(),
            unless_done: request.unless_done,
        }
    }
}

/// An upper bound on the callers with this request that hold at once, if there is one. Those with one owner or request id
/// share their hold.
fn holders_max(request: &Acquire, terms: &AcquireTerms) -> Option<usize> {
    if request.owner.is_some() || request.request_id.is_some() {
        return None;
    }
    let limit = usize::try_from(terms.share().limit()?).ok()?;
    limit.checked_mul(terms.any_of.as_ref().map_or(1, Vec::len))
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;
    use crate::protocol::request::{POLL_MAX, Wait};

    #[tokio::test(start_paused = true)]
    async fn callers_that_are_not_polled_hold_up_the_next_only_until_a_node_has_forgotten_them() {
        let waiters = Waiters::default();
        let request = Acquire { name: "a".into(), wait: Wait::Forever, ..Acquire::default() };
        let terms = AcquireTerms::default();
        let until_turn = || waiters.until_turn(&request, &terms, None, Duration::ZERO);
        let stalled = join_all((0..AT_NODES_MAX).map(|_| until_turn())).await;
        stalled[0].note_request(POLL_MAX);
        let start = Instant::now();
        until_turn().await;
        assert_eq!(start.elapsed().as_secs(), 15);
        drop(stalled);
        assert!(waiters.lines().is_empty());
    }
}
