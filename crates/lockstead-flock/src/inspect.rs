//! A look at the locks of a directory, which changes no file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::flocked::is_locked_exclusively;
use crate::{LockDir, LockDirError, Metadata, fence, names, read_metadata};

/// A lock that was held a moment ago.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hold {
    /// The lock. From [`LockDir::holds`], a name that is too long for a file name is cut and ends in its hash, unless its
    /// holder gave it as [`op_id`](crate::Owner::op_id).
    pub name: String,
    /// The file that was found locked.
    pub path: PathBuf,
    /// The last fence; 0 if there is none.
    pub fence: u64,
    /// What the last process that acquired it said of itself.
    pub metadata: Metadata,
}

impl LockDir {
    /// The hold of the lock `name`, if there is one.
    ///
    /// It takes a shared `flock` for an instant. [`LockDir::acquire`] waits that out; `flock -n` may be refused.
    ///
    /// # Errors
    /// [`LockDirError`].
    pub fn inspect(&self, name: &str) -> Result<Option<Hold>, LockDirError> {
        inspect(&self.lock_path(name)?, name.to_owned())
    }

    /// All holds in the directory, ordered by name.
    ///
    /// # Errors
    /// [`LockDirError`].
    pub fn holds(&self) -> Result<Vec<Hold>, LockDirError> {
        let refused = |source| LockDirError::Io { path: self.path().to_owned(), source };
        let mut holds = Vec::new();
        for entry in fs::read_dir(self.path()).map_err(refused)? {
            let found = entry.map_err(refused)?.file_name();
            let Some((file_name, name)) = found.to_str().and_then(names::lock_of_file) else { continue };
            let Some(mut hold) = inspect(&self.path().join(file_name), name)? else { continue };
            if names::lock_file(&hold.metadata.op_id) == file_name {
                hold.name.clone_from(&hold.metadata.op_id);
            }
            holds.push(hold);
        }
        holds.sort_by(|one, other| one.name.cmp(&other.name));
        holds.dedup_by(|one, other| one.name == other.name);
        Ok(holds)
    }
}

/// Either of the two files keeps others out.
fn inspect(lock_path: &Path, name: String) -> Result<Option<Hold>, LockDirError> {
    let guard = lock_path.with_file_name(names::guard(lock_path.file_name().unwrap_or_default()));
    for path in [lock_path.to_owned(), guard] {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match rustix::fs::open(&path, flags, Mode::empty()) {
            Ok(fd) => File::from(fd),
            Err(Errno::NOENT | Errno::LOOP | Errno::NXIO) => continue,
            Err(errno) => return Err(LockDirError::from_dir(&path, errno)),
        };
        if is_locked_exclusively(&file).map_err(|errno| LockDirError::from_dir(&path, errno))? {
            return Ok(Some(Hold { name, path, fence: fence::last(&file), metadata: read_metadata(lock_path) }));
        }
    }
    Ok(None)
}
