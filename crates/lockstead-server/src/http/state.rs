//! What all requests share.

use lockstead_core::{Caller, LockKey};
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::config::{ServerConfig, waits_max};
use crate::gate::Gate;
use crate::http::leader_headers::LeaderHeaders;
use crate::http::pager::Pager;
use crate::http::streams::limits::Streams;
use crate::metrics::cluster::ClusterMetrics;
use crate::metrics::jobs::JobMetrics;
use crate::metrics::requests::HttpMetrics;
use crate::net::connections::Connections;
use crate::node::Node;

/// The budget of lists and histories: about a tenth of a core.
const LISTED_BYTES_PER_SECOND: u32 = 8_000_000;
/// How many operations of batches a node works on at once. This bounds their memory, and how long a single renewal
/// waits behind them.
const BATCHED_AT_ONCE: usize = 4_096;

/// What handlers share.
pub(crate) struct Shared<N> {
    pub(crate) node: N,
    pub(crate) config: ServerConfig,
    pub(crate) registry: Registry,
    pub(crate) http_metrics: HttpMetrics,
    pub(crate) gate: Gate<N>,
    /// A permit for each operation of a batch that is being worked on.
    pub(crate) batch_room: Semaphore,
    pub(crate) pager: Pager,
    pub(crate) streams: Streams,
    /// Cancelled once the server stops.
    pub(crate) shutdown: CancellationToken,
    pub(crate) leader_headers: LeaderHeaders,
    /// The names of this node, if it listens on loopback only.
    pub(crate) loopback_names: Option<Vec<String>>,
}

impl<N: Node> Shared<N> {
    pub(crate) fn new(node: N, config: ServerConfig, on_loopback: bool, shutdown: CancellationToken) -> Self {
        let mut registry = Registry::default();
        let http_metrics = HttpMetrics::register(&mut registry);
        let of_the_node = registry.sub_registry_with_prefix("lockstead");
        node.register_metrics(of_the_node);
        config.log_lines.register(of_the_node);
        of_the_node.register_collector(Box::new(ClusterMetrics { node: node.clone(), tls: config.tls.clone() }));
        of_the_node.register_collector(Box::new(JobMetrics::new(node.clone(), config.overdue_after)));
        let streams = Streams::new(waits_max(config.connections_max), of_the_node);
        let connections = Connections::new(config.connections_max, http_metrics.connections.clone(), shutdown.clone());
        let loopback_names = on_loopback.then(|| config.names.clone());
        Self {
            gate: Gate::new(node.clone(), &config, connections),
            node,
            config,
            registry,
            http_metrics,
            batch_room: Semaphore::new(BATCHED_AT_ONCE),
            pager: Pager::new(LISTED_BYTES_PER_SECOND),
            streams,
            shutdown,
            leader_headers: LeaderHeaders::default(),
            loopback_names,
        }
    }

    /// Tells of each lock whether somebody may read it. It takes the table's lock for each question.
    pub(crate) fn readable_by<'a>(&'a self, by: &'a Caller) -> impl Fn(&LockKey) -> bool + 'a {
        let now = self.node.cluster_time();
        move |lock| self.node.with_keys(|keys| keys.readable_by(by, now)(lock))
    }
}
