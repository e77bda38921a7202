//! The leader's pulse, as a follower hears it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Clones share it.
#[derive(Clone)]
pub(crate) struct Pulse(Arc<Mutex<State>>);

struct State {
    /// When this node last answered a leader, or else started.
    answered: Instant,
    /// Calls of a leader that wait for this node. The leader sends no more meanwhile, so that time is no silence.
    owed: usize,
    silence_max: Duration,
}

/// A call of the leader, until it is answered.
pub(crate) struct Beat<'a>(&'a Pulse);

impl Pulse {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { answered: Instant::now(), owed: 0, silence_max: Duration::ZERO })))
    }

    pub(crate) fn beat(&self) -> Beat<'_> {
        self.state().owed += 1;
        Beat(self)
    }

    pub(crate) fn allow_silence(&self, silence_max: Duration) {
        self.state().silence_max = silence_max;
    }

    /// How much longer the leader may stay silent; zero once it counts as gone.
    pub(crate) fn time_left(&self) -> Duration {
        let state = self.state();
        if state.owed > 0 { state.silence_max } else { state.silence_max.saturating_sub(state.answered.elapsed()) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Beat<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        (state.answered, state.owed) = (Instant::now(), state.owed - 1);
    }
}
