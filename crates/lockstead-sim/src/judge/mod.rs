//! The judge, who knows true time, the disks, the committed log and what each client has sent, and checks everything
//! against them. No record of the product counts as its own reason: a success needs a client that has reported one.
//!
//! | file | what it compares |
//! |---|---|
//! | `replicas.rs` | each replica with the committed log, which it learns from whichever replica applies an entry first |
//! | `quorums.rs` | elections, commits and lease time with what a quorum really has |
//! | `log.rs` | each committed record with the records before it, and with what clients have asked for |
//! | `jobs.rs` | the records of jobs with the results that clients have reported |
//! | `notes.rs` | pauses and sequence numbers with the grants, and with what operators have asked for |
//! | `requests.rs` | each grant with the request that it is for, and with the other requests |
//! | `steps.rs` | the end of each hold with its steps, and the steps with what clients have asked for |
//! | `uses.rs` | each release of a hold with the uses that began after its call, and use numbers with the requests |
//! | `claims.rs` | the times in which clients count on their locks, with each other and with the log |
//! | `deadlines.rs` | each deadline in lease time with the true time that its client was promised |
//! | `wall_clocks.rs` | cluster time with true time, while at most one clock is wrong |
//! | `replies.rs`, `step_replies.rs`, `reads.rs` | what callers and watchers were told, with the states that the log went through |
//! | `cancels.rs` | the holds of each request id with the cancels that were answered |
//! | `swaps.rs` | what Redis clients were told, with the swaps that were committed |
//! | `lineage.rs` | a restored or recovered cluster with the lost one, and each grant with the cluster's beginning |
//! | `reverts.rs` | the nodes with each other, after their disks were put back |
//! | `programs/` | what the real client tells its callers, and what it leaves behind, with the log |
//! | `calm.rs` | the time that due work takes while there is no fault |

mod calm;
mod cancels;
mod claims;
mod deadlines;
mod history;
mod jobs;
mod lineage;
mod log;
mod notes;
mod programs;
mod quorums;
mod reads;
mod replicas;
mod replies;
mod requests;
mod reverts;
mod step_replies;
mod steps;
mod swaps;
mod tries;
mod uses;
mod wall_clocks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lockstead_core::record::BATCH_HEADER_BYTES;
use lockstead_core::{Fence, Hold, KeyName, LockKey, NodeId, Residue, Share, Table};
use lockstead_raft::sim::{LogEntry, Members, Payload};

use self::calm::Calm;
use self::cancels::Cancels;
pub(crate) use self::claims::Claim;
use self::claims::Claims;
use self::deadlines::Deadlines;
use self::history::History;
use self::jobs::Jobs;
use self::lineage::Inheritance;
use self::notes::Notes;
use self::programs::Programs;
pub(crate) use self::programs::{Acquiring, Claimant, Ending, Intent, UseId};
use self::quorums::Quorums;
use self::reads::WatchEvent;
pub(crate) use self::reads::Watching;
use self::replicas::Progress;
pub(crate) use self::replies::Visit;
use self::requests::{Abandoned, Asked};
pub(crate) use self::requests::{LABEL, Request, Serial, label_of, serial_of};
use self::reverts::Revert;
use self::steps::Steps;
pub(crate) use self::steps::short_step;
use self::swaps::Swaps;
use self::tries::Tries;
pub(crate) use self::tries::{TryEnd, TryNumber};
use self::uses::Uses;
use self::wall_clocks::WallClocks;
use crate::plan::Plan;
use crate::world::{Node, Start};

/// The judge, for tasks of any runtime. The guard must not be kept over an await.
#[derive(Clone)]
pub(crate) struct SharedJudge(Arc<Mutex<Judge>>);

pub(crate) struct Judge {
    plan: Plan,
    log: Log,
    quorums: Quorums,
    jobs: Jobs,
    notes: Notes,
    programs: Programs,
    steps: Steps,
    uses: Uses,
    swaps: Swaps,
    deadlines: Deadlines,
    wall_clocks: WallClocks,
    processes: BTreeMap<NodeId, Progress>,
    requests: Vec<Request>,
    tries: Tries,
    asked: Asked,
    cancels: Cancels,
    /// The requests whose callers have left, and whose grants are due to be given back.
    abandoned: Vec<Abandoned>,
    claims: Claims,
    calm: Option<Calm>,
    inheritance: Option<Inheritance>,
    revert: Option<Revert>,
}

