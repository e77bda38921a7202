//! What all requests share.

use std::sync::Arc;

use prometheus_client::registry::Registry;

use crate::access::{PerSecond, REFUSALS_PER_SECOND, UNKNOWN_KEYS_PER_SECOND};
use crate::cluster_metrics::ClusterMetrics;
use crate::config::{ServerConfig, waits_max};
use crate::job_metrics::JobMetrics;
use crate::leader_headers::LeaderHeaders;
use crate::metrics::HttpMetrics;
use crate::node::Node;
use crate::pager::Pager;
use crate::waiting_room::WaitingRoom;

/// What handlers share.
pub(crate) struct Shared<N> {
    pub(crate) node: N,
    pub(crate) config: ServerConfig,
    pub(crate) registry: Registry,
    pub(crate) http_metrics: HttpMetrics,
    pub(crate) waiting_room: WaitingRoom,
    pub(crate) pager: Pager,
    pub(crate) leader_headers: LeaderHeaders,
    pub(crate) unknown_keys: PerSecond,
    /// Log lines of calls that a key was not enough for.
    pub(crate) refusals: Arc<PerSecond>,
    /// The names of this node, if it listens on loopback only.
    pub(crate) loopback_names: Option<Vec<String>>,
}

impl<N: Node> Shared<N> {
    pub(crate) fn new(node: N, config: ServerConfig, on_loopback: bool) -> Self {
        let mut registry = Registry::default();
        let http_metrics = HttpMetrics::register(&mut registry);
        let of_the_node = registry.sub_registry_with_prefix("lockstead");
        node.register_metrics(of_the_node);
        config.log_lines.register(of_the_node);
        of_the_node.register_collector(Box::new(ClusterMetrics { node: node.clone(), tls: config.tls.clone() }));
        of_the_node.register_collector(Box::new(JobMetrics::new(node.clone(), config.overdue_after)));
        let waiting_room = WaitingRoom::new(waits_max(config.connections_max));
        let loopback_names = on_loopback.then(|| config.names.clone());
        Self {
            node,
            config,
            registry,
            http_metrics,
            waiting_room,
            pager: Pager::new(),
            leader_headers: LeaderHeaders::default(),
            unknown_keys: PerSecond::new(UNKNOWN_KEYS_PER_SECOND),
            refusals: Arc::new(PerSecond::new(REFUSALS_PER_SECOND)),
            loopback_names,
        }
    }
}
