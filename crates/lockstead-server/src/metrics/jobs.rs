//! The gauges of scheduled jobs, from this node's own table at each scrape.

use std::fmt;
use std::sync::Arc;

use lockstead_core::WallTime;
use lockstead_core::jobs::{Job, Jobs};
use lockstead_raft::label_value;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

use crate::config::ServerConfig;
use crate::jobs::overdue::Overdue;
use crate::node::Locks;

/// The most jobs that have series of their own. Those that are overdue or have failed come first.
const NAMED_MAX: usize = 1_000;

pub(super) struct JobMetrics<N> {
    node: N,
    overdue: Arc<Overdue>,
    named_prefixes: Vec<String>,
}

impl<N> JobMetrics<N> {
    pub(super) fn new(node: N, overdue: Arc<Overdue>, config: &ServerConfig) -> Self {
        Self { node, overdue, named_prefixes: config.job_metrics.clone() }
    }

    /// Each job, with whether it is overdue.
    fn judge<'a>(&self, jobs: &'a Jobs, now: WallTime) -> Vec<(&'a Job, bool)> {
        let is_overdue = |job: &Job| self.overdue.at(job, None, jobs.count()).is_some_and(|at| now > at);
        jobs.list("", "").map(|job| (&**job, is_overdue(job))).collect()
    }

    fn is_named(&self, job: &Job) -> bool {
        self.named_prefixes.iter().any(|prefix| job.lock.name().starts_with(prefix))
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
        let mut judged = self.judge(&jobs, self.node.cluster_time());
        let overdue = judged.iter().filter(|(_, is_overdue)| *is_overdue).count() as u64;
        let failed = judged.iter().filter(|(job, _)| job.has_failed()).count() as u64;
        for (name, help, value) in [
            ("jobs", "Records of scheduled jobs, as this node knows.", jobs.count()),
            ("jobs_overdue", "Scheduled jobs that have missed a period.", overdue),
            ("jobs_failed", "Scheduled jobs whose last result is a failure.", failed),
        ] {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        judged.retain(|(job, _)| self.is_named(job));
        judged.sort_by_key(|(job, is_overdue)| (!is_overdue, !job.has_failed()));
        judged.truncate(NAMED_MAX);
        let help = "Whether this scheduled job has missed a period.";
        let mut family = encoder.encode_descriptor("job_overdue", help, None, MetricType::Gauge)?;
        for (job, is_overdue) in &judged {
            family.encode_family(&[("name", label_value(job.lock.name()))])?.encode_gauge(&u64::from(*is_overdue))?;
        }
        let help = "Whether the last result of this scheduled job is a failure.";
        let mut family = encoder.encode_descriptor("job_failed", help, None, MetricType::Gauge)?;
        for (job, _) in &judged {
            family
                .encode_family(&[("name", label_value(job.lock.name()))])?
                .encode_gauge(&u64::from(job.has_failed()))?;
        }
        let (name, help) = ("job_last_success_timestamp_seconds", "When the last successful run of this job ended.");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (job, success) in judged.iter().filter_map(|(job, _)| Some((job, job.last_success.as_ref()?))) {
            let ended_ms = success.started_at.0.saturating_add(success.duration_ms.unwrap_or(0));
            family.encode_family(&[("name", label_value(job.lock.name()))])?.encode_gauge(&(ended_ms / 1_000))?;
        }
        Ok(())
    }
}
