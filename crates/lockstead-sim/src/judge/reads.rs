//! The checks of what lists and watchers are shown. Each node serves them from its own table.

use lockstead_core::events::{Change, Event, Position, Watched};
use lockstead_core::{Fence, LockKey, Table};
use lockstead_raft::Seen;

use super::{Judge, position};
use crate::report::Rule;
use crate::trace::fail;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct WatchEvent {
    pub(super) position: Position,
    lock: LockKey,
    change: Change,
    fence: Fence,
}

/// One watcher's time at one node.
pub(crate) struct Watching {
    pub(crate) watched: Watched,
    pub(crate) has_renewals: bool,
    pub(crate) after: Position,
    pub(crate) upto: Position,
    pub(crate) seen: Vec<Seen>,
}

impl WatchEvent {
    pub(super) fn of(event: &Event) -> impl Iterator<Item = Self> {
        let (change, fence) = (event.change, event.hold.fence);
        event.locks().map(move |(position, lock)| Self { position, lock: lock.clone(), change, fence })
    }
}

impl Judge {
    /// Checks a table that a list has shown, between these two moments.
    pub(crate) fn check_list(&self, arrived: u64, decided: u64, shown: &Table) {
        self.check_quorum_was_asked("a list", arrived, decided);
        let since = self.log.index_before(arrived);
        let is_shown = |table: &Table| table.all_holds().eq(shown.all_holds()) && table.jobs() == shown.jobs();
        if !self.log.tables[position(since)..].iter().any(is_shown) {
            fail(Rule::Linearizable, None, format!("a list matches no state since entry {since}"));
        }
    }

    pub(crate) fn check_watch(&self, Watching { watched, has_renewals, after, upto, seen }: Watching) {
        let from = |position: Position| self.log.events.partition_point(|event| event.position <= position);
        let is_wanted =
            |event: &&WatchEvent| watched.has(&event.lock) && (has_renewals || event.change != Change::Renewed);
        let mut due = self.log.events[from(after)..from(upto.max(after))].iter().filter(is_wanted);
        let mut seen = seen.into_iter().map(|Seen { position, lock, change, hold, .. }| WatchEvent {
            position,
            lock,
            change,
            fence: hold.fence,
        });
        loop {
            match (seen.next(), due.next()) {
                (None, None) => return,
                (seen, due) if seen.as_ref() == due => {}
                (seen, due) => {
                    let lock = due.or(seen.as_ref()).map(|event| &event.lock);
                    return fail(Rule::Watch, lock, format!("a watcher gets {seen:?} in place of {due:?}"));
                }
            }
        }
    }
}
