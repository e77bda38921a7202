//! The feed of a node: the events that result from applying the log, for watchers, the history and `--log-locks`.
//!
//! The feed and the table are under one mutex, so a reader sees both at the same moment.
//!
//! Invariants:
//! 1. No event is made while the table is incomplete.
//! 2. A watcher has no buffer here, only its [`Cursor`]. If its next event has left the ring, it has to start again.

mod lock_log;
mod past;
mod wakers;

use std::sync::Arc;

use lockstead_core::events::{Change, Ending, Event, Position, Ring, Watched};
use lockstead_core::history::{History, PastHold};
use lockstead_core::{Hold, LeaseTime, LockKey, RequestId};

pub(crate) use lock_log::LockLog;
pub use past::HistoryView;
use past::Past;
pub(crate) use past::Recorded;
use wakers::{Wakers, Wakeup};

use crate::host::Clock;

/// The most locks of events that one read examines, because the table's mutex is locked during the read.
const LOOKED_AT_MAX: usize = 4_096;

/// The latest events of a node, and its history.
pub struct Feed {
    ring: Ring,
    /// The index of the last entry whose events are in the ring.
    applied: u64,
    /// The ring may lack renewals up to this position.
    renewals_known_after: Position,
    /// The first set wakes the watchers that want renewals, and the second wakes those that don't.
    wakers: [Wakers; 2],
    past: Past,
}

/// The locks that a watcher watches, and its position in the feed.
#[derive(Debug)]
pub struct Cursor {
    watched: Watched,
    has_renewals: bool,
    /// The number of the next event to read. It is `None` until the cursor is placed.
    next: Option<u64>,
    /// The watcher knows all events up to this position, which may lie between two locks of one event.
    after: Position,
    /// This is set when the watcher has read all events, and waits for the next.
    wakeup: Option<Wakeup>,
}

/// An event on one lock.
#[derive(Clone, Debug)]
pub struct Seen {
    /// Its position.
    pub position: Position,
    /// The change.
    pub change: Change,
    /// The lock.
    pub lock: LockKey,
    /// The hold, without its secrets.
    pub hold: Hold,
    /// As [`Event::swap`].
    pub swap: Option<RequestId>,
}

impl Cursor {
    /// A cursor that is not placed yet.
    #[must_use]
    pub fn new(watched: Watched, has_renewals: bool) -> Self {
        Self { watched, has_renewals, next: None, after: Position::default(), wakeup: None }
    }

    /// The locks that it watches.
    #[must_use]
    pub fn watched(&self) -> &Watched {
        &self.watched
    }

    /// Everything up to this position was read, or is not for this watcher.
    #[must_use]
    pub fn position(&self) -> Position {
        self.after
    }

    /// Whether the last read went to the end of the feed.
    #[must_use]
    pub fn has_read_all(&self) -> bool {
        self.wakeup.is_some()
    }

    /// Resolves once there may be something to read.
    pub async fn readable(&mut self) {
        if let Some(wakeup) = &mut self.wakeup {
            wakeup.wait().await;
        }
    }
}

impl Feed {
    pub(crate) fn new(clock: Arc<dyn Clock>, ring: Ring) -> Self {
        let past = Past::new(clock);
        Self { ring, applied: 0, renewals_known_after: Position::default(), wakers: Default::default(), past }
    }

    /// Places a cursor at the table's present state.
    pub fn place_now(&self, cursor: &mut Cursor) {
        (cursor.next, cursor.after, cursor.wakeup) = (Some(self.ring.next_number()), self.position(), None);
    }

    /// Places a cursor after `position`. False if this node doesn't know all events from there on.
    pub fn place_after(&self, cursor: &mut Cursor, position: Position) -> bool {
        (cursor.after, cursor.wakeup) = (position, None);
        let is_known = position <= self.position() && !self.lacks_renewals_for(cursor);
        cursor.next = self.ring.number_after(position).filter(|_| is_known);
        cursor.next.is_some()
    }

