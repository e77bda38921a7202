//! A file lock for `lockstead exec`.
//!
//! Exec, the holder and the job all have the locked files open, and nobody unlocks them. So the kernel frees the lock when
//! the last of them has ended.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use lockstead_flock::{AcquireError, AcquireOptions, FileLock, LockDir, Owner, POLL_INTERVAL};
use tokio::time::{Instant, sleep};

use super::args::ExecArgs;
use super::refusal::{self, SAY_AFTER};
use crate::holders::file_locks::held_line;
use crate::holders::labels;
use crate::output::{Exit, Failure, quoted, say};
use crate::system::mark;

/// How often exec checks that the locked files are in place.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct HeldFile {
    lock: &'static FileLock,
    is_reported: bool,
}

impl HeldFile {
    /// Takes the lock, or breaks with the exit code for a lock that somebody else has.
    pub(super) async fn take(args: &ExecArgs, directory: &Path) -> Result<ControlFlow<Exit, Self>, Failure> {
        let options = options(args)?;
        let (started, name, mut is_announced) = (Instant::now(), quoted(&args.name), args.quiet);
        let mut enclosing = mark::enclosing_fences();
        loop {
            // The directory is opened for each try, which creates it again if a cleaner has removed it.
            let locks = LockDir::open(directory).map_err(Failure::usage)?;
            let busy = match locks.acquire(&args.name, options.clone()) {
                Ok(lock) => {
                    let lock = lock.share_with_programs().map_err(|error| Failure::new(Exit::Internal, error))?;
                    return Ok(ControlFlow::Continue(Self { lock, is_reported: false }));
                }
                Err(busy @ AcquireError::LockHeld { .. }) => busy,
                Err(error) => return Err(Failure::usage(error)),
            };
            let hold = || locks.inspect(&args.name).ok().flatten();
            if enclosing.drain(..).any(|fence| hold().is_some_and(|hold| hold.fence == fence)) {
                return Err(refusal::nested(&args.name));
            }
            let who = || hold().map_or_else(|| busy.to_string(), |hold| held_line(&hold));
            if args.wait.length().is_some_and(|wait| started.elapsed() >= wait) {
                return Ok(ControlFlow::Break(refusal::busy(args, &format!("{name} is not free: {}", who()))));
            }
            if !is_announced && started.elapsed() >= SAY_AFTER {
                is_announced = true;
                say(&format!("waiting for {name}, {}", who()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn fence(&self) -> u64 {
        self.lock.fence()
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
    let owner = Owner { id: labels.join(" "), op_id: args.name.clone(), ..Owner::default() };
    Ok(AcquireOptions { wait_timeout: Duration::ZERO, owner })
}
