//! A draft: a local copy of the keys that a piece of work has used, with its changes to them so far.

use std::collections::HashMap;
use std::sync::Arc;

use lockstead_core::swap::{Found, STEPS_MAX, Step};
use lockstead_core::{LockKey, Metadata, WallTime};

use super::failure::Failure;
use super::key::{Key, Ttls, name_of};

/// The most keys of a script. Redisson's watchdog renews 100 locks at once.
const SCRIPT_KEYS_MAX: usize = 2 * STEPS_MAX;

/// The locks as the leader has found them last.
pub(super) type Known = HashMap<LockKey, Found>;

#[derive(Clone, Debug)]
pub(super) struct Draft {
    keys: Vec<Key>,
    known: Arc<Known>,
    /// The database of the next command.
    pub(super) database: u8,
    pub(super) ttls: Ttls,
    /// The labels that name the client, for the locks that it takes.
    pub(super) origin: Metadata,
    /// The reply to `TIME`.
    pub(super) time: WallTime,
}

pub(super) fn too_many_keys() -> Failure {
    Failure::Refused(format!(
        "more than {STEPS_MAX} keys: only a script that changes nothing but TTLs may have up to {SCRIPT_KEYS_MAX}"
    ))
}

impl Draft {
    /// A draft without keys, which guesses that every lock is free.
    pub(super) fn new(ttls: Ttls, origin: Metadata, time: WallTime) -> Self {
        Self { keys: Vec::new(), known: Arc::default(), database: 0, ttls, origin, time }
    }

    /// A draft without keys, which guesses only about the locks that are not `known`.
    pub(super) fn knowing(&self, known: Known) -> Self {
        Self { known: Arc::new(known), ..Self::new(self.ttls, self.origin.clone(), self.time) }
    }

    /// A key of the current database.
    pub(super) fn key(&mut self, key: &[u8]) -> Result<&mut Key, Failure> {
        self.lock(LockKey::in_default(&name_of(self.database, key)?))
    }

    pub(super) fn lock(&mut self, lock: LockKey) -> Result<&mut Key, Failure> {
        let at = self.keys.iter().position(|key| key.lock == lock).unwrap_or(self.keys.len());
        if at == SCRIPT_KEYS_MAX {
            return Err(too_many_keys());
        }
        if at == self.keys.len() {
            let found = self.known.get(&lock).cloned().unwrap_or_else(Found::free);
            self.keys.push(Key::new(lock, found));
        }
        Ok(&mut self.keys[at])
    }

    /// Adds keys before they are used, so that one round to the leader reads them all.
    pub(super) fn include<'a>(&mut self, mut keys: impl Iterator<Item = &'a [u8]>) -> Result<(), Failure> {
        keys.try_for_each(|key| self.key(key).map(drop))
    }

    pub(super) fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Whether the state of one of its keys is only a guess.
    pub(super) fn has_guess(&self) -> bool {
        self.keys.iter().any(|key| !self.known.contains_key(&key.lock))
    }

    /// Undoes the changes since it had the keys `earlier`. The keys that it has used since then stay in it, because the
    /// reply depends on them.
    pub(super) fn roll_back(&mut self, earlier: &[Key]) {
        for (at, key) in self.keys.iter_mut().enumerate() {
            *key = earlier.get(at).cloned().unwrap_or_else(|| Key::new(key.lock.clone(), key.found.clone()));
        }
    }

    /// The steps of a swap: the expected state of each lock, and its change.
    pub(super) fn steps(&self) -> Result<Vec<Step>, Failure> {
        self.keys.iter().map(|key| key.step(self.ttls, &self.origin)).collect()
    }
}
