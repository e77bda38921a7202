//! Accepts connections until told to stop.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use lockstead_raft::Replica;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::config::ServerConfig;
use crate::connection;
use crate::connections::Connections;
use crate::node::Node;
use crate::service::HttpService;
use crate::state::Shared;

/// How long to wait after a failed accept: without it a lack of file descriptors would spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// How long a lack of file descriptors, which clients can bring about, is not said again.
const SAY_AGAIN: Duration = Duration::from_mins(1);

/// Serves the HTTP interface of `node` on `listener` until `shutdown` is cancelled, then drains: nothing more is
/// accepted, idle connections are closed, requests in flight may go on for [`ServerConfig::drain_grace`] and are
/// answered `outcome_unknown` after it. Returns when every connection has ended, at most about a second after that.
///
/// The listener may be bound to any address; this function does not ask whether the callers are trusted.
///
/// # Errors
/// When the listener can't be used at all. A failure to accept is none: it is waited out and logged.
pub async fn serve<N: Node>(
    listener: TcpListener,
    node: N,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let address = listener.local_addr()?;
    let shared = Arc::new(Shared::new(node, config, address.ip().to_canonical().is_loopback(), shutdown.clone()));
    let gauge = shared.http_metrics.connections.clone();
    let connections = Arc::new(Connections::new(shared.config.connections_max, gauge, shutdown.clone()));
    let (service, tracker) = (HttpService::new(shared), TaskTracker::new());
    info!("listening for clients on {address}");
    shutdown.run_until_cancelled(accept_all(&listener, &connections, &service, &tracker, &shutdown)).await;
    drop(listener);
    tracker.close();
    tracker.wait().await;
    Ok(())
}

/// Runs [`serve`] for a real node in a task. It is not generic, so the server is compiled here and not in each caller.
#[inline(never)]
pub fn spawn(
    listener: TcpListener,
    replica: Arc<Replica>,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> JoinHandle<io::Result<()>> {
    tokio::spawn(serve(listener, replica, config, shutdown))
}

async fn accept_all<N: Node>(
    listener: &TcpListener,
    connections: &Arc<Connections>,
    service: &HttpService<N>,
    tracker: &TaskTracker,
    shutdown: &CancellationToken,
) {
    let mut said: Option<Instant> = None;
    loop {
        match listener.accept().await {
            Ok((stream, client)) => {
                // Only now: room is made for a connection that is there, not for one that may come.
                let slot = connections.slot().await;
                // Only costs latency if it fails, and it fails only if the connection is gone already.
                let _gone = stream.set_nodelay(true);
                let member = connections.add(client.ip(), slot);
                let (service, shutdown) = (service.clone(), shutdown.clone());
                tracker.spawn(async move {
                    connection::run(stream, service, Arc::clone(&member.activity), member.close.clone(), shutdown)
                        .await;
                });
            }
            Err(error) if is_of_the_connection(&error) => {}
            Err(error) => {
                if said.is_none_or(|said| said.elapsed() >= SAY_AGAIN) {
                    said = Some(Instant::now());
                    warn!(%error, "can't accept connections; trying again until it works");
                }
                connections.close_longest_free();
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// The connection failed before it was accepted; the listener is well.
fn is_of_the_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}
