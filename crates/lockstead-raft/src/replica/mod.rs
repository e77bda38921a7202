//! The public face of this crate. `start` builds the rooms, and `service` passes the calls of peers to them.
//!
//! The methods here only delegate. Logic and state belong to a room.

mod service;
mod start;

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lockstead_api::{
    ClusterAnswer, FinishUpgradeAnswer, MemberAnswer, MemberError, MemberRequest, MemberVitals, SnapshotAnswer,
    UpgradeAnswer,
};
use lockstead_core::{Caller, ClusterId, Keys, NodeId, Op, Table, Waits, WallTime};
use prometheus_client::registry::Registry;

use crate::config::JoinAs;
use crate::error::{JoinError, NotReady, OpenError, StopReason, SubmitError};
use crate::feed::Feed;
use crate::health::Health;
use crate::identity::Identity;
use crate::leader::LocalLeader;
use crate::lifecycle::{Backup, Begun, Founder, NewLineage, RestoreError};
use crate::members::Members;
use crate::node::{LeaderView, Node};
use crate::requests::{Reply, Requests, Undelivered};
use crate::snapshots::{SnapshotError, Snapshots};
use crate::vitals::VitalsPoll;

/// A node's part in its cluster: log, table, and the way to the leader.
pub struct Replica {
    pub(crate) node: Arc<Node>,
    vitals: Arc<VitalsPoll>,
    leader: Arc<LocalLeader>,
    requests: Arc<Requests>,
    members: Arc<Members>,
    snapshots: Arc<Snapshots>,
    health: Arc<Health>,
    founder: Founder,
}

impl Replica {
    // ---- identity and membership

    /// Says who uses a data directory if another process does ([`OpenError::InUse`]). Blocks, and does not count as a start of
    /// the node.
    #[must_use]
    pub fn in_use(data_dir: &Path) -> Option<OpenError> {
        Identity::reopen(data_dir).err().filter(|error| matches!(error, OpenError::InUse { .. }))
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// The lineage, once joined.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.node.cluster_id()
    }

    /// Whether this node belongs to a cluster already and need not join (any more).
    #[must_use]
    pub fn is_initialised(&self) -> bool {
        // A voter has joined, even if the response that said so was lost.
        self.knows_members() && (!self.node.identity.is_joining() || self.is_voter())
    }

    /// Whether this node's log or snapshot holds a membership: it is, or was, a member of a cluster.
    #[must_use]
    pub fn knows_members(&self) -> bool {
        self.node.knows_members()
    }

