//! The configuration and start of openraft, and accessors for its membership and its followers.

use std::sync::Arc;
use std::time::Duration;

use lockstead_api::MembershipId;
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{Config, Instant as _, SnapshotPolicy};
use tokio::time::{Instant, timeout};

use crate::cluster::quorum::Voters;
use crate::cluster::timing::Timing;
use crate::host::millis;
use crate::storage::store::{LogStore, StateMachine};
use crate::transport::peer::PeerNetworkFactory;
use crate::types::{Member, RaftMetrics, SeededRuntime, StoredMembership, TypeConfig};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

pub(crate) fn has_members(membership: &StoredMembership) -> bool {
    membership.membership().nodes().next().is_some()
}

/// Looks a member up in this node's effective membership, which may not be committed yet.
pub(crate) fn member(raft: &Raft, node_id: NodeId) -> Option<Member> {
    raft.server_metrics().borrow_watched().membership_config.membership().get_node(&node_id).cloned()
}

/// Returns the voters of the effective membership (two sets while it is joint), and all members except this node.
pub(crate) fn members(raft: &Raft) -> (Vec<Voters>, Vec<(NodeId, Member)>) {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let others = membership.nodes().filter(|(id, _)| *id != raft.node_id());
    (membership.get_joint_config().clone(), others.map(|(id, member)| (*id, member.clone())).collect())
}

/// The voters of the effective membership. There are two sets while it is joint.
pub(crate) fn voters_in_force(raft: &Raft) -> Vec<Voters> {
    raft.server_metrics().borrow_watched().membership_config.get_joint_config().clone()
}

/// The voters after any change that is under way has finished.
pub(crate) fn coming_voters(raft: &Raft) -> Voters {
    voters_in_force(raft).pop().unwrap_or_default()
}

/// Collects the nodes that answer this leader after the call, including the leader itself. Returns as soon as they are
/// `enough`, or after `time_max`.
pub(crate) async fn answering(raft: &Raft, time_max: Duration, enough: impl Fn(&Voters) -> bool) -> Voters {
    let asked_at = Instant::now();
    let mut metrics = raft.metrics();
    let mut answering = Voters::new();
    let until_enough = async {
        loop {
            {
                let metrics = metrics.borrow_watched();
                let heard = metrics.heartbeat.iter().flatten();
                let fresh = heard.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < asked_at.elapsed()));
                answering.extend(fresh.map(|(id, _)| *id));
                answering.insert(metrics.id);
            }
            if enough(&answering) || metrics.changed().await.is_err() {
                return;
            }
        }
    };
    // A timeout is no error: the caller gets the nodes that have answered by then.
    let _in_time = timeout(time_max, until_enough).await;
    answering
}

/// The log id of a membership, or `None` if the node has no membership yet.
pub(crate) fn membership_id(membership: &StoredMembership) -> Option<MembershipId> {
    let log_id = membership.log_id().as_ref()?;
    Some(MembershipId { term: log_id.committed_leader_id().term, index: log_id.index() })
}

/// The time since a quorum last acknowledged this leader, and whether this node alone is a quorum.
pub(crate) fn last_quorum_ack(raft: &Raft) -> (Option<Duration>, bool) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.last_quorum_acked.map(|acked| acked.elapsed()), is_sole_voter(&metrics))
}

pub(crate) fn is_sole_voter(metrics: &RaftMetrics) -> bool {
    metrics.membership_config.membership().voter_ids().eq([metrics.id])
}

/// Starts openraft, and returns once its metrics show the stored membership.
pub(crate) async fn start_raft(
    node_id: NodeId,
    raft_config: Config,
    seed: u64,
    network: PeerNetworkFactory,
    log: LogStore,
    machine: StateMachine,
) -> Result<Raft, String> {
    let raft_config = raft_config.validate().map_err(|why| why.to_string())?;
    let raft = SeededRuntime::scope(seed, Raft::new(node_id, Arc::new(raft_config), network, log, machine)).await;
    let raft = raft.map_err(|why| why.to_string())?;
    show_membership(&raft).await.map_err(|why| why.to_string())?;
    Ok(raft)
}

/// Waits until the metrics show the stored membership. They are blank until openraft's task has run once, so a
/// restarted member would take itself for an empty node.
async fn show_membership(raft: &Raft) -> Result<(), openraft::errors::Fatal<TypeConfig>> {
    let is_member = |state: &openraft::RaftState<TypeConfig>| has_members(state.membership_state.effective());
    if !raft.with_raft_state(is_member).await? {
        return Ok(());
    }
    let mut metrics = raft.server_metrics();
    while !has_members(&metrics.borrow_watched().membership_config) {
        if metrics.changed().await.is_err() {
            return Err(openraft::errors::Fatal::Stopped);
        }
    }
    Ok(())
}

pub(crate) fn raft_config(timing: Timing) -> Config {
    Config {
        cluster_name: "lockstead".to_owned(),
        // openraft uses these intervals as timeouts too, so they are long. The elector sets the real pace.
        heartbeat_interval: millis(timing.heartbeat_answer()),
        election_timeout_min: millis(timing.vote()),
        election_timeout_max: millis(timing.lease()),
        // The `snapshots` module decides when to take a snapshot.
        snapshot_policy: SnapshotPolicy::Never,
        // That module also purges the log, because openraft's limit counts entries and ignores their size.
        max_in_snapshot_log_to_keep: u64::MAX,
        // Few appends are unanswered at a time. With few entries in each, a distant follower would fall behind for good.
        // Their bytes are limited when they are read and sent.
        max_payload_entries: 4_096,
        // A stream of appends asks for a new entry as soon as the log store has it.
        broadcast_submitted_on_append: Some(true),
        enable_pre_vote: Some(true),
        // The elector decides when this node may stand for election.
        enable_elect: false,
        // A restarted leader would campaign at once, before the elector allows it.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}
