//! A file with a lock of this process on it.

use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, retry_on_intr};

/// A shared lock is waited out for this many milliseconds: it is most likely a look at the lock, not a holder.
const SHARED_WAIT_MS_MAX: u32 = 100;

/// Whether another open file has the exclusive lock. The kernel tells that only by refusing a shared one.
pub(crate) fn is_locked_exclusively(file: impl AsFd) -> Result<bool, Errno> {
    match retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockShared)) {
        Ok(()) => flock(&file, FlockOperation::Unlock).map(|()| false),
        Err(Errno::WOULDBLOCK) => Ok(true),
        Err(errno) => Err(errno),
    }
}

/// Whether another open file has any lock. If so, this process has held nothing, not even for an instant.
pub(crate) fn is_locked_at_all(file: impl AsFd) -> bool {
    let tried = flock(&file, FlockOperation::NonBlockingLockExclusive);
    tried.and_then(|()| flock(&file, FlockOperation::Unlock)) == Err(Errno::WOULDBLOCK)
}

/// An open file with the kernel's exclusive lock on it.
///
/// Dropped by the process that made it, it unlocks; dropped by a forked child, it only closes the child's descriptor.
#[derive(Debug)]
pub(crate) struct Flocked {
    file: File,
    pid: u32,
}

impl Flocked {
    /// `None` if another open file has the lock. Never waits for an exclusive holder.
    pub(crate) fn try_new(fd: OwnedFd) -> Result<Option<Self>, Errno> {
        for _ in 0..SHARED_WAIT_MS_MAX {
            match retry_on_intr(|| flock(fd.as_fd(), FlockOperation::NonBlockingLockExclusive)) {
                Ok(()) => return Ok(Some(Self { file: File::from(fd), pid: std::process::id() })),
                Err(Errno::WOULDBLOCK) if is_locked_exclusively(&fd)? => break,
                Err(Errno::WOULDBLOCK) => std::thread::sleep(Duration::from_millis(1)),
                Err(errno) => return Err(errno),
            }
        }
        Ok(None)
    }

    /// Takes a shared lock instead. `None` if another open file has the exclusive one.
    pub(crate) fn try_shared(fd: OwnedFd) -> Result<Option<Self>, Errno> {
        let opened = Self { file: File::from(fd), pid: std::process::id() };
        Ok(opened.make_shared()?.then_some(opened))
    }

    /// Turns the lock into a shared one. Some systems unlock first: this returns `false` if another has come between.
    pub(crate) fn make_shared(&self) -> Result<bool, Errno> {
        match retry_on_intr(|| flock(&self.file, FlockOperation::NonBlockingLockShared)) {
            Err(Errno::WOULDBLOCK) => Ok(false),
            locked => locked.map(|()| true),
        }
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// The process that locked it.
    pub(crate) fn pid(&self) -> u32 {
        self.pid
    }

    /// A forked child shares the kernel's lock with its parent, so unlocking there would unlock the parent's.
    pub(crate) fn is_of_this_process(&self) -> bool {
        self.pid == std::process::id()
    }

    /// Closing is not enough: a forked child may have the same open file still.
    pub(crate) fn unlock(&self) -> Result<(), Errno> {
        if self.is_of_this_process() {
            retry_on_intr(|| flock(self.file.as_fd(), FlockOperation::Unlock))
        } else {
            Ok(())
        }
    }
}

impl Drop for Flocked {
    fn drop(&mut self) {
        // If the kernel refuses, closing unlocks, or the end of the process.
        let _closed_next = self.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &std::path::Path) -> OwnedFd {
        File::options().create(true).truncate(false).write(true).open(path).unwrap().into()
    }

    #[test]
    fn what_another_process_locked_is_only_closed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        let mine = Flocked::try_new(open(&path)).unwrap().unwrap();
        // A child's copy: the same open file, under another pid.
        let copy = Flocked { file: mine.file.try_clone().unwrap(), pid: mine.pid + 1 };
        drop(copy);
        assert!(Flocked::try_new(open(&path)).unwrap().is_none(), "the lock is kept");
        let copy = mine.file.try_clone().unwrap();
        drop(mine);
        assert!(Flocked::try_new(open(&path)).unwrap().is_some(), "unlocked although a copy is open");
        drop(copy);
    }
}
