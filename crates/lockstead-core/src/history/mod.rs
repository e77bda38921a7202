//! The history of a node: past holds, within a budget of memory.
//!
//! Forgetting the oldest hold first would let a flood of one-time names, such as `orders/8812`, push out last night's
//! deployment. So names are grouped by their *shape*, which is the name without its ids and numbers. `groups.rs` picks
//! the shape that has to make room.
//!
//! Invariants:
//! 1. A shape has every hold of its names that ended after its `since`.
//! 2. The entries of a shape are in the order of their positions.

mod groups;
mod search;
mod stored;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

use self::groups::{Groups, ShapeKey};
pub use self::search::{PastLock, Search};
use crate::base::name::LockKey;
use crate::base::units::WallTime;
use crate::state::events::{Details, Ending, Position};
use crate::state::hold::Hold;

/// The default budget, in bytes.
pub const HISTORY_BYTES_DEFAULT: u64 = 16 << 20;
/// The memory of a shape without its holds, and of groups of its own, in bytes.
const SHAPE_BYTES: usize = 1_024;

/// A hold that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastHold {
    /// The hold at its end.
    pub hold: Hold,
    /// Why it ended.
    pub ending: Ending,
    /// When it ended, for people.
    pub ended_at: WallTime,
    /// The position of its end in the log, which is the same on all nodes.
    pub position: Position,
    /// Its run, or who broke it.
    pub details: Option<Box<Details>>,
}

impl PastHold {
    /// How long it was held, in milliseconds.
    #[must_use]
    pub fn held_ms(&self) -> u64 {
        self.ended_at.0.saturating_sub(self.hold.acquired_at.0)
    }

    /// The locks of the hold, each with its own position.
    pub fn locks(&self) -> impl Iterator<Item = (Position, &LockKey)> {
        let positions = (0..).map(|at| Position { step: self.position.step.saturating_add(at), ..self.position });
        positions.zip(self.hold.terms().locks())
    }

    /// An estimate of the memory that a copy keeps in use, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.hold.memory_bytes() + self.details.as_ref().map_or(0, |_| size_of::<Details>())
    }
}

/// The past holds of all locks.
#[derive(Debug, Default)]
pub struct History {
    shapes: BTreeMap<ShapeKey, Shape>,
    groups: Groups,
    bytes: usize,
    bytes_max: usize,
    /// No end was missed since then.
    complete_since: WallTime,
    /// The latest end in the shapes that were forgotten whole.
    forgotten_until: WallTime,
}

#[derive(Debug, Default)]
struct Shape {
    /// The oldest first.
    holds: VecDeque<Entry>,
    since: WallTime,
}

/// A past hold under one of its locks.
#[derive(Debug)]
struct Entry {
    /// The hash of that lock. A search for one name compares it first, which spares reading the other names.
    hash: u32,
    /// The place of that lock among those of the hold.
    place: u8,
    past: PastHold,
}

impl Entry {
    fn lock(&self) -> &LockKey {
        self.past.hold.terms().locks().nth(self.place.into()).expect("an entry is made for a lock of its hold")
    }

    fn position(&self) -> Position {
        Position { step: self.past.position.step.saturating_add(self.place.into()), ..self.past.position }
    }
}

impl History {
    /// An empty history that may take this much memory.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Notes that holds may have ended before this time without being added.
    pub fn missed_until(&mut self, time: WallTime) {
        self.complete_since = self.complete_since.max(time);
    }

    /// The latest time that [`History::missed_until`] was given.
    #[must_use]
    pub fn complete_since(&self) -> WallTime {
        self.complete_since
    }

    /// Adds a hold under each of its names. Holds must be added in the order of the log.
    pub fn add(&mut self, past: &PastHold) {
        let bytes = past.memory_bytes();
        for (place, lock) in (0..=u8::MAX).zip(past.hold.terms().locks()) {
            let shape = self.shapes.entry(self.groups.grow(lock.name())).or_default();
            if shape.holds.is_empty() {
                *shape = Shape { holds: VecDeque::with_capacity(1), since: self.forgotten_until };
                self.bytes += SHAPE_BYTES;
            }
            shape.holds.push_back(Entry { hash: hash_of(lock.name()), place, past: past.clone() });
            self.bytes += bytes;
        }
        while self.bytes > self.bytes_max && self.forget_one().is_some() {}
    }

    /// The past holds of a lock, the latest end first, and the time after which none is missing.
    pub fn of<'a>(&'a self, lock: &'a LockKey) -> (impl Iterator<Item = &'a PastHold>, WallTime) {
        let hash = hash_of(lock.name());
        let shape = self.shapes.get(&ShapeKey::of(lock.name()));
        let since = shape.map_or(self.forgotten_until, |shape| shape.since).max(self.complete_since);
        let holds = shape.into_iter().flat_map(|shape| shape.holds.iter().rev());
        (holds.filter(move |entry| entry.hash == hash && entry.lock() == lock).map(|entry| &entry.past), since)
    }

    fn forget_one(&mut self) -> Option<()> {
        let key = self.groups.shrink()?;
        let (oldest, was_last) = self.shapes.get_mut(&key)?.forget_oldest()?;
        self.bytes -= oldest.memory_bytes();
        if was_last {
            self.shapes.remove(&key);
            self.bytes -= SHAPE_BYTES;
            self.forgotten_until = self.forgotten_until.max(oldest.ended_at);
        }
        Some(())
    }
}

impl Shape {
    /// Takes out the oldest hold, and tells whether it was the last.
    fn forget_oldest(&mut self) -> Option<(PastHold, bool)> {
        let oldest = self.holds.pop_front()?.past;
        self.since = self.since.max(oldest.ended_at);
        if self.holds.len() < self.holds.capacity() / 3 {
            self.holds.shrink_to_fit();
        }
        Some((oldest, self.holds.is_empty()))
    }
}

fn hash_of(name: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (hasher.finish() >> 32) as u32
}
