//! The client's own clock. It gives an upper bound on the time that has passed, so that a holder stops early rather than late.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::platform::os::read_clocks;

/// A moment on this machine, read on two clocks at once.
///
/// Both count while the machine is suspended. NTP may correct the speed of the first, but may also slow it down. It can't
/// change the second, which runs at the hardware's speed. A holder takes the larger of the two lengths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// `CLOCK_BOOTTIME`.
    slewed: Duration,
    /// `CLOCK_MONOTONIC_RAW`, plus the time for which the machine was suspended.
    raw: Duration,
}

impl Moment {
    /// Reads both clocks.
    #[must_use]
    pub fn now() -> Self {
        let [boottime, monotonic, raw] = read_clocks();
        // In this order, a pause between two readings gives a time within that pause.
        Self { slewed: boottime, raw: (raw + boottime).saturating_sub(monotonic) }
    }

    /// The time from `earlier` to this moment on the clock that says more; zero if it is not earlier.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        let slewed = self.slewed.saturating_sub(earlier.slewed);
        slewed.max(self.raw.saturating_sub(earlier.raw))
    }

    #[cfg(test)]
    pub(crate) fn from_ms(slewed_ms: u64, raw_ms: u64) -> Self {
        Self { slewed: Duration::from_millis(slewed_ms), raw: Duration::from_millis(raw_ms) }
    }
}

/// A sleep that is over within `left`, even while NTP slows the timers down by a tenth. Its caller then reads the clocks again.
pub(crate) fn sleep_within(left: Duration) -> Duration {
    left.saturating_sub(left / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_is_the_larger_of_the_two_clocks() {
        let start = Moment::from_ms(1_000, 1_000);
        assert_eq!(Moment::from_ms(9_000, 1_500).since(start), Duration::from_secs(8), "slow hardware");
        assert_eq!(Moment::from_ms(1_500, 3_000).since(start), Duration::from_secs(2), "a slowed clock");
        assert_eq!(Moment::from_ms(0, 0).since(start), Duration::ZERO, "never negative");
    }

    #[test]
    fn the_clocks_of_this_machine_do_not_run_backwards() {
        let earlier = Moment::now();
        assert!(Moment::now().since(earlier) < Duration::from_mins(1));
        assert!(earlier.slewed > Duration::ZERO && earlier.raw > Duration::ZERO);
    }
}
