//! Scheduled jobs: one record for each, so that a period has at most one success.
//!
//! A period is the wall time at which it begins. The node that is called works it out; here it is only a number.
//!
//! Invariants:
//! 1. A record is written whole, and the last write wins. So a replay over a later residue ends with the same records.
//! 2. A record reserves the most bytes that it can come to take, so the end of a run is never refused.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::name::{CronExpression, HOST_BYTES_MAX, HostLabel, KeyName, LockKey, ZoneName, listed};
use crate::record::Hold;
use crate::units::{Fence, WallTime};

/// The most job records of a cluster, unless it is configured otherwise.
pub const JOBS_MAX_DEFAULT: u64 = 10_000;
/// The most bytes that all job records reserve. They travel in one frame, with the keys.
pub const JOBS_BYTES_MAX: u64 = 8 << 20;
/// A time that is further ahead of the cluster's is a mistake, in milliseconds.
pub const AHEAD_MS_MAX: u64 = 60_000;
/// What a record takes beyond its name and schedule, with three runs and every number at its longest.
const RECORD_BYTES_FIXED: usize = 40 + 3 * (40 + HOST_BYTES_MAX);
/// The most bytes of one record.
pub(crate) const RECORD_BYTES_MAX: u64 = 2_048;

/// When a job's periods begin.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Schedule {
    /// The cron expression.
    pub expression: CronExpression,
    /// The time zone in which it is read.
    pub zone: ZoneName,
}

/// The part of an acquire that asks for a run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Due {
    /// The job's schedule.
    pub schedule: Schedule,
    /// The caller's time.
    pub at: WallTime,
    /// The period that this time falls into.
    pub period: WallTime,
    /// Other zones in which it falls into the same period, as far as they were checked.
    pub agreeing_zones: Vec<ZoneName>,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunResult {
    /// Its period is done.
    Done,
    /// Its period may be tried again.
    Failed,
}

/// One run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The fence of its hold.
    pub fence: Fence,
    /// Its period.
    pub period: WallTime,
    /// When it was granted.
    pub started_at: WallTime,
    /// How long it took, in milliseconds; `None` without a result.
    pub duration_ms: Option<u64>,
    /// The start of its `host` label.
    pub host: Option<HostLabel>,
}

/// What the cluster knows of a job: never a token, an owner or a request id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The lock that its runs hold.
    pub lock: LockKey,
    /// The schedule of its last start.
    pub schedule: Schedule,
    /// No run was due before this: the caller's time at the first start, or a later period that a reset cleared.
    pub due_since: WallTime,
    /// The last successful period. It and those before it are not run again.
    pub done_period: Option<WallTime>,
    /// The last run that began.
    pub last_start: Run,
    /// The last run that succeeded.
    pub last_success: Option<Run>,
    /// The last run that failed, expired or was broken.
    pub last_failure: Option<Run>,
}

impl Job {
    /// The record after `hold` was granted for a run.
    pub(crate) fn started(before: Option<&Self>, due: &Due, hold: &Hold) -> Self {
        let labels = hold.metadata.labels();
        let host = labels.iter().find(|(key, _)| *key == "host").map(|(_, host)| host);
        let last_start = Run {
            fence: hold.fence,
            period: due.period,
            started_at: hold.acquired_at,
            duration_ms: None,
            host: host.and_then(|host| HostLabel::parse(&host[..host.floor_char_boundary(HOST_BYTES_MAX)]).ok()),
        };
        let (lock, schedule) = (hold.lock.clone(), due.schedule.clone());
        match before {
            Some(before) => Self { schedule, last_start, ..before.clone() },
            None => Self {
                lock,
                schedule,
                due_since: due.at,
                done_period: None,
                last_start,
                last_success: None,
                last_failure: None,
            },
        }
    }

    /// The record after its last start has ended.
    pub(crate) fn ended(&self, result: RunResult, now: WallTime) -> Self {
        let run =
            Run { duration_ms: Some(now.0.saturating_sub(self.last_start.started_at.0)), ..self.last_start.clone() };
        let ended = Self { last_start: run.clone(), ..self.clone() };
        match result {
            RunResult::Done => Self { done_period: Some(run.period), last_success: Some(run), ..ended },
            RunResult::Failed => Self { last_failure: Some(run), ..ended },
        }
    }

    /// The record without its last successful period.
    pub(crate) fn reset(&self, now: WallTime) -> Self {
        let due_since = self.done_period.map_or(self.due_since, |period| period.max(self.due_since).min(now));
        Self { due_since, done_period: None, ..self.clone() }
    }

    /// Why this run may not begin.
    pub(crate) fn refusal(&self, due: &Due, now: WallTime) -> Option<JobRefusal> {
        let zone = &self.schedule.zone;
        match self.done_period {
            Some(done) if done.0 > now.0.saturating_add(AHEAD_MS_MAX) => Some(JobRefusal::Ahead(done)),
            _ if *zone != due.schedule.zone && !due.agreeing_zones.contains(zone) => {
                Some(JobRefusal::OtherZone(zone.clone()))
            }
            Some(done) if due.period <= done => Some(JobRefusal::AlreadyDone(Box::new(self.clone()))),
            _ => None,
        }
    }

    /// Whether `hold` is its last start, and has not ended.
    #[must_use]
    pub fn is_run_by(&self, hold: &Hold) -> bool {
        hold.fence == self.last_start.fence && hold.cooldown.is_none()
    }

