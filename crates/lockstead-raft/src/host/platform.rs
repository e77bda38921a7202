//! The clocks and the calls that differ between Linux and macOS.
//!
//! Syncs need nothing here. On macOS `fsync` leaves the data in the drive's cache, but `File::sync_data` and
//! `File::sync_all` call `F_FULLFSYNC` there. So every sync must go through one of those two.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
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

/// The device and the number of a file.
pub(super) type Inode = (u64, u64);

pub(super) fn inode_of(metadata: &Metadata) -> Inode {
    (metadata.dev(), metadata.ino())
}

/// The file to which a path leads. This doesn't ask for its times: since Linux 6.13, the next write would then update
/// them, which makes a sync of the journal half as long again.
pub(super) fn inode_at(path: &Path) -> io::Result<Inode> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};

        // Older kernels and some containers have no `statx`.
        if let Ok(found) = statx(CWD, path, AtFlags::empty(), StatxFlags::INO) {
            return Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino));
        }
    }
    path.metadata().map(|metadata| inode_of(&metadata))
}