    /// Returns a watcher's next events, up to about `bytes_max` bytes. Returns `None` if its cursor has to be placed
    /// first. A read may end between two locks of one hold.
    pub fn read(&mut self, cursor: &mut Cursor, bytes_max: usize) -> Option<Vec<Seen>> {
        if let Some(wakeup) = cursor.wakeup.take() {
            // The events before the one that woke this watcher were for others, so it doesn't matter if they have left
            // the ring.
            cursor.next = Some(wakeup.woken_by().unwrap_or(self.ring.next_number()));
        }
        if self.lacks_renewals_for(cursor) {
            return None;
        }
        let next = cursor.next.as_mut()?;
        let (mut seen, mut bytes, mut looked_at) = (Vec::new(), 0, 0);
        for event in self.ring.from(*next)? {
            let is_wanted = cursor.has_renewals || event.change != Change::Renewed;
            for (position, lock) in event.locks() {
                if position <= cursor.after {
                    continue;
                }
                if looked_at == LOOKED_AT_MAX || bytes >= bytes_max.max(1) {
                    return Some(seen);
                }
                if is_wanted && cursor.watched.has(lock) {
                    bytes += event.hold.memory_bytes();
                    let (lock, hold, swap) = (lock.clone(), event.hold.clone(), event.swap.clone());
                    seen.push(Seen { position, change: event.change, lock, hold, swap });
                }
                (cursor.after, looked_at) = (position, looked_at + 1);
            }
            *next += 1;
        }
        cursor.after = self.position();
        cursor.wakeup = Some(self.wakers[usize::from(!cursor.has_renewals)].subscribe(&cursor.watched));
        Some(seen)
    }

    /// The past holds. It may lack the latest ones while a [`HistoryView`] exists.
    #[cfg(test)]
    pub(crate) fn history(&self) -> &History {
        self.past.history()
    }

    /// The latest past hold of a lock that `is_wanted`, as it first ended. This may read a good part of the history.
    pub fn last_end(&self, lock: &LockKey, is_wanted: impl Fn(&PastHold) -> bool) -> Option<PastHold> {
        let mut ends = self.past.latest_of(lock);
        let last = ends.find(|past| is_wanted(past))?;
        // Only a break can follow the end of a hold.
        let earlier = ends.take_while(|past| last.ending == Ending::Broken && past.ended_at >= last.hold.acquired_at);
        Some(earlier.filter(|past| past.hold.fence == last.hold.fence).last().unwrap_or(last).clone())
    }

    /// All past holds as they are now, for work that would keep the table locked for too long.
    pub fn history_view(&mut self) -> HistoryView {
        self.past.view(self.applied)
    }

    /// The log index up to which the history may lack holds that other nodes know, if it may lack any.
    pub(crate) fn history_gap(&self) -> Option<u64> {
        self.past.gap()
    }

    /// A number that rises with each change of the history.
    pub(crate) fn history_changes(&self) -> u64 {
        self.past.changes()
    }

    /// Replaces the history with one that has all of `view.history` and more. `is_whole` says that this closes its gap.
    pub(crate) fn replace_history(&mut self, view: &HistoryView, merged: History, is_whole: bool) {
        self.past.replace(view, merged, is_whole);
    }

    fn position(&self) -> Position {
        Position::end_of(self.applied)
    }

    /// Starts the history from what an earlier process has recorded, before the log is replayed.
    pub(crate) fn begin_history(&mut self, recorded: Recorded) {
        self.past.begin(recorded, self.applied);
    }

    /// Starts `--log-locks`. Entries that were applied before this call were logged by an earlier process.
    pub(crate) fn begin_lock_log(&mut self, log: Option<LockLog>) {
        self.past.set_log(log);
    }

    /// Ends `--log-locks`. Its task writes the lines that are queued, and then ends.
    pub(crate) fn end_lock_log(&mut self) {
        self.past.set_log(None);
    }

    /// Adds an event, and wakes its watchers. `time` is the lease time of its entry.
    pub(crate) fn push(&mut self, time: LeaseTime, event: Event) {
        self.past.note(time, &event);
        let wanting = if event.change == Change::Renewed { &mut self.wakers[..1] } else { &mut self.wakers[..] };
        for wakers in wanting.iter_mut().filter(|wakers| !wakers.is_empty()) {
            event.locks().for_each(|(_, lock)| wakers.wake(lock.name(), self.ring.next_number()));
        }
        self.ring.push(event);
    }

    /// Notes that all events of this entry were pushed.
    pub(crate) fn applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
    }

    /// Notes that the renewals of this entry make no events. A watcher that wants those has to start again.
    pub(crate) fn skip_renewals(&mut self, index: u64) {
        self.renewals_known_after = Position::end_of(index);
        self.wakers[0].wake_all(self.ring.next_number());
    }

    fn lacks_renewals_for(&self, cursor: &Cursor) -> bool {
        cursor.has_renewals && cursor.after < self.renewals_known_after
    }

    /// Notes that the events up to this entry are unknown, because a snapshot has replaced the entries.
    pub(crate) fn skip_to(&mut self, index: u64) {
        for wakers in &mut self.wakers {
            wakers.wake_all(self.ring.next_number());
        }
        self.ring.restart(index);
        // A node also starts from a snapshot when it founds or joins a cluster. It has applied nothing then, so its log
        // lines have no gap.
        if std::mem::replace(&mut self.applied, index) > 0 {
            self.past.warn_of_gap();
        }
        self.past.skip_to(index);
    }
}

#[cfg(test)]
mod tests;
