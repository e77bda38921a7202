//! Hooks for `tests/rust/replicas`, which runs replicas on the real host.
//!
//! Those tests are outside of this crate, because a unit test that starts a replica compiles all of openraft again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_core::{Level, NodeId};
use tokio::net::TcpListener;

use crate::config::ReplicaConfig;
use crate::error::OpenError;
use crate::host::Host;
use crate::replica::Replica;
use crate::storage::store::ENTRY_EXTRA_BYTES;

/// Access to the private state of a replica, and to single steps of its work.
pub struct Probe<'a>(pub &'a Replica);

impl Probe<'_> {
    /// The bytes that an entry takes in the log beside its records.
    pub const ENTRY_EXTRA_BYTES: u64 = ENTRY_EXTRA_BYTES;

    /// Starts a replica without a planted bug, whatever the environment says. It does not watch its data directory.
    #[inline(never)]
    pub fn open(config: ReplicaConfig, listener: TcpListener) -> BoxFuture<'static, Result<Arc<Replica>, OpenError>> {
        Box::pin(Replica::open_on(Host::real(), None, config, Box::new(listener)))
    }

    pub fn may_vote(&self) -> bool {
        self.0.node.may_vote()
    }

    pub fn has_lost(&self, member: NodeId) -> bool {
        self.0.node.view().is_lost(member)
    }

    pub fn add_round_trip(&self, member: NodeId, round_trip: Duration) {
        self.0.node.view().note_round_trip(member, round_trip);
    }

    pub fn log_bytes(&self) -> u64 {
        self.0.node.log.tail_stats().1
    }

    pub fn bytes_written(&self) -> u64 {
        self.0.node.log.bytes_written()
    }

    pub fn purged_index(&self) -> Option<u64> {
        self.0.node.log.purged().map(|purged| purged.index())
    }

    pub fn restated_records(&self) -> u64 {
        self.0.node.metrics.compaction.restated.get()
    }

    /// The level that the data directory is marked with.
    pub fn marked(&self) -> Level {
        self.0.node.identity.marked()
    }

    /// Marks the data directory, which is the first step of an upgrade.
    pub async fn mark(&self, level: Level) {
        self.0.node.mark(level).await.expect("the directory can be marked");
    }

    /// Starts a snapshot without restating any record first.
    pub async fn trigger_snapshot(&self) {
        self.0.node.raft.trigger().snapshot().await.expect("the replica runs");
    }

    /// Installs the leader's snapshot, without the log behind it.
    pub async fn install_snapshot_of(&self, leader: &Replica) {
        let raft = &leader.node.raft;
        let snapshot = raft.get_snapshot().await.expect("the leader runs").expect("the leader has a snapshot");
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await.expect("the leader runs");
        self.0.node.raft.install_full_snapshot(vote, snapshot).await.expect("the replica runs");
    }
}
