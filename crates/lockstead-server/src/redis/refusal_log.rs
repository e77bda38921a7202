//! The log lines about refusals. Some libraries swallow an error, and then the log is the only sign of it.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::failure::Failure;
use crate::net::Sender;

/// In each window, a node logs each refusal once, and at most `LINES_MAX` different ones.
const WINDOW: Duration = Duration::from_mins(1);
const LINES_MAX: usize = 10;
/// Clients send these commands when they connect, to find out what the server has. They expect a refusal.
const PROBES: [&str; 6] = ["client", "cluster", "command", "config", "pubsub", "sentinel"];

pub(super) struct RefusalLog {
    /// The start of the current window, and the refusals that were logged in it.
    window: Mutex<(Instant, HashSet<String>)>,
}

impl RefusalLog {
    pub(super) fn new() -> Self {
        Self { window: Mutex::new((Instant::now(), HashSet::new())) }
    }

    /// Logs a failure if it is a refusal. Its text names neither keys nor values.
    pub(super) fn note(&self, command: &str, failure: &Failure, sender: Sender) {
        if !failure.is_refusal() || PROBES.contains(&command) {
            return;
        }
        let error = failure.to_string();
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if window.0.elapsed() >= WINDOW {
            *window = (Instant::now(), HashSet::new());
        }
        if window.1.len() < LINES_MAX && window.1.insert(error.clone()) {
            let from = sender.address.map(tracing::field::display);
            tracing::warn!(from, ?error, "refused a Redis command; the same refusal is logged once a minute");
        }
    }
}
