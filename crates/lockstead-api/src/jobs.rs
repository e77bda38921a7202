//! Bodies and answers of the calls about scheduled jobs.

use lockstead_core::jobs::{Failure, Job, JobAction, JobChange, Pause, Run, RunResult};
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Fence, Release, WallTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::compat::ReleaseBody;
use crate::locks::{Secret, lock, rfc3339};

/// Releases a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ReleaseBody")]
#[non_exhaustive]
pub struct ReleaseRequest {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The token of the grant.
    pub token: Secret,
    /// How the work ended, for the history. With a `schedule`, `done` keeps its period from being run again.
    /// Without a result, neither a success nor a failure is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// With the result `failed`: the exit code of the run's command, for the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<u8>,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
#[non_exhaustive]
pub enum JobResult {
    /// It succeeded.
    Done,
    /// It failed, and may be tried again.
    Failed,
    /// It was stopped because it took too long. That is a failure too.
    TimedOut,
}

impl ReleaseRequest {
    /// The release of a lock, with or without the result of its run.
    #[must_use]
    pub fn new(name: impl Into<String>, token: impl Into<Secret>, result: Option<JobResult>) -> Self {
        Self { name: name.into(), token: token.into(), result, exit_code: None }
    }

    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn check(self) -> Result<Release, &'static str> {
        let result = match (self.result, self.exit_code) {
            (Some(JobResult::Failed), Some(code)) => Some(RunResult::FailedAs(Failure::Exit(code))),
            (_, Some(_)) => return Err("exit_code of a success"),
            (Some(JobResult::Done), None) => Some(RunResult::Done),
            (Some(JobResult::Failed), None) => Some(RunResult::Failed),
            (Some(JobResult::TimedOut), None) => Some(RunResult::FailedAs(Failure::TimedOut)),
            (None, None) => None,
        };
        Ok(Release { result, ..ReleaseBody { name: self.name, token: self.token }.check()? })
    }
}

/// A run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RunBody {
    /// The fencing token of its grant.
    #[schemars(with = "u64")]
    pub fence: Fence,
    /// When its period began.
    pub period: String,
    /// When it got the lock.
    pub started_at: String,
    /// How long it took, in milliseconds. Null while it runs, and if it was released without a result.
    pub duration_ms: Option<u64>,
    /// The first 64 bytes of its label `host`.
    pub host: Option<String>,
    /// In a job's record: `done`, `failed`, `timed_out`, `expired`, `broken` or `declared`. Absent without a result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
    /// The exit code of a command that `failed`, if it was reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<u8>,
}

impl RunBody {
    fn of(job: &Job, run: &Run) -> Self {
        if run.fence == Fence(0) {
            // The Go client of 0.2.0 takes a record with fence 0 for the answer of a stranger.
            return Self { fence: Fence(1), result: Some("declared".to_owned()), ..run.into() };
        }
        let result = job.result_of(run.fence);
        let exit_code = result.and_then(RunResult::exit_code);
        Self { result: result.map(|result| result.as_str().to_owned()), exit_code, ..run.into() }
    }
}

impl From<&Run> for RunBody {
    fn from(run: &Run) -> Self {
        Self {
            fence: run.fence,
            period: rfc3339(run.period),
            started_at: rfc3339(run.started_at),
            duration_ms: run.duration_ms,
            host: run.host.as_ref().map(|host| host.as_str().to_owned()),
            result: None,
            exit_code: None,
        }
    }
}

/// The pause of a job or a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PauseBody {
    /// The operator's reason.
    pub reason: String,
    /// When it began.
    pub at: String,
    /// The name of the operator's API key, if one was needed.
    pub by: Option<String>,
    /// When it ends by itself, if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

impl From<&Pause> for PauseBody {
    fn from(Pause { reason, at, by }: &Pause) -> Self {
        Self {
            reason: reason.as_str().to_owned(),
            at: rfc3339(*at),
            by: by.as_ref().map(|by| by.as_str().to_owned()),
            until: None,
        }
    }
}

/// A scheduled job. All times are RFC 3339, in UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct JobBody {
    /// Its lock.
    pub name: String,
    /// The cron expression of its last start or declaration.
    pub schedule: String,
    /// The time zone of that expression.
    pub zone: String,
    /// The last successful period. Null before the first success, and after a reset.
    pub done_period: Option<String>,
    /// The last run that began. Until the first, it has the `result` `declared`, `fence` 1, and the time of the declaration.
    pub last_start: RunBody,
    /// The last run that succeeded.
    pub last_success: Option<RunBody>,
    /// The last run that failed, expired or was broken.
    pub last_failure: Option<RunBody>,
    /// The last start still holds the lock.
    pub running: bool,
    /// When the next period begins.
    pub next_period: Option<String>,
    /// From when on it is overdue, unless it succeeds.
    pub overdue_at: Option<String>,
    /// That time has passed.
    pub overdue: bool,
    /// Its own time after which a period is overdue, in milliseconds.
    #[serde(default)]
    pub overdue_after_ms: Option<u64>,
    /// Set while it is paused. It is not overdue then.
    #[serde(default)]
    pub paused: Option<PauseBody>,
}

