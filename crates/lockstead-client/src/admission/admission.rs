//! The admission of acquires: those under way stay within the [`AdmissionLimit`]. The others queue here, in order, where
//! they cost the cluster nothing.
//!
//! An acquire may stall with its place: its future is not polled any more, as in a buffered stream, or its runtime is
//! blocked. Others must not wait for it. So acquires with a place send heartbeats. If these stop, a queued caller clears
//! all places and the queue, and the callers that still run queue again.
//!
//! The time in which the program is blocked counts neither against the cluster nor against a queued caller. It shows as
//! a heartbeat that is late, or as a caller that is late to use the place that it was given. An [`Outage`] would fail
//! the queued callers anyway, so it excuses only its longest stall. A node may have answered during that one.
//!
//! Invariants:
//! 1. The queue is empty unless all places are taken.
//! 2. A ticket's number is in the queue, or has a place, or neither. Dropping the ticket removes it, so no place leaks.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_api::AcquireAnswer;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use crate::admission::limit::AdmissionLimit;
use crate::transport::exchange::LATE;

/// A client with more open acquires than this is busy.
const QUIET_ACQUIRES_MAX: usize = 8;
/// A queued caller leaves when it has this much time left. A place would be wasted on one that leaves before the answer.
const TIME_LEFT_MIN: Duration = Duration::from_secs(1);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without a heartbeat, the acquires with a place have stalled.
const STALL: Duration = Duration::from_millis(500);
/// A queued caller checks for a stall less and less often, because there may be very many callers.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(4);
/// A task may run late by this much without counting as blocked.
const LATENESS_MAX: Duration = Duration::from_millis(10);

/// The acquires of one client.
#[derive(Debug, Default)]
pub(crate) struct Admission(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    limit: AdmissionLimit,
    next_number: u64,
    /// The number of tickets: acquires that are queued here, have a place, or wait at a node.
    open: usize,
    places: BTreeMap<u64, Place>,
    queue: BTreeMap<u64, oneshot::Sender<()>>,
    heartbeat_at: Option<Instant>,
    /// For how long the program has been blocked in all, up to `blocked_until`.
    blocked: Duration,
    blocked_until: Option<Instant>,
    outage: Option<Outage>,
}

/// The time from the first trouble of an acquire to the next answer.
#[derive(Clone, Copy, Debug)]
struct Outage {
    /// For how long the program had been blocked at its start.
    blocked_before: Duration,
    longest_stall: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    taken_at: Instant,
    /// For how long the program had been blocked by then.
    blocked_before: Duration,
}

/// An open acquire.
pub(crate) struct Ticket {
    admission: Arc<Admission>,
    number: u64,
    /// Whether the client had many acquires open when this one began.
    pub(crate) is_busy: bool,
}

/// The caller got no place in time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TurnedAway;

impl Admission {
    /// Counts an acquire as open. It has no place yet.
    pub(crate) fn ticket(self: &Arc<Self>) -> Ticket {
        let mut state = self.state();
        (state.next_number, state.open) = (state.next_number + 1, state.open + 1);
        Ticket { admission: Arc::clone(self), number: state.next_number, is_busy: state.open > QUIET_ACQUIRES_MAX }
    }

