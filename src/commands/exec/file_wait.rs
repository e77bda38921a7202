//! The wait of exec for a file lock, or for any one of a pool.

use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use lockstead_flock::{AcquireError, AcquireOptions, FileLock, Hold, LockDir, POLL_INTERVAL, Waiter};
use tokio::time::{Instant, timeout};

use super::args::ExecArgs;
use super::on_file::HeldFile;
use super::retry::Earlier;
use super::{daemons, file_owner, refusal};
use crate::holders::blockers::{SAY_AFTER, waiting_for_pool};
use crate::holders::file_locks::{self, held_line, unusable};
use crate::holders::none_is_free;
use crate::options::Files;
use crate::output::{Exit, Failure, Reader, quoted, say};
use crate::system::{mark, unlocks};

/// The longest sleep that [`Waiter::blocker`] allows.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// The longest sleep if nothing will wake exec, as behind a shared `flock`.
const UNWATCHED_SLEEP_MAX: Duration = Duration::from_millis(50);

/// The sleeps between the polls of one wait.
#[derive(Default)]
struct Sleeper {
    /// The last sleep, if nothing was watched. That is often only because the lock had just become free.
    unwatched: Duration,
    /// How many polls in a row have found a removed file in the way. The first may have seen a waiter leave.
    on_removed_file: u32,
}

enum Polled {
    /// The lock of the waiter with this index.
    Taken(usize, Box<FileLock>),
    Waiting,
    /// The wait is over and all locks are held. This is the refusal of the first.
    Refused(String),
}

/// Takes the lock, or breaks with the exit code for a lock that somebody else has.
pub(super) async fn take(
    args: &ExecArgs,
    files: &Files,
    earlier: &Earlier,
) -> Result<ControlFlow<Exit, HeldFile>, Failure> {
    check_options(args)?;
    let names = args.terms.names(&args.name);
    let mut waiters = names.iter().map(|name| waiter(args, files, name)).collect::<Result<Vec<_>, _>>()?;
    let started = Instant::now();
    let untried = earlier.untried(args);
    let mut is_announced = args.quiet;
    let mut may_be_nested = !mark::enclosing().is_empty();
    let mut sleeper = Sleeper::default();
    loop {
        let only_untried = untried.as_ref().filter(|untried| started.elapsed() < untried.wait);
        let waiters = &mut waiters[..only_untried.map_or(names.len(), |untried| untried.names.len())];
        let refusal = match poll_each(waiters)? {
            Polled::Taken(at, lock) => return HeldFile::new(args, names[at], lock).map(ControlFlow::Continue),
            Polled::Refused(refusal) if only_untried.is_none() => Some(refusal),
            Polled::Refused(_) | Polled::Waiting => None,
        };
        if std::mem::take(&mut may_be_nested)
            && names.iter().all(|name| hold(files, name).is_some_and(|hold| file_locks::encloses(&hold)))
        {
            return Err(refusal::nested(&args.name));
        }
        if let Some(refusal) = refusal {
            let who = hold(files, &args.name).map_or(refusal, |hold| held_line(&hold));
            let line = format!("{}{} is not free: {who}", none_is_free(&args.terms), quoted(&args.name));
            let exit = refusal::busy(args, &line);
            args.explain_timeout_after_a_refusal();
            warn_of_leftovers(files, &names);
            return Ok(ControlFlow::Break(exit));
        }
        if !is_announced && started.elapsed() >= SAY_AFTER {
            is_announced = true;
            say(&waiting_for_pool(&args.terms).unwrap_or_else(|| waiting_line(files, &args.name)));
            warn_if_out_of_queue(&names, waiters);
        }
        let left = args.wait.length().unwrap_or(Duration::MAX).saturating_sub(started.elapsed());
        sleeper.sleep(waiters, left).await;
        if let Files::InDirectory(directory) = files {
            // This creates the directory again if a cleaner has removed it.
            LockDir::open(directory).map_err(unusable)?;
        }
    }
}

