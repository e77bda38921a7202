//! The limit on open connections.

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

/// The time between two searches for an idle connection, while all slots are taken.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);

/// The open connections.
pub(crate) struct Connections {
    epoch: Instant,
    shutdown: CancellationToken,
    slots: Arc<Semaphore>,
    /// The connections by their numbers.
    open: Mutex<BTreeMap<u64, Connection>>,
    gauge: Gauge,
}

struct Connection {
    client: IpAddr,
    activity: Arc<Activity>,
    close: CancellationToken,
}

/// The handle that a connection's task holds. Dropping it frees the connection's slot.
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

    /// Waits for a slot for one more connection. If all are taken, it closes the connections that were idle for
    /// longest.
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

    /// Closes the 1% of idle connections that were idle for longest, because a search for each one would cost too much.
    /// A connection counts as idle until it has a complete request.
    ///
    /// An address that has more than a quarter of the idle connections loses its own first, so that one client can't
    /// push out all others. Connections that have carried a renewal stay, unless they are more than half of all: in a
    /// flood a holder might get no new one in time.
    pub(crate) fn close_longest_idle(&self) {
        let open = self.open();
        let has_renewed = |connection: &&Connection| connection.activity.has_renewed();
        let spares_holders = open.values().filter(has_renewed).count() <= open.len() / 2;
        let open = open.values().filter(|connection| !connection.close.is_cancelled());
        let open = open.filter(|connection| !(spares_holders && has_renewed(connection)));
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

impl ConnectionHandle {
    /// How many connections are open, this one included.
    pub(super) fn open_connections(&self) -> usize {
        self.connections.open().len()
    }

    /// Tells the two reasons for `close` apart: a shutdown, or the need for this slot.
    pub(super) fn is_shutting_down(&self) -> bool {
        self.connections.shutdown.is_cancelled()
    }
}

impl Drop for ConnectionHandle {
    fn drop(&mut self) {
        self.connections.open().remove(&self.number);
        self.connections.gauge.dec();
    }
}
