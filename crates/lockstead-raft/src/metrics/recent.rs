//! Recent measurements of round trips and syncs, which stretch the timeouts of elections.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The number of measurements that [`Samples`] keeps.
const SAMPLES: usize = 5;

/// The last few measurements of a duration.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<Duration>);

/// [`Samples`] that clones share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recent(Arc<Mutex<Samples>>);

impl Samples {
    pub(crate) fn add(&mut self, sample: Duration) {
        self.0.truncate(SAMPLES - 1);
        self.0.push_front(sample);
    }

    /// Returns the median of the measurements, which a single stall does not move. It is zero if there are none.
    pub(crate) fn usual(&self) -> Duration {
        let mut samples = Vec::from(self.0.clone());
        samples.sort_unstable();
        samples.get(samples.len() / 2).copied().unwrap_or_default()
    }
}

impl Recent {
    pub(crate) fn add(&self, sample: Duration) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).add(sample);
    }

    pub(crate) fn usual(&self) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).usual()
    }
}
