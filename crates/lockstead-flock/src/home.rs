//! The directory of a lock, opened: all steps of one try happen in the same directory.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, Stat};
use rustix::fs::{fstat, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::fence;
use crate::flocked::{Flocked, is_locked_at_all};
use crate::spot::{Spot, Trust};
use crate::{AcquireError, LockDirError};

/// An open directory.
#[derive(Debug)]
pub(crate) struct Home {
    fd: OwnedFd,
    path: PathBuf,
    trust: Trust,
}

/// A descriptor that only leads to the directory needs no permission to list it.
#[cfg(target_os = "linux")]
const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
#[cfg(not(target_os = "linux"))]
const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);
pub(crate) const LOCK_FILE: OFlags = OFlags::RDWR.union(OFlags::CREATE).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// A pipe in the place of a file must not block the call.
pub(crate) const READ_ONLY: OFlags =
    OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);
const NEW_FILE: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::EXCL).union(OFlags::CLOEXEC);

impl Home {
    /// The directory of `spot`.
    pub(crate) fn open(spot: &Spot) -> Result<Self, AcquireError> {
        match spot.trust {
            Trust::Caller => Self::of_caller(&spot.dir).map_err(|errno| AcquireError::from_file(&spot.dir, errno)),
            Trust::ThisUser => Ok(Self::of_this_user(&spot.dir)?),
        }
    }

    fn of_caller(path: &Path) -> Result<Self, Errno> {
        let fd = openat(CWD, path, DIRECTORY, Mode::empty())?;
        Ok(Self { fd, path: path.to_owned(), trust: Trust::Caller })
    }

    /// A directory that nobody else may write to; no symlink.
    pub(crate) fn of_this_user(path: &Path) -> Result<Self, LockDirError> {
        let refused = |errno| LockDirError::from_dir(path, errno);
        let fd = openat(CWD, path, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()).map_err(refused)?;
        let stat = fstat(&fd).map_err(refused)?;
        let path = path.to_owned();
        if stat.st_uid != geteuid().as_raw() {
            Err(LockDirError::OtherUser { path, uid: stat.st_uid })
        } else if Mode::from_raw_mode(stat.st_mode).contains(Mode::WOTH) {
            Err(LockDirError::OpenToAll { path })
        } else {
            Ok(Self { fd, path, trust: Trust::ThisUser })
        }
    }

    /// Opens the file, makes it if missing, and tries to lock it; `None` if somebody else has it.
    pub(crate) fn try_lock(&self, name: &OsStr) -> Result<Option<Flocked>, AcquireError> {
        let fd = self.open_to_lock(name, LOCK_FILE)?;
        let locked = Flocked::try_new(fd).map_err(|errno| AcquireError::from_flock(&self.path.join(name), errno))?;
        let is_a_strangers = |locked: &Flocked| fence::may_hold_one(locked.file()).map(|ours| !ours);
        match locked.as_ref().map(is_a_strangers) {
            Some(Err(source)) => Err(AcquireError::Io { path: self.path.join(name), source }),
            Some(Ok(true)) => {
                Err(AcquireError::NotALockFile { path: self.path.join(name), why: "it has other contents" })
            }
            Some(Ok(false)) | None => Ok(locked),
        }
    }

    /// As [`Home::try_lock`], whatever the file holds. Like `flock(1)`, it opens the file only for reading: a program that
    /// is open for writing can't be run.
    pub(crate) fn try_lock_foreign(&self, name: &OsStr) -> Result<Option<Flocked>, AcquireError> {
        match Flocked::try_new(self.open_shared_file(name, READ_ONLY | OFlags::CREATE)?) {
            // NFS gives an exclusive lock only to a writer.
            Err(Errno::BADF) => Flocked::try_new(self.open_to_lock(name, LOCK_FILE)?),
            tried => tried,
        }
        .map_err(|errno| AcquireError::from_flock(&self.path.join(name), errno))
    }

    /// Whether somebody has any `flock` on the file.
    pub(crate) fn is_taken(&self, name: &OsStr) -> bool {
        self.open_to_read(name).is_ok_and(is_locked_at_all)
    }

    /// Opens a file that may be another user's. In a sticky directory, `fs.protected_regular` refuses `O_CREAT` for it.
    pub(crate) fn open_shared_file(&self, name: &OsStr, flags: OFlags) -> Result<OwnedFd, AcquireError> {
        self.open_to_lock(name, flags).or_else(|why| self.open_to_lock(name, flags - OFlags::CREATE).map_err(|_| why))
    }

