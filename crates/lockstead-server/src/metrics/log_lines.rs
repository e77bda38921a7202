//! The metrics of this process's own logging.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// What becomes of the log lines of this process, which nobody waits for.
#[derive(Clone, Debug, Default)]
pub struct LogLines {
    /// Lines that could not be written, or found no room to wait.
    pub lost: Counter,
    /// What waits to be written, in bytes.
    pub waiting_bytes: Gauge,
}

impl LogLines {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("log_lines_lost", "Log lines that could not be written", self.lost.clone());
        let text = "Log lines that are not written yet, because nobody reads them";
        registry.register_with_unit("log_lines_waiting", text, Unit::Bytes, self.waiting_bytes.clone());
    }
}
