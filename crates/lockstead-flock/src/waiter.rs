//! A wait for a lock in the order of arrival, one step at a time.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::acquire::refused;
use crate::attempt::{Try, attempt};
use crate::home::Home;
use crate::queue::Queue;
use crate::seen_files::{SeenFiles, is_spare};
use crate::spot::{Contents, Spot};
use crate::{AcquireError, AcquireOptions, FileLock, LockDir, clock, file_system, inspect};

/// How often a waiter that is not first looks at the lock.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// If the lock stays unused for this long, a waiter tries out of turn, whatever the queue says.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(4);

/// A wait for a lock that the caller drives, so that it can wait for other things too. Waiters are served in the order of
/// their first [`poll`](Waiter::poll). Dropping one leaves the queue. Each hand-over takes up to one interval between
/// polls. If the lock's files are removed during the wait, it still waits for the holder of the old ones.
///
/// ```
/// use std::time::Duration;
/// use lockstead_flock::{AcquireOptions, POLL_INTERVAL, Waiter};
///
/// # let dir = tempfile::tempdir()?;
/// # let path = dir.path().join("lock");
/// std::fs::write(&path, "another program's text")?;
/// let options = AcquireOptions { wait_timeout: Duration::from_secs(5), ..AcquireOptions::default() };
/// let mut waiter = Waiter::for_file(&path, options)?;
/// let lock = loop {
///     match waiter.poll()? {
///         Some(lock) => break lock,
///         None => std::thread::sleep(POLL_INTERVAL),
///     }
/// };
/// assert_eq!(std::fs::read_to_string(lock.path())?, "another program's text");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct Waiter {
    spot: Spot,
    options: AcquireOptions,
    started: Instant,
    queue: Queue,
    queue_error: Option<io::Error>,
    seen: SeenFiles,
    has_tried: bool,
    looked_at: Instant,
    /// Since when each look has found the lock free, and with which fence.
    unused: Option<(Instant, u64)>,
}

impl Waiter {
    /// A waiter for the lock `name` in a directory of locks.
    ///
    /// # Errors
    /// [`AcquireError::Directory`] for an invalid name.
    pub fn for_name(locks: &LockDir, name: &str, options: AcquireOptions) -> Result<Self, AcquireError> {
        Ok(Self::new(Spot::of_name(locks.path(), name)?, options))
    }

    /// A waiter for the lock on a file that other programs may use too. The file is created if it is missing, but its
    /// directory is not.
    ///
    /// Unlike [`acquire`](crate::acquire), this never reads or writes the file, so it may hold anything and may be
    /// read-only. The fence is kept in the guard file alone. The two exclude each other.
    ///
    /// # Errors
    /// [`AcquireError::NotALockFile`]: the path names no file, or a symlink, or something other than a regular file.
    pub fn for_file(path: impl AsRef<Path>, options: AcquireOptions) -> Result<Self, AcquireError> {
        Ok(Self::new(Spot::of_foreign_file(path.as_ref())?, options))
    }

    /// Lets a waiter of [`Waiter::for_file`] get a free lock wherever `flock(1)` does, even if the guard can't be written or
    /// created. Such a hold has no fence: check [`FileLock::why_no_fence`]. A guard that somebody holds still refuses, if
    /// it can be read. One that a merge has filled with conflict markers is repaired.
    #[must_use]
    pub fn with_optional_fence(mut self) -> Self {
        self.spot.is_fence_optional = self.spot.contents == Contents::Foreign;
        self
    }

    fn new(spot: Spot, options: AcquireOptions) -> Self {
        let (queue, now) = (Queue::of(&spot.file_name), clock::now());
        Self {
            spot,
            options,
            started: now,
            queue,
            queue_error: None,
            seen: SeenFiles::default(),
            has_tried: false,
            looked_at: now,
            unused: None,
        }
    }

