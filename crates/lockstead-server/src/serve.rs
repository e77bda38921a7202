//! The entry point of the crate: it wires the parts together, and accepts connections until the shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join3, join4};
use lockstead_core::Caller;
use lockstead_raft::Replica;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::http::{HttpService, serve_connection};
use crate::metrics::Metrics;
use crate::net::{ConnectionHandle, Connections, Workers};
use crate::node::Node;
use crate::redis::Redis;

/// The pause after a failed accept. Without it, the loop would spin while there are no file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// The least time between two warnings about failed accepts. Clients can cause those by using up the file descriptors.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// Serves the HTTP interface of `node` on `listener` until `shutdown` is cancelled, and Redis clients on `redis_listener`
/// if there is one. Both share one limit of connections.
///
/// Then it stops accepting, and closes idle connections. Requests in flight may continue for
/// [`ServerConfig::drain_grace`], and get `outcome_unknown` after that. It returns when every connection has ended, at
/// most about a second later.
///
/// The listeners may be bound to any address. This function does not check whether that is safe.
///
/// # Errors
/// A listener can't be used at all, or threads can't be started. A failed accept is no error: it is logged and tried again.
pub async fn serve<N: Node>(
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
    let measuring = metrics.disk.measure(config.data_dir.clone());
    let issuers = config.issuers.clone();
    let service =
        HttpService::new(node, config, Arc::clone(&gate), Arc::clone(&metrics), address.ip(), shutdown.clone());
    let workers = Workers::start()?;
    info!("listening for clients on {address}");
    let http = accept_all(listener, &connections, &gate, |stream, handle| {
        workers.spawn(stream, handle, |stream, handle| serve_connection(stream, service.clone(), handle));
    });
    let redis = async {
        let Some((listener, redis)) = redis else { return };
        let serve = |stream, handle| {
            let redis = Arc::clone(&redis);
            workers.spawn(stream, handle, |stream, handle| async move { redis.run(stream, handle).await });
        };
        join(accept_all(listener, &connections, &gate, serve), redis.shed_clients_without_leader()).await;
    };
    let load = gate.watch_load(&workers, &metrics);
    let upkeep = join4(measuring, load, service.track_state_age(), issuers.keep_loading());
    shutdown.run_until_cancelled(join3(http, redis, upkeep)).await;
    workers.finish().await;
    Ok(())
}

/// Runs [`serve`] for a real node in a task. It is not generic, so the server is compiled here and not in
/// each caller.
#[inline(never)]
pub fn serve_in_task(
    listener: TcpListener,
    redis_listener: Option<TcpListener>,
    replica: Arc<Replica>,
    config: ServerConfig,
    shutdown: CancellationToken,
) -> JoinHandle<io::Result<()>> {
    tokio::spawn(serve(listener, redis_listener, replica, config, shutdown))
}

async fn accept_all(
    listener: TcpListener,
    connections: &Arc<Connections>,
    gate: &Gate<impl Node>,
    serve: impl Fn(TcpStream, ConnectionHandle),
) {
    let mut warned_at: Option<Instant> = None;
    loop {
        match listener.accept().await {
            Ok((stream, client)) => {
                // Take the slot after the accept, so that an idle connection is closed only for a client that has
                // really arrived.
                let slot = connections.slot().await;
                // This fails only if the connection is gone already.
                let _gone = stream.set_nodelay(true);
                gate.count(Some(client.ip()), &Caller::Trusted, 1);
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

/// Whether only this one connection failed before it was accepted, so that the listener still works.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}
