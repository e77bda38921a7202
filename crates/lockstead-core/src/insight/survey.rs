//! A copy of all waiters, and of the holds of their locks. The waiting room bounds its size.

use hashbrown::HashMap;

use crate::name::{KeyName, LockKey};
use crate::record::Hold;
use crate::request::Acquire;
use crate::shown::SHOWN_MAX;
use crate::table::{Holders, Table};
use crate::terms::Load;
use crate::units::WallTime;

/// Once a survey has this many holds, it copies only the oldest of each further lock.
const HOLDS_MAX: usize = 10_000;

/// The queues of a leader at one moment.
#[derive(Debug)]
pub struct Survey {
    /// In the order of the queues, so the oldest first.
    pub(super) waits: Vec<Wait>,
    pub(super) queues: Vec<Queue>,
    /// For each lock its place in `queues`.
    pub(super) queue_of: HashMap<LockKey, usize>,
    pub(super) holds: Vec<Hold>,
    pub(super) now: WallTime,
}

/// One waiter.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) acquire: Acquire,
    pub(crate) key: Option<KeyName>,
    /// The whole wait, earlier requests included.
    pub(crate) waiting_ms: u64,
    /// The time that its present requests have waited.
    pub(crate) uncounted_ms: u64,
    pub(crate) requests: u64,
    pub(crate) is_standby: bool,
    /// It waits for a paused lock, and blocks nobody on its other locks.
    pub(crate) is_parked: bool,
}

/// A lock that is waited for.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) lock: LockKey,
    /// Its oldest holds, as places in [`Survey::holds`].
    pub(super) holds: std::ops::Range<usize>,
    /// The load of all its holds.
    pub(super) load: Load,
    /// Its waiters in order, as places in [`Survey::waits`].
    pub(super) waits: Vec<usize>,
}

impl Survey {
    pub(crate) fn new(waits: Vec<Wait>, table: &Table, now: WallTime) -> Self {
        let (mut queues, mut queue_of, mut holds) = (Vec::new(), HashMap::new(), Vec::new());
        for (at, wait) in waits.iter().enumerate() {
            for lock in wait.acquire.terms().locks() {
                let place = *queue_of.entry(lock.clone()).or_insert_with(|| {
                    let (holders, first) = (table.holders(lock), holds.len());
                    let most = if first < HOLDS_MAX { SHOWN_MAX } else { 1 };
                    holds.extend(holders.into_iter().flat_map(Holders::by_fence).take(most).cloned());
                    let load = holders.map_or(Load::NONE, Holders::load);
                    queues.push(Queue { lock: lock.clone(), holds: first..holds.len(), load, waits: Vec::new() });
                    queues.len() - 1
                });
                queues[place].waits.push(at);
            }
        }
        Self { waits, queues, queue_of, holds, now }
    }

    /// How many waiters it has, each counted once per lock.
    #[must_use]
    pub fn places(&self) -> usize {
        self.queues.iter().map(|queue| queue.waits.len()).sum()
    }

    pub(super) fn held_ms(&self, hold: usize) -> u64 {
        self.now.0.saturating_sub(self.holds[hold].acquired_at.0)
    }
}

impl Wait {
    /// The locks for which it counts as a waiter: of a pool, only the first.
    pub(super) fn counted_locks(&self) -> impl Iterator<Item = &LockKey> {
        self.acquire.terms().granted_under(&self.acquire.lock).locks()
    }
}
