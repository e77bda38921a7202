//! One term in which this node leads, as openraft's metrics report it, and the way to end it.

use std::future::Future;

use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::VoteRequest;
use openraft::vote::RaftLeaderId as _;

use super::raft::Raft;
use super::roles::RoleChanges;
use crate::cluster::elector::NOBODY;
use crate::types::{CommittedLeaderId, LogId, ServerMetricsWatch, TypeConfig, Vote};

/// This node no longer leads in the term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TermLost;

/// The reason why the leader's task for a term ended.
#[derive(Debug)]
pub(crate) enum TermEnd {
    /// This node no longer leads in the term.
    TermLost,
    /// openraft has stopped, so the process must stop too.
    Fatal(String),
}

impl From<TermLost> for TermEnd {
    fn from(_: TermLost) -> Self {
        Self::TermLost
    }
}

impl From<Fatal<TypeConfig>> for TermEnd {
    fn from(why: Fatal<TypeConfig>) -> Self {
        Self::Fatal(format!("openraft stopped: {why}"))
    }
}

/// A term in which this node leads.
pub(crate) struct Term {
    node_id: NodeId,
    number: u64,
    committed: CommittedLeaderId,
    watch: ServerMetricsWatch,
}

impl Term {
    /// Waits until this node leads in a term above `last`.
    ///
    /// A committed vote for this node is not enough: a restarted former leader still has one.
    pub(crate) async fn begun_after(raft: &Raft, mut roles: RoleChanges, last: u64) -> Option<Self> {
        let watch = raft.server_metrics();
        let node_id = *raft.node_id();
        loop {
            if let Some((number, committed)) = leading(&watch, node_id)
                && number > last
            {
                return Some(Self { node_id, number, committed, watch });
            }
            roles.next().await?;
        }
    }

    /// The term in which this node leads now, as far as it knows.
    pub(crate) fn current(raft: &Raft) -> Option<Self> {
        let (watch, node_id) = (raft.server_metrics(), *raft.node_id());
        let (number, committed) = leading(&watch, node_id)?;
        Some(Self { node_id, number, committed, watch })
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn committed(&self) -> CommittedLeaderId {
        self.committed
    }

    /// # Errors
    /// [`TermLost`] if this node does not lead in this term any more.
    pub(crate) fn check(&self) -> Result<(), TermLost> {
        match leading(&self.watch, self.node_id) {
            Some((number, _)) if number == self.number => Ok(()),
            _ => Err(TermLost),
        }
    }

    /// Resolves once this node does not lead in this term any more. Cancel-safe.
    pub(crate) async fn lost(&mut self) {
        while self.check().is_ok() {
            if self.watch.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits for `future` while the term lasts.
    pub(crate) async fn while_leading<F: Future>(&mut self, future: F) -> Result<F::Output, TermLost> {
        tokio::select! {
            biased;
            output = future => Ok(output),
            () = self.lost() => Err(TermLost),
        }
    }
}

/// Ends this node's leadership in `term`, so that the followers elect one of themselves.
///
/// openraft has no call for that, and a transfer fails if the successor lacks the last entry. So this node votes
/// for nobody in the next term, which Raft always allows. If it has voted in that term already, nothing changes.
pub(crate) async fn resign(raft: &Raft, term: u64) -> Result<(), RaftError<TypeConfig>> {
    let longest_log = Some(LogId::new(CommittedLeaderId::new(term + 1), 0));
    let leadership_transfer_from = Some(Vote::new_committed(term, *raft.node_id()));
    let request = VoteRequest { vote: Vote::new(term + 1, NOBODY), last_log_id: longest_log, leadership_transfer_from };
    raft.vote(request).await.map(drop)
}

fn leading(watch: &ServerMetricsWatch, node_id: NodeId) -> Option<(u64, CommittedLeaderId)> {
    let metrics = watch.borrow_watched();
    let leader_id = *metrics.vote.leader_id();
    let mine = metrics.vote.is_committed() && *leader_id.node_id() == node_id && metrics.state.is_leader();
    drop(metrics);
    mine.then(|| (leader_id.term(), leader_id.to_committed()))
}
