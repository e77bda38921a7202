//! Hooks for `lockstead-sim`: a replica on a simulated machine, and a look inside it.
//!
//! This module is no interface of the crate, and may change with any commit. The disk is here and not in the simulator,
//! because a log is written in openraft's types.

mod disk;
mod files;
mod log;
mod probe;

use std::sync::Arc;

use futures::future::BoxFuture;
use lockstead_api::MembershipId;
use lockstead_core::events::Ring;
use lockstead_core::{ClusterId, HoldOff, NodeId, Residue, Table, WallTime};
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::disk::{Durable, MemoryDisk, Syncs};
pub use self::probe::Probe;
use crate::admin::lifecycle::{Backup, Begun, NewLineage, RecoverError, RestoreError, recover_on};
use crate::cluster::consensus::{Term, last_quorum_ack, voters_in_force};
use crate::config::ReplicaConfig;
use crate::error::OpenError;
use crate::host::{Anchor, FRAME_BUDGET_BYTES, Host, SystemClock};
pub use crate::host::{Bounds, Clock, ClockPair, Entropy, Listener, Network, Socket, StallPoint, Stalls};
use crate::replica::Replica;
use crate::replica::bugs::{Bug, NAMED, parse};
use crate::storage::feed::Feed;
use crate::storage::identity::Identity;
use crate::types::{BatchBytes, Entry};

/// All that one process takes from its simulated machine.
pub struct Parts {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub network: Arc<dyn Network>,
    pub listener: Box<dyn Listener>,
    pub disk: MemoryDisk,
    pub bounds: Bounds,
    pub stalls: Stalls,
}

/// A log entry, without openraft's types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    pub payload: Payload,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    Blank,
    /// An encoded [`lockstead_core::Batch`].
    Batch(Arc<[u8]>),
    Members(Members),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    pub id: Option<MembershipId>,
    /// One set of voters, or two during a change.
    pub voters: Vec<Vec<NodeId>>,
    /// The voters and the learners.
    pub all: Vec<NodeId>,
    /// Their peer addresses, in the same order.
    pub peers: Vec<String>,
}

/// A replica's state machine.
pub struct Inside<'a> {
    /// The table, which shows a state that never existed while `applied` is below `built_at`.
    pub table: &'a Table,
    /// The index of the last entry applied. It is `None` until the node has a snapshot or an entry.
    pub applied: Option<u64>,
    pub built_at: u64,
    pub snapshots_built: u64,
    pub snapshots_installed: u64,
}

/// Starts a replica with the planted bug of this name, or without one if the name is empty.
#[inline(never)]
pub fn open(
    parts: Parts,
    bug: &'static str,
    config: ReplicaConfig,
) -> BoxFuture<'static, Result<Arc<Replica>, OpenError>> {
    let host = host_of(&parts);
    Box::pin(async move { Replica::open_on(host, parse(bug)?, config, parts.listener).await })
}

/// Does what `lockstead recover` does to the disk of a stopped node, unless that node was recovered before.
#[inline(never)]
pub fn recover(
    parts: &Parts,
    config: &ReplicaConfig,
    lineage: NewLineage,
) -> BoxFuture<'static, Result<(), RecoverError>> {
    let host = host_of(parts);
    let disk = parts.disk.clone();
    let config = config.clone();
    Box::pin(async move {
        let identity = Identity::open_on(&host, &config.data_dir, config.node_id)?;
        if !identity.is_recovered() {
            // Files in memory have no modification times.
            recover_on(&host, &identity, WallTime(0), lineage).await?;
            disk.begin_new_log();
        }
        Ok(())
    })
}

fn host_of(parts: &Parts) -> Host {
    Host {
        clock: parts.clock.clone(),
        entropy: parts.entropy.clone(),
        network: parts.network.clone(),
        files: Arc::new(parts.disk.clone()),
        log: Arc::new(parts.disk.clone()),
        anchor: Anchor::default(),
        frame_budget: Arc::new(Semaphore::new(FRAME_BUDGET_BYTES)),
        bounds: parts.bounds,
        stalls: parts.stalls.clone(),
    }
}

