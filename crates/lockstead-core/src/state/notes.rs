//! The notes on a lock, which outlast its holders: an operator's pause, and the highest sequence number granted.
//!
//! Invariants:
//! 1. A lock's notes are written whole, and the last write wins. So a replay over a later residue ends with the same notes.
//! 2. A pause ends only by a record. Its end is a wall time, because a freeze until noon should not grow by an outage.
//! 3. Each note has a bounded size, so the limits on their numbers keep a snapshot within one frame.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::hold::Hold;
use super::jobs::Pause;
use crate::base::name::{BreakReason, KeyName, LockKey, Metadata, listed};
use crate::base::units::{Fence, WallTime};

/// The most locks that are paused at one time, without the [reserve](crate::Limits::reserve).
pub const PAUSES_MAX: u64 = 1_000;
/// The most locks with a sequence number, unless the limit on job records is lower. It has a reserve too.
pub const SEQUENCES_MAX: u64 = 5_000;
/// The most locks of one acquire with a sequence number. The notes of all must fit into one step of a round.
pub const SEQUENCE_NAMES_MAX: usize = 8;
/// The most bytes that the record of a lock with sequence numbers takes, without a pause.
pub const SEQUENCE_BYTES_MAX: u64 = 2_000;
/// The most bytes that the record of a paused lock takes, without sequence numbers.
pub const PAUSE_BYTES_MAX: u64 = 1_500;
/// The most bytes of a hold's labels that its sequence number keeps.
const LABELS_BYTES_MAX: usize = 320;
/// These labels are kept first.
const FIRST_LABELS: [&str; 3] = ["host", "user", "program"];

/// What a cluster knows of a lock apart from its holds: never a token, an owner or a request id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Note>", into = "Vec<Note>")]
pub struct LockNotes {
    /// Set while nobody new gets the lock.
    pub pause: Option<LockPause>,
    /// The last grant with a sequence number. Lower numbers are refused.
    pub sequence: Option<Sequenced>,
    /// The one before it, which counts again if the last is given back.
    pub earlier: Option<Sequenced>,
}

/// A stored part of [`LockNotes`]. New kinds are added at the end.
#[derive(Serialize, Deserialize)]
enum Note {
    Pause(LockPause),
    Sequence(Sequenced),
    Earlier(Sequenced),
}

/// An operator's pause of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockPause {
    /// Why, since when, and by whom.
    pub pause: Pause,
    /// When it ends without a resume.
    pub until: Option<WallTime>,
}

/// A grant with a sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequenced {
    /// The caller's number.
    pub number: u64,
    /// The fence of the hold.
    pub fence: Fence,
    /// When it was granted.
    pub at: WallTime,
    /// The API key of the holder. The record counts against its limit.
    pub key: Option<KeyName>,
    /// Those of the holder's labels that fit.
    pub labels: Metadata,
}

/// The notes of one kind that one API key has made, or all callers without a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Account {
    Pauses(Option<KeyName>),
    Sequences(Option<KeyName>),
}

/// An operator's change of a lock's notes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoteChange {
    /// Nobody new gets the lock, for this reason, and for this many milliseconds or until a resume.
    Pause(BreakReason, Option<u64>),
    /// The pause ends.
    Resume,
    /// The sequence number is forgotten, if it is still that of the grant with this fence.
    ResetSequence(Fence),
}

impl LockNotes {
    /// Whether there is nothing to note. Such a lock has no record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pause.is_none() && self.sequence.is_none()
    }

    /// The accounts that these notes count in.
    pub(crate) fn accounts(&self) -> impl Iterator<Item = Account> {
        let of_pause = self.pause.iter().map(|it| Account::Pauses(it.pause.by.clone()));
        of_pause.chain(self.sequence.iter().map(|it| Account::Sequences(it.key.clone())))
    }

    fn pause_end(&self) -> Option<WallTime> {
        self.pause.as_ref()?.until
    }
}

impl From<Vec<Note>> for LockNotes {
    fn from(stored: Vec<Note>) -> Self {
        let mut notes = Self::default();
        for note in stored {
            match note {
                Note::Pause(pause) => notes.pause = Some(pause),
                Note::Sequence(sequence) => notes.sequence = Some(sequence),
                Note::Earlier(earlier) => notes.earlier = Some(earlier),
            }
        }
        notes
    }
}

