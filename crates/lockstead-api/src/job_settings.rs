//! Bodies and answers of the calls that declare, pause and resume a scheduled job.

use lockstead_core::jobs::JobSetting;
use lockstead_core::{LockKey, WallTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::OVERDUE_AFTER_MS_MAX;
use crate::fault::Fault;
use crate::locks::{lock, reason, rfc3339};

/// Makes a job known before it runs, or gives it a new schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeclareJobBody {
    /// The job's lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// As in an acquire.
    #[schemars(length(min = 1, max = 256))]
    pub schedule: String,
    /// As in an acquire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// As in an acquire.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub zone_rule: Option<String>,
    /// The job counts as overdue if it has not succeeded this many milliseconds after a scheduled time. If you omit the
    /// field, the job keeps its current setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = OVERDUE_AFTER_MS_MAX))]
    pub overdue_after_ms: Option<u64>,
}

impl DeclareJobBody {
    /// Checks the fields against their limits, and returns the lock. The node reads the schedule itself.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(&self) -> Result<LockKey, Fault> {
        if self.overdue_after_ms > Some(OVERDUE_AFTER_MS_MAX) {
            Err(Fault::Field("overdue_after_ms"))
        } else {
            lock(&self.name)
        }
    }
}

/// The job is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DeclareJobAnswer {
    /// The job's lock.
    pub name: String,
    /// The time zone of the job's schedule.
    pub zone: String,
    /// The job's next scheduled time, in RFC 3339 and UTC.
    pub next_period: String,
    /// Warnings about likely mistakes in the schedule or its time zone. Show them to the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl DeclareJobAnswer {
    /// The answer for the job `name`.
    #[must_use]
    pub fn new(name: &str, zone: &str, next_period: WallTime, warnings: Vec<String>) -> Self {
        Self { name: name.to_owned(), zone: zone.to_owned(), next_period: rfc3339(next_period), warnings }
    }
}

/// Pauses a job: no run begins until it is resumed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PauseJobBody {
    /// The job's lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// Why you pause the job, as free text of 1 to 256 bytes. Every host that tries to run the job sees the reason.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,
}

impl PauseJobBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<(LockKey, JobSetting), Fault> {
        Ok((lock(&self.name)?, JobSetting::Pause(reason(&self.reason)?)))
    }
}

/// Ends the pause of a job or a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ResumeJobBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
}

impl ResumeJobBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<(LockKey, JobSetting), Fault> {
        Ok((lock(&self.name)?, JobSetting::Resume))
    }
}
