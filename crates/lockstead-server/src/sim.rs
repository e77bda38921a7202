//! The HTTP server on simulated connections.
//!
//! This is a hook for `lockstead-sim`. It is no interface of the crate, and may change with any commit.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use lockstead_raft::Replica;
use lockstead_raft::sim::Socket;
use tokio_util::sync::CancellationToken;

use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::http::{HttpService, serve_requests};
use crate::metrics::Metrics;
use crate::net::{Client, Connections, SeesClose, Sender};

const ANY_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The HTTP server of a replica, with the default settings. It measures neither its disk nor its load.
pub struct SimulatedServer {
    service: HttpService<Arc<Replica>>,
    connections: Arc<Connections>,
}

impl SimulatedServer {
    /// Builds the router.
    pub fn new(replica: Arc<Replica>) -> Self {
        let config = ServerConfig::default();
        let shutdown = CancellationToken::new();
        let metrics = Arc::new(Metrics::new(&replica, &config));
        let gate = Arc::new(Gate::new(replica.clone(), &config));
        let connections = Connections::new(config.connections_max, metrics.connections.clone(), shutdown.clone());
        let service = HttpService::new(replica, config, gate, metrics, ANY_ADDRESS, shutdown);
        Self { service, connections: Arc::new(connections) }
    }

    /// Serves a connection in a task. The caller cancels `left` when the client's close arrives.
    pub fn accept(&self, socket: Box<dyn Socket>, left: CancellationToken) {
        let service = self.service.clone();
        let connections = Arc::clone(&self.connections);
        tokio::spawn(async move {
            let handle = connections.add(ANY_ADDRESS, connections.slot().await);
            serve_requests(socket, Client { socket: &left, sender: Sender::default() }, &service, &handle).await;
        });
    }
}

impl SeesClose for &CancellationToken {
    fn until_left(self) -> impl Future<Output = ()> + Send {
        self.cancelled()
    }

    fn has_left(self) -> bool {
        self.is_cancelled()
    }
}
