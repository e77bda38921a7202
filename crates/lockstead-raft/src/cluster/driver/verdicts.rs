//! The task that asks the other voters for their verdicts on this node's identity, and stops a node that is no member.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::consensus::members;
use crate::cluster::elector::{Reaction, VoteRight};
use crate::cluster::node::{ClusterState, Node};
use crate::error::{StopReason, stop};
use crate::transport::peer::{DialError, LinkError, PeerAnswer, PeerCall, PeerVerdict, lock};
use crate::types::Member;

/// The time that a removed leader has to hand over leadership before it stops.
const LEADER_LEAVES_WITHIN: Duration = Duration::from_secs(3);

/// Runs until the future is dropped or openraft has stopped.
pub(super) async fn keep_asking(node: Arc<Node>) {
    let mut roles = node.roles.clone();
    loop {
        leave_if_removed(&node).await;
        let pause = node.decide(|elector, input| elector.right_to_vote.pause(input));
        let pause = review_right_to_vote(&node).await.unwrap_or(pause);
        tokio::select! {
            change = roles.next() => if change.is_none() { return },
            () = node.cluster.new_verdict.notified() => {}
            () = sleep(pause) => {}
        }
    }
}

/// Passes on the verdict that a dial has brought.
pub(super) fn take_verdict(
    cluster: &ClusterState,
    stop_reason: &watch::Sender<Option<StopReason>>,
    by: NodeId,
    verdict: PeerVerdict<'_>,
) {
    let reaction = lock(&cluster.elector).right_to_vote.take_verdict(by, verdict, Instant::now());
    match reaction {
        Some(Reaction::Stop(reason)) => stop(stop_reason, reason),
        Some(Reaction::LogDoubt(text)) => {
            tracing::error!(by, text, "this node does not vote: a voter refuses its identity");
        }
        Some(Reaction::LogComplaint(why, text)) => {
            tracing::warn!(by, ?why, text, "a peer refused this node's connection");
        }
        None => {}
    }
    cluster.new_verdict.notify_one();
}

/// Asks the voters if that is due, and applies the conclusion. Returns the time until a retry, if one is needed.
async fn review_right_to_vote(node: &Node) -> Option<Duration> {
    let others = other_voters(node)?;
    let ids = others.keys().copied().collect();
    if node.decide(|elector, input| elector.right_to_vote.has_to_ask(input, &ids)) {
        let answers = join_all(others.iter().map(|(id, member)| ask(node, *id, member))).await;
        for (id, answer) in others.keys().zip(&answers) {
            if let Err(why) = answer {
                tracing::debug!(node = id, %why, "a voter could not be asked about this node's identity");
            }
        }
        let welcomes = answers.iter().filter(|answer| answer.is_ok()).count();
        node.elector().right_to_vote.note_asked(&ids, welcomes, Instant::now());
    }
    let conclusion = node.elector().right_to_vote.conclude(&ids);
    if let Some(reason) = conclusion.stop {
        node.stop(reason);
    }
    let votes = conclusion.right == VoteRight::Accepted;
    if conclusion.is_change {
        tracing::debug!(votes, judged = ?conclusion.right, "whether this node may vote");
    }
    // Only a sole voter uses openraft's random timer. Among several voters, it would disturb their turns, and split votes.
    node.raft.runtime_config().elect(votes && others.is_empty());
    conclusion.retry_in
}

/// The other voters in this node's membership, or `None` if it has no membership yet.
fn other_voters(node: &Node) -> Option<BTreeMap<NodeId, Member>> {
    let (sets, others) = members(&node.raft);
    let voters: Vec<_> = sets.into_iter().flatten().collect();
    (!voters.is_empty()).then(|| others.into_iter().filter(|(id, _)| voters.contains(id)).collect())
}

/// Both questions go out at once, so that a silent voter costs one timeout. One that answers gets a second chance.
async fn ask(node: &Node, id: NodeId, member: &Member) -> Result<(), DialError> {
    let (verdict, applied) = join(node.dialer.ask_for_verdict(id, member), ask_for_applied(node, id, member)).await;
    if verdict.is_ok() && applied.is_err() {
        let _counts_as_silent = ask_for_applied(node, id, member).await;
    }
    verdict
}

/// Asks how much a voter has applied, unless this node has met a leader since its start.
async fn ask_for_applied(node: &Node, id: NodeId, member: &Member) -> Result<(), LinkError> {
    if node.view().start_point().is_some() {
        return Ok(());
    }
    let answer = node.links.ask(id, member, PeerCall::Progress, node.timing.answer(), pending()).await?;
    if let PeerAnswer::Progress(progress) = answer {
        node.view().note_applied_at_start(id, progress.applied);
    }
    Ok(())
}

/// Stops this node if it has applied its own removal. A leader first gets time to hand over.
async fn leave_if_removed(node: &Node) {
    let me = node.id();
    if !node.machine.with(|state| state.table.is_retired(me)) {
        return;
    }
    let mut metrics = node.raft.server_metrics();
    let handed_over = async { while metrics.borrow_watched().state.is_leader() && metrics.changed().await.is_ok() {} };
    // A leader stops even if no successor takes over in time.
    let _too_long = timeout(LEADER_LEAVES_WITHIN, handed_over).await;
    node.stop(StopReason::Removed(format!("node {me} has applied its own removal")));
}

/// Stops a sole voter that was called by a member that it does not know. A sole voter writes every membership itself, so
/// its data directory must be a copy from before the cluster grew. It has no voter to ask, and would otherwise lead on
/// its own.
pub(crate) fn stop_if_outgrown(node: &Node, by: NodeId) {
    let in_force = node.raft.server_metrics().borrow_watched().membership_config.clone();
    // While a removal is under way, its node is neither a member nor retired yet.
    let is_stranger = node.machine.with(|state| {
        state.membership.log_id() == in_force.log_id()
            && state.membership.get_node(&by).is_none()
            && !state.table.is_retired(by)
    });
    if is_stranger && in_force.voter_ids().eq([node.id()]) {
        node.stop(StopReason::Identity(format!(
            "it takes itself for the only voter, but node {by} is a member, too: its data directory is an older copy"
        )));
    }
}
