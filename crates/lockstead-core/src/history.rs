//! The history of a node: past holds, within a budget of memory.
//!
//! Forgetting the oldest hold first would let a flood of one-time names, such as `orders/8812`, push out last night's
//! deployment. So names are grouped by their *shape*, which is the name without its ids and numbers, and shapes are
//! grouped into *families* by their first word. Room is made in the largest shape of the largest family.
//!
//! Invariants:
//! 1. A shape has every hold of its names that ended after its `since`.
//! 2. The entries of a shape are in the order of their positions.

mod search;
mod stored;

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

pub use self::search::{PastLock, Search};
use crate::events::{Details, Ending, Position};
use crate::name::LockKey;
use crate::record::Hold;
use crate::units::WallTime;

/// The default budget, in bytes.
pub const HISTORY_BYTES_DEFAULT: u64 = 16 << 20;
/// A word of this many bytes is an id, even without a digit.
const ID_BYTES_MIN: usize = 20;
/// A name that begins with a shorter word of letters, such as `db` or `feed`, does not begin with a hex number.
const HEX_BYTES_MIN: usize = 8;
/// The memory of a shape without its holds, and of a family of its own, in bytes.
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
    families: Groups<Groups<Shape>>,
    bytes: usize,
    bytes_max: usize,
    /// How many holds were added in all. It orders groups by their last use.
    added: u64,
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
            let (family, shape) = group_of(lock.name());
            self.added += 1;
            let shape = self.families.grow(family, self.added).grow(shape, self.added);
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
        let ((family, shape), hash) = (group_of(lock.name()), hash_of(lock.name()));
        let shape = self.families.get(family).and_then(|shapes| shapes.get(shape));
        let since = shape.map_or(self.forgotten_until, |shape| shape.since).max(self.complete_since);
        let holds = shape.into_iter().flat_map(|shape| shape.holds.iter().rev());
        (holds.filter(move |entry| entry.hash == hash && entry.lock() == lock).map(|entry| &entry.past), since)
    }

    fn shapes(&self) -> impl Iterator<Item = &Shape> {
        self.families.all().flat_map(Groups::all)
    }

    fn forget_one(&mut self) -> Option<()> {
        let (oldest, was_last) = self.families.shrink_largest(|shapes| shapes.shrink_largest(Shape::forget_oldest))?;
        self.bytes -= oldest.memory_bytes();
        if was_last {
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

/// The hashes of a name's family and shape. They may differ between versions, so they are never stored.
fn group_of(name: &str) -> (u64, u64) {
    let (mut words, mut hasher) = (plain_words(name), DefaultHasher::new());
    words.next().hash(&mut hasher);
    let family = hasher.finish();
    words.for_each(|word| word.hash(&mut hasher));
    (family, hasher.finish())
}

/// The family of all names with this prefix; `None` if the prefix ends before their first word does.
fn family_of_prefix(prefix: &str) -> Option<u64> {
    let (whole_words, _) = prefix.rsplit_once(is_separator)?;
    plain_words(whole_words).next().map(|_| group_of(whole_words).0)
}

/// The words of a name that are no ids.
fn plain_words(name: &str) -> impl Iterator<Item = &str> {
    let is_id = |place: usize, word: &str| {
        let may_be_hex = place > 0 || word.len() >= HEX_BYTES_MIN;
        word.len() >= ID_BYTES_MIN
            || word.bytes().any(|byte| byte.is_ascii_digit())
            || may_be_hex && word.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let words = name.split(is_separator).filter(|word| !word.is_empty()).enumerate();
    words.filter(move |(place, word)| !is_id(*place, word)).map(|(_, word)| word)
}

fn is_separator(letter: char) -> bool {
    letter.is_ascii() && !letter.is_ascii_alphanumeric()
}

fn hash_of(name: &str) -> u32 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (hasher.finish() >> 32) as u32
}

/// Groups of holds, ordered by their size. A group without holds is not kept.
#[derive(Debug, Default)]
struct Groups<T> {
    by_hash: HashMap<u64, (Rank, T)>,
    by_rank: BTreeSet<(Rank, u64)>,
}

/// The highest rank gives way first: the most holds, and among equals the longest unused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    holds: u64,
    used: Reverse<u64>,
}

impl<T: Default> Groups<T> {
    fn get(&self, hash: u64) -> Option<&T> {
        self.by_hash.get(&hash).map(|(_, group)| group)
    }

    fn get_mut(&mut self, hash: u64) -> Option<&mut T> {
        self.by_hash.get_mut(&hash).map(|(_, group)| group)
    }

    /// All groups, in no order.
    fn all(&self) -> impl Iterator<Item = &T> {
        self.by_hash.values().map(|(_, group)| group)
    }

    /// Counts one more hold in a group. The caller adds it.
    fn grow(&mut self, hash: u64, used: u64) -> &mut T {
        let (rank, group) = self.by_hash.entry(hash).or_default();
        self.by_rank.remove(&(*rank, hash));
        *rank = Rank { holds: rank.holds + 1, used: Reverse(used) };
        self.by_rank.insert((*rank, hash));
        group
    }

    /// Counts one hold less in the largest group. `take` takes it out.
    fn shrink_largest<R>(&mut self, take: impl FnOnce(&mut T) -> Option<R>) -> Option<R> {
        let (_, hash) = self.by_rank.pop_last()?;
        let (rank, group) = self.by_hash.get_mut(&hash)?;
        let taken = take(group);
        rank.holds -= 1;
        if rank.holds > 0 {
            self.by_rank.insert((*rank, hash));
        } else {
            self.by_hash.remove(&hash);
            if self.by_hash.len() < self.by_hash.capacity() / 4 {
                self.by_hash.shrink_to_fit();
            }
        }
        taken
    }
}
