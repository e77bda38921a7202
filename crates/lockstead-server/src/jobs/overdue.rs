//! The times at which jobs become overdue, with a cache. To count the overdue jobs, a node needs that time for all of
//! them, and each takes a search of a schedule.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_core::WallTime;
use lockstead_core::jobs::{Job, Span};

use super::timetable::Timetable;

/// All that decides when a job becomes overdue: its spans, its `done_period` or else its `due_since`, and the time that
/// a period is given.
type Basis = (Vec<Span>, Result<WallTime, WallTime>, Option<Duration>);

/// A generation of the cache has room for this many results beside one for each job.
const SPARE_RESULTS: u64 = 256;

/// Finds out when jobs become overdue.
#[derive(Debug)]
pub(crate) struct Overdue {
    /// The node's `--overdue-after`.
    default_after: Option<Duration>,
    cache: Mutex<Cache>,
}

/// Two generations of results. When the newer one is full, the older one is dropped, with all that was not used again.
#[derive(Debug, Default)]
struct Cache {
    newer: HashMap<Basis, WallTime>,
    older: HashMap<Basis, WallTime>,
}

impl Overdue {
    pub(crate) fn new(default_after: Option<Duration>) -> Self {
        Self { default_after, cache: Mutex::default() }
    }

    /// The time from which the job is overdue, unless it succeeds. `after` wins over the job's and the node's settings.
    /// `job_count` is the number of all jobs, and bounds the cache.
    pub(crate) fn at(&self, job: &Job, after: Option<Duration>, job_count: u64) -> Option<WallTime> {
        if job.notes.pause.is_some() {
            return None;
        }
        let after = after.or(job.notes.overdue_after_ms.map(Duration::from_millis)).or(self.default_after);
        let basis = (job.spans(), job.done_period.ok_or(job.due_since), after);
        let older = {
            let mut cache = self.cache();
            if let Some(at) = cache.newer.get(&basis) {
                return Some(*at);
            }
            cache.older.remove(&basis)
        };
        // The cache is not locked during the search, so that a scrape doesn't hold up a request.
        let in_span = |span: &Span| Timetable::of(&span.schedule).ok()?.overdue_at(job, span, after);
        // Only a schedule that this version can't use has no such time. Its job can't run again, so it is overdue already.
        let already = job.done_period.unwrap_or(job.due_since);
        let at = older.or_else(|| basis.0.iter().filter_map(in_span).min()).unwrap_or(already);
        let mut cache = self.cache();
        if cache.newer.len() as u64 >= job_count + SPARE_RESULTS {
            cache.older = std::mem::take(&mut cache.newer);
        }
        cache.newer.insert(basis, at);
        Some(at)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
