//! A lock that is held.

use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use crate::attempt::{Taken, is_intact};
use crate::file_system::{self, Warning};
use crate::flocked::Flocked;
use crate::metadata::{self, Metadata};
use crate::names;
use crate::spot::{Contents, Spot};
use crate::{Owner, ReleaseError};

/// A lock held by this process until it is released, dropped, or the process ends.
///
/// A forked child has a copy of it that can do nothing: dropped or released there, the parent goes on holding the lock.
#[derive(Debug)]
#[must_use = "dropping it releases the lock"]
pub struct FileLock {
    spot: Spot,
    taken: Taken,
    metadata: Metadata,
    warning: Option<Warning>,
    is_released: bool,
}

impl FileLock {
    pub(crate) fn new(spot: Spot, taken: Taken, owner: Owner) -> Self {
        let warning = file_system::warning(taken.file.file());
        let lock = Self { spot, taken, metadata: owner.into_metadata(), warning, is_released: false };
        // A hint for people. The lock is held, with or without it.
        let _best_effort = lock.write_metadata();
        lock
    }

    /// The lock file, absolute.
    pub fn path(&self) -> &Path {
        &self.spot.path
    }

    /// Higher than the fence of every earlier hold of this path, at most [`FENCE_MAX`](crate::FENCE_MAX). A resource
    /// that remembers the highest fence it has seen can refuse a holder that was overtaken.
    ///
    /// It is kept in both locked files, or in the guard alone after [`Waiter::for_file`](crate::Waiter::for_file). If it
    /// is lost there, it rises as long as the wall clock does not go back.
    pub fn fence(&self) -> u64 {
        self.taken.fence.as_ref().copied().unwrap_or(0)
    }

    /// Why this hold has no fence, for people. Then [`FileLock::fence`] is 0. That happens only after
    /// [`Waiter::with_optional_fence`](crate::Waiter::with_optional_fence).
    pub fn why_no_fence(&self) -> Option<&str> {
        self.taken.fence.as_ref().err().map(String::as_str)
    }

    /// What others are shown of this hold.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// What should be known about the file system.
    pub fn warning(&self) -> Option<Warning> {
        self.warning
    }

    /// Whether the locked files are still in place. One of them deleted is no harm yet; if both are, others may get in.
    /// `false` also if it can't be found out.
    pub fn is_intact(&self) -> bool {
        is_intact(&self.spot, &self.taken.home, self.taken.guard.as_ref(), &self.taken.file).unwrap_or(false)
    }

    /// Whether both locked files, or their directory, were removed or replaced, so that others can take the lock.
    pub fn is_lost(&self) -> bool {
        let Taken { home, guard, file, .. } = &self.taken;
        let is_gone = |name, locked| home.leads_to(name, locked) == Ok(false);
        let lacks_guard = guard.as_ref().is_none_or(|guard| is_gone(&self.spot.guard_name, guard));
        home.is_in_place() == Ok(false) || lacks_guard && is_gone(&self.spot.file_name, file)
    }

    /// Releases the lock. Dropping does the same, without an answer.
    ///
    /// # Errors
    /// [`ReleaseError`]: this is a forked child's copy, or the system refuses.
    pub fn release(mut self) -> Result<(), ReleaseError> {
        self.end()
    }

    /// Leaves the lock to the programs that this process starts from now on, or becomes: it is free when the last of them
    /// has ended. Nobody releases it before.
    ///
    /// # Errors
    /// The system refuses; the lock is released then.
    pub fn leave_to_programs(self) -> std::io::Result<()> {
        self.share_with_programs().map(|_| ())
    }

    /// As [`FileLock::leave_to_programs`], for a process that stays to watch over the lock.
    ///
    /// # Errors
    /// The system refuses; the lock is released then.
    pub fn share_with_programs(self) -> std::io::Result<&'static Self> {
        for file in self.descriptors() {
            rustix::io::fcntl_setfd(file, rustix::io::FdFlags::empty())?;
        }
        Ok(Box::leak(Box::new(self)))
    }

    /// The open files that have the kernel's lock. A program that inherits them keeps the lock until it is released.
    pub fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        std::iter::once(&self.taken.file).chain(&self.taken.guard).map(|locked| locked.file().as_fd())
    }

    fn end(&mut self) -> Result<(), ReleaseError> {
        if !self.taken.file.is_of_this_process() {
            return Err(ReleaseError::NotTheAcquirer { pid: self.taken.file.pid() });
        }
        // Only once: after the unlocking the metadata may be the next holder's.
        if std::mem::replace(&mut self.is_released, true) {
            return Ok(());
        }
        let (home, sidecar) = (&self.taken.home, names::sidecar(&self.spot.file_name));
        let last = names::last(&self.spot.file_name);
        // After a loss, the metadata may be the next holder's already.
        if !self.is_lost() && self.owns_sidecar() {
            // A rename over an existing file would make ext4 write the data to disk at each release.
            let kept = home.remove(&last).and_then(|()| home.rename(&sidecar, &last));
            let _best_effort = kept.or_else(|_| home.remove(&sidecar));
        }
        let unlocked = self.taken.file.unlock().and(self.taken.guard.as_ref().map_or(Ok(()), Flocked::unlock));
        unlocked.map_err(|errno| ReleaseError::Io { path: self.spot.path.clone(), source: errno.into() })
    }

    /// Only a holder writes, so one temporary name is enough and nothing piles up after crashes.
    fn write_metadata(&self) -> std::io::Result<()> {
        let home = &self.taken.home;
        if self.taken.fence.is_err() {
            // The stored fence stays, so the record of that earlier hold would pass for the latest.
            let _best_effort = home.remove(&names::last(&self.spot.file_name));
        }
        let temporary = names::temporary(&self.spot.file_name);
        let json = self.metadata.to_json(self.fence())?;
        let name = if self.owns_sidecar() { names::sidecar } else { names::last };
        let written = std::fs::File::from(home.create_anew(&temporary)?).write_all(&json);
        let placed = written.and_then(|()| Ok(home.rename(&temporary, &name(&self.spot.file_name))?));
        if placed.is_err() {
            // In a sticky directory, no other user could remove it to write their own metadata.
            let _best_effort = home.remove(&temporary);
        }
        placed
    }

    /// Beside a file of other programs, `NAME.meta.json` may be theirs too. The job itself may have written it.
    fn owns_sidecar(&self) -> bool {
        self.spot.contents == Contents::Fence || !metadata::is_displaced(&self.spot.path)
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // A forked child has nothing to release, and what the kernel refuses ends with the process.
        let _unheard = self.end();
    }
}
