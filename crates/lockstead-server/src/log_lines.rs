//! The metrics of this process's own logging.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// The metrics of this process's log lines. Nothing waits for a line to be written, so lines can queue up or be lost.
#[derive(Clone, Debug, Default)]
pub struct LogLines {
    /// Lines that could not be written, or did not fit into the queue.
    pub lost: Counter,
    /// The size of the queued lines, in bytes.
    pub waiting_bytes: Gauge,
}

impl LogLines {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("log_lines_lost", "Log lines that could not be written", self.lost.clone());
        let text = "Log lines that are not written yet, because nobody reads them";
        registry.register_with_unit("log_lines_waiting", text, Unit::Bytes, self.waiting_bytes.clone());
    }
}
