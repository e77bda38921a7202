//! The gauges of scheduled jobs, from this node's own table at each scrape.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use lockstead_core::WallTime;
use lockstead_core::jobs::{Job, Schedule};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use tokio::time::Instant;

use crate::jobs::timetable::Timetable;
use crate::node::Locks;

/// The time that one scrape may spend on searching schedules. Jobs that it doesn't reach are counted by a later scrape.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(100);

/// The inputs that decide when a job becomes overdue: its schedule, and its `done_period` or else its `due_since`.
type Basis = (Schedule, Result<WallTime, WallTime>);

pub(super) struct JobMetrics<N> {
    node: N,
    overdue_after: Option<Duration>,
    /// The results of the last scrape, as a cache. Most jobs don't change between two scrapes.
    overdue_at: Mutex<HashMap<Basis, Option<WallTime>>>,
}

impl<N> JobMetrics<N> {
    pub(super) fn new(node: N, overdue_after: Option<Duration>) -> Self {
        Self { node, overdue_after, overdue_at: Mutex::default() }
    }

    fn count_overdue<'a>(&self, jobs: impl Iterator<Item = &'a Job>, now: WallTime) -> u64 {
        let mut known = self.overdue_at.lock().unwrap_or_else(PoisonError::into_inner);
        let (before, begun, mut overdue) = (std::mem::take(&mut *known), Instant::now(), 0);
        for job in jobs {
            let basis = (job.schedule.clone(), job.done_period.ok_or(job.due_since));
            let at = match known.get(&basis).or_else(|| before.get(&basis)) {
                Some(at) => *at,
                None if begun.elapsed() > SEARCH_TIME_MAX => continue,
                None => {
                    Timetable::of(&job.schedule).and_then(|timetable| timetable.overdue_at(job, self.overdue_after))
                }
            };
            known.insert(basis, at);
            overdue += u64::from(at.is_some_and(|at| now > at));
        }
        overdue
    }
}

impl<N> fmt::Debug for JobMetrics<N> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JobMetrics")
    }
}

impl<N: Locks> Collector for JobMetrics<N> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // A node that is catching up shows no values, because its table is incomplete.
        let Ok(jobs) = self.node.read_now(|table| table.jobs().clone()) else { return Ok(()) };
        let overdue = self.count_overdue(jobs.list("", "").map(AsRef::as_ref), self.node.cluster_time());
        for (name, help, value) in [
            ("jobs", "Records of scheduled jobs, as this node knows.", jobs.count()),
            ("jobs_overdue", "Scheduled jobs that have missed a period.", overdue),
        ] {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        Ok(())
    }
}
