//! Runs of scheduled jobs: as they were asked for, and as a job's record showed them.
//!
//! Times are RFC 3339 in UTC with milliseconds, as nodes write them, so they compare as strings.

use serde::{Deserialize, Serialize};

/// The run that an acquire asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Due {
    /// The cron expression, in UTC.
    pub schedule: String,
    /// The client's time.
    pub at: String,
    /// The period of that time. It is not sent: the node has to come to the same result.
    pub period: String,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunResult {
    /// Its period is done.
    Done,
    /// Its period may be tried again.
    Failed,
}

/// A successful run in a job's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Success {
    /// The fence of its hold.
    pub fence: u64,
    /// Its period.
    pub period: String,
}
