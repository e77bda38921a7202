//! The open connections, bounded.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::activity::Activity;
use crate::config::within_descriptor_limit;

/// While every connection has a request in flight: how often to look for one that is free.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);

/// The open connections.
pub(crate) struct Connections {
    epoch: Instant,
    shutdown: CancellationToken,
    slots: Arc<Semaphore>,
    /// By their numbers.
    open: Mutex<BTreeMap<u64, Connection>>,
    gauge: Gauge,
}

struct Connection {
    client: IpAddr,
    activity: Arc<Activity>,
    close: CancellationToken,
}

/// A connection among the open ones; dropping it makes room for another.
pub(crate) struct ConnectionHandle {
    connections: Arc<Connections>,
    number: u64,
    pub(crate) activity: Arc<Activity>,
    pub(crate) close: CancellationToken,
    _slot: OwnedSemaphorePermit,
}

impl Connections {
    pub(crate) fn new(connections_max: usize, gauge: Gauge, shutdown: CancellationToken) -> Self {
        let slots = Arc::new(Semaphore::new(within_descriptor_limit(connections_max).min(Semaphore::MAX_PERMITS)));
        Self { epoch: Instant::now(), shutdown, slots, open: Mutex::default(), gauge }
    }

    /// Room for one more connection. At the bound the connection that was free for longest is closed for it.
    pub(crate) async fn slot(&self) -> OwnedSemaphorePermit {
        loop {
            if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
                return slot;
            }
            self.close_longest_idle();
            if let Ok(Ok(slot)) = timeout(SEARCH_INTERVAL, Arc::clone(&self.slots).acquire_owned()).await {
                return slot;
            }
        }
    }

    /// Closes the connections that have been without a whole request for longest, one of a hundred: to look for each alone
    /// would cost more than it brings. An address with more than a quarter of all such connections gives way first, so that
    /// one client does not push out all others.
    pub(crate) fn close_longest_idle(&self) {
        let open = self.open();
        let open = open.values().filter(|connection| !connection.close.is_cancelled());
        let mut idle: Vec<_> =
            open.filter_map(|connection| Some((connection.activity.idle_since_ms()?, connection))).collect();
        let mut idle_by_client = HashMap::<IpAddr, usize>::new();
        for (_, connection) in &idle {
            *idle_by_client.entry(connection.client).or_default() += 1;
        }
        let many = idle.len() / 4;
        let has_many = |connection: &Connection| idle_by_client[&connection.client] > many;
        let closed = idle.len().div_ceil(100);
        idle.sort_unstable_by_key(|(since_ms, connection)| (!has_many(connection), *since_ms));
        for (_, connection) in &idle[..closed] {
            connection.close.cancel();
        }
    }

    pub(crate) fn add(self: &Arc<Self>, client: IpAddr, slot: OwnedSemaphorePermit) -> ConnectionHandle {
        let activity = Arc::new(Activity::new(self.epoch));
        let close = self.shutdown.child_token();
        let mut open = self.open();
        let number = open.last_key_value().map_or(0, |(last, _)| last + 1);
        open.insert(number, Connection { client, activity: Arc::clone(&activity), close: close.clone() });
        self.gauge.inc();
        ConnectionHandle { connections: Arc::clone(self), number, activity, close, _slot: slot }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, Connection>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ConnectionHandle {
    fn drop(&mut self) {
        self.connections.open().remove(&self.number);
        self.connections.gauge.dec();
    }
}
