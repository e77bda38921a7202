//! The model's rules for pauses and sequence numbers. It remembers every number since the last reset.

use super::model_locks::{Model, Said};
use super::*;

/// Whether a lock is paused, and its highest number with the fence of that grant.
pub(super) type Noted = (bool, Option<(u64, Fence)>);

pub(super) fn noted_in(notes: &LockNotes) -> Noted {
    (notes.pause.is_some(), notes.sequence.as_ref().map(|last| (last.number, last.fence)))
}

impl Model {
    pub(super) fn noted(&self, lock: &LockKey) -> Noted {
        (self.pauses.contains_key(lock), self.highest(lock))
    }

    pub(super) fn highest(&self, lock: &LockKey) -> Option<(u64, Fence)> {
        self.numbers.iter().filter(|(of, ..)| of == lock).map(|(_, number, fence)| (*number, *fence)).max()
    }

    pub(super) fn change_notes(&mut self, lock: &LockKey, change: &NoteChange) -> Said {
        match change {
            NoteChange::Pause(_, length_ms) => {
                self.pauses.insert(lock.clone(), length_ms.map_or(u64::MAX, |ms| self.now + ms));
            }
            NoteChange::Resume => drop(self.pauses.remove(lock)),
            NoteChange::ResetSequence(fence) => match self.highest(lock) {
                Some((number, other)) if other != *fence => return Said::Superseded(lock.clone(), number),
                _ => self.numbers.retain(|(of, ..)| of != lock),
            },
        }
        Said::Noted(self.noted(lock))
    }

    pub(super) fn sequence_refusal(&self, asked: &Acquire) -> Option<Said> {
        let highest = |lock: &LockKey| Some((lock.clone(), self.highest(lock)?.0));
        let (lock, number) =
            asked.terms().locks().filter_map(highest).find(|(_, it)| asked.sequence.is_some_and(|own| own < *it))?;
        Some(Said::Superseded(lock, number))
    }

    pub(super) fn pause_refusal(&self, asked: &Acquire) -> Option<Said> {
        let paused: Vec<_> = asked.terms().locks().filter(|lock| self.pauses.contains_key(*lock)).collect();
        let has_choice = asked.terms().is_pool && (paused.len() as u64) < asked.terms().places();
        paused.first().filter(|_| !has_choice).map(|lock| Said::Paused((*lock).clone()))
    }

    /// Whether the queue rule counts a waiter.
    pub(super) fn counts(&self, asked: &Acquire) -> bool {
        asked.terms().is_pool || asked.terms().locks().all(|lock| !self.pauses.contains_key(lock))
    }
}
