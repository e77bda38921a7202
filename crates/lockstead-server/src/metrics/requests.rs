//! The counters and latencies of HTTP requests and Redis commands.

use std::time::Duration;

use axum::http::StatusCode;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

/// Upper bounds in seconds: from a commit on a fast disk to the longest wait. Up to 10 s each is at most twice the one
/// before, because the web page shows quantiles of the requests that don't wait.
const SECONDS_BUCKETS: [f64; 21] = [
    0.000_5, 0.001, 0.002, 0.003, 0.005, 0.01, 0.015, 0.025, 0.05, 0.1, 0.15, 0.25, 0.5, 1.0, 2.0, 3.0, 5.0, 10.0,
    30.0, 120.0, 305.0,
];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: &'static str,
    code: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    route: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CommandLabels {
    command: String,
    result: &'static str,
}

/// The metrics of clients' requests.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    http_requests: Family<RequestLabels, Counter>,
    request_seconds: Family<RouteLabels, Histogram, fn() -> Histogram>,
    redis_commands: Family<CommandLabels, Counter>,
}

impl RequestMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            http_requests: Family::default(),
            request_seconds: Family::new_with_constructor(|| Histogram::new(SECONDS_BUCKETS)),
            redis_commands: Family::default(),
        };
        registry.register(
            "lockstead_http_requests",
            "Responses, by route and status code",
            metrics.http_requests.clone(),
        );
        registry.register_with_unit(
            "lockstead_http_request",
            "Time from the request's headers to its response, waiting included, by route",
            Unit::Seconds,
            metrics.request_seconds.clone(),
        );
        // Create this series at 0, because an alert on its increase would miss the first failure otherwise.
        drop(metrics.redis_commands.get_or_create(&CommandLabels { command: "set".to_owned(), result: "unavailable" }));
        let text = "Replies to Redis clients, by command and result";
        registry.register("lockstead_redis_commands", text, metrics.redis_commands.clone());
        metrics
    }

    pub(crate) fn count_http(&self, route: &'static str, status: StatusCode, took: Duration) {
        self.count_alike((route, status), 1, took);
    }

    /// Counts this many responses with the same route, status and time.
    pub(crate) fn count_alike(&self, (route, status): (&'static str, StatusCode), count: usize, took: Duration) {
        self.http_requests.get_or_create(&RequestLabels { route, code: status.as_u16() }).inc_by(count as u64);
        let (histogram, seconds) = (self.request_seconds.get_or_create(&RouteLabels { route }), took.as_secs_f64());
        (0..count).for_each(|_| histogram.observe(seconds));
    }

    /// Counts a reply. `command` must come from a fixed set, or clients could create any number of series.
    pub(crate) fn count_redis(&self, command: &str, result: &'static str) {
        self.redis_commands.get_or_create(&CommandLabels { command: command.to_owned(), result }).inc();
    }
}
