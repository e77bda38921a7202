//! The judge, who knows true time and the committed log, and checks everything against them.
//!
//! | file | what it compares |
//! |---|---|
//! | `replicas.rs` | each replica with the committed log, which it learns from whichever replica applies an entry first |
//! | `log.rs` | each committed record with the records before it |
//! | `requests.rs` | each grant with the request that it is for, and with the other requests |
//! | `claims.rs` | the times in which clients count on their locks, with each other and with the log |
//! | `reads.rs` | what readers and watchers were shown, with the states that the log went through |

mod claims;
mod log;
mod reads;
mod replicas;
mod requests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lockstead_core::record::BATCH_HEADER_BYTES;
use lockstead_core::{Fence, Hold, LockKey, NodeId, Share, Table};
use lockstead_raft::sim::{LogEntry, Members, Payload};

pub(crate) use self::claims::Claim;
use self::reads::WatchEvent;
pub(crate) use self::reads::Watching;
use self::replicas::Progress;
use self::requests::Abandoned;
pub(crate) use self::requests::{Request, Serial, label_of, serial_of};
use crate::plan::Plan;

/// The judge, for tasks of any runtime. The guard must not be kept over an await.
#[derive(Clone)]
pub(crate) struct SharedJudge(Arc<Mutex<Judge>>);

#[derive(Default)]
pub(crate) struct Judge {
    locks_max: u64,
    jobs_max: u64,
    /// The committed entries, by index. The first stands for the snapshot with which the cluster was founded.
    entries: Vec<LogEntry>,
    /// The table after each committed entry.
    tables: Vec<Table>,
    members: Members,
    /// The holds and cooldowns after the last committed record. They are kept without the product's table.
    holds: BTreeMap<Fence, Hold>,
    last_fence: Option<Fence>,
    /// For each lock, the fences on it after each change, with the index of that change.
    states: BTreeMap<LockKey, Vec<(u64, Vec<Fence>)>>,
    /// The number of locks that are taken after each change, with the index of that change.
    places: Vec<(u64, u64)>,
    events: Vec<WatchEvent>,
    leaders: BTreeMap<u64, NodeId>,
    /// For a term whose leader has outlasted it, the time on that leader's clock when a later one was first seen.
    deposed: BTreeMap<u64, tokio::time::Instant>,
    /// The index of the last entry in each leader's log, a millisecond ago at most.
    log_ends: BTreeMap<NodeId, u64>,
    processes: BTreeMap<NodeId, Progress>,
    requests: Vec<Request>,
    /// The requests whose callers have left, and whose grants are due to be given back.
    abandoned: Vec<Abandoned>,
    claims: BTreeMap<Serial, Claim>,
}

impl SharedJudge {
    pub(crate) fn new(plan: &Plan) -> Self {
        let members = Members { id: None, voters: vec![vec![1]], all: vec![1] };
        Self(Arc::new(Mutex::new(Judge {
            locks_max: plan.locks_max,
            jobs_max: plan.jobs_max,
            members,
            ..Judge::default()
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Judge> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Judge {
    /// The index of the last committed entry.
    pub(crate) fn committed(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.index)
    }

    /// The term of the last committed entry.
    pub(crate) fn term(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.term)
    }

    /// The committed table.
    ///
    /// # Panics
    /// Before the cluster is founded.
    pub(crate) fn table(&self) -> &Table {
        self.tables.last().expect("the cluster is founded")
    }

    /// The committed membership.
    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    /// The last batch with records that was committed before the present term.
    pub(crate) fn batch_of_earlier_term(&self) -> Option<Arc<[u8]>> {
        self.entries.iter().rev().filter(|entry| entry.term < self.term()).find_map(|entry| match &entry.payload {
            Payload::Batch(bytes) if bytes.len() > BATCH_HEADER_BYTES => Some(bytes.clone()),
            _ => None,
        })
    }

    fn holds_of<'a>(&'a self, lock: &'a LockKey) -> impl Iterator<Item = &'a Hold> {
        self.holds.values().filter(move |hold| hold.terms().locks().any(|held| held == lock))
    }
}

/// Whether all these shares may have one lock at once.
fn fit(shares: impl IntoIterator<Item = Share>) -> bool {
    let (permits, limit) = shares.into_iter().fold((0, u32::MAX), |(permits, limit), share| {
        (permits + share.permits(), limit.min(share.limit().unwrap_or(u32::MAX)))
    });
    permits <= limit
}

fn position(index: u64) -> usize {
    usize::try_from(index).expect("the log is in memory")
}

/// A fencing token for people: its last digits, which differ within a run.
pub(crate) fn short(fence: Fence) -> String {
    format!("..{:04}", fence.0 % 10_000)
}