impl From<LockNotes> for Vec<Note> {
    fn from(LockNotes { pause, sequence, earlier }: LockNotes) -> Self {
        [pause.map(Note::Pause), sequence.map(Note::Sequence), earlier.map(Note::Earlier)]
            .into_iter()
            .flatten()
            .collect()
    }
}

impl Sequenced {
    pub(crate) fn new(number: u64, hold: &Hold) -> Self {
        let labels = hold.metadata.within(LABELS_BYTES_MAX, &FIRST_LABELS);
        Self { number, fence: hold.fence, at: hold.acquired_at, key: hold.key.clone(), labels }
    }
}

/// The notes of all locks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// Shared, so that a snapshot copies them quickly.
    by_lock: BTreeMap<LockKey, Arc<LockNotes>>,
    /// Derived: the pauses that end by themselves.
    pause_ends: BTreeSet<(WallTime, LockKey)>,
    /// Derived.
    pauses: u64,
    /// Derived.
    sequences: u64,
    /// Derived: how many notes each account has.
    accounts: BTreeMap<Account, u64>,
}

impl Notes {
    /// The notes of a lock, if it has any.
    #[must_use]
    pub fn get(&self, lock: &LockKey) -> Option<&LockNotes> {
        self.by_lock.get(lock).map(Arc::as_ref)
    }

    /// The locks with notes whose names begin with `prefix` and come after `after`, in the order of the names.
    pub fn list(&self, prefix: &str, after: &str) -> impl Iterator<Item = (&LockKey, &LockNotes)> + use<'_> {
        listed(&self.by_lock, prefix, after).map(|(lock, notes)| (lock, notes.as_ref()))
    }

    /// How many locks are paused.
    #[must_use]
    pub fn pauses(&self) -> u64 {
        self.pauses
    }

    /// How many locks have a sequence number.
    #[must_use]
    pub fn sequences(&self) -> u64 {
        self.sequences
    }

    /// The pauses that end by themselves, the earliest first.
    pub fn pause_ends(&self) -> impl Iterator<Item = (WallTime, &LockKey)> {
        self.pause_ends.iter().map(|(end, lock)| (*end, lock))
    }

    pub(crate) fn count_in(&self, account: &Account) -> u64 {
        self.accounts.get(account).copied().unwrap_or(0)
    }

    /// All records, for a snapshot or a backup.
    pub(crate) fn stored(&self) -> Vec<(&LockKey, &LockNotes)> {
        self.by_lock.iter().map(|(lock, notes)| (lock, notes.as_ref())).collect()
    }

    /// Writes the notes of a lock. Empty ones delete its record.
    pub(crate) fn put(&mut self, lock: LockKey, notes: LockNotes) {
        if let Some(before) = self.by_lock.remove(&lock) {
            self.pauses -= u64::from(before.pause.is_some());
            self.sequences -= u64::from(before.sequence.is_some());
            if let Some(end) = before.pause_end() {
                self.pause_ends.remove(&(end, lock.clone()));
            }
            for account in before.accounts() {
                match self.count_in(&account) {
                    0 | 1 => self.accounts.remove(&account),
                    count => self.accounts.insert(account, count - 1),
                };
            }
        }
        if !notes.is_empty() {
            self.pauses += u64::from(notes.pause.is_some());
            self.sequences += u64::from(notes.sequence.is_some());
            self.pause_ends.extend(notes.pause_end().map(|end| (end, lock.clone())));
            for account in notes.accounts() {
                *self.accounts.entry(account).or_default() += 1;
            }
            self.by_lock.insert(lock, Arc::new(notes));
        }
    }
}

impl FromIterator<(LockKey, LockNotes)> for Notes {
    fn from_iter<I: IntoIterator<Item = (LockKey, LockNotes)>>(all: I) -> Self {
        let mut notes = Self::default();
        for (lock, of_lock) in all {
            notes.put(lock, of_lock);
        }
        notes
    }
}
