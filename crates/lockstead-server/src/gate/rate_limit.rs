//! A limit on events per second.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Room for so many of something in each second.
#[derive(Debug)]
pub(super) struct PerSecond {
    max: u32,
    /// When the second began, and how many came in it.
    second: Mutex<(Instant, u32)>,
}

impl PerSecond {
    pub(super) fn new(max: u32) -> Self {
        Self { max, second: Mutex::new((Instant::now(), 0)) }
    }

    pub(super) fn has_room(&self) -> bool {
        let mut second = self.second.lock().unwrap_or_else(PoisonError::into_inner);
        if second.0.elapsed() >= Duration::from_secs(1) {
            *second = (Instant::now(), 0);
        }
        second.1 = second.1.saturating_add(1);
        second.1 <= self.max
    }
}
