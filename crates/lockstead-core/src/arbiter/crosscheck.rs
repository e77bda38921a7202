//! The leader's check of its own grants and renewals, before they go into the log.
//!
//! A bug in the queue rule, or in the view of the entries in flight, could give a lock to two holders. So this file keeps
//! its own books, from the applied table and from the holds that the rounds write. It uses nothing else of the arbiter.
//! A failure refuses one request. A panic would let that request end each leader in turn.
//!
//! Invariants:
//! 1. A right decision never fails. So once the hold with the lowest limit has ended, the limits of a lock's other holds are
//!    not checked until that end is applied. An exclusive hold has no others beside it.
//! 2. The cost doesn't depend on the number of holds or waiters: for each lock, a few look-ups in each entry in flight.

use std::collections::VecDeque;

use hashbrown::HashMap;

use crate::base::name::LockKey;
use crate::base::units::{Fence, LeaseTime};
use crate::requests::request::Outcome;
use crate::state::hold::Hold;
use crate::table::Table;

/// The books of the entries in flight, each with its log index, and those of the last round.
#[derive(Debug, Default)]
pub(super) struct Crosscheck {
    in_flight: VecDeque<(u64, Books)>,
    round: Books,
}

/// The values that one entry has changed. They are absolute, so they stay right when the table has them too.
#[derive(Debug, Default)]
struct Books {
    locks: HashMap<LockKey, Taken>,
    /// `None` for a hold that has ended.
    deadlines: HashMap<Fence, Option<LeaseTime>>,
    last_fence: Option<Fence>,
}

/// What the holds of one lock take.
#[derive(Clone, Copy, Debug, Default)]
struct Taken {
    permits: u64,
    /// The lowest limit that is known, and the hold that has it.
    limit: Option<(u32, Fence)>,
}

impl Crosscheck {
    /// Forgets the last round, unless its entry was appended.
    pub(super) fn begin_round(&mut self) {
        self.round = Books::default();
    }

    pub(super) fn appended(&mut self, index: u64) {
        self.in_flight.push_back((index, std::mem::take(&mut self.round)));
    }

    pub(super) fn applied(&mut self, index: u64) {
        self.in_flight.retain(|(appended, _)| *appended > index);
    }

    /// Checks that a new hold has a higher fencing token than all before, and that it fits once `replaced` has ended.
    pub(super) fn check_grant(&self, table: &Table, hold: &Hold, replaced: Option<&Hold>) -> Result<(), Outcome> {
        let last = self.newest(|books| books.last_fence).unwrap_or(table.last_fence());
        if hold.fence <= last {
            return failed(format!("the fencing token {} would follow {}", hold.fence.0, last.0));
        }
        for lock in hold.terms().locks() {
            let Taken { permits, limit } =
                replaced.into_iter().fold(self.taken(table, lock), Taken::without).with(hold);
            if let Some((limit, _)) = limit.filter(|(limit, _)| permits > u64::from(*limit)) {
                return failed(format!(
                    "{permits} permits of {:?} would be taken, with a limit of {limit}",
                    lock.name()
                ));
            }
        }
        Ok(())
    }

    /// Checks that a native renewal is for a hold in force, and doesn't move its deadline back.
    pub(super) fn check_renewal(&self, table: &Table, renewed: &Hold) -> Result<(), Outcome> {
        if self.check_in_force(table, renewed)? > renewed.deadline {
            return failed(format!("a renewal would shorten the hold with fencing token {}", renewed.fence.0));
        }
        Ok(())
    }

    /// Checks that a hold has not ended, and returns its deadline.
    pub(super) fn check_in_force(&self, table: &Table, hold: &Hold) -> Result<LeaseTime, Outcome> {
        let ended = || Outcome::FailedCheck(format!("the hold with fencing token {} has ended", hold.fence.0));
        self.deadline_of(table, hold).ok_or_else(ended)
    }

    pub(super) fn note_grant(&mut self, table: &Table, hold: &Hold) {
        self.round.last_fence = Some(hold.fence);
        self.note_deadline(hold);
        for lock in hold.terms().locks() {
            self.round.locks.insert(lock.clone(), self.taken(table, lock).with(hold));
        }
    }

    pub(super) fn note_deadline(&mut self, hold: &Hold) {
        self.round.deadlines.insert(hold.fence, Some(hold.deadline));
    }

    pub(super) fn note_end(&mut self, table: &Table, hold: &Hold) {
        // A second end must not free the permits of the next holder.
        if self.deadline_of(table, hold).is_none() {
            return;
        }
        self.round.deadlines.insert(hold.fence, None);
        for lock in hold.terms().locks() {
            self.round.locks.insert(lock.clone(), self.taken(table, lock).without(hold));
        }
    }

    fn deadline_of(&self, table: &Table, Hold { lock, fence, .. }: &Hold) -> Option<LeaseTime> {
        let applied = || Some(table.holders(lock)?.get(*fence)?.deadline);
        self.newest(|books| books.deadlines.get(fence).copied()).unwrap_or_else(applied)
    }

    fn taken(&self, table: &Table, lock: &LockKey) -> Taken {
        let changed = self.newest(|books| books.locks.get(lock).copied());
        let Some(holders) = table.holders(lock) else { return changed.unwrap_or_default() };
        let tightest = holders.by_bound().next();
        let Some(Taken { permits, limit }) = changed else {
            return Taken { permits: holders.totals().permits, limit: tightest.and_then(limit_of) };
        };
        let applied = tightest.filter(|hold| self.deadline_of(table, hold).is_some()).and_then(limit_of);
        Taken { permits, limit: limit.into_iter().chain(applied).min() }
    }

    fn newest<T>(&self, get: impl Fn(&Books) -> Option<T>) -> Option<T> {
        get(&self.round).or_else(|| self.in_flight.iter().rev().find_map(|(_, books)| get(books)))
    }
}

impl Taken {
    fn with(self, hold: &Hold) -> Self {
        let permits = self.permits + u64::from(hold.terms().share.permits());
        Self { permits, limit: self.limit.into_iter().chain(limit_of(hold)).min() }
    }

    fn without(self, hold: &Hold) -> Self {
        let permits = self.permits.saturating_sub(hold.terms().share.permits().into());
        Self { permits, limit: self.limit.filter(|(_, fence)| *fence != hold.fence) }
    }
}

fn limit_of(hold: &Hold) -> Option<(u32, Fence)> {
    Some((hold.terms().share.limit()?, hold.fence))
}

fn failed(why: String) -> Result<(), Outcome> {
    Err(Outcome::FailedCheck(why))
}
