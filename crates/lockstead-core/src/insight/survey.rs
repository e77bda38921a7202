//! A copy of all waiters, and of the holds of their locks. The waiting room bounds its size.

use hashbrown::HashMap;

use super::party::{Party, named_holds};
use crate::base::name::{KeyName, LockKey};
use crate::base::units::{Fence, WallTime};
use crate::requests::caller_holds::Proof;
use crate::requests::request::Acquire;
use crate::requests::shown::SHOWN_MAX;
use crate::state::hold::Hold;
use crate::state::keys::{Caller, Target, Verb};
use crate::state::terms::Load;
use crate::table::{Holders, Table};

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
    /// The holds that waits have named, in the order of the waits.
    pub(super) ties: Vec<Tie>,
    pub(super) now: WallTime,
}

/// A hold that belongs to the caller of a wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tie {
    pub(super) fence: Fence,
    /// A place in [`Survey::waits`].
    pub(super) wait: usize,
    pub(super) proof: Proof,
}

/// One waiter.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) acquire: Acquire,
    pub(crate) by: Caller,
    pub(crate) key: Option<KeyName>,
    /// The whole wait, earlier requests included.
    pub(crate) waiting_ms: u64,
    /// The time that its present requests have waited.
    pub(crate) uncounted_ms: u64,
    /// A waiter between two polls counts as one.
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
    pub(super) is_paused: bool,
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
                    let is_paused = table.notes().get(lock).is_some_and(|notes| notes.pause.is_some());
                    queues.push(Queue {
                        lock: lock.clone(),
                        holds: first..holds.len(),
                        load,
                        waits: Vec::new(),
                        is_paused,
                    });
                    queues.len() - 1
                });
                queues[place].waits.push(at);
            }
        }
        let ties = named_ties(&waits, &holds, table, now);
        Self { waits, queues, queue_of, holds, ties, now }
    }

    /// How many waiters it has, each counted once per lock.
    #[must_use]
    pub fn places(&self) -> usize {
        self.queues.iter().map(|queue| queue.waits.len()).sum()
    }

    /// The paused lock that keeps a wait from its grant, whatever the holders do.
    pub(super) fn pause_of(&self, wait: usize) -> Option<&LockKey> {
        let terms = self.waits[wait].acquire.terms();
        let is_paused = |lock: &&LockKey| self.queues[self.queue_of[*lock]].is_paused;
        let has_other_way = terms.is_pool && !terms.locks().all(|lock| is_paused(&lock));
        terms.locks().find(is_paused).filter(|_| !has_other_way)
    }

    pub(super) fn held_ms(&self, hold: usize) -> u64 {
        self.now.0.saturating_sub(self.holds[hold].acquired_at.0)
    }
}

/// A caller can't have a hold that is over, or one that its API key could not have taken.
fn named_ties(waits: &[Wait], holds: &[Hold], table: &Table, now: WallTime) -> Vec<Tie> {
    let locks: HashMap<_, _> = holds.iter().filter(|it| it.is_in_use()).map(|it| (it.fence, &it.lock)).collect();
    let mut ties = Vec::new();
    for (at, wait) in waits.iter().enumerate().filter(|(_, wait)| !wait.is_standby) {
        for (fence, proof) in named_holds(&wait.acquire) {
            if let Some(lock) = locks.get(&fence)
                && table.keys().judge(&wait.by, Verb::Acquire, Target::Lock(lock.name()), now).is_ok()
            {
                ties.push(Tie { fence, wait: at, proof });
            }
        }
    }
    ties
}

impl Wait {
    pub(super) fn party(&self) -> Option<Party<'_>> {
        Party::of(&self.acquire.metadata, self.acquire.owner.as_ref(), self.key.as_ref())
    }

    /// The locks for which it counts as a waiter: of a pool, only the first.
    pub(super) fn counted_locks(&self) -> impl Iterator<Item = &LockKey> {
        self.acquire.terms().granted_under(&self.acquire.lock).locks()
    }
}
