//! The limits that all streams of a node share.
//!
//! A state is the first event of a stream: a copy of all watched holds. It takes memory until its client has read it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use lockstead_core::{Hold, LeaseTime, LockKey};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::pager::Pager;

/// The budget of all streams together: about a quarter of a core.
const BYTES_PER_SECOND: u32 = 20_000_000;
/// The most large states that a node keeps at a time.
const LARGE_STATES_MAX: usize = 32;
/// If other streams wait for a permit, a large state is dropped once its client has read nothing for this long.
const STALL_MAX: Duration = Duration::from_secs(2);

pub(in crate::http) struct Streams {
    /// A stream takes a turn for each chunk.
    pub(super) pager: Pager,
    /// One permit for each open stream.
    pub(super) stream_permits: Arc<Semaphore>,
    /// One permit for each large state that is not sent yet.
    large_state_permits: Arc<Semaphore>,
    large_states: Mutex<Vec<Weak<Mutex<State>>>>,
}

/// The holds of one moment that are yet to be sent.
pub(super) struct State {
    /// `None` once the state was dropped to free its permit.
    pub(super) holds: Option<VecDeque<(LockKey, Hold)>>,
    pub(super) time: LeaseTime,
    /// Set while the client has yet to read what was sent.
    pub(super) stalled_since: Option<Instant>,
    permit: Option<OwnedSemaphorePermit>,
}

/// A stream's state. Other streams must be able to drop it, because a stream whose client doesn't read is not polled.
pub(super) struct KeptState(Arc<Mutex<State>>);

impl KeptState {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

impl Streams {
    /// Streams also take permits of the waiting room. They get at most two thirds of them, to leave the rest to
    /// waiters.
    pub(in crate::http) fn new(waits_max: usize) -> Self {
        Self {
            pager: Pager::new(BYTES_PER_SECOND),
            stream_permits: Arc::new(Semaphore::new(waits_max - waits_max / 3)),
            large_state_permits: Arc::new(Semaphore::new(LARGE_STATES_MAX)),
            large_states: Mutex::default(),
        }
    }

    /// Waits for the permit to keep a large state. While it waits, it drops the states of stalled clients.
    pub(super) async fn large_state_permit(&self) -> OwnedSemaphorePermit {
        let mut permit = std::pin::pin!(Arc::clone(&self.large_state_permits).acquire_owned());
        let mut wait_max = Duration::ZERO;
        loop {
            if let Ok(permit) = timeout(wait_max, &mut permit).await {
                return permit.expect("nothing closes the semaphore");
            }
            self.give_up_a_stalled_state();
            wait_max = STALL_MAX / 4;
        }
    }

    /// Keeps a state until it is sent. A large one comes with its permit.
    pub(super) fn keep(
        &self,
        holds: VecDeque<(LockKey, Hold)>,
        time: LeaseTime,
        permit: Option<OwnedSemaphorePermit>,
    ) -> KeptState {
        let is_large = permit.is_some();
        let state = Arc::new(Mutex::new(State { holds: Some(holds), time, stalled_since: None, permit }));
        if is_large {
            let mut large_states = lock(&self.large_states);
            large_states.retain(|kept| kept.strong_count() > 0);
            large_states.push(Arc::downgrade(&state));
        }
        KeptState(state)
    }

    fn give_up_a_stalled_state(&self) {
        let kept: Vec<_> = lock(&self.large_states).iter().filter_map(Weak::upgrade).collect();
        for state in kept {
            let mut state = lock(&state);
            if state.permit.is_some() && state.stalled_since.is_some_and(|since| since.elapsed() >= STALL_MAX) {
                (state.holds, state.permit) = (None, None);
                return;
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_state_whose_client_has_stalled_makes_room_for_another() {
        let (streams, mut states) = (Streams::new(100), Vec::new());
        for _ in 0..LARGE_STATES_MAX {
            states.push(streams.keep(VecDeque::new(), LeaseTime(0), Some(streams.large_state_permit().await)));
        }
        assert!(timeout(STALL_MAX * 5, streams.large_state_permit()).await.is_err());
        states[7].lock().stalled_since = Some(Instant::now());
        assert!(timeout(STALL_MAX * 2, streams.large_state_permit()).await.is_ok());
        let lost: Vec<_> = (0..states.len()).filter(|number| states[*number].lock().holds.is_none()).collect();
        assert_eq!(lost, [7]);
    }
}