impl JobBody {
    /// A record as it is at `now`.
    #[must_use]
    pub fn new(
        job: &Job,
        running: bool,
        next_period: Option<WallTime>,
        overdue_at: Option<WallTime>,
        now: WallTime,
    ) -> Self {
        Self {
            name: job.lock.name().to_owned(),
            schedule: job.schedule.expression.as_str().to_owned(),
            zone: job.schedule.zone.as_str().to_owned(),
            done_period: job.done_period.map(rfc3339),
            last_start: RunBody::of(job, &job.last_start),
            last_success: job.last_success.as_ref().map(|run| RunBody::of(job, run)),
            last_failure: job.last_failure.as_ref().map(|run| RunBody::of(job, run)),
            running,
            next_period: next_period.map(rfc3339),
            overdue_at: overdue_at.map(rfc3339),
            overdue: overdue_at.is_some_and(|at| now > at),
            overdue_after_ms: job.notes.overdue_after_ms,
            paused: job.notes.pause.as_deref().map(PauseBody::from),
        }
    }
}

/// Scheduled jobs, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct JobPage {
    /// One page of them, as they were at one moment after the request.
    pub jobs: Vec<JobBody>,
    /// Give this as `after` to get the next page; null after the last one.
    pub next: Option<String>,
    /// Only if `state` was given: how many jobs with the `prefix` are in each state, whatever `contains` and `after` are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<JobCounts>,
    /// True if your key may read only some of the names that you asked for. The others are left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filtered: bool,
}

/// The state of a job. It is the first of these that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobState {
    /// An operator has paused it.
    Paused,
    /// A period has not succeeded in time.
    Overdue,
    /// Its last start still holds the lock.
    Running,
    /// A run has failed, expired or was broken, and none has succeeded since.
    Failed,
    /// None of the above.
    Ok,
}

/// The number of jobs in each state. A job counts only for the first that applies: paused, overdue, running, failed, ok.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct JobCounts {
    /// Jobs that an operator has paused.
    pub paused: u64,
    /// Jobs with a period that has not succeeded in time.
    pub overdue: u64,
    /// Jobs whose last start still holds the lock.
    pub running: u64,
    /// Jobs with a run that failed, expired or was broken, and no success since.
    pub failed: u64,
    /// All other jobs.
    pub ok: u64,
}

impl Extend<JobState> for JobCounts {
    fn extend<T: IntoIterator<Item = JobState>>(&mut self, states: T) {
        for state in states {
            *match state {
                JobState::Paused => &mut self.paused,
                JobState::Overdue => &mut self.overdue,
                JobState::Running => &mut self.running,
                JobState::Failed => &mut self.failed,
                JobState::Ok => &mut self.ok,
            } += 1;
        }
    }
}

impl JobPage {
    /// A page of these jobs.
    #[must_use]
    pub fn new(jobs: Vec<JobBody>, has_more: bool) -> Self {
        Self {
            next: jobs.last().filter(|_| has_more).map(|last| last.name.clone()),
            jobs,
            counts: None,
            filtered: false,
        }
    }
}

/// Resets or forgets a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChangeJobBody {
    /// The job's lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The fencing token of its last start. A job that has started since is not touched.
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_u64))]
    pub fence: u64,
}

impl ChangeJobBody {
    /// A change of the job whose last start has this fence.
    #[must_use]
    pub fn new(name: impl Into<String>, fence: Fence) -> Self {
        Self { name: name.into(), fence: fence.0 }
    }

    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn check(self, action: JobAction) -> Result<JobChange, &'static str> {
        let fence = Some(Fence(self.fence)).filter(|fence| (Fence(1)..=FENCE_MAX).contains(fence)).ok_or("fence")?;
        Ok(JobChange { lock: lock(&self.name)?, fence, action })
    }
}

/// The job was reset, forgotten, paused or resumed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ChangeJobAnswer {
    /// The job's lock.
    pub name: String,
    /// After a resume: the start of the first period that the pause has excused. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_excused: Option<String>,
    /// The start of the last such period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_excused: Option<String>,
}

impl ChangeJobAnswer {
    /// The answer for the job `name`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), first_excused: None, last_excused: None }
    }
}
