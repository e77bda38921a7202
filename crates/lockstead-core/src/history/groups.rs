//! The choice of the shape that has to forget a hold.
//!
//! Shapes form a tree by their first words, as files do by their folders. At each level, room is made in the group with the
//! most holds. The groups with a single hold count together, because a flood of names such as `user/ann` makes many of those.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;

use hashbrown::HashMap;

use crate::base::ids::{is_separator, words};

/// The tree has a level for each of this many words, and one for the rest of a name.
const WORDS_MAX: usize = 5;
/// The hash that stands for the parent of the first level.
const ROOT: u64 = 0;

/// The hashes of a name's first and last group. They may differ between versions, so they are never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ShapeKey {
    first: u64,
    last: u64,
}

/// The groups by their hashes. A group without holds is not kept.
#[derive(Debug, Default)]
pub(super) struct Groups {
    ranks: HashMap<u64, Rank>,
    /// Each group after its parent and its rank.
    children: BTreeSet<(u64, Rank, u64)>,
    /// The number of children with a single hold, for the groups that have any.
    singles: HashMap<u64, u64>,
    /// How many holds were added in all.
    added: u64,
}

/// The highest rank gives way first: the most holds, and among equals the longest unused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    holds: u64,
    used: Reverse<u64>,
}

impl ShapeKey {
    pub(super) fn of(name: &str) -> Self {
        walk(name, |_, _| ())
    }

    /// A range with the shapes of all names that have this prefix.
    pub(super) fn range_of(prefix: &str) -> RangeInclusive<Self> {
        let whole_words = prefix.rsplit_once(is_separator).unwrap_or_default().0;
        let first = words(whole_words).any(|word| !word.is_id).then(|| Self::of(whole_words).first);
        Self { first: first.unwrap_or(0), last: 0 }..=Self { first: first.unwrap_or(u64::MAX), last: u64::MAX }
    }
}

impl Groups {
    /// Counts one more hold of this name. The caller adds it to the shape.
    pub(super) fn grow(&mut self, name: &str) -> ShapeKey {
        self.added += 1;
        let used = Reverse(self.added);
        walk(name, |parent, group| self.change(parent, group, |rank| Rank { holds: rank.holds + 1, used }))
    }

    /// Counts one hold less. The caller takes it out of the shape.
    pub(super) fn shrink(&mut self) -> Option<ShapeKey> {
        let mut first = None;
        let mut parent = ROOT;
        while let Some(group) = self.victim_in(parent) {
            self.change(parent, group, |rank| Rank { holds: rank.holds - 1, ..rank });
            first.get_or_insert(group);
            parent = group;
        }
        if self.ranks.len() < self.ranks.capacity() / 4 {
            self.ranks.shrink_to_fit();
            self.singles.shrink_to_fit();
        }
        Some(ShapeKey { first: first?, last: parent })
    }

    fn victim_in(&self, parent: u64) -> Option<u64> {
        let highest_up_to = |holds: u64| {
            let last = self.children.range(..=(parent, Rank { holds, used: Reverse(0) }, u64::MAX)).next_back();
            last.copied().filter(|(its_parent, ..)| *its_parent == parent)
        };
        let (_, rank, largest) = highest_up_to(u64::MAX)?;
        if self.singles.get(&parent).is_some_and(|singles| *singles > rank.holds) {
            return highest_up_to(1).map(|(.., group)| group);
        }
        Some(largest)
    }

    fn change(&mut self, parent: u64, group: u64, change: impl FnOnce(Rank) -> Rank) {
        let before = self.ranks.remove(&group).unwrap_or_default();
        let after = change(before);
        self.children.remove(&(parent, before, group));
        if after.holds > 0 {
            self.ranks.insert(group, after);
            self.children.insert((parent, after, group));
        }
        if after.holds == 1 {
            *self.singles.entry(parent).or_default() += 1;
        } else if before.holds == 1
            && let Some(singles @ 2..) = self.singles.remove(&parent)
        {
            self.singles.insert(parent, singles - 1);
        }
    }
}

/// Visits the groups of a name from the top, each after its parent.
fn walk(name: &str, mut visit: impl FnMut(u64, u64)) -> ShapeKey {
    let mut hasher = DefaultHasher::new();
    let mut first = None;
    let mut parent = ROOT;
    for (level, word) in words(name).filter(|word| !word.is_id).enumerate() {
        word.text.hash(&mut hasher);
        if level < WORDS_MAX {
            let group = hasher.finish();
            visit(parent, group);
            first.get_or_insert(group);
            parent = group;
        }
    }
    // No word is empty, so a shape is never the parent of another.
    "".hash(&mut hasher);
    let last = hasher.finish();
    visit(parent, last);
    ShapeKey { first: first.unwrap_or(last), last }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_names_without_ids_makes_its_own_room() {
        let letters =
            |number: u32| number.to_string().bytes().map(|it| char::from(it - b'0' + b'k')).collect::<String>();
        for (folder, uses) in [("prod/billing/user/", 3), ("prod/shop/cart/", 3), ("prod/shop/", 1), ("", 1)] {
            let mut groups = Groups::default();
            let deployments = [(); 10].map(|()| groups.grow("prod/shop/deploy"));
            for number in 0..3_000 {
                groups.grow(&format!("{folder}{}", letters(number / uses)));
                assert!(number < 200 || groups.shrink().unwrap() != deployments[0], "{folder:?}");
            }
            assert_eq!(std::iter::from_fn(|| groups.shrink()).count(), 210);
            assert!(groups.ranks.is_empty() && groups.children.is_empty() && groups.singles.is_empty());
        }
    }
}
