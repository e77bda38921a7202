//! The age of this node's state: the time since it last had all that was committed.
//!
//! The log can't tell that, because an idle cluster writes nothing. Neither can the leader's heartbeats: a deposed
//! leader sends them too. So the node regularly catches up, as a linearizable read does, and notes when that worked.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::node::{Locks, Node};

/// The time limit for catching up. It outlasts a usual failover, and leaves a client time to ask another node.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(2);
/// A node catches up this often. So an age is overstated by about this much at most.
const CATCH_UP_EVERY: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_secs(1);

/// The moment before which all that was committed is applied here. `None` until the node has caught up once.
#[derive(Debug, Default)]
pub(super) struct StateAge(Mutex<Option<Instant>>);

impl StateAge {
    /// Tries to catch up, and returns how old the state may be. That is zero only if it worked, and `None` if it has
    /// never worked.
    pub(super) async fn after_catching_up(&self, node: &impl Locks) -> Option<Duration> {
        let began = Instant::now();
        if node.catch_up(Duration::ZERO, CATCH_UP_TIME_MAX).await.is_err() {
            return self.age().map(|age| age.max(Duration::from_millis(1)));
        }
        let mut current_at = self.current_at();
        *current_at = current_at.max(Some(began));
        Some(Duration::ZERO)
    }

    /// Catches up regularly, until the future is dropped.
    pub(super) async fn keep_low(&self, node: &impl Node) {
        loop {
            // A read makes a leader send heartbeats. One that has no quorum must stay silent, so that it is replaced.
            if node.leader().is_some() && self.age().is_none_or(|age| age >= CATCH_UP_EVERY) {
                self.after_catching_up(node).await;
            }
            sleep(POLL).await;
        }
    }

    fn age(&self) -> Option<Duration> {
        self.current_at().map(|at| at.elapsed())
    }

    fn current_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
