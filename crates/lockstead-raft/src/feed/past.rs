//! The record of past holds: the history in memory, and the log lines of `--log-locks`.

use std::sync::Arc;

use lockstead_core::events::{Change, Event};
use lockstead_core::history::{History, PastHold};
use lockstead_core::{LeaseTime, WallTime};

use super::LockLog;
use crate::host::Clock;

pub(super) struct Past {
    clock: Arc<dyn Clock>,
    history: History,
    log: Option<LockLog>,
    is_recording: bool,
    /// The lease time and the wall time of the latest grant.
    last_grant: Option<(LeaseTime, WallTime)>,
}

impl Past {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, history: History::default(), log: None, is_recording: false, last_grant: None }
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    pub(super) fn begin(&mut self, history_bytes: u64, log: Option<LockLog>) {
        self.history = History::new(usize::try_from(history_bytes).unwrap_or(usize::MAX));
        self.history.missed_until(self.clock.wall());
        (self.log, self.is_recording) = (log, true);
    }

    pub(super) fn skip(&mut self) {
        self.history.missed_until(self.clock.wall());
    }

    pub(super) fn warn_of_gap(&mut self) {
        if let Some(log) = &mut self.log {
            log.gap("this node caught up by a snapshot");
        }
    }

    pub(super) fn end_log(&mut self) {
        self.log = None;
    }

    pub(super) fn note(&mut self, time: LeaseTime, event: &Event) {
        let hold = &event.hold;
        if event.change == Change::Held {
            self.last_grant = Some((time, hold.acquired_at));
            if let Some(log) = &mut self.log {
                log.granted(hold);
            }
        }
        if let Some(ending) = event.ending.filter(|_| self.is_recording) {
            let ended_at = self.wall_time_of(time).max(hold.acquired_at);
            let past = PastHold { hold: hold.clone(), ending, ended_at };
            if let Some(log) = &mut self.log {
                log.ended(&past);
            }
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
}