/// The committed log, and what follows from it. Only `tables` and `events` are computed by the product's code.
#[derive(Default)]
struct Log {
    /// The entries, by index. The first stands for the snapshot with which the cluster was founded.
    entries: Vec<LogEntry>,
    /// The true time at which each was committed.
    times: Vec<u64>,
    /// The table after each.
    tables: Vec<Table>,
    events: Vec<WatchEvent>,
    members: Members,
    /// The residue after the last record, without its keys, jobs, notes and level.
    residue: Residue,
    /// The holds and cooldowns after the last record.
    holds: BTreeMap<Fence, Hold>,
    /// The index of the newest statement of each of them.
    stated_at: BTreeMap<Fence, u64>,
    /// The share of each hold that ever was.
    shares: BTreeMap<Fence, Share>,
    /// The holds that were ever marked as done.
    done: BTreeSet<Fence>,
    /// The fences on each lock.
    holders: BTreeMap<LockKey, History<Vec<Fence>>>,
    /// The places and the bytes that all holds take, and the places of each key.
    places: History<u64>,
    bytes: History<u64>,
    places_of_keys: BTreeMap<KeyName, History<u64>>,
}

impl SharedJudge {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self(Arc::new(Mutex::new(Judge::new(plan.clone(), 1))))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Judge> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Judge {
    fn new(plan: Plan, founder: NodeId) -> Self {
        let peers = vec![Node::new(founder, Start::FoundAtLevelOne).peer_address()];
        let members = Members { id: None, voters: vec![vec![founder]], all: vec![founder], peers };
        Self {
            plan,
            log: Log { members, ..Log::default() },
            quorums: Quorums::default(),
            jobs: Jobs::default(),
            notes: Notes::default(),
            programs: Programs::default(),
            steps: Steps::default(),
            uses: Uses::default(),
            swaps: Swaps::default(),
            deadlines: Deadlines::default(),
            wall_clocks: WallClocks::default(),
            processes: BTreeMap::new(),
            requests: Vec::new(),
            tries: Tries::default(),
            asked: Asked::default(),
            cancels: Cancels::default(),
            abandoned: Vec::new(),
            claims: Claims::default(),
            calm: None,
            inheritance: None,
            revert: None,
        }
    }

    /// The index of the last committed entry.
    pub(crate) fn committed(&self) -> u64 {
        self.log.entries.last().map_or(0, |entry| entry.index)
    }

    /// The term of the last committed entry.
    pub(crate) fn term(&self) -> u64 {
        self.log.entries.last().map_or(0, |entry| entry.term)
    }

    /// The committed table.
    ///
    /// # Panics
    /// Before the cluster is founded.
    pub(crate) fn table(&self) -> &Table {
        self.log.tables.last().expect("the cluster is founded")
    }

    /// The committed membership.
    pub(crate) fn members(&self) -> &Members {
        &self.log.members
    }

    /// The last batch with records that was committed before the present term.
    pub(crate) fn batch_of_earlier_term(&self) -> Option<Arc<[u8]>> {
        let earlier = self.log.entries.iter().rev().filter(|entry| entry.term < self.term());
        earlier.into_iter().find_map(|entry| match &entry.payload {
            Payload::Batch(bytes) if bytes.len() > BATCH_HEADER_BYTES => Some(bytes.clone()),
            _ => None,
        })
    }
}

impl Log {
    /// The index of the last entry that was committed before this moment.
    fn index_before(&self, time_ms: u64) -> u64 {
        self.times.partition_point(|committed| *committed < time_ms).saturating_sub(1) as u64
    }

    fn holds_of<'a>(&'a self, lock: &'a LockKey) -> impl Iterator<Item = &'a Hold> {
        self.holds.values().filter(move |hold| hold.terms().locks().any(|held| held == lock))
    }

    /// Whether the holders of a lock were like this at some moment since an entry.
    fn had_holders(&self, lock: &LockKey, since: u64, is_so: impl Fn(&[Fence]) -> bool) -> bool {
        self.holders.get(lock).map_or_else(|| is_so(&[]), |holders| holders.was(since, |fences| is_so(fences)))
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
