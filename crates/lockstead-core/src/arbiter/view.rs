//! The table as one round sees it: the applied table, overlaid with the records that the round has written so far.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use crate::jobs::{Job, key_bytes};
use crate::keys::{Key, Keys};
use crate::name::{KeyName, LockKey};
use crate::record::{Hold, Record};
use crate::shown::{HolderView, MayRead, Unshown, show_holds};
use crate::table::{Holders, Lookup, Table};
use crate::terms::Load;
use crate::units::{Fence, LeaseTime};

/// A small overlay over the table. It stores only the round's changes, however many holds a lock has. All its methods
/// include those changes, except [`View::table`].
#[derive(Debug)]
pub(super) struct View<'a> {
    table: &'a Table,
    changed: HashMap<LockKey, Changes>,
    places: u64,
    live_bytes: u64,
    last_fence: Fence,
    keys: Cow<'a, Keys>,
    /// How many places the round adds for each API key.
    of_keys: HashMap<KeyName, i64>,
    /// The job records that the round writes or deletes.
    jobs: HashMap<LockKey, Option<Job>>,
    /// The API keys of job records that the round sets or deletes.
    job_keys: HashMap<LockKey, Option<KeyName>>,
    /// How many job records there are, and the bytes that they reserve.
    jobs_taken: (u64, u64),
}

/// A round's changes to one lock.
#[derive(Debug, Default)]
struct Changes {
    /// The holds that the round has written.
    stated: Option<Holders>,
    /// The applied holds that the round has replaced or ended.
    hidden: BTreeSet<Fence>,
    hidden_permits: u64,
}

/// The holds of one lock, including the round's changes so far.
#[derive(Clone, Copy)]
pub(super) struct LockHolds<'a> {
    applied: Option<&'a Holders>,
    changes: Option<&'a Changes>,
}

impl<'a> View<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        Self {
            table,
            changed: HashMap::new(),
            places: table.places(),
            live_bytes: table.live_bytes(),
            last_fence: table.last_fence(),
            keys: Cow::Borrowed(table.keys()),
            of_keys: HashMap::new(),
            jobs: HashMap::new(),
            job_keys: HashMap::new(),
            jobs_taken: (table.jobs().count(), table.jobs().reserved_bytes()),
        }
    }

    /// All API keys.
    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The first change of a key in a round copies all keys. Keys change so rarely that this costs little.
    pub(super) fn put_key(&mut self, key: Key) {
        self.keys.to_mut().put(key);
    }

    /// The places that the holds of an API key take.
    pub(super) fn held_with(&self, key: &KeyName) -> u64 {
        self.table.held_with(key).saturating_add_signed(self.of_keys.get(key).copied().unwrap_or(0))
    }

    pub(super) fn job(&self, lock: &LockKey) -> Option<&Job> {
        self.jobs.get(lock).map_or_else(|| self.table.jobs().get(lock), Option::as_ref)
    }

    pub(super) fn set_job(&mut self, lock: &LockKey, job: Option<Job>) {
        let taken = |job: Option<&Job>| job.map_or((0, 0), |job| (1, job.reserved_bytes()));
        let (before, after) = (taken(self.job(lock)), taken(job.as_ref()));
        self.jobs_taken = (self.jobs_taken.0 + after.0 - before.0, self.jobs_taken.1 + after.1 - before.1);
        self.jobs.insert(lock.clone(), job);
    }

    pub(super) fn set_job_key(&mut self, lock: &LockKey, key: Option<KeyName>) {
        let before = self.job_keys.get(lock).map_or_else(|| self.table.jobs().key_of(lock), Option::as_ref);
        self.jobs_taken.1 = self.jobs_taken.1 + key.as_ref().map_or(0, key_bytes) - before.map_or(0, key_bytes);
        self.job_keys.insert(lock.clone(), key);
    }

    /// How many job records count against the limit of an API key.
    pub(super) fn jobs_made_with(&self, key: &KeyName) -> u64 {
        let applied = self.table.jobs();
        self.job_keys.iter().fold(applied.made_with(key), |count, (lock, now)| {
            count + u64::from(now.as_ref() == Some(key)) - u64::from(applied.key_of(lock) == Some(key))
        })
    }

    /// How many job records there are, and the bytes that they reserve.
    pub(super) fn jobs_taken(&self) -> (u64, u64) {
        self.jobs_taken
    }

    /// The applied table, without the round's changes.
    pub(super) fn table(&self) -> &'a Table {
        self.table
    }

    pub(super) fn of(&self, lock: &LockKey) -> LockHolds<'_> {
        LockHolds { applied: self.table.holders(lock), changes: self.changed.get(lock) }
    }

    pub(super) fn hold(&self, lock: &LockKey, fence: Fence) -> Option<&Hold> {
        self.of(lock).each(|holders| holders.get(fence).into_iter()).next()
    }

    /// The highest fence granted.
    pub(super) fn last_fence(&self) -> Fence {
        self.last_fence
    }

    /// The places that live holds take.
    pub(super) fn places(&self) -> u64 {
        self.places
    }

    /// The bytes of the live holds, as [`Table::live_bytes`] counts them.
    pub(super) fn live_bytes(&self) -> u64 {
        self.live_bytes
    }

    /// Adds a hold whose fence is new, or was removed before.
    pub(super) fn add(&mut self, hold: &Hold) {
        self.last_fence = self.last_fence.max(hold.fence);
        self.live_bytes += Record::restated_bytes(hold);
        for lock in hold.terms().locks() {
            self.count(hold, 1);
            match &mut self.changed.entry(lock.clone()).or_default().stated {
                Some(stated) => drop(stated.put(hold.clone(), 0)),
                none => *none = Some(Holders::new(hold.clone(), 0)),
            }
        }
    }

    /// Removes a hold that is in view.
    pub(super) fn remove(&mut self, hold: &Hold) {
        self.live_bytes -= Record::restated_bytes(hold);
        for lock in hold.terms().locks() {
            self.count(hold, -1);
            let changes = self.changed.entry(lock.clone()).or_default();
            if Holders::remove(&mut changes.stated, hold.fence).is_none() {
                changes.hidden.insert(hold.fence);
                changes.hidden_permits += u64::from(hold.terms().share.permits());
            }
        }
    }

    fn count(&mut self, hold: &Hold, more: i64) {
        self.places = self.places.saturating_add_signed(more);
        if let Some(key) = &hold.key {
            *self.of_keys.entry(key.clone()).or_default() += more;
        }
    }
}

