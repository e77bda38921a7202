//! A refused acquire in full. [`AcquireError`] and [`Held`] can't gain fields, so they lack the name of the lock in the
//! way and the terms of its holders.

use std::fmt;

use lockstead_api::{Holders, MoreDetail, PauseBody};
use serde::Deserialize;
use serde_json::json;

use crate::types::error::{AcquireError, CallError};
use crate::types::outcome::{AcquireOutcome, Granted, Held, Reply};
use crate::types::request::Acquire;
use crate::types::schedule::{AlreadyDone, JobInTheWay, time_text};

/// An [`AcquireError`] with more detail about the lock in the way. `?` converts it into one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotAcquired {
    /// A lock is not free, and the wait is over: try again later, or wait for longer. Or a scheduled job needs no run: see
    /// [`NotAcquired::already_done`].
    #[error("{0}")]
    Held(InTheWay),
    /// The cluster holds as much as it may: release something, or raise the limit on every node.
    #[error("{0}")]
    LimitExceeded(String),
    /// No usable answer came.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The lock that kept a request from being granted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InTheWay {
    /// Its name: one of those that were asked for.
    pub name: String,
    /// Its oldest holders, and how many there are in all; none if only waiters are in the way.
    pub held: Holders,
    /// See [`Held::queue_len`].
    pub queue_len: u64,
    /// See [`Held::hold_off_ms`].
    pub hold_off_ms: u64,
    /// See [`Held::is_done`].
    pub is_done: bool,
    /// For a request with a schedule: the periods, and who has done the job.
    pub job: Option<Box<JobInTheWay>>,
    /// Set if an operator has paused the lock. Nobody else gets it either then, so don't take this for work that somebody
    /// else does. The pause of a job is in [`AlreadyDone::paused`].
    pub paused: Option<Box<PauseBody>>,
}

impl NotAcquired {
    /// Set if the request had a schedule, and its period has succeeded already.
    #[must_use]
    pub fn already_done(&self) -> Option<&AlreadyDone> {
        if let Self::Held(lock) = self { lock.already_done() } else { None }
    }
}

impl Reply<AcquireOutcome> {
    /// The grant in this reply to `request`.
    ///
    /// # Errors
    /// Why there is none; never [`NotAcquired::Call`].
    pub fn granted(&self, request: &Acquire) -> Result<&Granted, NotAcquired> {
        match &self.outcome {
            AcquireOutcome::Granted(granted) => Ok(granted),
            AcquireOutcome::Held(held) => {
                let more = serde_json::from_slice(&self.body).map(|body: lockstead_api::Refusal| *body.more);
                Err(NotAcquired::Held(InTheWay::new(request, held, more.unwrap_or_default())))
            }
            AcquireOutcome::LimitExceeded { message, .. } => Err(NotAcquired::LimitExceeded(message.clone())),
        }
    }
}

impl InTheWay {
    /// See [`NotAcquired::already_done`].
    #[must_use]
    pub fn already_done(&self) -> Option<&AlreadyDone> {
        self.job.as_ref()?.already_done.as_ref()
    }

    /// Older nodes and file locks have no `more`. They know only single, exclusive locks.
    pub(crate) fn new(request: &Acquire, held: &Held, more: MoreDetail) -> Self {
        let exclusive = || Holders::deserialize(json!({"holders": held.holders})).unwrap_or_default();
        Self {
            job: JobInTheWay::new(&more, held.is_done).map(Box::new),
            name: more.name.unwrap_or_else(|| request.name.clone()),
            held: more.held.unwrap_or_else(exclusive),
            queue_len: held.queue_len,
            hold_off_ms: held.hold_off_ms,
            is_done: held.is_done,
            paused: more.paused.filter(|_| !held.is_done).map(Box::new),
        }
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
        let Some(oldest) = holders.first().filter(|_| limit != Some(1)) else {
            return Held::from(self.clone()).fmt(f);
        };
        write!(f, "{holder_count} holding")?;
        if let Some(limit) = limit {
            write!(f, ", {permits_taken} of {limit} permits taken")?;
        }
        write!(f, ", {} waiting; the oldest holder has fence {}", self.queue_len, oldest.body.fence.0)
    }
}

impl From<InTheWay> for Held {
    fn from(InTheWay { held, queue_len, hold_off_ms, is_done, .. }: InTheWay) -> Self {
        Self { holders: held.into_bodies(), queue_len, hold_off_ms, is_done }
    }
}

impl From<NotAcquired> for AcquireError {
    fn from(error: NotAcquired) -> Self {
        match error {
            NotAcquired::Held(in_the_way) => Self::Held(in_the_way.into()),
            NotAcquired::LimitExceeded(message) => Self::LimitExceeded(message),
            NotAcquired::Call(error) => Self::Call(error),
        }
    }
}
