//! A file lock for `lockstead exec`.
//!
//! Exec, the holder and the job all have the locked files open, so the kernel frees the lock when the last of them has
//! ended. The files are unlocked only if a process that has them outlives the job: exec before a retry, or a daemon.

use std::mem::ManuallyDrop;
use std::ops::ControlFlow;
use std::os::fd::{AsRawFd, RawFd};
use std::path::Path;
use std::time::Duration;

use lockstead_flock::{AcquireError, AcquireOptions, FileLock, LockDir, Owner, POLL_INTERVAL};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, getpid};
use tokio::time::{Instant, sleep};

use super::args::ExecArgs;
use super::daemons::Leftovers;
use super::refusal;
use crate::holders::blockers::{SAY_AFTER, waiting_for_pool};
use crate::holders::file_locks::held_line;
use crate::holders::{labels, none_is_free};
use crate::output::{Exit, Failure, quoted, say};
use crate::system::processes::Process;
use crate::system::{mark, platform};

/// How often exec checks that the locked files are in place.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct HeldFile {
    pub(super) name: String,
    /// A drop would unlock the files for the job too.
    lock: ManuallyDrop<Box<FileLock>>,
    is_reported: bool,
}

impl HeldFile {
    /// Takes the lock, or breaks with the exit code for a lock that somebody else has.
    pub(super) async fn take(args: &ExecArgs, directory: &Path) -> Result<ControlFlow<Exit, Self>, Failure> {
        let (options, names) = (options(args)?, args.terms.names(&args.name));
        let (started, name, mut is_announced) = (Instant::now(), quoted(&args.name), args.quiet);
        let mut enclosing = mark::enclosing_fences();
        loop {
            // The directory is opened for each try, which creates it again if a cleaner has removed it.
            let locks = LockDir::open(directory).map_err(Failure::usage)?;
            let busy = match Self::take_any(&locks, &names, &options)? {
                Ok(file) => return Ok(ControlFlow::Continue(file)),
                Err(busy) => busy,
            };
            let hold = |name: &str| locks.inspect(name).ok().flatten();
            let fences = std::mem::take(&mut enclosing);
            if !fences.is_empty()
                && names.iter().all(|name| hold(name).is_some_and(|hold| fences.contains(&hold.fence)))
            {
                return Err(refusal::nested(&args.name));
            }
            let who = || hold(&args.name).map_or_else(|| busy.clone(), |hold| held_line(&hold));
            if args.wait.length().is_some_and(|wait| started.elapsed() >= wait) {
                let line = format!("{}{name} is not free: {}", none_is_free(&args.terms), who());
                return Ok(ControlFlow::Break(refusal::busy(args, &line)));
            }
            if !is_announced && started.elapsed() >= SAY_AFTER {
                is_announced = true;
                say(&waiting_for_pool(&args.terms).unwrap_or_else(|| format!("waiting for {name}, {}", who())));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Tries each name in turn. If all are held, this gives the refusal of the first.
    fn take_any(locks: &LockDir, names: &[&str], options: &AcquireOptions) -> Result<Result<Self, String>, Failure> {
        let mut first_refusal = None;
        for name in names.iter().copied().map(str::to_owned) {
            let owner = Owner { op_id: name.clone(), ..options.owner.clone() };
            match locks.acquire(&name, AcquireOptions { owner, ..options.clone() }) {
                Ok(lock) => {
                    let inherit = |file| fcntl_setfd(file, FdFlags::empty());
                    lock.descriptors().try_for_each(inherit).map_err(|error| Failure::new(Exit::Internal, error))?;
                    return Ok(Ok(Self { name, lock: ManuallyDrop::new(Box::new(lock)), is_reported: false }));
                }
                Err(busy @ AcquireError::LockHeld { .. }) => first_refusal = first_refusal.or(Some(busy)),
                Err(error) => return Err(Failure::usage(error)),
            }
        }
        Ok(Err(first_refusal.map(|busy| busy.to_string()).unwrap_or_default()))
    }

    pub(super) fn fence(&self) -> u64 {
        self.lock.fence()
    }

    pub(super) fn descriptors(&self) -> Vec<RawFd> {
        self.lock.descriptors().map(|file| file.as_raw_fd()).collect()
    }

    /// Frees the lock, whoever else has the files open.
    pub(super) fn unlock(self) {
        if let Err(error) = ManuallyDrop::into_inner(self.lock).release() {
            say(&error.to_string());
        }
    }

    /// Whether others are still kept out. A removed file is reported once.
    pub(super) fn check(&mut self) -> bool {
        if !self.is_reported && !self.lock.is_intact() {
            self.is_reported = true;
            let path = self.lock.path().display();
            say(&format!("the lock file {path} or its guard file was removed: keep cleaners out of that directory"));
        }
        !self.is_reported || !self.lock.is_lost()
    }

    pub(super) async fn until_lost(&mut self) {
        while self.check() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// In the holder, once the job's work has ended: frees the lock if only the job's daemons would keep it.
#[expect(deprecated, reason = "the successor of `flock` needs an owned descriptor, and these are inherited")]
pub(super) fn unlock_for_daemons(locked_files: &[RawFd], job: &Leftovers, exec: Pid) {
    let has_lock = |process: &Process| {
        locked_files.iter().any(|file| process.has_locked(format!("{}/{file}", platform::DESCRIPTORS).as_ref()))
    };
    // The holder doesn't know a process of the job that has left both its group and its mark behind.
    let is_work = |process: &Process| {
        let id = process.id.as_raw_pid();
        let is_other = ![getpid(), exec].contains(&process.id) && !job.daemons.contains(&id);
        is_other && !process.is_zombie && (job.work.contains(&id) || has_lock(process))
    };
    if !job.daemons.is_empty() && !Process::all().iter().any(is_work) {
        for file in locked_files {
            let _kept_by_the_daemons = nix::fcntl::flock(*file, nix::fcntl::FlockArg::Unlock);
        }
    }
}

fn options(args: &ExecArgs) -> Result<AcquireOptions, Failure> {
    if let Some(option) = args.terms.any_given() {
        let advice = "Start a node with `lockstead serve --bootstrap`, and give its address as --endpoints";
        return Err(Failure::usage(format!(
            "{option} needs a cluster: a file lock is exclusive and has one name. {advice}"
        )));
    }
    let impossible = [("--keep", args.keep.is_some()), ("--delay", !args.delay.is_zero()), ("--repeat", args.repeat)];
    if let Some((option, _)) = impossible.into_iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::usage(format!(
            "{option} needs a cluster: a file lock is free when its last process ends"
        )));
    }
    let mut labels = labels::of_the_command(&args.command, Vec::new());
    // This label has the process id of exec's caller, but a file lock records that of exec itself.
    labels.remove(labels::PID);
    labels.extend(args.labels.iter().map(|(key, value)| (key.clone(), labels::cut(value.clone()))));
    let labels: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let owner = Owner { id: labels.join(" "), ..Owner::default() };
    Ok(AcquireOptions { wait_timeout: Duration::ZERO, owner })
}
