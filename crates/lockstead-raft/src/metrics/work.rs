//! The work of the leader task. It decides one round at a time, so more cores don't raise its limit.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lockstead_core::Round;
use tokio::time::Instant;

/// What a node has done as leader since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderWork {
    /// The time for which the leader task ran, or waited for the table or for a core.
    pub busy: Duration,
    /// How many requests it has answered.
    pub requests: u64,
    /// How many of them were renewals.
    pub renewals: u64,
}

/// Adds up a [`LeaderWork`]. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkMeter(Arc<Mutex<LeaderWork>>);

impl WorkMeter {
    pub(crate) fn read(&self) -> LeaderWork {
        self.with(|work| *work)
    }

    pub(crate) fn count(&self, round: &Round) {
        self.with(|work| {
            work.requests += round.answers.len() as u64;
            work.renewals += round.renewed;
        });
    }

    /// Runs `task`, and counts the time of its polls as busy.
    pub(crate) async fn run<F: Future>(&self, task: F) -> F::Output {
        let mut task = pin!(task);
        poll_fn(|context| {
            let began = Instant::now();
            let polled = task.as_mut().poll(context);
            self.with(|work| work.busy += began.elapsed());
            polled
        })
        .await
    }

    fn with<T>(&self, change: impl FnOnce(&mut LeaderWork) -> T) -> T {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