    fn open_to_lock(&self, name: &OsStr, flags: OFlags) -> Result<OwnedFd, AcquireError> {
        let refused = |errno| AcquireError::from_file(&self.path.join(name), errno);
        let fd = openat(&self.fd, name, flags, Mode::from_raw_mode(0o666)).map_err(refused)?;
        match self.why_no_lock_file(&fstat(&fd).map_err(refused)?) {
            Some(why) => Err(AcquireError::NotALockFile { path: self.path.join(name), why }),
            None => Ok(fd),
        }
    }

    fn why_no_lock_file(&self, stat: &Stat) -> Option<&'static str> {
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            return Some("it is no regular file");
        }
        match self.trust {
            Trust::ThisUser if stat.st_uid != geteuid().as_raw() => Some("it belongs to another user"),
            Trust::ThisUser if stat.st_nlink > 1 => Some("it has another name elsewhere"),
            Trust::ThisUser | Trust::Caller => None,
        }
    }

    /// Whether `name` in this directory still is the file that was locked.
    pub(crate) fn leads_to(&self, name: &OsStr, locked: &Flocked) -> Result<bool, Errno> {
        self.is_name_of(name, locked.file())
    }

    pub(crate) fn is_name_of(&self, name: &OsStr, file: impl AsFd) -> Result<bool, Errno> {
        is_same(statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW), &fstat(file)?)
    }

    /// Whether the directory's path still leads to this directory.
    pub(crate) fn is_in_place(&self) -> Result<bool, Errno> {
        let flags = match self.trust {
            Trust::Caller => AtFlags::empty(),
            Trust::ThisUser => AtFlags::SYMLINK_NOFOLLOW,
        };
        is_same(statat(CWD, &self.path, flags), &fstat(&self.fd)?)
    }

    /// A new file of that name, whatever was there before.
    pub(crate) fn create_anew(&self, name: &OsStr) -> Result<OwnedFd, Errno> {
        self.remove(name)?;
        self.create(name)
    }

    /// A new file; fails if the name is taken.
    pub(crate) fn create(&self, name: &OsStr) -> Result<OwnedFd, Errno> {
        openat(self.fd.as_fd(), name, NEW_FILE, Mode::from_raw_mode(0o644))
    }

    pub(crate) fn open_to_read(&self, name: &OsStr) -> Result<OwnedFd, Errno> {
        openat(&self.fd, name, READ_ONLY, Mode::empty())
    }

    /// The directory `name` in this one; no symlink.
    pub(crate) fn child(&self, name: &OsStr) -> Result<Self, Errno> {
        let fd = openat(&self.fd, name, READ_ONLY | OFlags::DIRECTORY, Mode::empty())?;
        Ok(Self { fd, path: self.path.join(name), trust: self.trust })
    }

    /// As [`Home::child`], made if missing. As for a lock file, the umask decides who else may write to it.
    pub(crate) fn make_child(&self, name: &OsStr) -> Result<Self, Errno> {
        match mkdirat(&self.fd, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => self.child(name),
            Err(errno) => Err(errno),
        }
    }

    pub(crate) fn remove_child_if_empty(&self, name: &OsStr) {
        let _not_empty = unlinkat(&self.fd, name, AtFlags::REMOVEDIR);
    }

    /// The names in a directory that [`Home::child`] has opened.
    pub(crate) fn names(&self, count_max: usize) -> Result<Vec<OsString>, Errno> {
        let entries = Dir::read_from(&self.fd)?.map_while(Result::ok).take(count_max);
        Ok(entries.map(|entry| OsStr::from_bytes(entry.file_name().to_bytes()).to_owned()).collect())
    }

    pub(crate) fn try_clone(&self) -> std::io::Result<Self> {
        Ok(Self { fd: self.fd.try_clone()?, path: self.path.clone(), trust: self.trust })
    }

    pub(crate) fn rename(&self, from: &OsStr, to: &OsStr) -> Result<(), Errno> {
        renameat(&self.fd, from, &self.fd, to)
    }

    pub(crate) fn remove(&self, name: &OsStr) -> Result<(), Errno> {
        match unlinkat(&self.fd, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(errno),
        }
    }
}

fn is_same(found: Result<Stat, Errno>, expected: &Stat) -> Result<bool, Errno> {
    match found {
        Ok(found) => Ok((found.st_dev, found.st_ino) == (expected.st_dev, expected.st_ino)),
        Err(Errno::NOENT | Errno::NOTDIR) => Ok(false),
        Err(errno) => Err(errno),
    }
}
