//! The clocks that differ between Linux and macOS.
//!
//! Syncs need nothing here. On macOS `fsync` leaves the data in the drive's cache, but `File::sync_data` and
//! `File::sync_all` call `F_FULLFSYNC` there. So every sync must go through one of those two.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
pub(super) use linux::{time_awake, time_with_suspend};
#[cfg(target_os = "macos")]
pub(super) use macos::{time_awake, time_with_suspend};

fn read(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}

#[cfg(target_os = "linux")]
mod linux {
    use super::{ClockId, Duration, read};

    pub(crate) fn time_with_suspend() -> Duration {
        read(ClockId::Boottime)
    }

    pub(crate) fn time_awake() -> Duration {
        read(ClockId::MonotonicRaw)
    }
}

#[cfg(any(target_os = "macos", test))]
mod macos {
    use std::sync::LazyLock;
    use std::time::Instant;

    use super::{ClockId, Duration, read};

    /// Unlike on Linux, `CLOCK_MONOTONIC` goes on while the system is asleep: see `clock_gettime(3)`.
    pub(crate) fn time_with_suspend() -> Duration {
        read(ClockId::Monotonic)
    }

    /// `Instant` reads `CLOCK_UPTIME_RAW`, which rustix doesn't offer.
    pub(crate) fn time_awake() -> Duration {
        #[expect(clippy::disallowed_methods, reason = "this is the platform clock")]
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        ORIGIN.elapsed()
    }

    #[test]
    fn both_clocks_count_a_pause() {
        let (before, pause) = ([time_with_suspend(), time_awake()], Duration::from_millis(5));
        std::thread::sleep(pause);
        assert!(time_with_suspend() >= before[0] + pause && time_awake() >= before[1] + pause);
    }
}
