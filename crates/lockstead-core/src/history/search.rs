//! Searches of the history.

use std::collections::BTreeMap;

use super::groups::ShapeKey;
use super::{History, PastHold, Shape, hash_of};
use crate::base::name::LockKey;
use crate::base::units::WallTime;
use crate::state::events::{Position, Watched};

/// A past hold under one of its locks, with the position of that lock.
pub type PastLock<'a> = (Position, &'a LockKey, &'a PastHold);

/// The bounds of a search for the newest past holds.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// Only holds of these locks.
    pub watched: &'a Watched,
    /// Only holds that ended at or after this time.
    pub since: WallTime,
    /// Only holds before this position.
    pub before: Option<Position>,
    /// The most holds that are returned.
    pub count_max: usize,
}

impl History {
    /// The past holds of the watched locks, in no order, and the time after which none is missing. A hold of several
    /// locks comes once for each, with the position of that lock.
    pub fn search<'a>(&'a self, watched: &'a Watched) -> (impl Iterator<Item = PastLock<'a>>, WallTime) {
        let (shapes, since) = self.shapes_of(watched);
        let entries = shapes.into_iter().flat_map(|shape| &shape.holds);
        let all = entries.map(|entry| (entry.position(), entry.lock(), &entry.past));
        (all.filter(|(_, lock, _)| watched.has(lock)), since)
    }

    /// The newest results of [`History::search`] whose locks are wanted, the newest first. `later` has further holds
    /// that were not added yet, in the order of the log.
    ///
    /// It reads each shape backwards, and only until its holds are too old to be among the results. So it reads the
    /// whole history only if few holds match.
    pub fn newest<'a>(
        &'a self,
        later: &'a [PastHold],
        Search { watched, since, before, count_max }: Search<'_>,
        mut is_wanted: impl FnMut(&LockKey) -> bool,
    ) -> (Vec<PastLock<'a>>, WallTime) {
        let (shapes, complete_since) = self.shapes_of(watched);
        let is_before = |position: Position| before.is_none_or(|before| position < before);
        let hash = if let Watched::Name(name) = watched { Some(hash_of(name.as_str())) } else { None };
        let mut newest = Newest { by_position: BTreeMap::new(), count_max };
        for past in later.iter().rev().filter(|past| past.ended_at >= since) {
            for (position, lock) in past.locks() {
                if is_before(position) && newest.has_room_for(position) && watched.has(lock) && is_wanted(lock) {
                    newest.add((position, lock, past));
                }
            }
        }
        for shape in shapes {
            let end = shape.holds.partition_point(|entry| is_before(entry.position()));
            for entry in shape.holds.range(..end).rev() {
                if !newest.has_room_for(entry.position()) {
                    break;
                }
                if entry.past.ended_at >= since && hash.is_none_or(|hash| hash == entry.hash) {
                    let lock = entry.lock();
                    if watched.has(lock) && is_wanted(lock) {
                        newest.add((entry.position(), lock, &entry.past));
                    }
                }
            }
        }
        (newest.by_position.into_values().rev().collect(), complete_since)
    }

    /// The shapes that may have the watched locks, and the time after which they miss no hold.
    fn shapes_of(&self, watched: &Watched) -> (Vec<&Shape>, WallTime) {
        let shapes: Vec<&Shape> = match watched {
            Watched::Name(name) => self.shapes.get(&ShapeKey::of(name.as_str())).into_iter().collect(),
            Watched::Prefix(prefix) => self.shapes.range(ShapeKey::range_of(prefix)).map(|(_, shape)| shape).collect(),
        };
        // A shape that was forgotten whole may have had such names.
        let is_known = matches!(watched, Watched::Name(_)) && !shapes.is_empty();
        let since = if is_known { self.complete_since } else { self.complete_since.max(self.forgotten_until) };
        let since = shapes.iter().map(|shape| shape.since).fold(since, Ord::max);
        (shapes, since)
    }
}

/// The newest of the holds that a search has found so far.
struct Newest<'a> {
    by_position: BTreeMap<Position, PastLock<'a>>,
    count_max: usize,
}

impl<'a> Newest<'a> {
    fn has_room_for(&self, position: Position) -> bool {
        self.by_position.len() < self.count_max
            || self.by_position.first_key_value().is_some_and(|(oldest, _)| position > *oldest)
    }

    fn add(&mut self, found: PastLock<'a>) {
        self.by_position.insert(found.0, found);
        if self.by_position.len() > self.count_max {
            self.by_position.pop_first();
        }
    }
}
