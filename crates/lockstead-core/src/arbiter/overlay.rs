//! The changes that rounds have decided and the applied table may still lack.
//!
//! An [`Overlay`] stores results, never differences: whole holds, the fences that have ended, and counts as they are
//! afterwards. So it gives the same answers over a table that has applied none, some or all of its entries. That is why
//! the state machine may apply entries at any moment, and why an overlay may be dropped late.
//!
//! Invariants:
//! 1. During a term, only its arbiter changes the table's holds, keys, jobs and notes.
//! 2. An overlay is dropped only after the table has applied all its entries.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use crate::base::name::{KeyName, LockKey};
use crate::base::units::Fence;
use crate::requests::shown::Unshown;
use crate::state::hold::Hold;
use crate::state::jobs::Job;
use crate::state::keys::Keys;
use crate::state::notes::{Account, LockNotes};
use crate::table::{Holders, Table};

/// The changes of one round, or of several in a row. What they have not changed is absent.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    pub(super) locks: HashMap<LockKey, LockChanges>,
    pub(super) counts: Option<Counts>,
    /// All API keys. They change so rarely that a copy costs little.
    pub(super) keys: Option<Keys>,
    /// The places that the holds of an API key take.
    pub(super) places_of_keys: HashMap<KeyName, u64>,
    /// The job records that were written or deleted.
    pub(super) jobs: HashMap<LockKey, Option<Job>>,
    /// The API keys of job records that were set or deleted.
    pub(super) job_keys: HashMap<LockKey, Option<KeyName>>,
    /// How many job records count against the limit of an API key.
    pub(super) jobs_of_keys: HashMap<KeyName, u64>,
    /// The notes that were written. Empty ones were deleted.
    pub(super) notes: HashMap<LockKey, LockNotes>,
    /// How many notes an account has.
    pub(super) accounts: HashMap<Account, u64>,
}

/// The numbers that describe a whole table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) places: u64,
    pub(super) live_bytes: u64,
    pub(super) last_fence: Fence,
    pub(super) jobs: u64,
    pub(super) jobs_with_key: u64,
    pub(super) job_bytes: u64,
    pub(super) pauses: u64,
    pub(super) sequences: u64,
}

/// The changes to one lock. Their size does not depend on how many holds the lock has.
#[derive(Debug)]
pub(super) struct LockChanges {
    /// The holds that were stated or renewed, and have not ended since. Each has its [`Written`] in the place of a log
    /// index.
    pub(super) stated: Option<Holders>,
    ended: BTreeSet<Fence>,
    /// All holds of the lock and their permits, changed or not.
    pub(super) totals: Unshown,
}

/// The kind of record that has written a hold.
#[derive(Clone, Copy)]
pub(super) enum Written {
    /// Only `Renew` records.
    Renewed = 0,
    /// At least one statement.
    Stated = 1,
}

/// The overlays of the entries that are in the leader's log and not known to be applied.
///
/// Under load there is always such an entry, so one overlay could never be dropped. Hence there are two. New entries go
/// into the newer one, which takes the place of the older one once that is applied.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    older: Option<Generation>,
    newer: Option<Generation>,
}

#[derive(Debug)]
struct Generation {
    overlay: Overlay,
    /// The log index of its last entry.
    last_index: u64,
}

impl Counts {
    pub(super) fn of(table: &Table) -> Self {
        Self {
            places: table.places(),
            live_bytes: table.live_bytes(),
            last_fence: table.last_fence(),
            jobs: table.jobs().count(),
            jobs_with_key: table.jobs().count_with_key(),
            job_bytes: table.jobs().reserved_bytes(),
            pauses: table.notes().pauses(),
            sequences: table.notes().sequences(),
        }
    }
}

impl Overlay {
    fn append(&mut self, later: Self) {
        let Self { locks, counts, keys, places_of_keys, jobs, job_keys, jobs_of_keys, notes, accounts } = later;
        self.locks.reserve(locks.len());
        for (lock, changes) in locks {
            match self.locks.entry(lock) {
                Entry::Occupied(earlier) => earlier.into_mut().append(&changes),
                Entry::Vacant(none) => drop(none.insert(changes)),
            }
        }
        self.counts = counts.or(self.counts);
        self.keys = keys.or(self.keys.take());
        self.places_of_keys.extend(places_of_keys);
        self.jobs.extend(jobs);
        self.job_keys.extend(job_keys);
        self.jobs_of_keys.extend(jobs_of_keys);
        self.notes.extend(notes);
        self.accounts.extend(accounts);
    }
}

impl LockChanges {
    /// No changes yet to a lock with these totals.
    pub(super) fn new(totals: Unshown) -> Self {
        Self { stated: None, ended: BTreeSet::new(), totals }
    }

    /// Whether the hold with this fence was written or ended, so that any older version of it is out of date.
    pub(super) fn hides(&self, fence: Fence) -> bool {
        self.has_ended(fence) || self.stated.as_ref().is_some_and(|stated| stated.get(fence).is_some())
    }

    pub(super) fn has_ended(&self, fence: Fence) -> bool {
        self.ended.contains(&fence)
    }

    /// Whether the hold with this fence was stated or ended, so that its older statements don't count any more.
    pub(super) fn restates(&self, fence: Fence) -> bool {
        self.has_ended(fence) || self.written(fence) == Written::Stated as u64
    }

    pub(super) fn write(&mut self, hold: Hold, written: Written) {
        self.put(hold, written as u64);
    }

    fn put(&mut self, hold: Hold, written: u64) {
        let written = written.max(self.written(hold.fence));
        match &mut self.stated {
            Some(stated) => drop(stated.put(hold, written)),
            none => *none = Some(Holders::new(hold, written)),
        }
    }

    fn written(&self, fence: Fence) -> u64 {
        self.stated.as_ref().and_then(|stated| stated.stated(fence)).map_or(0, |(_, written)| written)
    }

    pub(super) fn end(&mut self, fence: Fence) {
        Holders::remove(&mut self.stated, fence);
        self.ended.insert(fence);
    }

    fn append(&mut self, later: &Self) {
        for fence in &later.ended {
            self.end(*fence);
        }
        for (hold, written) in later.stated.iter().flat_map(Holders::all_stated) {
            self.put(hold.clone(), written);
        }
        self.totals = later.totals;
    }
}

impl InFlight {
    /// Adds the changes of the entry at `index`, which follows all entries so far.
    pub(super) fn push(&mut self, index: u64, overlay: Overlay) {
        let generation = if self.older.is_none() { &mut self.older } else { &mut self.newer };
        match generation {
            Some(generation) => {
                generation.overlay.append(overlay);
                generation.last_index = index;
            }
            None => *generation = Some(Generation { overlay, last_index: index }),
        }
    }

    /// Drops the overlays whose entries are all at or before `applied_index`.
    pub(super) fn drop_applied(&mut self, applied_index: u64) {
        while self.older.as_ref().is_some_and(|older| older.last_index <= applied_index) {
            self.older = self.newer.take();
        }
    }

    /// The overlays, the newest first.
    pub(super) fn overlays(&self) -> [Option<&Overlay>; 2] {
        [&self.newer, &self.older].map(|generation| generation.as_ref().map(|generation| &generation.overlay))
    }
}
