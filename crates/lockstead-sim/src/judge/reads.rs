//! The checks of what clients are shown.
//!
//! The committed log orders all changes. So a read is linearizable if it shows a state between the entry that was last
//! committed when it was sent, here called `since`, and the one that is last committed when it returns.

use lockstead_core::events::{Change, Event, Position, Watched};
use lockstead_core::jobs::JobRefusal;
use lockstead_core::{Fence, HolderView, Key, Level, Limited, LockKey, Outcome, Table};
use lockstead_raft::Seen;

use super::{Judge, Request, Serial, position, serial_of, short};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail};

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
        if !was_so(self.states.get(lock).map_or(&[], Vec::as_slice), since, &shown) {
            let shown: Vec<_> = shown.into_iter().map(short).collect();
            let text =
                format!("{} is shown as held by {shown:?}, which matches no state since entry {since}", lock.name());
            fail(Rule::Linearizable, Some(lock), text);
        }
    }

    /// Checks a table that a list has shown.
    pub(crate) fn check_list(&self, since: u64, shown: &Table) {
        let is_shown = |table: &Table| table.all_holds().eq(shown.all_holds()) && table.jobs() == shown.jobs();
        if !self.tables[position(since)..].iter().any(is_shown) {
            fail(Rule::Linearizable, None, format!("a list matches no state since entry {since}"));
        }
    }

    /// Checks an answer that says that a hold is over.
    pub(crate) fn check_gone(&self, fence: Fence) {
        if let Some(hold) = self.holds.get(&fence).filter(|hold| hold.cooldown.is_none()) {
            fail(
                Rule::Linearizable,
                Some(&hold.lock),
                format!("{} of request {} is said to be over, but is held", short(fence), serial_of(&hold.metadata)),
            );
        }
    }

    /// Checks that a refusal of an acquire had its reason at some moment of the call.
    pub(crate) fn check_refusal(&self, serial: Serial, since: u64, outcome: &Outcome) {
        let (Request { locks, key, period, .. }, tables) = (&self.requests[serial], &self.tables[position(since)..]);
        let key = key.as_ref().and_then(|key| self.table().keys().get(key));
        let has_reason = match outcome {
            Outcome::Held(held) => {
                self.check_holders(since, held.lock.as_ref().unwrap_or(&locks[0]), &held.holders);
                !held.holders.is_empty() || held.queue_len > 0
            }
            Outcome::LimitExceeded { what, limit, current } => {
                count(Rare::LimitReached);
                let is_true = match what {
                    Limited::Locks => *limit == self.locks_max && was_so(&self.places, since, current),
                    Limited::LocksOfKey | Limited::JobsOfKey => key.is_some_and(|key| key.locks_max == Some(*limit)),
                    Limited::Jobs => *limit == self.jobs_max,
                    Limited::Bytes | Limited::Fences | Limited::JobBytes => false,
                };
                is_true && current + locks.len() as u64 > *limit
            }
            Outcome::JobRefused(JobRefusal::AlreadyDone(_)) => {
                count(Rare::PeriodDone);
                tables.iter().any(|table| table.jobs().get(&locks[0]).and_then(|job| job.done_period) >= *period)
            }
            // The wall clocks of most voters may be behind.
            Outcome::JobRefused(JobRefusal::Ahead(_)) => true,
            Outcome::NeedsUpgrade => tables[0].level() < Level::NEWEST,
            Outcome::Denied(_) => {
                count(Rare::KeyDenied);
                key.is_some_and(Key::is_revoked)
            }
            _ => false,
        };
        if !has_reason {
            let text = format!("request {serial} is refused without a reason since entry {since}: {outcome:?}");
            fail(Rule::Linearizable, locks.first(), text);
        }
    }

    pub(crate) fn check_watch(&self, Watching { watched, has_renewals, after, upto, seen }: Watching) {
        let from = |position: Position| self.events.partition_point(|event| event.position <= position);
        let is_wanted =
            |event: &&WatchEvent| watched.has(&event.lock) && (has_renewals || event.change != Change::Renewed);
        let mut due = self.events[from(after)..from(upto.max(after))].iter().filter(is_wanted);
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

/// Whether a value was this one at some moment since an entry. `changes` has each new value with the index of its entry.
fn was_so<T: Default + PartialEq>(changes: &[(u64, T)], since: u64, value: &T) -> bool {
    let (before, during) = changes.split_at(changes.partition_point(|(index, _)| *index <= since));
    before.last().map_or(T::default() == *value, |(_, first)| first == value)
        || during.iter().any(|(_, later)| later == value)
}
