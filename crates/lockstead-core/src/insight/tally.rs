//! Sums by name, in bounded memory.
//!
//! When a tally is full, it lowers each score of every name by that of the runner-up behind the best few, and forgets the
//! names that have no score left. So a name with more than its share of any figure stays, and so does one that comes again
//! and again, while names that are used once make room. The sums are not lowered, and are never too high.
//!
//! Sources: Misra and Gries, "Finding repeated elements" (1982).

use std::ops::AddAssign;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};

use crate::base::name::LockKey;

/// What an entry takes beside its name.
const ENTRY_BYTES: usize = 128;
/// A tally that has to shrink keeps one name for each figure per this many bytes, or fewer if they are long.
const BYTES_PER_KEPT: usize = 800;

/// What has happened to a lock, or to the locks with a prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// The time that requests have waited, added up. Standbys don't count.
    pub waited_ms: u64,
    /// The time that holders have held it, added up.
    pub held_ms: u64,
    /// Acquires that were refused because it was held.
    pub refusals: u64,
    /// Holds that expired.
    pub expiries: u64,
    /// The holds that `held_ms` adds up.
    pub holds: u64,
}

impl Figures {
    pub(super) fn as_array(self) -> [u64; 5] {
        [self.waited_ms, self.held_ms, self.refusals, self.expiries, self.holds]
    }
}

impl AddAssign for Figures {
    fn add_assign(&mut self, more: Self) {
        self.waited_ms = self.waited_ms.saturating_add(more.waited_ms);
        self.held_ms = self.held_ms.saturating_add(more.held_ms);
        self.refusals += more.refusals;
        self.expiries += more.expiries;
        self.holds += more.holds;
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// Each name with its sums and its scores.
    names: HashMap<LockKey, (Figures, [u64; 5])>,
    bytes: usize,
    /// Whether it has forgotten a name.
    pub(super) is_lossy: bool,
}

impl Tally {
    /// Adds figures under the first `length` bytes of a lock's key.
    pub(super) fn add(&mut self, lock: &LockKey, length: usize, figures: Figures) {
        if let Some((sums, scores)) = self.names.get_mut(lock.text_until(length)) {
            *sums += figures;
            scores.iter_mut().zip(figures.as_array()).for_each(|(score, more)| *score = score.saturating_add(more));
        } else {
            self.bytes += ENTRY_BYTES + length;
            self.names.insert(lock.until(length), (figures, figures.as_array()));
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn sums(&self) -> impl Iterator<Item = (&LockKey, Figures)> {
        self.names.iter().map(|(name, (sums, _))| (name, *sums))
    }

    /// Keeps the names with the highest sums, for good.
    pub(super) fn close(&mut self, bytes_max: usize) {
        self.names.values_mut().for_each(|(sums, scores)| *scores = sums.as_array());
        self.shrink_to(bytes_max);
        self.names.shrink_to_fit();
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        let mut kept = bytes_max / BYTES_PER_KEPT;
        while self.bytes > bytes_max {
            let floors: [u64; 5] = std::array::from_fn(|figure| {
                let mut scores: Vec<_> = self.names.values().map(|it| it.1[figure]).filter(|it| *it > 0).collect();
                if scores.len() > kept { *scores.select_nth_unstable_by(kept, |a, b| b.cmp(a)).1 } else { 0 }
            });
            self.names.retain(|name, (_, scores)| {
                scores.iter_mut().zip(floors).for_each(|(score, floor)| *score = score.saturating_sub(floor));
                let stays = *scores != [0; 5];
                self.bytes -= if stays { 0 } else { ENTRY_BYTES + name.len_bytes() };
                stays
            });
            (self.is_lossy, kept) = (true, kept / 2);
        }
    }
}
