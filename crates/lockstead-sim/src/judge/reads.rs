//! The checks of what clients are shown.
//!
//! The committed log orders all changes. So a read is linearizable if it shows a state between the entry that was last
//! committed when it was sent, here called `since`, and the one that is last committed when it returns.

use lockstead_core::events::{Change, Event, Position, Watched};
use lockstead_core::{Fence, HolderView, KeyName, Level, LockKey, Table};
use lockstead_raft::Seen;

use super::{Judge, position, short};
use crate::report::Rule;
use crate::trace::fail;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct WatchEvent {
    position: Position,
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
    /// Checks the holders of a lock that a read or a refusal has shown.
    pub(crate) fn check_holders(&self, since: u64, lock: &LockKey, holders: &[HolderView]) {
        let shown: Vec<_> = holders.iter().map(|holder| holder.fence).collect();
        let states = self.states.get(lock).map_or(&[][..], Vec::as_slice);
        let (before, during) = states.split_at(states.partition_point(|(index, _)| *index <= since));
        let first = before.last().map_or(&[][..], |(_, fences)| fences);
        if shown != first && during.iter().all(|(_, fences)| *fences != shown) {
            let shown: Vec<_> = shown.into_iter().map(short).collect();
            let text = format!("{} is shown as held by {shown:?}, which was never so since entry {since}", lock.name());
            fail(Rule::Linearizable, Some(lock), text);
        }
    }

    /// Checks a table that a list has shown.
    pub(crate) fn check_list(&self, since: u64, shown: &Table) {
        let is_shown = |table: &Table| table.all_holds().eq(shown.all_holds()) && table.jobs() == shown.jobs();
        if !self.tables[position(since)..].iter().any(is_shown) {
            fail(Rule::Linearizable, None, format!("a list shows what was never so since entry {since}"));
        }
    }

    /// Checks an answer that says that a hold is over.
    pub(crate) fn check_gone(&self, fence: Fence) {
        if let Some(hold) = self.holds.get(&fence).filter(|hold| hold.cooldown.is_none()) {
            fail(Rule::Linearizable, Some(&hold.lock), format!("{} is said to be over, but is held", short(fence)));
        }
    }

    /// Checks an answer that refuses a key which was committed before the request was sent.
    pub(crate) fn check_denial(&self, key: &KeyName) {
        if self.table().keys().get(key).is_some_and(|key| !key.is_revoked()) {
            fail(Rule::Linearizable, None, format!("the key {key:?} is refused, but is in force"));
        }
    }

    /// Checks an answer that asks for an upgrade.
    pub(crate) fn check_level(&self, since: u64) {
        if self.tables[position(since)].level() == Level::NEWEST {
            fail(Rule::Linearizable, None, format!("an upgrade is asked for, which was finished by entry {since}"));
        }
    }

    pub(crate) fn check_watch(&self, Watching { watched, has_renewals, after, upto, seen }: Watching) {
        let from = |position: Position| self.events.partition_point(|event| event.position <= position);
        let is_wanted =
            |event: &&WatchEvent| watched.has(&event.lock) && (has_renewals || event.change != Change::Renewed);
        let mut due = self.events[from(after)..from(upto.max(after))].iter().filter(is_wanted);
        let mut seen = seen.into_iter().map(|Seen { position, lock, change, hold }| WatchEvent {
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
