//! The guard of a lock that can do without a fence. It may be another user's, or be missing in a read-only directory.
//!
//! A holder without a fence turns its lock on the guard into a shared one. That still refuses every other try. But
//! whoever looks at the lock can tell that the stored fence and metadata belong to an earlier hold.

use std::io::ErrorKind;
use std::path::PathBuf;

use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::flocked::Flocked;
use crate::home::{Home, LOCK_FILE, READ_ONLY};
use crate::spot::Spot;
use crate::{AcquireError, clock, fence};

/// A guard that nobody else holds.
pub(crate) enum OptionalGuard {
    Writable(Flocked, PathBuf),
    /// The error says why it can't be written. It is locked if it can be read.
    Unwritable(Option<Flocked>, AcquireError),
}

impl OptionalGuard {
    /// Locks the guard as far as this process can. Returns `None` if somebody else has it.
    pub(crate) fn try_lock(home: &Home, spot: &Spot) -> Result<Option<Self>, AcquireError> {
        let path = spot.dir.join(&spot.guard_name);
        let failed = |errno| AcquireError::from_flock(&path, errno);
        let why = match home.open_shared_file(&spot.guard_name, LOCK_FILE | OFlags::NONBLOCK) {
            Ok(file) => return Ok(Flocked::try_new(file).map_err(failed)?.map(|locked| Self::Writable(locked, path))),
            Err(error) if is_lasting(&error) => error,
            Err(error) => return Err(error),
        };
        let open = || home.open_shared_file(&spot.guard_name, READ_ONLY);
        let locked = match open().map(Flocked::try_new) {
            // NFS gives an exclusive lock only to a writer.
            Ok(Err(Errno::BADF)) => Flocked::try_shared(open()?),
            Ok(tried) => tried,
            Err(error) if is_lasting(&error) => return Ok(Some(Self::Unwritable(None, why))),
            Err(error) => return Err(error),
        };
        Ok(locked.map_err(failed)?.map(|locked| Self::Unwritable(Some(locked), why)))
    }

    /// Stores the next fence, or says why there is none.
    pub(crate) fn raise_fence(&self) -> Result<u64, String> {
        let (file, path) = match self {
            Self::Writable(locked, path) => (locked.file(), path.display()),
            Self::Unwritable(_, why) => return Err(why.to_string()),
        };
        let failed = |error| format!("{path} can't be written: {error}");
        if !fence::may_hold_one(file).map_err(failed)? && !fence::repair(file).map_err(failed)? {
            return Err(format!("{path} has other contents"));
        }
        fence::raise(&[file], clock::wall_us())
            .map_err(failed)?
            .ok_or_else(|| format!("{path} has no higher fence left"))
    }

    pub(crate) fn locked(&self) -> Option<&Flocked> {
        match self {
            Self::Writable(locked, _) => Some(locked),
            Self::Unwritable(locked, _) => locked.as_ref(),
        }
    }

    pub(crate) fn into_locked(self) -> Option<Flocked> {
        match self {
            Self::Writable(locked, _) => Some(locked),
            Self::Unwritable(locked, _) => locked,
        }
    }
}

/// Whether the cause lies in the guard or its directory. A lack of descriptors, say, must not hide a guard that is held.
fn is_lasting(error: &AcquireError) -> bool {
    match error {
        AcquireError::PermissionDenied { .. } | AcquireError::NotALockFile { .. } => true,
        AcquireError::Io { source, .. } => {
            matches!(source.kind(), ErrorKind::NotFound | ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        }
        _ => false,
    }
}