impl Sleeper {
    /// Sleeps until the next poll, with this much `left` of the wait.
    async fn sleep(&mut self, waiters: &[Waiter], left: Duration) {
        let mut is_removed = false;
        let are_watched = waiters.iter().all(|waiter| {
            let Some(file) = waiter.blocker() else { return false };
            is_removed |= file.metadata().is_ok_and(|found| found.nlink() == 0);
            unlocks::watch(file)
        });
        self.on_removed_file = if is_removed { self.on_removed_file.saturating_add(1) } else { 0 };
        if self.on_removed_file == 2 {
            say(
                "warning: a file of the lock was removed while it was held. This wait lasts until that holder has ended",
            );
        }
        let longer = UNWATCHED_SLEEP_MAX.min(self.unwatched * 2 + Duration::from_millis(1));
        self.unwatched = if are_watched { Duration::ZERO } else { longer };
        let pause = if are_watched { SLEEP_MAX } else { longer };
        let _poll_anyway = timeout(pause.min(left.max(POLL_INTERVAL)), unlocks::next()).await;
    }
}

/// Polls each lock of a pool in turn. Exec has a place in the queue of each.
fn poll_each(waiters: &mut [Waiter]) -> Result<Polled, Failure> {
    let mut refusals = Vec::new();
    for (at, waiter) in waiters.iter_mut().enumerate() {
        match waiter.poll() {
            Ok(Some(lock)) => return Ok(Polled::Taken(at, Box::new(lock))),
            Ok(None) => {}
            Err(busy @ AcquireError::LockHeld { .. }) => refusals.push(busy),
            Err(error) => return Err(unusable(error)),
        }
    }
    let first = refusals.first().filter(|_| refusals.len() == waiters.len());
    Ok(first.map_or(Polled::Waiting, |busy| Polled::Refused(Reader::of_messages().escaped(&busy.to_string()))))
}

fn hold(files: &Files, name: &str) -> Option<Hold> {
    file_locks::hold(files, name).ok().flatten()
}

fn waiting_line(files: &Files, name: &str) -> String {
    let who = hold(files, name).map_or("behind an earlier waiter or holder".to_owned(), |hold| held_line(&hold));
    format!("waiting for {}, {who}", quoted(name))
}

/// A daemon that keeps a lock makes every later run a skip, which `--skip-ok` and `--quiet` would hide.
fn warn_of_leftovers(files: &Files, names: &[&str]) {
    for name in names {
        let Some(hold) = hold(files, name) else { continue };
        let Some(processes) = file_locks::left_behind(&hold) else { continue };
        let exact = Some(daemons::advice(&file_locks::inheritors(&hold))).filter(|advice| !advice.is_empty());
        let advice = exact.as_deref().unwrap_or(", and add --leave with its name");
        say(&format!(
            "warning: the job that took {} has ended, but left it to {processes}. If that is a daemon, end it{advice}",
            quoted(name)
        ));
    }
}

fn waiter(args: &ExecArgs, files: &Files, name: &str) -> Result<Waiter, Failure> {
    let wait_timeout = args.wait.length().unwrap_or(Duration::MAX);
    let options = AcquireOptions { wait_timeout, owner: file_owner::of(args, files, name)? };
    match files {
        Files::InDirectory(directory) => Waiter::for_name(&LockDir::open(directory).map_err(unusable)?, name, options),
        Files::AtPath => Waiter::for_file(file_locks::path(name)?, options).map(Waiter::with_optional_fence),
    }
    .map_err(unusable)
}

fn warn_if_out_of_queue(names: &[&str], waiters: &[Waiter]) {
    let errors = names.iter().zip(waiters).find_map(|(name, waiter)| Some((quoted(name), waiter.queue_error()?)));
    if let Some((name, error)) = errors {
        say(&format!(
            "warning: later waiters may get {name} first, because the .queue directory beside its file can't be used: {error}"
        ));
    }
}

fn check_options(args: &ExecArgs) -> Result<(), Failure> {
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
    Ok(())
}