    /// Takes the lock if it is free and nobody waits ahead. After `None`, call this again in
    /// [`POLL_INTERVAL`](crate::POLL_INTERVAL): a waiter that has not polled for 2 s is passed over until it polls again.
    /// It blocks only to wait out a shared `flock`, for about 100 ms at most.
    ///
    /// The queue alone never refuses a lock. If `wait_timeout` is over, or zero, and the lock is free but others are ahead,
    /// this returns `None` until one of them has taken it or all are passed over. That takes about 10 ms, and 2 s if
    /// they are stopped.
    ///
    /// A poll after a grant begins a new wait, at the end of the queue.
    ///
    /// # Errors
    /// [`AcquireError::LockHeld`] if `wait_timeout` is over and somebody holds the lock, or any other [`AcquireError`].
    /// The waiter has left the queue then.
    pub fn poll(&mut self) -> Result<Option<FileLock>, AcquireError> {
        let polled = self.step();
        match polled {
            Ok(None) => {}
            Ok(Some(_)) => *self = Self::new(self.spot.clone(), self.options.clone()),
            Err(_) => self.queue.leave(),
        }
        polled
    }

    /// Why the last poll could not keep a place in the queue, such as a directory of another user. The wait goes on, but
    /// later waiters may be served first.
    pub fn queue_error(&self) -> Option<&io::Error> {
        self.queue_error.as_ref()
    }

    /// A file whose exclusive `flock` is in this waiter's way, if there is one. The next poll can then wait for up to
    /// 250 ms, if something wakes the caller once a shared `flock` on that file succeeds. Unlock that at once.
    ///
    /// There is none on a network file system, or if the process has used half of its descriptors.
    pub fn blocker(&self) -> Option<File> {
        if self.is_over() {
            return None;
        }
        let ticket = self.queue.ticket_ahead(&Home::open(&self.spot).ok()?);
        let file = ticket.or_else(|| self.seen.locked().map(File::try_clone))?.ok()?;
        // On FUSE, a blocking `flock` can outlast SIGKILL, and keep others from removing the file.
        (is_spare(&file) && file_system::warning(&file).is_none()).then_some(file)
    }

    fn is_over(&self) -> bool {
        self.started.elapsed() >= self.options.wait_timeout
    }

    fn step(&mut self) -> Result<Option<FileLock>, AcquireError> {
        let (home, is_over) = (Home::open(&self.spot)?, self.is_over());
        let tried = if self.queue.is_behind(&home) {
            self.look_from_behind()?
        } else if self.seen.is_any_held() {
            Some(Try::Held)
        } else if self.has_tried && !is_over && home.is_taken(&self.spot.file_name) {
            // A try would take the guard first. A waiter that is stopped at that moment would keep everybody out.
            None
        } else if self.queue.scan(&home) {
            // The scan comes just before the try, so it finds an earlier waiter that has put its ticket back.
            self.look_from_behind()?
        } else {
            self.has_tried = true;
            Some(attempt(&self.spot)?)
        };
        match tried {
            Some(Try::Locked(taken)) => {
                return Ok(Some(FileLock::new(self.spot.clone(), taken, self.options.owner.clone())));
            }
            Some(refusal) if is_over => return Err(refused(&self.spot, &refusal, self.started.elapsed())),
            _ if self.options.wait_timeout.is_zero() => {}
            _ => {
                self.seen.update(&home, &self.spot);
                // A daemon may keep removed files for ever. Newcomers don't know them, and must not queue behind this wait.
                if self.seen.is_any_held_after_removal() && inspect::locked_file(&self.spot.path)?.is_none() {
                    self.queue.leave();
                } else {
                    self.queue_error = self.queue.stay(&home).err();
                }
            }
        }
        Ok(None)
    }

    /// The step of a waiter that is not first. It looks whether the lock is held, and whether those ahead use it at all.
    fn look_from_behind(&mut self) -> Result<Option<Try>, AcquireError> {
        if !self.is_over() && self.looked_at.elapsed() < LOOK_INTERVAL {
            return Ok(None);
        }
        self.looked_at = clock::now();
        if self.seen.is_any_held() || inspect::locked_file(&self.spot.path)?.is_some() {
            self.unused = None;
            return Ok(Some(Try::Held));
        }
        let fence = inspect::stored_fence(&self.spot.path);
        let since = self.unused.filter(|(_, last)| *last == fence).map_or(self.looked_at, |(since, _)| since);
        self.unused = (since.elapsed() < UNUSED_TIME_MAX).then_some((since, fence));
        self.unused.is_none().then(|| attempt(&self.spot)).transpose()
    }
}