    /// The most bytes that it can come to take without another start.
    #[must_use]
    pub fn reserved_bytes(&self) -> u64 {
        let Schedule { expression, zone } = &self.schedule;
        let lock: &str = self.lock.borrow();
        (lock.len() + expression.as_str().len() + zone.as_str().len() + RECORD_BYTES_FIXED) as u64
    }
}

/// An operator's change of a job record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobChange {
    /// The job's lock.
    pub lock: LockKey,
    /// The fence of its last start. A job that has started since is not touched.
    pub fence: Fence,
    /// What becomes of the record.
    pub action: JobAction,
}

/// What becomes of a job record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobAction {
    /// Its last successful period is cleared.
    Reset,
    /// It is deleted.
    Forget,
}

/// Why a run did not begin, or a record was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobRefusal {
    /// This period or a later one has succeeded.
    AlreadyDone(Box<Job>),
    /// This last successful period lies in the future.
    Ahead(WallTime),
    /// The record has this zone, and the request does not say that the two agree.
    OtherZone(ZoneName),
    /// There is no such record.
    Unknown,
    /// The last start has this other fence.
    OtherStart(Fence),
    /// The last start has not ended.
    Running,
}

/// The bytes that a record reserves for the name of its API key.
pub(crate) fn key_bytes(key: &KeyName) -> u64 {
    key.as_str().len() as u64 + 1
}

/// All job records of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Jobs {
    /// Shared, so that a snapshot copies them quickly.
    by_lock: BTreeMap<LockKey, Arc<Job>>,
    /// The API key that made a record, if that key has a limit.
    keys: BTreeMap<LockKey, KeyName>,
    /// Derived: how many records each of these keys has made.
    of_keys: BTreeMap<KeyName, u64>,
    /// Derived.
    reserved_bytes: u64,
}

impl Jobs {
    /// The record of a lock.
    #[must_use]
    pub fn get(&self, lock: &LockKey) -> Option<&Job> {
        self.by_lock.get(lock).map(Arc::as_ref)
    }

    /// The records whose names begin with `prefix` and come after `after`, in the order of the names.
    pub fn list(&self, prefix: &str, after: &str) -> impl Iterator<Item = &Arc<Job>> + use<'_> {
        listed(&self.by_lock, prefix, after).map(|(_, job)| job)
    }

    /// How many records there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.by_lock.len() as u64
    }

    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.reserved_bytes
    }

    /// The API key against whose limit a record counts.
    pub(crate) fn key_of(&self, lock: &LockKey) -> Option<&KeyName> {
        self.keys.get(lock)
    }

    /// How many records count against the limit of an API key.
    pub(crate) fn made_with(&self, key: &KeyName) -> u64 {
        self.of_keys.get(key).copied().unwrap_or(0)
    }

    /// Writes a record. It keeps its API key.
    pub(crate) fn put(&mut self, job: Job) {
        self.reserved_bytes += job.reserved_bytes();
        let before = self.by_lock.insert(job.lock.clone(), Arc::new(job));
        self.reserved_bytes -= before.map_or(0, |job| job.reserved_bytes());
    }

    pub(crate) fn set_key(&mut self, lock: &LockKey, key: Option<KeyName>) {
        if let Some(before) = self.keys.remove(lock) {
            self.reserved_bytes -= key_bytes(&before);
            match self.made_with(&before) {
                0 | 1 => self.of_keys.remove(&before),
                count => self.of_keys.insert(before, count - 1),
            };
        }
        if let Some(key) = key {
            self.reserved_bytes += key_bytes(&key);
            *self.of_keys.entry(key.clone()).or_default() += 1;
            self.keys.insert(lock.clone(), key);
        }
    }

    pub(crate) fn forget(&mut self, lock: &LockKey) {
        self.set_key(lock, None);
        self.reserved_bytes -= self.by_lock.remove(lock).map_or(0, |job| job.reserved_bytes());
    }

    /// Writes the records behind the rest of a snapshot or a backup, and then their API keys in the same order. Without
    /// keys such a file has the layout of level 2, and without records that of level 1.
    pub fn encode_onto(&self, bytes: &mut Vec<u8>) {
        if !self.by_lock.is_empty() {
            encoding::encode_onto(bytes, &self.by_lock.values().map(Arc::as_ref).collect::<Vec<_>>());
        }
        let keys: Vec<_> = self.by_lock.keys().map(|lock| self.keys.get(lock)).collect();
        if keys.iter().any(Option::is_some) {
            encoding::encode_onto(bytes, &keys);
        }
    }

    /// Reads a value, and the records that [`Jobs::encode_onto`] wrote behind it.
    ///
    /// # Errors
    /// Why the bytes are not these two.
    pub fn decode_behind<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Self), String> {
        let (value, used) = encoding::decode_first(bytes)?;
        if used == bytes.len() {
            return Ok((value, Self::default()));
        }
        let (records, records_used) = encoding::decode_first::<Vec<Job>>(&bytes[used..])?;
        let keys: Vec<Option<KeyName>> = match &bytes[used + records_used..] {
            [] => vec![None; records.len()],
            rest => encoding::decode(rest)?,
        };
        if keys.len() != records.len() {
            return Err(format!("{} job records have {} keys", records.len(), keys.len()));
        }
        let mut jobs = Self::default();
        for (job, key) in records.into_iter().zip(keys) {
            jobs.set_key(&job.lock, key);
            jobs.put(job);
        }
        Ok((value, jobs))
    }
}

impl FromIterator<Job> for Jobs {
    fn from_iter<I: IntoIterator<Item = Job>>(all: I) -> Self {
        let mut jobs = Self::default();
        for job in all {
            jobs.put(job);
        }
        jobs
    }
}
