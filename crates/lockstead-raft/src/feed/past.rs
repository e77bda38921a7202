//! The record of past holds: the history in memory, and the log lines of `--log-locks`.

use std::sync::Arc;

use lockstead_api::rfc3339;
use lockstead_core::events::{Change, Event};
use lockstead_core::history::{History, PastHold};
use lockstead_core::{BreakReason, Hold, KeyName, LeaseTime, LockKey, OwnerName, WallTime};
use tracing::{info, warn};

use crate::host::Clock;

pub(super) struct Past {
    clock: Arc<dyn Clock>,
    history: History,
    logged_prefixes: Vec<String>,
    is_recording: bool,
    /// The lease time and the wall time of the latest grant.
    last_grant: Option<(LeaseTime, WallTime)>,
}

impl Past {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, history: History::default(), logged_prefixes: Vec::new(), is_recording: false, last_grant: None }
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    pub(super) fn begin(&mut self, history_bytes: u64, logged_prefixes: Vec<String>) {
        self.history = History::new(usize::try_from(history_bytes).unwrap_or(usize::MAX));
        self.history.missed_until(self.clock.wall());
        (self.logged_prefixes, self.is_recording) = (logged_prefixes, true);
    }

    pub(super) fn skip(&mut self) {
        self.history.missed_until(self.clock.wall());
    }

    pub(super) fn warn_of_gap(&self) {
        if !self.logged_prefixes.is_empty() {
            warn!(target: "holds", "lines about locks are missing here, because this node caught up by a snapshot");
        }
    }

    pub(super) fn note(&mut self, time: LeaseTime, event: &Event) {
        let hold = &event.hold;
        if event.change == Change::Held {
            self.last_grant = Some((time, hold.acquired_at));
            self.log(hold, None);
        }
        if let Some(ending) = event.ending.filter(|_| self.is_recording) {
            let ended_at = self.wall_time_of(time).max(hold.acquired_at);
            let past = PastHold { hold: hold.clone(), ending, ended_at };
            self.log(hold, Some(&past));
            self.history.add(&past);
        }
    }

    /// Estimates the wall time of a lease time. The log has wall times only for grants, so this counts from the latest
    /// grant. This node's own clock would be wrong whenever the node catches up. Lease time stands still without a
    /// leader, so the result may be early, but never late.
    fn wall_time_of(&self, time: LeaseTime) -> WallTime {
        self.last_grant
            .map_or_else(|| self.clock.wall(), |(lease, wall)| WallTime(wall.0.saturating_add(time.ms_since(lease))))
    }

    /// Logs a grant or an end. Both formats of the log escape strings, so users' text can't forge a line.
    fn log(&self, hold: &Hold, end: Option<&PastHold>) {
        if self.logged_prefixes.is_empty() {
            return;
        }
        let is_logged = |name: &&str| self.logged_prefixes.iter().any(|prefix| name.starts_with(prefix.as_str()));
        for name in hold.terms().locks().map(LockKey::name).filter(is_logged) {
            info!(
                target: "holds",
                lock = name,
                fence = hold.fence.0,
                owner = hold.owner.as_ref().map(OwnerName::as_str),
                key = hold.key.as_ref().map(KeyName::as_str),
                labels = hold.metadata.len_bytes().map(|_| tracing::field::display(labels_of(hold))),
                at = rfc3339(end.map_or(hold.acquired_at, |end| end.ended_at)),
                held_ms = end.map(PastHold::held_ms),
                why = end.map(|end| end.ending.as_str()),
                reason = hold.break_reason().map(BreakReason::as_str),
                "{}",
                if end.is_some() { "ended" } else { "granted" },
            );
        }
    }
}

/// The labels as a JSON object.
fn labels_of(hold: &Hold) -> serde_json::Value {
    hold.metadata.labels().into_iter().collect()
}
