//! The parts that `serve --restore` and `recover` share, since both begin a new lineage, and the reading of a backup.

use std::path::Path;
use std::time::Duration;

use lockstead_core::HoldOff;
use lockstead_core::units::{FENCE_MAX, in_words};
use lockstead_raft::{Backup, Begun, LineageError};

use crate::system::read_file;

/// The exclusive upper bound of `--fence-floor`.
pub(crate) const FENCE_FLOOR_MAX: u64 = FENCE_MAX.0;
/// The largest backup that is read. A backup is as large as a snapshot, which has up to 40 MiB.
const BACKUP_BYTES_MAX: u64 = 48 << 20;

/// A hold-off of this length.
pub(crate) fn hold_off_of(length: Duration) -> HoldOff {
    HoldOff::Length(u64::try_from(length.as_millis()).unwrap_or(u64::MAX))
}

/// Says why a new lineage can't begin, and what to do about it.
pub(crate) fn refusal(error: &LineageError) -> String {
    match error {
        LineageError::ClockBehind(_) => format!(
            "{error}, so that its fences might have been issued before: set the clock, or give --fence-floor N, at least \
             the highest fence ever issued. The floor is also needed if this clock is right, and an earlier one was ahead"
        ),
        LineageError::FencesUsedUp(_) => error.to_string(),
    }
}

/// Says where the fencing tokens start, and when the first lock is granted.
pub(crate) fn announcement(begun: &Begun) -> String {
    match begun.hold_off_ms {
        0 => format!("fences start above {}, and locks are granted at once", begun.last_fence.0),
        hold_off_ms => format!(
            "fences start above {}; no locks are granted for the first {} with a leader, because old holders may still be \
             running. If they are all dead, `lockstead status` shows how to end this.",
            begun.last_fence.0,
            in_words(hold_off_ms)
        ),
    }
}

/// Reads a backup from a file.
pub(crate) fn read_backup(file: &Path) -> Result<Backup, String> {
    let bytes = read_file(file, BACKUP_BYTES_MAX).map_err(|error| format!("{}: {error}", file.display()))?;
    Backup::decode(&bytes).map_err(|error| format!("{}: {error}", file.display()))
}
