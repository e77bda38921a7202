//! The claimed fences: see invariant 4 of the arbiter.
//!
//! Every hold that was renewed is among them, so there may be a million. Most have neighbours, and take one bit.

use hashbrown::HashMap;

use crate::base::units::Fence;

/// A bit for each claimed fence, in groups of 64. No group is empty.
#[derive(Debug, Default)]
pub(super) struct Claims(HashMap<u64, u64>);

impl Claims {
    pub(super) fn contains(&self, fence: Fence) -> bool {
        let (group, bit) = place_of(fence);
        self.0.get(&group).is_some_and(|bits| bits & bit != 0)
    }

    /// Returns whether the fence was not claimed before.
    pub(super) fn insert(&mut self, fence: Fence) -> bool {
        let (group, bit) = place_of(fence);
        let bits = self.0.entry(group).or_default();
        std::mem::replace(bits, *bits | bit) & bit == 0
    }

    /// Returns whether the fence was claimed.
    pub(super) fn remove(&mut self, fence: Fence) -> bool {
        let (group, bit) = place_of(fence);
        let Some(bits) = self.0.get_mut(&group).filter(|bits| **bits & bit != 0) else { return false };
        *bits &= !bit;
        if *bits == 0 {
            self.0.remove(&group);
        }
        true
    }
}

fn place_of(fence: Fence) -> (u64, u64) {
    (fence.0 / 64, 1 << (fence.0 % 64))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn claims_are_a_set_that_keeps_nothing_of_what_has_left() {
        let (mut claims, mut set) = (Claims::default(), BTreeSet::new());
        for step in 0..2_000_u64 {
            let fence = Fence(step * step % 199);
            if step % 3 == 0 {
                assert_eq!(claims.remove(fence), set.remove(&fence));
            } else {
                assert_eq!(claims.insert(fence), set.insert(fence));
            }
            assert!((0..200).map(Fence).all(|fence| claims.contains(fence) == set.contains(&fence)));
        }
        assert!(set.into_iter().all(|fence| claims.remove(fence)) && claims.0.is_empty());
    }
}
