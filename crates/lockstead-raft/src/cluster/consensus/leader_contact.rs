//! A follower's contact with its leader, which decides when an election begins.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A timer for the leader's silence. Clones share their state.
#[derive(Clone)]
pub(crate) struct LeaderContact(Arc<Mutex<State>>);

struct State {
    /// The moment at which this node last answered a leader, or else started.
    answered: Instant,
    /// The number of the leader's calls that this node has not answered yet. The leader sends no more calls meanwhile,
    /// so that time does not count as silence.
    open_calls: usize,
    silence_max: Duration,
}

/// An open call from the leader. Dropping it marks the call as answered.
pub(super) struct LeaderCall<'a>(&'a LeaderContact);

impl LeaderContact {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { answered: Instant::now(), open_calls: 0, silence_max: Duration::ZERO })))
    }

    pub(super) fn begin_call(&self) -> LeaderCall<'_> {
        self.state().open_calls += 1;
        LeaderCall(self)
    }

    pub(super) fn allow_silence(&self, silence_max: Duration) {
        self.state().silence_max = silence_max;
    }

    /// The time for which the leader may still stay silent. It is zero once the leader counts as gone.
    pub(super) fn time_left(&self) -> Duration {
        let state = self.state();
        if state.open_calls > 0 {
            state.silence_max
        } else {
            state.silence_max.saturating_sub(state.answered.elapsed())
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LeaderCall<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        (state.answered, state.open_calls) = (Instant::now(), state.open_calls - 1);
    }
}
