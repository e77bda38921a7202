//! The schedule of an acquire, and the answers that only a scheduled job gets.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockstead_api::{AcquireRequest, ErrorDetail, PauseBody, RunBody, rfc3339};
use lockstead_core::WallTime;
use lockstead_core::units::in_words;

use crate::platform::process::PerProcess;
use crate::platform::zone::{host_zone, host_zone_rule};
use crate::protocol::error::CallError;
use crate::protocol::request::unsigned_ms;

/// A call this far into its period was probably not started by the same schedule.
const LATE: Duration = Duration::from_mins(5);
/// The most warnings that this process remembers. It forgets all of them when there are more.
const WARNED_MAX: usize = 1_024;

static WARNED: PerProcess<Mutex<BTreeSet<String>>> = PerProcess::new(Mutex::default);

/// What [`crate::Lock::schedule`], [`crate::Lock::zone`] and [`crate::Lock::at`] have set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Schedule {
    pub(crate) expression: Option<String>,
    pub(crate) zone: Option<String>,
    /// Set if the zone is a guess, which the node has to check.
    pub(crate) zone_rule: Option<String>,
    pub(crate) at: Option<SystemTime>,
}

/// Why a scheduled job may not run now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInTheWay {
    /// The start of the period that was asked for.
    pub period: SystemTime,
    /// The start of the period that the holder runs, if it runs one.
    pub holder_period: Option<SystemTime>,
    /// Set if this period, or a later one, has succeeded.
    pub already_done: Option<AlreadyDone>,
}

/// The period of a scheduled job has succeeded already, or a later one has. Or else the job is paused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AlreadyDone {
    /// The start of the period that was asked for.
    pub period: SystemTime,
    /// The start of the period after it.
    pub next_period: Option<SystemTime>,
    /// Who ran the job, and when.
    pub last_success: Option<RunBody>,
    /// The cron expression of the job's last start, if it is not the one that was sent.
    pub other_schedule: Option<String>,
    /// How far the caller's time is into the period.
    pub late: Duration,
    /// Set if nothing is done, but an operator has paused the job.
    pub paused: Option<PauseBody>,
}

impl Schedule {
    pub(crate) fn is_given(&self) -> bool {
        self.expression.is_some()
    }

    pub(crate) fn check(&self) -> Result<(), CallError> {
        if !self.is_given() && *self != Self::default() {
            return Err(CallError::wrong("zone and at need a schedule"));
        }
        if self.at.is_some_and(|at| at < UNIX_EPOCH) {
            return Err(CallError::wrong("at must be a time from 1970 on"));
        }
        Ok(())
    }

    /// Fills in the zone and the time, so that all tries of one call ask for the same period.
    pub(crate) fn settled(&self) -> Result<Self, CallError> {
        if !self.is_given() {
            return Ok(Self::default());
        }
        let unknown = || CallError::wrong("this host's time zone has no name: give a zone, such as Europe/Berlin");
        let zone = self.zone.clone().or_else(host_zone).ok_or_else(unknown)?;
        let zone_rule = self.zone.is_none().then(host_zone_rule).flatten();
        Ok(Self { zone: Some(zone), zone_rule, at: Some(self.at.unwrap_or_else(SystemTime::now)), ..self.clone() })
    }

    pub(crate) fn add_to(&self, body: &mut AcquireRequest) {
        (body.schedule, body.zone, body.at) = (self.expression.clone(), self.zone.clone(), self.at.map(time_text));
        body.zone_rule.clone_from(&self.zone_rule);
    }

    /// Warns of a refusal that is probably the result of a mistake.
    pub(crate) fn warn_of(&self, name: &str, done: &AlreadyDone) {
        if let Some(other) = &done.other_schedule {
            tracing::warn!("the job {name:?} last ran with another schedule, {other:?}: give all hosts the same one");
        }
        if done.is_late() && self.at.is_none() {
            let late = in_words(unsigned_ms(done.late));
            tracing::warn!("the job {name:?} was started {late} into its period: does its timer match its schedule?");
        }
    }
}

impl JobInTheWay {
    /// `None` for a request without a schedule.
    pub(crate) fn new(error: &ErrorDetail, is_done: bool) -> Option<Self> {
        let period = parse_time(error.period.as_deref())?;
        let already_done = is_done.then(|| AlreadyDone {
            period,
            next_period: parse_time(error.next_period.as_deref()),
            last_success: error.last_success.clone(),
            other_schedule: error.other_schedule.clone(),
            late: Duration::from_millis(error.late_ms.unwrap_or(0)),
            paused: error.paused.clone(),
        });
        Some(Self { period, holder_period: parse_time(error.holder_period.as_deref()), already_done })
    }

    /// The holder's period, if that is over: its run may hang.
    #[must_use]
    pub fn earlier_period(&self) -> Option<SystemTime> {
        self.holder_period.filter(|held| *held < self.period)
    }
}

impl AlreadyDone {
    /// Whether the call came over five minutes into the period. Then its timer and its schedule probably disagree.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.late > LATE
    }
}

impl fmt::Display for AlreadyDone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(PauseBody { reason, at, .. }) = &self.paused {
            return write!(f, "paused since {at}: {reason:?}");
        }
        let period = time_text(self.period);
        write!(f, "already done for the period {period}")?;
        let Some(run) = &self.last_success else { return Ok(()) };
        let host = run.host.as_ref().map_or_default(|host| format!(" on {host:?}"));
        write!(f, ": it ran{host} at {} with fence {}", run.started_at, run.fence.0)?;
        if run.period == period { Ok(()) } else { write!(f, ", for the period {}", run.period) }
    }
}

/// Passes a node's warnings about a job on, each once.
pub(crate) fn pass_on(name: &str, warnings: &[String]) {
    let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
    for warning in warnings {
        let message = format!("the job {name:?}: {}", warning.replace(char::is_control, " "));
        if warned.len() >= WARNED_MAX {
            warned.clear();
        }
        if warned.insert(message.clone()) {
            tracing::warn!("{message}");
        }
    }
}

/// A time of an answer.
pub(crate) fn parse_time(text: Option<&str>) -> Option<SystemTime> {
    humantime::parse_rfc3339(text?).ok()
}

/// A time as the nodes write it.
pub(crate) fn time_text(time: SystemTime) -> String {
    rfc3339(WallTime(unsigned_ms(time.duration_since(UNIX_EPOCH).unwrap_or_default())))
}
