//! The run's random numbers. All of them follow from its seed.

use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fastrand::Rng;
use lockstead_raft::sim::Entropy;

#[derive(Debug)]
pub(crate) struct Dice(Mutex<Rng>);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Mutex::new(Rng::with_seed(seed)))
    }

    /// Dice for one part of the run, whose throws don't change those of the other parts.
    pub(crate) fn fork(&self) -> Self {
        Self(Mutex::new(self.rng().fork()))
    }

    pub(crate) fn within(&self, range: RangeInclusive<u64>) -> u64 {
        self.rng().u64(range)
    }

    /// A number from 0 to `max`.
    pub(crate) fn upto(&self, max: usize) -> usize {
        self.rng().usize(..=max)
    }

    /// A number in a range, where each power of two is about as likely as any other.
    pub(crate) fn magnitude(&self, range: RangeInclusive<u64>) -> u64 {
        let power = self.rng().u32(range.start().ilog2()..=range.end().ilog2());
        self.within((1 << power).max(*range.start())..=((2 << power) - 1).min(*range.end()))
    }

    pub(crate) fn percent(&self, chance: u64) -> bool {
        self.within(1..=100) <= chance
    }

    /// # Panics
    /// If there is no choice.
    pub(crate) fn pick<T: Clone>(&self, choices: &[T]) -> T {
        self.pick_any(choices).expect("there is a choice")
    }

    pub(crate) fn pick_any<T: Clone>(&self, choices: &[T]) -> Option<T> {
        self.rng().choice(choices).cloned()
    }

    pub(crate) fn shuffled<T>(&self, mut all: Vec<T>) -> Vec<T> {
        self.rng().shuffle(&mut all);
        all
    }

    /// Each choice with this chance in percent, and at least one.
    pub(crate) fn some_of<T: Clone>(&self, choices: &[T], chance: u64) -> Vec<T> {
        let some: Vec<_> = choices.iter().filter(|_| self.percent(chance)).cloned().collect();
        if some.is_empty() { vec![self.pick(choices)] } else { some }
    }

    fn rng(&self) -> MutexGuard<'_, Rng> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entropy for Dice {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng().fill(bytes);
    }
}
