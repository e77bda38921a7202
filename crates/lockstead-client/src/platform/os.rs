//! The calls that differ between Linux, macOS and Windows.
//!
//! `read_clocks` reads the clocks from which a [`crate::Moment`] is made: `CLOCK_BOOTTIME`, `CLOCK_MONOTONIC` and
//! `CLOCK_MONOTONIC_RAW`, in this order. The first two differ by the time for which the machine was suspended. On other
//! systems, both of those count while it is suspended.

#[cfg(unix)]
pub(crate) use unix::{has_few_descriptors_left, host_name, read_clocks};
#[cfg(windows)]
pub use windows::directory_of;
#[cfg(windows)]
pub(crate) use windows::{host_name, read_clocks};

/// Windows doesn't limit the sockets of a process.
#[cfg(windows)]
pub(crate) fn has_few_descriptors_left() -> bool {
    false
}

#[cfg(unix)]
mod unix {
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixDatagram;
    use std::time::Duration;

    use rustix::process::{Resource, getrlimit};
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    const CLOCKS: [ClockId; 3] = [ClockId::Boottime, ClockId::Monotonic, ClockId::MonotonicRaw];
    /// On macOS, `CLOCK_MONOTONIC` goes on while the system is asleep: see `clock_gettime(3)`. `Instant` does not.
    #[cfg(not(target_os = "linux"))]
    const CLOCKS: [ClockId; 3] = [ClockId::Monotonic; 3];
    const FEW_DESCRIPTORS: u64 = 32;

    /// A new file descriptor always has the lowest number that is free.
    pub(crate) fn has_few_descriptors_left() -> bool {
        let Some(limit) = getrlimit(Resource::Nofile).current else { return false };
        match UnixDatagram::unbound() {
            Ok(probe) => u64::from(probe.as_raw_fd().unsigned_abs()) >= limit - FEW_DESCRIPTORS.min(limit / 4),
            Err(error) => error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()),
        }
    }

    pub(crate) fn read_clocks() -> [Duration; 3] {
        CLOCKS.map(|clock| clock_gettime(clock).try_into().unwrap_or_default())
    }

    pub(crate) fn host_name() -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }
}

#[cfg(any(windows, test))]
mod windows {
    use std::path::PathBuf;
    use std::sync::LazyLock;
    use std::time::{Duration, Instant, UNIX_EPOCH};

    use crate::platform::endpoint::EndpointError;

    /// `Instant` reads `QueryPerformanceCounter`, which counts standby and hibernation: see Microsoft's "Acquiring
    /// high-resolution time stamps". Its value is private, so it can't be compared between processes, and the last clock
    /// is the wall clock. A step of that may end a lease early, but can't lengthen it within one process.
    pub(crate) fn read_clocks() -> [Duration; 3] {
        #[expect(clippy::disallowed_methods, reason = "this is the platform clock")]
        static ORIGIN: LazyLock<(Duration, Instant)> = LazyLock::new(|| (wall_time(), Instant::now()));
        let counter = ORIGIN.0 + ORIGIN.1.elapsed();
        [counter, counter, wall_time()]
    }

    fn wall_time() -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    #[cfg(windows)]
    pub(crate) fn host_name() -> String {
        std::env::var("COMPUTERNAME").unwrap_or_default()
    }

    /// Always `None` for addresses of nodes. On Unix, this is the directory that a `file://` address names.
    ///
    /// # Errors
    /// The address names a directory: Windows has no file locks.
    #[cfg_attr(not(windows), expect(unreachable_pub, reason = "it is public on Windows"))]
    pub fn directory_of(address: &str) -> Result<Option<PathBuf>, EndpointError> {
        if address.trim().starts_with("file:") {
            let why = "file locks need Linux or macOS: on Windows, connect to a cluster".to_owned();
            return Err(EndpointError { text: lockstead_api::without_jwts(address).into_owned(), why });
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::windows::{directory_of, read_clocks};

    #[test]
    fn the_clocks_for_windows_count_a_pause_and_have_an_origin_that_all_processes_share() {
        let (before, pause) = (read_clocks(), Duration::from_millis(5));
        std::thread::sleep(pause);
        let [counter, _, wall] = read_clocks();
        assert!(counter >= before[0] + pause && counter.abs_diff(wall) < Duration::from_mins(1));
    }

    #[test]
    fn windows_refuses_a_directory_and_says_what_to_do() {
        assert_eq!(directory_of("http://127.0.0.1:7401").unwrap(), None);
        assert!(directory_of("file:///C:/locks").unwrap_err().to_string().contains("connect to a cluster"));
    }
}
