//! The record of past holds: the history in memory, and the log lines of `--log-locks`.
//!
//! Searching or encoding the history takes too long to do under the table's mutex. So a reader takes a [`HistoryView`],
//! which shares the history. While one exists, the history stays as it is, and new ends wait in a list beside it.

use std::sync::Arc;

use lockstead_core::events::{Change, Event, Position, Watched};
use lockstead_core::history::{History, PastHold, PastLock, Search};
use lockstead_core::{LeaseTime, LockKey, WallTime};

use super::LockLog;
use crate::host::Clock;

/// The most ends that wait for readers to finish. Further ones are lost, and the history says so.
const WAITING_MAX: usize = 1 << 17;

pub(super) struct Past {
    clock: Arc<dyn Clock>,
    history: Arc<History>,
    /// The ends that came while a view existed.
    waiting: Vec<PastHold>,
    /// Holds may have ended until then without being added. The history is told once no view exists.
    missed_until: WallTime,
    /// The history has the ends up to this log index from elsewhere, so a replay must not add them again.
    recorded_upto: u64,
    gap: Option<u64>,
    changes: u64,
    log: Option<LockLog>,
    /// The lease time and the wall time of the latest grant.
    last_grant: Option<(LeaseTime, WallTime)>,
}

/// A history from an earlier process.
#[derive(Debug)]
pub(crate) struct Recorded {
    pub(crate) history: History,
    /// It has the ends up to this log index; `None` if there was no history.
    pub(crate) upto: Option<u64>,
    /// Whether it lacks holds that other nodes may know.
    pub(crate) has_gap: bool,
}

/// The history of a node at one moment. Drop it soon: new ends take extra memory until then.
#[derive(Debug)]
pub struct HistoryView {
    pub(crate) history: Arc<History>,
    /// The ends after those in `history`.
    pub(crate) latest: Vec<PastHold>,
    missed_until: WallTime,
    /// It has the ends up to this log index.
    pub(crate) upto: u64,
    /// See [`super::Feed::history_gap`].
    pub(crate) gap: Option<u64>,
}

impl HistoryView {
    /// No end was missed after this time, though some may have been forgotten.
    pub(crate) fn complete_since(&self) -> WallTime {
        self.history.complete_since().max(self.missed_until)
    }

    /// As [`History::search`].
    pub fn search<'a>(
        &'a self,
        watched: &'a Watched,
    ) -> (impl Iterator<Item = (Position, &'a LockKey, &'a PastHold)>, WallTime) {
        let (found, since) = self.history.search(watched);
        let latest = self.latest.iter().flat_map(|past| past.locks().map(move |(at, lock)| (at, lock, past)));
        (found.chain(latest.filter(|(_, lock, _)| watched.has(lock))), since.max(self.missed_until))
    }

    /// As [`History::newest`].
    pub fn newest(&self, search: Search<'_>, is_wanted: impl FnMut(&LockKey) -> bool) -> (Vec<PastLock<'_>>, WallTime) {
        let (found, since) = self.history.newest(&self.latest, search, is_wanted);
        (found, since.max(self.missed_until))
    }
}

impl Past {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            history: Arc::default(),
            waiting: Vec::new(),
            missed_until: WallTime(0),
            recorded_upto: 0,
            gap: None,
            changes: 0,
            log: None,
            last_grant: None,
        }
    }

    #[cfg(test)]
    pub(super) fn history(&self) -> &History {
        &self.history
    }

    /// The past holds of a lock, the latest end first.
    pub(super) fn latest_of<'a>(&'a self, lock: &'a LockKey) -> impl Iterator<Item = &'a PastHold> {
        let waiting = self.waiting.iter().rev().filter(move |past| past.locks().any(|(_, other)| other == lock));
        waiting.chain(self.history.of(lock).0)
    }

    pub(super) fn gap(&self) -> Option<u64> {
        self.gap
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn view(&mut self, applied: u64) -> HistoryView {
        self.catch_up();
        let (history, latest) = (Arc::clone(&self.history), self.waiting.clone());
        let upto = applied.max(self.recorded_upto);
        HistoryView { history, latest, missed_until: self.missed_until, upto, gap: self.gap }
    }

    /// The replay makes the events after `applied` again.
    pub(super) fn begin(&mut self, Recorded { history, upto, has_gap }: Recorded, applied: u64) {
        (self.history, self.missed_until) = (Arc::new(history), WallTime(0));
        (self.recorded_upto, self.gap) = (upto.unwrap_or(0), upto.filter(|_| has_gap));
        if upto.is_none_or(|upto| upto < applied) {
            self.note_gap(applied);
        }
    }

    /// `view` has kept the history as it was, so `merged` lacks only the ends that are waiting.
    pub(super) fn replace(&mut self, view: &HistoryView, merged: History, is_whole: bool) {
        debug_assert!(Arc::ptr_eq(&view.history, &self.history), "only one task replaces the history");
        self.history = Arc::new(merged);
        self.gap = self.gap.filter(|gap| !is_whole || Some(*gap) != view.gap);
        // `merged` accounts for what the view had missed.
        if self.missed_until == view.missed_until {
            self.missed_until = WallTime(0);
        }
        self.changes += 1;
    }

    /// Notes that the events up to this entry will never be made.
    pub(super) fn skip_to(&mut self, index: u64) {
        if index > self.recorded_upto {
            self.note_gap(index);
        }
    }

    fn note_gap(&mut self, upto: u64) {
        (self.gap, self.missed_until) = (Some(upto), self.clock.wall());
        self.catch_up();
    }

    pub(super) fn warn_of_gap(&mut self) {
        if let Some(log) = &mut self.log {
            log.gap("this node caught up by a snapshot");
        }
    }

    pub(super) fn set_log(&mut self, log: Option<LockLog>) {
        self.log = log;
    }

    pub(super) fn note(&mut self, time: LeaseTime, event: &Event) {
        let Event { position, hold, details, .. } = event;
        if event.change == Change::Held {
            self.last_grant = Some((time, hold.acquired_at));
            if let Some(log) = &mut self.log {
                log.granted(hold, details.as_ref().and_then(|details| details.period));
            }
        }
        let Some(ending) = event.ending else { return };
        let ended_at = event.ended_at.unwrap_or_else(|| self.wall_time_of(time)).max(hold.acquired_at);
        let past = PastHold { hold: hold.clone(), ending, ended_at, position: *position, details: details.clone() };
        if let Some(log) = &mut self.log {
            log.ended(&past);
        }
        if position.index > self.recorded_upto && !hold.is_latch() {
            if self.waiting.len() < WAITING_MAX {
                self.waiting.push(past);
            } else {
                (self.gap, self.missed_until) = (Some(position.index), ended_at);
            }
            self.changes += 1;
            self.catch_up();
        }
    }

    /// Brings the history up to date, unless a view shares it.
    fn catch_up(&mut self) {
        let Some(history) = Arc::get_mut(&mut self.history) else { return };
        history.missed_until(self.missed_until);
        self.waiting.drain(..).for_each(|past| history.add(&past));
        self.waiting.shrink_to(1_024);
    }

    /// Estimates the wall time of a lease time, for a log below level 3. That has wall times only for grants, so this
    /// counts from the latest grant. This node's own clock would be wrong whenever the node catches up. Lease time
    /// stands still without a leader, so the result may be early, but never late.
    fn wall_time_of(&self, time: LeaseTime) -> WallTime {
        self.last_grant
            .map_or_else(|| self.clock.wall(), |(lease, wall)| WallTime(wall.0.saturating_add(time.ms_since(lease))))
    }
}
