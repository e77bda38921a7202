//! The task that acts on this node's own bad health: it logs the cause, and resigns if the elector says so.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use tokio::time::{Instant, timeout};

use super::reach::others_can_elect;
use crate::cluster::consensus::{answering, resign};
use crate::cluster::elector::{Resignation, Unanswered};
use crate::cluster::node::Node;
use crate::cluster::quorum::{Voters, are_quorums};
use crate::cluster::view::{Trouble, Verdict};
use crate::host::Beat;
use crate::storage::store::Machine;

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Runs until the future is dropped.
pub(super) async fn keep_checking(node: Arc<Node>) {
    let me = node.id();
    let mut logged = None;
    loop {
        let verdict = node.verdict();
        let trouble = verdict.own_trouble(me);
        // A node that is cut off sees no trouble of its own, but has not recovered.
        if trouble.is_some() || (verdict.leader.is_some() && verdict.trouble(me).is_none()) {
            log_change(&mut logged, trouble);
        }
        let is_stuck = matches!(trouble, Some(Trouble::Disk { .. })) && verdict.can_spare(me);
        node.stuck.send_if_modified(|was| std::mem::replace(was, is_stuck) != is_stuck);
        if let Some(unanswered) = node.decide(|elector, input| elector.check_health(input, &verdict)) {
            if can_be_replaced(&node, &verdict, unanswered).await {
                resign_if_still_due(&node).await;
            } else if node.elector().stay(Instant::now()) {
                tracing::warn!("this node stays the leader, because the others can't elect one now");
            }
        }
        let is_calm = verdict.is_all_well() && is_log_at_rest(&node);
        node.beat.next(if is_calm { Beat::CALM } else { CHECK_EVERY }).await;
    }
}

/// Whether all entries of this node's log are synced and applied, so that no sign of its own is about to count.
fn is_log_at_rest(node: &Node) -> bool {
    let applied = node.machine.with(Machine::applied_index);
    node.log.unsynced_age().is_zero() && node.log.bytes_after(applied) == 0
}

/// Whether the able voters answer now, and reach each other. A follower whose disk hangs answers no heartbeat, so that
/// is better evidence than its last report.
async fn can_be_replaced(node: &Node, verdict: &Verdict, unanswered: Unanswered) -> bool {
    let can_elect = others_can_elect(node, verdict, unanswered);
    let enough = |answering: &Voters| are_quorums(&verdict.voters, &(answering & &verdict.able_voters));
    let (answering, can_elect) = join(answering(&node.raft, node.timing.answer(), enough), can_elect).await;
    enough(&answering) && can_elect
}

async fn resign_if_still_due(node: &Node) {
    let verdict = node.verdict();
    let Some(resignation) = node.decide(|elector, input| elector.resign(input, &verdict)) else { return };
    let Resignation { term, ref cause, .. } = resignation;
    tracing::warn!("this node gives up leadership, because {cause}");
    // If the disk hangs, openraft never answers. But it sends no more heartbeats either.
    let _resigned = timeout(node.timing.answer(), resign(&node.raft, term)).await;
    node.elector().note_resigned(&resignation, Instant::now());
}

/// Logs a trouble when it begins, and its end. `logged` is the reason in the last line.
fn log_change(logged: &mut Option<&'static str>, trouble: Option<&Trouble>) {
    let reason = trouble.map(Trouble::reason);
    if std::mem::replace(logged, reason) != reason {
        let health = trouble.map_or_else(|| "healthy again".to_owned(), |trouble| format!("not healthy: {trouble}"));
        tracing::warn!("this node is {health}");
    }
}
