//! Time as the tests see it.

use std::time::Duration;

pub(crate) use lockstead_chaos::clock::{as_ms, ms, now, pause_until, secs};

use super::scale::scaled;

/// What the product may be late by on top of the time without a leader: one tick (250 ms) and 500 ms.
pub(crate) const LATE_MAX: Duration = Duration::from_millis(750);

/// Only at full scale is the machine taken to be idle. Otherwise lateness is left to the simulator.
pub(crate) fn judges_lateness() -> bool {
    scaled(0, 1) == 1
}

/// The time that the machine may add to any bound on real time.
pub(crate) fn noise() -> Duration {
    if judges_lateness() { ms(1_500) } else { secs(5) }
}

/// Waits for a condition.
///
/// # Panics
/// When it does not come true in time.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, within: Duration, mut probe: impl FnMut() -> Option<T>) -> T {
    let begin = now();
    loop {
        if let Some(found) = probe() {
            return found;
        }
        let waited = begin.elapsed();
        assert!(waited < within, "not within {within:?}: {what}");
        // Most probes call a node or start a program. So a long wait probes less often, and leaves the CPU to others.
        std::thread::sleep((waited / 10).clamp(ms(10), ms(50)));
    }
}
