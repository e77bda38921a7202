//! The lock in the way of an acquire, and the message that describes it.

use std::fmt;

use lockstead_api::{ErrorCode, ErrorDetail, HolderBody, Holders, PauseBody};
use lockstead_core::Fence;

use crate::protocol::schedule::{AlreadyDone, JobInTheWay, time_text};

/// The lock that kept a request from being granted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InTheWay {
    /// Its name: one of those that were asked for.
    pub name: String,
    /// Its oldest holders, and how many there are in all; none if only waiters are in the way.
    pub held: Holders,
    /// How many requests wait for it.
    pub queue_len: u64,
    /// For how long nothing at all is granted after a restore or recovery, in milliseconds; 0 otherwise.
    pub hold_off_ms: u64,
    /// The lock is kept for work that is done, and the request was for work that isn't. Or the period of a scheduled job
    /// has succeeded already.
    pub is_done: bool,
    /// For a request with a schedule: the periods, and who has done the job.
    pub job: Option<Box<JobInTheWay>>,
    /// Set if an operator has paused the lock. Nobody else gets it either then, so don't take this for work that somebody
    /// else does. The pause of a job is in [`AlreadyDone::paused`].
    pub paused: Option<Box<PauseBody>>,
}

impl InTheWay {
    /// See [`crate::AcquireError::already_done`].
    #[must_use]
    pub fn already_done(&self) -> Option<&AlreadyDone> {
        self.job.as_ref()?.already_done.as_ref()
    }

    /// Reads a `held`, a `done` or an `already_done` for the lock `asked`. `None` if the error lacks a field that every
    /// node sends.
    #[must_use]
    pub fn new(asked: &str, error: ErrorDetail) -> Option<Self> {
        let is_done = error.code != ErrorCode::Held;
        let job = JobInTheWay::new(&error, is_done).map(Box::new);
        let (name, held, queue_len) = if error.code == ErrorCode::AlreadyDone {
            // A job has one lock, and its record refuses the run whoever holds that.
            (asked.to_owned(), Holders::default(), 0)
        } else {
            (error.name?, error.held?, error.queue_len?)
        };
        let hold_off_ms = error.hold_off_ms.unwrap_or(0);
        let paused = error.paused.filter(|_| !is_done).map(Box::new);
        Some(Self { name, held, queue_len, hold_off_ms, is_done, job, paused })
    }

    /// A file lock that has this holder.
    #[cfg(unix)]
    pub(crate) fn of_file_lock(name: &str, holder: HolderBody) -> Self {
        let held = Holders::of_file_lock(name, holder);
        Self { name: name.to_owned(), held, queue_len: 0, hold_off_ms: 0, is_done: false, job: None, paused: None }
    }
}

impl fmt::Display for InTheWay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(done) = self.already_done() {
            return write!(f, "{:?} is {done}", self.name);
        }
        if let Some(pause) = &self.paused {
            return write!(f, "{:?} is paused since {}: {:?}", self.name, pause.at, pause.reason);
        }
        write!(f, "{:?} is not free: ", self.name)?;
        if let Some(period) = self.job.as_ref().and_then(|job| job.earlier_period()) {
            write!(f, "the run of an earlier period, {}, has not ended: ", time_text(period))?;
        }
        let Holders { holders, holder_count, permits_taken, .. } = &self.held;
        let limit = holders.iter().filter_map(|holder| holder.terms.limit).min();
        match holders.first().map(|oldest| &oldest.body) {
            Some(oldest) if limit != Some(1) => {
                write!(f, "{holder_count} holding")?;
                if let Some(limit) = limit {
                    write!(f, ", {permits_taken} of {limit} permits taken")?;
                }
                write!(f, ", {} waiting; the oldest holder has fence {}", self.queue_len, oldest.fence.0)
            }
            // In a file.
            Some(HolderBody { fence: Fence(0), metadata, .. }) => {
                write!(f, "the lock is held by {}", metadata.values().map(String::as_str).collect::<String>())
            }
            Some(holder) => {
                let (fence, left_ms) = (holder.fence.0, holder.expires_in_ms);
                let who = if holder.cooldown.is_some() { "a former holder keeps" } else { "somebody else holds" };
                write!(f, "{who} the lock, with fence {fence}, for {left_ms} ms more")
            }
            None if self.is_done => f.write_str("the job is already done for this period"),
            None if self.hold_off_ms > 0 => {
                write!(f, "no locks are granted for {} ms more: the cluster was restored", self.hold_off_ms)
            }
            None if self.queue_len == 0 => f.write_str("others wait for the lock"),
            None => write!(f, "others wait for the lock: {}", self.queue_len),
        }
    }
}
