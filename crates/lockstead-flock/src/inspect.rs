//! A look at locks, which changes no file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::io::Errno;

use crate::flocked::is_locked_exclusively;
use crate::home::{Home, READ_ONLY};
use crate::spot::Spot;
use crate::{AcquireError, LockDir, LockDirError, Metadata, fence, metadata, names, read_metadata};

/// A lock that was held a moment ago, or at any time before if it comes from [`last_hold`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hold {
    /// The lock's name, or its path as it was given. From [`LockDir::holds`], a name that is too long for a file name is
    /// cut and ends in its hash, unless its holder gave it as [`op_id`](crate::Owner::op_id).
    pub name: String,
    /// The file that was found locked.
    pub path: PathBuf,
    /// The last fence; 0 if there is none.
    pub fence: u64,
    /// What the last process that acquired it said of itself.
    pub metadata: Metadata,
}

impl LockDir {
    /// The hold of the lock `name`, if there is one. There is none if the directory is gone.
    ///
    /// It takes a shared `flock` for an instant. [`LockDir::acquire`] waits that out; `flock -n` may be refused.
    ///
    /// # Errors
    /// [`LockDirError`].
    pub fn inspect(&self, name: &str) -> Result<Option<Hold>, LockDirError> {
        hold_of(&self.lock_path(name)?, name.to_owned())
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
            let Some(mut hold) = hold_of(&self.path().join(file_name), name)? else { continue };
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

/// The hold of the lock on the file `path`, if there is one. The holder may be another program, such as `flock(1)`, or
/// have no fence. Then the fence is 0 and the metadata is empty.
///
/// Like [`LockDir::inspect`], it takes a shared `flock` for an instant, and does not see the shared ones of others.
///
/// # Errors
/// [`AcquireError`]: the path is no regular file, may not be read, or its directory is missing.
pub fn inspect(path: impl AsRef<Path>) -> Result<Option<Hold>, AcquireError> {
    let (name, lock_path) = (path.as_ref().to_string_lossy().into_owned(), existing_spot(path.as_ref())?.path);
    let Some(path) = locked_file(&lock_path)? else { return Ok(None) };
    let (fence, metadata) = holder_of_file(&lock_path)?;
    Ok(Some(Hold { name, path, fence, metadata }))
}

/// The fence and the metadata of whoever has locked a file that other programs lock too.
pub(crate) fn holder_of_file(lock_path: &Path) -> Result<(u64, Metadata), LockDirError> {
    // Other programs don't lock the guard, and a holder without a fence shares it. What is stored then belongs to an
    // earlier hold.
    if guard_path(lock_path).exists() && !is_guard_locked(lock_path)? {
        return Ok((0, Metadata::default()));
    }
    let fence = stored_fence(lock_path);
    Ok((fence, metadata::of_holder(lock_path, fence)))
}

/// The latest hold of the lock on the file `path`, whether it has ended or not. For a name in a directory of locks, pass
/// its [`lock_path`](LockDir::lock_path).
///
/// `None` if the lock was never held, or if its latest holder has left no record. An earlier hold is never returned in
/// its place. But a program that takes only the `flock`, such as `flock(1)`, leaves no trace at all.
///
/// ```
/// use lockstead_flock::{AcquireOptions, Owner, acquire, last_hold, read_metadata};
///
/// # let dir = tempfile::tempdir()?;
/// # let path = dir.path().join("x.lock");
/// let owner = Owner { id: "deploy-7".into(), ..Owner::default() };
/// acquire(&path, AcquireOptions { owner, ..AcquireOptions::default() })?.release()?;
/// assert!(read_metadata(&path).is_empty());
/// assert_eq!(last_hold(&path)?.unwrap().metadata.owner_id, "deploy-7");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// [`AcquireError`]: the path is no regular file, or its directory is missing.
pub fn last_hold(path: impl AsRef<Path>) -> Result<Option<Hold>, AcquireError> {
    let (name, path) = (path.as_ref().to_string_lossy().into_owned(), existing_spot(path.as_ref())?.path);
    let fence = stored_fence(&path);
    Ok(metadata::of_hold(&path, fence).map(|metadata| Hold { name, path, fence, metadata }))
}

/// The lock file or its guard, if one is locked. Either keeps others out.
pub(crate) fn locked_file(lock_path: &Path) -> Result<Option<PathBuf>, LockDirError> {
    if is_locked(lock_path)? {
        return Ok(Some(lock_path.to_owned()));
    }
    Ok(is_guard_locked(lock_path)?.then(|| guard_path(lock_path)))
}

/// A process that may not read the guard goes by the lock file alone.
fn is_guard_locked(lock_path: &Path) -> Result<bool, LockDirError> {
    match is_locked(&guard_path(lock_path)) {
        Err(LockDirError::PermissionDenied { .. }) => Ok(false),
        found => found,
    }
}

/// The fence of the latest hold; 0 if there is none. Every holder writes it to the guard, but not to the lock file.
pub(crate) fn stored_fence(lock_path: &Path) -> u64 {
    let stored = |path: &Path| open(path).ok().map(|file| fence::last(&file)).filter(|fence| *fence > 0);
    stored(&guard_path(lock_path)).or_else(|| stored(lock_path)).unwrap_or(0)
}

fn hold_of(lock_path: &Path, name: String) -> Result<Option<Hold>, LockDirError> {
    let hold = |path| Hold { name, path, fence: stored_fence(lock_path), metadata: read_metadata(lock_path) };
    Ok(locked_file(lock_path)?.map(hold))
}

/// A missing directory is an error, because it is more likely a typing mistake than a free lock.
fn existing_spot(path: &Path) -> Result<Spot, AcquireError> {
    let spot = Spot::of_foreign_file(path)?;
    Home::open(&spot).map(|_| spot)
}

fn is_locked(path: &Path) -> Result<bool, LockDirError> {
    match open(path).and_then(is_locked_exclusively) {
        Err(Errno::NOENT | Errno::LOOP | Errno::NXIO) => Ok(false),
        found => found.map_err(|errno| LockDirError::from_dir(path, errno)),
    }
}

fn guard_path(lock_path: &Path) -> PathBuf {
    lock_path.with_file_name(names::guard(lock_path.file_name().unwrap_or_default()))
}

fn open(path: &Path) -> Result<File, Errno> {
    rustix::fs::open(path, READ_ONLY, Mode::empty()).map(File::from)
}