impl<'a> LockHolds<'a> {
    /// The holds that match `lookup`.
    pub(super) fn find(self, lookup: &Lookup) -> impl Iterator<Item = &'a Hold> {
        self.each(move |holders| holders.find(lookup))
    }

    /// One of the holds.
    pub(super) fn any(self) -> Option<&'a Hold> {
        self.each(Holders::by_fence).next()
    }

    /// The holds whose deadline is at or before `now`.
    pub(super) fn expired(self, now: LeaseTime) -> impl Iterator<Item = &'a Hold> {
        self.each(move |holders| holders.expired(now))
    }

    /// The load of the holds, cooldowns included.
    pub(super) fn load(self) -> Load {
        let lowest = [self.applied(Holders::by_bound).next(), self.stated(Holders::by_bound).next()];
        let bounds = lowest.into_iter().flatten().map(|hold| hold.terms().share.bound());
        Load { permits: self.totals().permits, bound: bounds.min().unwrap_or(u32::MAX) }
    }

    /// As [`Holders::show`], with `most` holders at most.
    pub(super) fn show(self, most: usize, now: LeaseTime, may_read: MayRead<'_>) -> (Vec<HolderView>, Unshown) {
        let (applied, stated) = (self.applied(Holders::by_fence), self.stated(Holders::by_fence));
        let mut oldest: Vec<_> = applied.take(most).chain(stated.take(most)).collect();
        oldest.sort_by_key(|hold| hold.fence);
        show_holds(oldest.into_iter().take(most), self.totals(), now, may_read)
    }

    fn totals(self) -> Unshown {
        let mut totals = self.applied.map(Holders::totals).unwrap_or_default();
        if let Some(changes) = self.changes {
            let stated = changes.stated.as_ref().map(Holders::totals).unwrap_or_default();
            totals.holders = totals.holders + stated.holders - changes.hidden.len() as u64;
            totals.permits = totals.permits + stated.permits - changes.hidden_permits;
        }
        totals
    }

    /// The holds that `select` returns from the applied holds, then from those that the round has written.
    fn each<I: Iterator<Item = &'a Hold>>(
        self,
        select: impl Fn(&'a Holders) -> I + Copy,
    ) -> impl Iterator<Item = &'a Hold> {
        self.applied(select).chain(self.stated(select))
    }

    fn applied<I: Iterator<Item = &'a Hold>>(
        self,
        select: impl FnOnce(&'a Holders) -> I,
    ) -> impl Iterator<Item = &'a Hold> {
        let is_hidden = move |hold: &Hold| self.changes.is_some_and(|changes| changes.hidden.contains(&hold.fence));
        let mut selected = self.applied.map(select);
        std::iter::from_fn(move || selected.as_mut()?.find(|hold| !is_hidden(hold)))
    }

    fn stated<I: Iterator<Item = &'a Hold>>(
        self,
        select: impl FnOnce(&'a Holders) -> I,
    ) -> impl Iterator<Item = &'a Hold> {
        let mut selected = self.changes.and_then(|changes| changes.stated.as_ref()).map(select);
        std::iter::from_fn(move || selected.as_mut()?.next())
    }
}

/// Whether a hold has reached its deadline.
pub(super) fn is_expired(hold: &Hold, now: LeaseTime) -> bool {
    now >= hold.deadline
}
