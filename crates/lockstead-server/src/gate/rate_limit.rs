//! A limit on events per second.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A limit of `max` events in each window of one second.
#[derive(Debug)]
pub(super) struct RateLimit {
    max: u32,
    /// The start of the current window, and the number of events in it.
    window: Mutex<(Instant, u32)>,
}

impl RateLimit {
    pub(super) fn new(max: u32) -> Self {
        Self { max, window: Mutex::new((Instant::now(), 0)) }
    }

    pub(super) fn allow(&self) -> bool {
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if window.0.elapsed() >= Duration::from_secs(1) {
            *window = (Instant::now(), 0);
        }
        window.1 = window.1.saturating_add(1);
        window.1 <= self.max
    }
}