/// The names of the planted bugs that can be simulated. The others are in the real disk.
pub fn bugs() -> impl Iterator<Item = &'static str> {
    NAMED.into_iter().filter(|(_, bug)| *bug != Bug::NoSync).map(|(name, _)| name)
}

/// An empty feed, for a test's stand-in for a replica.
#[must_use]
pub fn empty_feed() -> Feed {
    Feed::new(Arc::new(SystemClock), Ring::default())
}

/// Founds a cluster from a backup of level 1.
///
/// # Errors
/// As [`Replica::restore`].
pub async fn found_at_level_one(replica: &Replica) -> Result<Begun, RestoreError> {
    let (cluster_id, taken_at, residue) = (ClusterId(1), WallTime(0), Residue::default());
    let backup = Backup { cluster_id, taken_at, index: 0, term: 0, built_at: 0, residue, members: Vec::new() };
    replica.restore(&backup, NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None }).await
}

/// Shows a replica's state machine. Needs no runtime.
pub fn inside<T>(replica: &Replica, show: impl FnOnce(Inside<'_>) -> T) -> T {
    replica.node.machine.with(|state| {
        let (snapshots_built, snapshots_installed) = state.snapshots_made();
        let applied = state.last_applied.map(|log_id| log_id.index());
        show(Inside { table: &state.table, applied, built_at: state.built_at, snapshots_built, snapshots_installed })
    })
}

/// The term of the last entry that a replica has applied. Needs no runtime.
#[must_use]
pub fn applied_term(replica: &Replica) -> u64 {
    replica.node.machine.with(|state| state.last_applied.map_or(0, |log_id| log_id.committed_leader_id().term))
}

/// The term in which this replica leads, as far as it knows. Needs no runtime.
#[must_use]
pub fn leads(replica: &Replica) -> Option<u64> {
    Term::current(&replica.node.raft).map(|term| term.number())
}

/// The sets of voters in the replica's newest membership, which may not be committed. Needs no runtime.
#[must_use]
pub fn voters(replica: &Replica) -> Vec<Vec<NodeId>> {
    voters_in_force(&replica.node.raft).into_iter().map(Vec::from_iter).collect()
}

/// When the last call that a quorum has acknowledged was sent, by this leader's clock. Needs its runtime.
#[must_use]
pub fn acknowledged_at(replica: &Replica) -> Option<Instant> {
    last_quorum_ack(&replica.node.raft).0.and_then(|age| Instant::now().checked_sub(age))
}

/// The index of the last entry in the replica's log. Needs no runtime.
#[must_use]
pub fn last_index(replica: &Replica) -> u64 {
    replica.node.raft.metrics().borrow_watched().last_log_index.unwrap_or(0)
}

/// The entries from `first` to `last`, as far as the replica's log has them. Needs no runtime.
#[must_use]
pub fn entries(replica: &Replica, first: u64, last: u64) -> Vec<LogEntry> {
    replica.node.log.read(first, last + 1, u64::MAX).unwrap_or_default().into_iter().map(plain).collect()
}

/// Proposes a batch past the leader task, as if a proposal of an earlier term had been taken in this one.
pub async fn propose_late(replica: &Replica, batch: Arc<[u8]>) {
    // A node that does not lead refuses, and then there is nothing to see.
    let _ = replica.node.raft.client_write(BatchBytes(batch)).await;
}

fn plain(entry: Entry) -> LogEntry {
    let (index, term) = (entry.log_id.index(), entry.log_id.committed_leader_id().term);
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(bytes) => Payload::Batch(bytes.0),
        EntryPayload::Membership(membership) => Payload::Members(Members {
            id: Some(MembershipId { term, index }),
            voters: membership.get_joint_config().iter().map(|set| set.iter().copied().collect()).collect(),
            all: membership.nodes().map(|(id, _)| *id).collect(),
            peers: membership.nodes().map(|(_, member)| member.peer.clone()).collect(),
        }),
    };
    LogEntry { index, term, payload }
}
