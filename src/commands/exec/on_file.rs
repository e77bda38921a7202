//! A file lock for `lockstead exec`.
//!
//! Exec, the holder and the job all have the locked files open, so the kernel frees the lock when the last of them has
//! ended. The files are unlocked only if a process that has them outlives the job: exec before a retry, or a daemon.

use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use lockstead_flock::FileLock;
use rustix::io::{FdFlags, fcntl_setfd};
use tokio::time::sleep;

use super::args::ExecArgs;
use crate::output::{Exit, Failure, Reader, say};

/// How often exec checks that the locked files are in place.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct HeldFile {
    pub(super) name: String,
    /// A drop would unlock the files for the job too.
    lock: ManuallyDrop<Box<FileLock>>,
    is_reported: bool,
}

impl HeldFile {
    /// Lets the job inherit a lock, and warns if that lock promises less than usual.
    pub(super) fn new(args: &ExecArgs, name: &str, lock: Box<FileLock>) -> Result<Self, Failure> {
        let inherit = |file| fcntl_setfd(file, FdFlags::empty());
        lock.descriptors().try_for_each(inherit).map_err(|error| Failure::new(Exit::Internal, error))?;
        if let Some(why) = lock.why_no_fence() {
            say(&format!("warning: the command gets no fencing token, because {why}"));
        }
        if let Some(warning) = lock.warning().filter(|_| !args.quiet) {
            say(&format!("warning: {warning}"));
        }
        Ok(Self { name: name.to_owned(), lock: ManuallyDrop::new(lock), is_reported: false })
    }

    /// The fencing token, or 0 if there is none.
    pub(super) fn fence(&self) -> u64 {
        self.lock.fence()
    }

    pub(super) fn descriptors(&self) -> Vec<BorrowedFd<'_>> {
        self.lock.descriptors().collect()
    }

    /// Frees the lock, whoever else has the files open.
    pub(super) fn unlock(self) {
        if let Err(error) = ManuallyDrop::into_inner(self.lock).release() {
            say(&error.to_string());
        }
    }

    /// Closes the files as the end of exec would. The lock stays with whoever else has them open.
    pub(super) fn close(self) {
        for file in self.lock.descriptors() {
            let _closed = nix::unistd::close(file.as_raw_fd());
        }
    }

    /// Whether others are still kept out. A removed file is reported once.
    pub(super) fn check(&mut self) -> bool {
        if !self.is_reported && !self.lock.is_intact() {
            self.is_reported = true;
            let path = Reader::of_messages().escaped(&self.lock.path().to_string_lossy());
            say(&format!(
                "the lock file {path} or its guard file was removed or replaced: keep cleaners out of that directory, \
                 and lock no file that the command replaces"
            ));
        }
        !self.is_reported || !self.lock.is_lost()
    }

    pub(super) async fn until_lost(&mut self) {
        while self.check() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