    /// Whether its membership counts this node as a voter.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.node.is_voter()
    }

    /// Why this empty node can never be added under its id: a cluster knows the id as a member with another data
    /// directory. `None` if no cluster has said so.
    #[must_use]
    pub fn was_member(&self) -> Option<&str> {
        self.node.may_vote.was_member()
    }

    /// Whether nodes know each other by certificates.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.node.config.tls.is_some()
    }

    // ---- requests

    /// Carries somebody's request to the leader, wherever it is, and waits for its outcome, `time_left` at most.
    ///
    /// Dropping the future withdraws the request: it is not decided later, or its grant is given back.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub fn submit(&self, by: Caller, op: Op, time_left: Duration) -> impl Future<Output = Result<Reply, SubmitError>> {
        self.requests.submit(by, op, time_left)
    }

    /// As [`Replica::submit`], for a caller that does not pass the reply on at once.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub fn submit_undelivered(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> impl Future<Output = Result<Undelivered<'_>, SubmitError>> {
        self.requests.submit_undelivered(by, op, time_left)
    }

    /// Shows this node's table as it is at some moment after the call, in `time_left` at most. `show` is called once, and
    /// holds up every change of the table meanwhile.
    ///
    /// # Errors
    /// [`SubmitError::NoLeader`], or [`SubmitError::CatchingUp`] if this node is too far behind.
    pub async fn read<T>(&self, show: impl FnOnce(&Table) -> T, time_left: Duration) -> Result<T, SubmitError> {
        self.requests.read(show, time_left).await
    }

    /// Waits until this node has applied all that was committed `age_max` before the call, in `time_left` at most.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn catch_up(&self, age_max: Duration, time_left: Duration) -> Result<(), SubmitError> {
        self.requests.catch_up(age_max, time_left).await
    }

    /// Who waits for what, with `shown_max` locks at most.
    ///
    /// # Errors
    /// [`SubmitError::NoLeader`].
    pub async fn waits(&self, shown_max: usize, time_left: Duration) -> Result<Waits, SubmitError> {
        self.requests.waits(shown_max, time_left).await
    }

    /// Shows this node's own table as it is now, which may be old: see [`Replica::read`].
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn read_now<T>(&self, show: impl FnOnce(&Table) -> T) -> Result<T, SubmitError> {
        self.requests.read_now(show)
    }

    /// As [`Replica::read_now`], with the latest events and the history.
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn with_feed<T>(&self, show: impl FnOnce(&Table, &mut Feed) -> T) -> Result<T, SubmitError> {
        let state = &mut *self.node.machine.lock();
        if state.is_complete() { Ok(show(&state.table, &mut state.feed)) } else { Err(SubmitError::CatchingUp) }
    }

    /// Shows the keys as this node knows them, which may be old.
    pub fn with_keys<T>(&self, show: impl FnOnce(&Keys) -> T) -> T {
        self.node.machine.with(|state| show(state.table.keys()))
    }

    // ---- health and clocks

    /// This node's view of the cluster. Never blocks.
    #[must_use]
    pub fn view(&self) -> ClusterAnswer {
        self.health.view(self.founder.named())
    }

    /// Voter, caught up, knows a leader.
    ///
    /// # Errors
    /// [`NotReady`] with the first reason that applies.
    pub fn readiness(&self) -> Result<(), NotReady> {
        self.health.readiness()
    }

    /// Whether this node has reached no leader for a minute, or none since it started.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.health.is_cut_off()
    }

    /// Who leads, as far as this node has heard of it lately.
    #[must_use]
    pub fn leader(&self) -> Option<LeaderView> {
        self.node.active_leader()
    }

    /// What this node has measured lately of the members in its `view`. Never blocks.
    #[must_use]
    pub fn vitals(&self, view: &ClusterAnswer) -> Vec<MemberVitals> {
        self.vitals.of_members(view)
    }

    /// The median of the voters' wall clocks, by which API keys expire. Never blocks.
    #[must_use]
    pub fn cluster_time(&self) -> WallTime {
        self.vitals.cluster_time()
    }

    /// Reads the other members' clocks if this node has just started, and knows too few for [`Self::cluster_time`].
    pub async fn learn_cluster_time(&self) {
        self.vitals.learn_cluster_time().await;
    }

    /// Adds this node's metrics to a registry.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.node.metrics.register(registry);
    }

    // ---- members

    /// Asks the members at `peers` (peer addresses) once to take this node in, and waits until it has caught up and,
    /// as a voter, is promoted. Repeating it is harmless: what the log says of an earlier try counts.
    ///
    /// # Errors
    /// [`JoinError::NotYet`]: try again after a while; [`JoinError::Refused`]: never.
    pub async fn join(&self, peers: &[String], join_as: JoinAs) -> Result<(), JoinError> {
        self.members.join(peers, join_as).await
    }

    /// Has the leader, wherever it is, change the membership or who leads; takes `wait_ms` and 5 s at most.
    ///
    /// Repeating a request is harmless: what has taken effect is answered with success and changes nothing. Dropping
    /// the future does not undo a change that was begun.
    ///
    /// # Errors
    /// [`MemberError`].
    pub async fn change_members(&self, request: MemberRequest) -> Result<MemberAnswer, MemberError> {
        self.members.change_members(request).await
    }

    /// The level of the cluster, and the version that each member runs now. Without a leader, the level is the last one
    /// that this node knows. Takes 2 s at most.
    pub async fn upgrade_status(&self) -> UpgradeAnswer {
        self.members.upgrade_status().await
    }

    /// Has the leader raise the cluster to the highest level of this build. Repeating it is harmless. A call that is
    /// dropped, or fails midway, may leave some members marked and the level unchanged.
    ///
    /// # Errors
    /// [`MemberError`]; a refusal names the members that are down or too old.
    pub async fn finish_upgrade(&self) -> Result<FinishUpgradeAnswer, MemberError> {
        self.members.finish_upgrade().await
    }

    // ---- founding, snapshots and backups

    /// Says, in `bootstrapping` of its view of the cluster, that this node was started to found a cluster.
    pub fn announce_bootstrap(&self) {
        self.founder.announce_bootstrap();
    }

    /// Whether this node is empty and was started to found a cluster.
    #[must_use]
    pub fn is_bootstrapping(&self) -> bool {
        self.founder.is_bootstrapping()
    }

    /// Says, in `founder` of its view of the cluster, whom this empty node takes for the founder of its cluster.
    pub fn name_founder(&self, founder: Option<NodeId>) {
        self.founder.name_founder(founder);
    }

    /// Founds a cluster of this node, which so many nodes are to join, itself included: it grants nothing before more
    /// than half of them vote. A cancelled or failed call may be repeated.
    ///
    /// # Errors
    /// [`RestoreError`] if the node belongs to a cluster already.
    pub async fn found(&self, founders: u64) -> Result<Begun, RestoreError> {
        self.founder.found(founders).await
    }

    /// Founds a cluster of this node alone that goes on from a backup, without any hold. A cancelled or failed call may
    /// be repeated with the same backup.
    ///
    /// # Errors
    /// [`RestoreError`] if the backup does not do, or if the node belongs to a cluster already.
    pub async fn restore(&self, backup: &Backup, lineage: NewLineage) -> Result<Begun, RestoreError> {
        self.founder.restore(backup, lineage).await
    }

    /// [`Backup::checksum`] of the backup with which this node founded its cluster, if it did so from one.
    #[must_use]
    pub fn restored_from(&self) -> Option<u32> {
        self.node.identity.restored_from()
    }

    /// Has the leader log every live record once more, takes a snapshot here and purges the log behind it, in
    /// `time_max` at most. Repeating it is harmless; dropping the future leaves what was begun going on.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub async fn snapshot(&self, time_max: Duration) -> Result<SnapshotAnswer, SnapshotError> {
        self.snapshots.snapshot(time_max).await
    }

    /// What this node has to give to a backup now: no hold is in it.
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn back_up(&self) -> Result<Backup, SubmitError> {
        // A restore refuses a wall clock that is behind the backup's time, so one fast clock must not set that time.
        Backup::take(&self.node, self.cluster_time())
    }

    // ---- stopping

    /// Hands leadership to the voter with the most log, if this node leads and another can; then ends what still waits
    /// here with [`SubmitError::NoLeader`]. Returns when another leads or after `time_max`.
    pub async fn hand_over(&self, time_max: Duration) {
        self.members.step_down(time_max).await;
        self.node.draining.cancel();
    }

    /// Resolves when this node has to stop.
    pub async fn stopped(&self) -> StopReason {
        self.node.stopped().await
    }

    /// Stops the node: no request is taken, files are synced.
    pub async fn shutdown(&self) {
        self.node.shutdown().await;
    }
}
