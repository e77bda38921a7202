//! The limits that all streams of a node share.

use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use crate::pager::Pager;

/// The budget of all streams together: about a quarter of a core.
const BYTES_PER_SECOND: u32 = 20_000_000;
/// The most large states that a node keeps at a time.
const LARGE_STATES_MAX: usize = 32;

pub(crate) struct Streams {
    /// A stream takes a turn for each chunk.
    pub(crate) pager: Pager,
    /// One permit for each open stream.
    pub(crate) places: Arc<Semaphore>,
    /// One permit for each large state that is not sent yet.
    pub(crate) large_states: Arc<Semaphore>,
    pub(crate) open: Gauge,
}

impl Streams {
    /// Streams take places in the waiting room, but they leave a third of it to those who wait for locks.
    pub(crate) fn new(waits_max: usize, registry: &mut Registry) -> Self {
        let open = Gauge::default();
        registry.register("watchers", "Open streams of watch", open.clone());
        Self {
            pager: Pager::new(BYTES_PER_SECOND),
            places: Arc::new(Semaphore::new(waits_max - waits_max / 3)),
            large_states: Arc::new(Semaphore::new(LARGE_STATES_MAX)),
            open,
        }
    }
}
