//! Where the live holds lie, lock by lock, each lock under a small number that the orders of the table point with.
//!
//! Holds are nearly all that a node has in memory, and there may be a million of them. So the slots are one vector,
//! and what a peak took is given back after it.
//!
//! Invariant: the last slot is in use.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Holders;
use crate::base::units::Fence;
use crate::state::hold::Hold;

/// Capacity that is never given back, in elements.
const CAPACITY_KEPT: usize = 1_024;

/// Names a lock within one table. Another table may give the same lock another number: nothing is decided by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(u32);

/// The live holds of all locks.
#[derive(Clone, Debug, Default)]
pub(super) struct Slots {
    slots: Vec<Option<Holders>>,
    /// Slots to use again, the lowest first, so that the last ones become free; may name some beyond the end.
    free: BinaryHeap<Reverse<Slot>>,
}

impl Slot {
    fn at(self) -> usize {
        self.0 as usize
    }
}

impl Slots {
    /// The holds of a lock.
    pub(super) fn of(&self, slot: Slot) -> &Holders {
        self.slots[slot.at()].as_ref().expect("orders and names point only to locks with holds")
    }

    pub(super) fn of_mut(&mut self, slot: Slot) -> &mut Holders {
        self.slots[slot.at()].as_mut().expect("orders and names point only to locks with holds")
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (Slot, &Holders)> {
        (0..).map(Slot).zip(&self.slots).filter_map(|(slot, holders)| Some((slot, holders.as_ref()?)))
    }

    /// Makes room for a lock, with its first hold.
    pub(super) fn add(&mut self, hold: Hold, index: u64) -> Slot {
        let of_lock = Some(Holders::new(hold, index));
        while let Some(Reverse(slot)) = self.free.pop() {
            if let Some(place) = self.slots.get_mut(slot.at()) {
                *place = of_lock;
                return slot;
            }
        }
        let slot = Slot(u32::try_from(self.slots.len()).expect("memory ends before there are 2^32 locks"));
        self.slots.push(of_lock);
        slot
    }

    /// Puts a hold in the place of the one with its fence, and gives that one and when it was stated; or adds it.
    pub(super) fn put(&mut self, slot: Slot, hold: Hold, index: u64) -> Option<(Hold, u64)> {
        self.slots[slot.at()].as_mut()?.put(hold, index)
    }

    /// Takes a hold away; gives it, when it was stated, and whether it was the last of its lock.
    pub(super) fn remove(&mut self, slot: Slot, fence: Fence) -> Option<(Hold, u64, Left)> {
        let place = &mut self.slots[slot.at()];
        let (hold, stated_at) = Holders::remove(place, fence)?;
        let left = if place.is_some() { Left::Others } else { Left::Nothing };
        if left == Left::Nothing {
            self.free(slot);
        }
        Some((hold, stated_at, left))
    }

    fn free(&mut self, slot: Slot) {
        self.free.push(Reverse(slot));
        while self.slots.pop_if(|last| last.is_none()).is_some() {}
        if let Some(capacity) = shrunk(self.slots.len(), self.slots.capacity()) {
            self.slots.shrink_to(capacity);
            let len = self.slots.len();
            self.free.retain(|Reverse(slot)| slot.at() < len);
            self.free.shrink_to(capacity);
        }
    }
}

/// What is left of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    Others,
    Nothing,
}

/// The capacity to shrink to, if less than an eighth of it is used: seldom enough to cost nothing.
pub(super) fn shrunk(len: usize, capacity: usize) -> Option<usize> {
    (capacity > CAPACITY_KEPT && len < capacity / 8).then_some(capacity / 4)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::name::{LockKey, LockName, Metadata};
    use crate::base::units::{LeaseTime, Token, Ttl, WallTime};
    use crate::state::terms::Mode;

    fn hold(fence: u64) -> Hold {
        Hold {
            lock: LockKey::in_default(&LockName::parse("L").unwrap()),
            fence: Fence(fence),
            token: Token([0; 16]),
            owner: None,
            request_id: None,
            key: None,
            mode: Mode::Shared,
            extent: crate::Extent::default(),
            ttl: Ttl::DEFAULT,
            deadline: LeaseTime(0),
            delay_ms: 0,
            acquired_at: WallTime(0),
            metadata: Metadata::default(),
            cooldown: None,
            done: false,
            waited_ms: 0,
            steps: None,
            use_number: 0,
        }
    }

    #[test]
    fn a_lock_with_one_hold_takes_no_memory_of_its_own_but_its_place() {
        assert_eq!(size_of::<Option<Holders>>(), size_of::<Hold>() + size_of::<u64>());
        assert!(size_of::<Hold>() <= 168, "{} bytes for each hold", size_of::<Hold>());
    }

    #[test]
    fn a_lock_has_as_many_holds_as_are_put_sorted_by_fence() {
        let mut slots = Slots::default();
        let slot = slots.add(hold(5), 50);
        assert_eq!(slots.put(slot, hold(7), 70), None);
        assert_eq!(slots.put(slot, hold(3), 30), None);
        assert_eq!(slots.put(slot, hold(5), 51), Some((hold(5), 50)));
        assert!(slots.of(slot).by_fence().eq(&[hold(3), hold(5), hold(7)]));
        assert_eq!([3, 5, 7].map(|fence| slots.of(slot).stated(Fence(fence)).unwrap().1), [30, 51, 70]);
        assert_eq!(slots.remove(slot, Fence(4)), None);
        assert_eq!(slots.remove(slot, Fence(5)), Some((hold(5), 51, Left::Others)));
        assert_eq!(slots.remove(slot, Fence(3)), Some((hold(3), 30, Left::Others)));
        assert_eq!(slots.remove(slot, Fence(7)), Some((hold(7), 70, Left::Nothing)));
        assert_eq!(slots.slots.iter().flatten().count(), 0);
    }

    #[test]
    fn the_lowest_free_slot_is_used_again_and_free_ones_at_the_end_are_given_back() {
        let mut slots = Slots::default();
        let all: Vec<_> = (1..=20_000).map(|fence| slots.add(hold(fence), fence)).collect();
        for fence in [900, 30, 400] {
            slots.remove(all[fence - 1], Fence(fence as u64));
        }
        let again: Vec<_> = (20_001..=20_004).map(|fence| slots.add(hold(fence), fence).at()).collect();
        assert_eq!(again, [29, 399, 899, 20_000]);
        for fence in (1_001..=20_000).rev() {
            slots.remove(all[fence - 1], Fence(fence as u64));
        }
        assert_eq!(slots.slots.len(), 20_001, "the last one is in use");
        slots.remove(Slot(20_000), Fence(20_004));
        assert_eq!((slots.slots.len(), slots.slots.iter().flatten().count()), (1_000, 1_000));
        assert!(slots.slots.capacity() <= 8_192 && slots.free.is_empty());
        assert_eq!(slots.add(hold(1), 1).at(), 1_000);
    }
}
