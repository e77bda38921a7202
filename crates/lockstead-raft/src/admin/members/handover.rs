//! The transfer of leadership to another voter.

use std::future::pending;
use std::time::Duration;

use lockstead_api::MemberRefusal;
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use super::Members;
use super::change::{Step, TURN_TIME_MAX, refuse};
use crate::cluster::consensus::{answering, coming_voters, member};
use crate::cluster::quorum::Voters;
use crate::transport::peer::{EligibilityReport, PeerAnswer, PeerCall};
use crate::types::LogId;

/// The longest wait for a successor to lead. It covers the transfer message and an election.
const SUCCESSION_TIME_MAX: Duration = Duration::from_secs(3);

impl Members {
    /// Hands over leadership before this node stops, if it leads and another voter can take over. Takes at most
    /// `time_max`.
    pub(crate) async fn step_down(&self, time_max: Duration) {
        if self.node.leader_id() != Some(self.node.id()) || self.node.raft.voter_ids().nth(1).is_none() {
            return;
        }
        let why = match timeout(time_max, self.hand_over_to(None, Instant::now() + time_max)).await {
            Ok(PeerAnswer::HandedOver) => return,
            Ok(PeerAnswer::Refused(MemberRefusal::WouldLoseQuorum(why))) => why,
            _ => "it took too long".to_owned(),
        };
        tracing::info!("stopping without handing over leadership: {why}");
    }

    /// Hands leadership to `to`, or else to the best successor. Returns [`PeerAnswer::HandedOver`] once another node
    /// leads.
    pub(super) async fn hand_over_to(&self, to: Option<NodeId>, ends: Instant) -> PeerAnswer {
        let found = match to {
            Some(to) => self.check_successor(to).await.map(|()| to),
            None => self.best_successor().await,
        };
        match found {
            Ok(successor) => self.transfer(successor, ends).await,
            Err(refusal) => PeerAnswer::Refused(refusal),
        }
    }

    /// Picks the voter with the highest priority, and then the longest log, among the other voters that answer, are
    /// healthy and are ready to lead.
    pub(super) async fn best_successor(&self) -> Result<NodeId, MemberRefusal> {
        let me = self.node.id();
        let voters = coming_voters(&self.node.raft);
        let wanted = |id: &NodeId| *id != me && voters.contains(id);
        let expected = voters.iter().filter(|id| wanted(id)).count();
        let all = |answering: &Voters| answering.iter().filter(|id| wanted(id)).count() == expected;
        let mut candidates: Vec<_> =
            answering(&self.node.raft, self.answer_time_max(), all).await.into_iter().filter(wanted).collect();
        let verdict = self
            .settled(
                || self.node.verdict(),
                |verdict| candidates.is_empty() || candidates.iter().any(|id| verdict.trouble(*id).is_none()),
            )
            .await;
        candidates.retain(|id| verdict.trouble(*id).is_none());
        candidates.sort_by_key(|id| {
            let priority = self.node.view().priority(*id);
            (priority, self.matched(*id))
        });
        while let Some(candidate) = candidates.pop() {
            if self.can_lead(candidate).await {
                return Ok(candidate);
            }
        }
        let why = if expected == 0 { "there is no other voter" } else { "no other voter could take over now" };
        Err(MemberRefusal::WouldLoseQuorum(why.to_owned()))
    }

    async fn check_successor(&self, to: NodeId) -> Result<(), MemberRefusal> {
        let refused = |text: String| Err(MemberRefusal::NotCaughtUp { text, to_go: self.to_go(to) });
        if member(&self.node.raft, to).is_none() {
            return Err(MemberRefusal::UnknownNode(to));
        }
        if !self.node.raft.voter_ids().any(|id| id == to) {
            return refused(format!("{} is a learner: it cannot lead", self.node.named(to)));
        }
        let answers = answering(&self.node.raft, self.answer_time_max(), |answering| answering.contains(&to)).await;
        if !answers.contains(&to) || !self.can_lead(to).await {
            return refused(format!("{} does not answer, or is not ready to lead", self.node.named(to)));
        }
        let verdict = self.settled(|| self.node.verdict(), |verdict| verdict.trouble(to).is_none()).await;
        verdict.trouble(to).map_or(Ok(()), |trouble| refused(self.not_healthy(to, trouble)))
    }

    /// Whether a node says that it could lead.
    async fn can_lead(&self, node_id: NodeId) -> bool {
        self.eligibility_of(node_id).await.is_some_and(|eligibility| eligibility.complete && eligibility.votes)
    }

    /// Asks another node whether its table is complete and whether it may vote. Returns `None` if it does not answer.
    pub(super) async fn eligibility_of(&self, node_id: NodeId) -> Option<EligibilityReport> {
        let member = member(&self.node.raft, node_id)?;
        match self.node.links.ask(node_id, &member, PeerCall::Eligibility, self.answer_time_max(), pending()).await {
            Ok(PeerAnswer::Eligibility(eligibility)) => Some(eligibility),
            other => {
                tracing::debug!(node_id, ?other, "no answer about its fitness");
                None
            }
        }
    }

    pub(crate) async fn transfer(&self, successor: NodeId, ends: Instant) -> PeerAnswer {
        if let Err(answer) = self.begin_transfer(successor, ends).await {
            return answer;
        }
        let succeeded = self.node.until_another_leads();
        match timeout(SUCCESSION_TIME_MAX, succeeded).await {
            Ok(()) => PeerAnswer::HandedOver,
            // The successor may still be about to lead.
            Err(_) => PeerAnswer::OutcomeUnknown,
        }
    }

    /// openraft would make even a learner the leader, and the successor may have lost its vote since it was chosen. So
    /// that is checked once more, while no change of the membership can begin.
    async fn begin_transfer(&self, successor: NodeId, ends: Instant) -> Step<()> {
        let Ok(_turn) = timeout(TURN_TIME_MAX, self.turn.lock()).await else {
            return refuse(MemberRefusal::ChangeInProgress);
        };
        let raft = &self.node.raft;
        let votes =
            raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().any(|id| id == successor));
        // An error of openraft means that it has stopped.
        if !votes.await.map_err(|_| PeerAnswer::NoQuorum)? {
            return refuse(MemberRefusal::ChangeInProgress);
        }
        if Instant::now() >= ends {
            return Err(PeerAnswer::NoQuorum);
        }
        tracing::info!("handing leadership to {}", self.node.named(successor));
        raft.trigger().transfer_leader(successor).await.map_err(|_| PeerAnswer::NoQuorum)
    }

    /// The index of the last entry that this leader knows a node to have.
    pub(super) fn matched(&self, node_id: NodeId) -> Option<u64> {
        let metrics = self.node.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.replication.as_ref()?.get(&node_id)?.as_ref().map(LogId::index)
    }
}