    /// See [`AdmissionLimit::distance`].
    pub(crate) fn distance(&self) -> Duration {
        self.state().limit.distance()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ticket {
    /// Waits for a place, until shortly before the `deadline` of the call. Returns the time that the caller gets back,
    /// because the program was blocked.
    pub(crate) async fn until_admitted(&self, deadline: Option<Instant>) -> Result<Duration, TurnedAway> {
        let Some(mut admitted) = self.enter() else { return Ok(Duration::ZERO) };
        let arrived = Instant::now();
        let blocked_at_arrival = self.admission.state().blocked();
        let excused = || self.admission.state().excused().saturating_sub(blocked_at_arrival);
        let stay =
            deadline.map(|deadline| (deadline - arrived).saturating_sub(TIME_LEFT_MIN.min((deadline - arrived) / 2)));
        let leave_at = || arrived.checked_add(stay?.saturating_add(excused()));
        let mut interval = STALL;
        loop {
            let check_at = Instant::now() + interval;
            let wake_at = leave_at().map_or(check_at, |leave_at| leave_at.min(check_at));
            match timeout_at(wake_at, &mut admitted).await {
                Ok(Ok(())) => {
                    self.admission.state().note_resumed(self.number);
                    return Ok(excused());
                }
                // The queue was cleared.
                Ok(Err(_)) => match self.enter() {
                    Some(again) => admitted = again,
                    None => return Ok(excused()),
                },
                Err(_) if leave_at().is_some_and(|leave_at| leave_at <= Instant::now()) => return Err(TurnedAway),
                // If this timer is late, the heartbeats are late too.
                Err(_) if wake_at.elapsed() >= LATE => {}
                Err(_) => self.admission.state().clear_if_stalled(),
            }
            interval = (interval * 2).min(CHECK_INTERVAL_MAX);
        }
    }

    /// Shows that the acquire is running, for as long as it has its place. The few acquires that began on a quiet client
    /// can't take all places, so they save the timer.
    pub(crate) async fn send_heartbeats(&self) -> ! {
        while self.is_busy && self.admission.state().note_heartbeat(self.number) {
            sleep(HEARTBEAT_INTERVAL).await;
        }
        pending().await
    }

    pub(crate) fn note_grant(&self, grant: &AcquireAnswer) {
        self.admission.state().limit.note_grant(grant.ttl_ms, grant.expires_in_ms);
    }

    /// Takes in that a try has failed or is slow.
    pub(crate) fn note_trouble(&self) {
        let mut state = self.admission.state();
        let blocked_before = state.blocked();
        state.outage.get_or_insert(Outage { blocked_before, longest_stall: Duration::ZERO });
    }

    /// Gives up the place of an acquire that the cluster has granted, or has found held.
    pub(crate) fn note_answer(&self) {
        let (mut state, now) = (self.admission.state(), Instant::now());
        if let Some(place) = state.places.remove(&self.number) {
            let queued = state.queue.len();
            let blocked = state.blocked().saturating_sub(place.blocked_before);
            state.limit.note_answer(place.taken_at, now, blocked, queued);
            state.outage = None;
            state.admit();
        }
    }

    /// Gives up the place of an acquire that goes on to wait at a node. Waiters would otherwise block free locks.
    pub(crate) fn begin_wait(&self) {
        let mut state = self.admission.state();
        state.places.remove(&self.number);
        state.admit();
    }

    /// Takes a free place, or else joins the queue.
    fn enter(&self) -> Option<oneshot::Receiver<()>> {
        let mut state = self.admission.state();
        if state.has_room() {
            state.give_place(self.number);
            state.heartbeat_at = Some(Instant::now());
            return None;
        }
        let (sender, admitted) = oneshot::channel();
        state.queue.insert(self.number, sender);
        Some(admitted)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.admission.state();
        state.open -= 1;
        state.queue.remove(&self.number);
        if let Some(place) = state.places.remove(&self.number) {
            let blocked = state.blocked().saturating_sub(place.blocked_before);
            state.limit.halve_if_slow(place.taken_at, Instant::now(), blocked);
            state.admit();
        }
    }
}

impl State {
    fn has_room(&self) -> bool {
        self.places.len() < self.limit.size()
    }

    /// Hands the free places to the callers at the head of the queue.
    fn admit(&mut self) {
        while self.has_room()
            && let Some((number, admitted)) = self.queue.pop_first()
        {
            if admitted.send(()).is_ok() {
                self.give_place(number);
            }
        }
    }

    fn give_place(&mut self, number: u64) {
        let place = Place { taken_at: Instant::now(), blocked_before: self.blocked() };
        self.places.insert(number, place);
    }

    /// For how long the program has been blocked so far.
    fn blocked(&mut self) -> Duration {
        self.note_missing_heartbeat();
        self.blocked
    }

    /// The part of that time which queued callers get back.
    fn excused(&mut self) -> Duration {
        let blocked = self.blocked();
        self.outage.map_or(blocked, |outage| blocked.min(outage.blocked_before + outage.longest_stall))
    }

    /// Heartbeats are sure to be due only while callers are queued.
    fn note_missing_heartbeat(&mut self) {
        if let Some(last) = self.heartbeat_at.filter(|_| !self.queue.is_empty()) {
            self.note_late(last + HEARTBEAT_INTERVAL);
        }
    }

    /// Takes in that a caller runs again, after it was given a place.
    fn note_resumed(&mut self, number: u64) {
        if let Some(place) = self.places.get(&number) {
            self.note_late(place.taken_at);
        }
    }

    /// Takes in that a task has not run since it was `due`. Times that overlap count once.
    fn note_late(&mut self, due: Instant) {
        let now = Instant::now();
        if now - due > LATENESS_MAX {
            self.blocked += now - self.blocked_until.map_or(due, |until| until.max(due));
            self.blocked_until = Some(now);
            if let Some(outage) = &mut self.outage {
                outage.longest_stall = outage.longest_stall.max(now - due);
            }
        }
    }

    /// Returns whether the ticket has a place.
    fn note_heartbeat(&mut self, number: u64) -> bool {
        let has_place = self.places.contains_key(&number);
        if has_place {
            self.note_missing_heartbeat();
            self.heartbeat_at = Some(Instant::now());
        }
        has_place
    }

    fn clear_if_stalled(&mut self) {
        if self.heartbeat_at.is_some_and(|at| at.elapsed() >= STALL) {
            self.places.clear();
            self.queue.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::future::join_all;
    use futures::poll;

    use super::*;
    use crate::admission::limit::SIZE_FIRST;

    /// An admission without a free place, and the tickets that have the places.
    async fn full() -> (Arc<Admission>, Vec<Ticket>) {
        let admission = Arc::<Admission>::default();
        let tickets: Vec<_> = (0..SIZE_FIRST).map(|_| admission.ticket()).collect();
        for ticket in &tickets {
            assert!(poll!(pin!(ticket.until_admitted(None))).is_ready());
        }
        (admission, tickets)
    }

    #[tokio::test(start_paused = true)]
    async fn callers_get_places_in_order_and_one_that_leaves_takes_none() {
        let (admission, admitted) = full().await;
        let [first, leaving, last] = [(); 3].map(|()| admission.ticket());
        let (mut first_waits, mut last_waits) = (pin!(first.until_admitted(None)), pin!(last.until_admitted(None)));
        assert!(poll!(&mut first_waits).is_pending() && poll!(pin!(leaving.until_admitted(None))).is_pending());
        assert!(poll!(&mut last_waits).is_pending());
        drop(leaving);
        admitted[0].begin_wait();
        assert!(poll!(&mut last_waits).is_pending() && poll!(&mut first_waits).is_ready());
        admitted[1].note_answer();
        assert!(poll!(&mut last_waits).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_dropped_as_it_is_admitted_passes_its_place_on() {
        let (admission, admitted) = full().await;
        let [dropped, next] = [(); 2].map(|()| admission.ticket());
        let mut dropped_waits = Box::pin(async move { dropped.until_admitted(None).await });
        let mut next_waits = pin!(next.until_admitted(None));
        assert!(poll!(&mut dropped_waits).is_pending() && poll!(&mut next_waits).is_pending());
        admitted[0].begin_wait();
        drop(dropped_waits);
        assert!(poll!(&mut next_waits).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_queued_caller_leaves_with_a_second_left_or_half_its_time() {
        let (admission, admitted) = full().await;
        for (time_ms, queued_ms) in [(0, 0), (600, 300), (2_000, 1_000), (60_000, 59_000)] {
            let (ticket, start) = (admission.ticket(), Instant::now());
            tokio::select! {
                left = ticket.until_admitted(Some(start + Duration::from_millis(time_ms))) => {
                    assert_eq!((left, start.elapsed().as_millis()), (Err(TurnedAway), queued_ms));
                }
                never = admitted[SIZE_FIRST - 1].send_heartbeats() => never,
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn acquires_that_are_not_polled_hold_up_nobody() {
        let (admission, _stalled) = full().await;
        let queued: Vec<_> = (0..1_000).map(|_| admission.ticket()).collect();
        let mut also_stalled = pin!(join_all(queued.iter().map(|ticket| ticket.until_admitted(None))));
        assert!(poll!(&mut also_stalled).is_pending());
        let deadline = Instant::now() + Duration::from_secs(2);
        assert!(admission.ticket().until_admitted(Some(deadline)).await.is_ok());
    }

    #[test]
    fn a_client_is_busy_only_while_many_acquires_are_open() {
        let admission = Arc::<Admission>::default();
        let open: Vec<_> = (0..QUIET_ACQUIRES_MAX).map(|_| admission.ticket()).collect();
        assert!(open.iter().all(|ticket| !ticket.is_busy) && admission.ticket().is_busy);
        drop(open);
        assert!(!admission.ticket().is_busy);
    }
}
