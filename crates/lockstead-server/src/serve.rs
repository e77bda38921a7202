//! Accepts connections until told to stop.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use lockstead_raft::Replica;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::http::{HttpService, serve_connection};
use crate::metrics::Metrics;
use crate::net::{ConnectionHandle, Connections};
use crate::node::Node;
use crate::redis::Redis;

/// How long to wait after a failed accept: without it a lack of file descriptors would spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// How long a lack of file descriptors, which clients can bring about, is not said again.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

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
    serve_with_redis(listener, None, node, config, shutdown).await
}

/// As [`serve`], and serves Redis clients on a second listener, if there is one. Both share one budget of connections.
///
/// # Errors
/// As of [`serve`], or the threads for scripts can't be started.
pub async fn serve_with_redis<N: Node>(
    listener: TcpListener,
    redis_listener: Option<TcpListener>,
    node: N,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let address = listener.local_addr()?;
    let metrics = Arc::new(Metrics::new(&node, &config));
    let gate = Arc::new(Gate::new(node.clone(), &config));
    let connections = Arc::new(Connections::new(config.connections_max, metrics.connections.clone(), shutdown.clone()));
    let redis = match redis_listener {
        Some(listener) => {
            info!("listening for Redis clients on {}", listener.local_addr()?);
            let redis = Redis::start(node.clone(), config.clone(), Arc::clone(&gate), Arc::clone(&metrics))?;
            Some((listener, Arc::new(redis)))
        }
        None => None,
    };
    let service = HttpService::new(node, config, gate, metrics, address.ip(), shutdown.clone());
    let tracker = TaskTracker::new();
    info!("listening for clients on {address}");
    let http = accept_all(listener, &connections, |stream, handle| {
        tracker.spawn(serve_connection(stream, service.clone(), handle));
    });
    let redis = async {
        let Some((listener, redis)) = redis else { return };
        let serve = |stream, handle| {
            let redis = Arc::clone(&redis);
            tracker.spawn(async move { redis.run(stream, handle).await });
        };
        accept_all(listener, &connections, serve).await;
    };
    shutdown.run_until_cancelled(join(http, redis)).await;
    tracker.close();
    tracker.wait().await;
    Ok(())
}

/// Runs [`serve`] for a real node in a task.
pub fn spawn(
    listener: TcpListener,
    replica: Arc<Replica>,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> JoinHandle<io::Result<()>> {
    spawn_with_redis(listener, None, replica, config, shutdown)
}

/// Runs [`serve_with_redis`] for a real node in a task. It is not generic, so the server is compiled here and not in each
/// caller.
#[inline(never)]
pub fn spawn_with_redis(
    listener: TcpListener,
    redis_listener: Option<TcpListener>,
    replica: Arc<Replica>,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> JoinHandle<io::Result<()>> {
    tokio::spawn(serve_with_redis(listener, redis_listener, replica, config, shutdown))
}

async fn accept_all(
    listener: TcpListener,
    connections: &Arc<Connections>,
    serve: impl Fn(TcpStream, ConnectionHandle),
) {
    let mut warned_at: Option<Instant> = None;
    loop {
        match listener.accept().await {
            Ok((stream, client)) => {
                // Only now: room is made for a connection that is there, not for one that may come.
                let slot = connections.slot().await;
                // Only costs latency if it fails, and it fails only if the connection is gone already.
                let _gone = stream.set_nodelay(true);
                serve(stream, connections.add(client.ip(), slot));
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARN_INTERVAL) {
                    warned_at = Some(Instant::now());
                    warn!(%error, "can't accept connections; trying again until it works");
                }
                connections.close_longest_idle();
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// The connection failed before it was accepted; the listener is well.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}
