//! The slots of the held locks, by their names.
//!
//! Lists need the names in order. But a search among a million ordered names reads some thirty of them, each from
//! another place in memory. So a hash table finds nearly all slots, and has only eight bytes for each.
//!
//! Invariant: both indexes list the same locks.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};

use hashbrown::HashTable;

use super::slots::{Slot, Slots, shrunk};
use crate::name::LockKey;

#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    ordered: BTreeMap<LockKey, Slot>,
    /// Each slot with the hash of its name, so that the table grows without reading a name.
    hashed: HashTable<(u32, Slot)>,
    hasher: RandomState,
}

impl Names {
    pub(super) fn ordered(&self) -> &BTreeMap<LockKey, Slot> {
        &self.ordered
    }

    pub(super) fn get(&self, lock: &LockKey, slots: &Slots) -> Option<Slot> {
        let hash = self.hash(lock);
        let (_, slot) = *self.hashed.find(spread(hash), |(other, _)| *other == hash)?;
        // A hold of several locks doesn't say which of them a slot is for. And names can share a hash.
        let is_its_slot =
            slots.of(slot).as_slice().first().is_some_and(|it| it.lock == *lock && !it.terms().has_several());
        if is_its_slot { Some(slot) } else { self.ordered.get(lock).copied() }
    }

    /// Adds a lock that was free.
    pub(super) fn insert(&mut self, lock: LockKey, slot: Slot) {
        let hash = self.hash(&lock);
        self.hashed.insert_unique(spread(hash), (hash, slot), |(hash, _)| spread(*hash));
        self.ordered.insert(lock, slot);
    }

    pub(super) fn remove(&mut self, lock: &LockKey) {
        let (Some(slot), hash) = (self.ordered.remove(lock), self.hash(lock)) else { return };
        if let Ok(entry) = self.hashed.find_entry(spread(hash), |entry| *entry == (hash, slot)) {
            entry.remove();
        }
        if let Some(capacity) = shrunk(self.hashed.len(), self.hashed.capacity()) {
            self.hashed.shrink_to(capacity, |(hash, _)| spread(*hash));
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "any 32 bits of a hash will do")]
    fn hash(&self, lock: &LockKey) -> u32 {
        self.hasher.hash_one(lock) as u32
    }
}

/// The hash table uses both the lowest and the highest bits of 64.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
