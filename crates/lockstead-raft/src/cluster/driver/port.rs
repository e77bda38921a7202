//! The adapter that passes Raft's messages from the peer port to openraft.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteResponse,
};
use tokio::time::Instant;

use crate::cluster::consensus::{Divergence, Finding, member};
use crate::cluster::elector::check_log;
use crate::cluster::node::Node;
use crate::transport::peer::{RaftPort, VoteCall};
use crate::types::{Snapshot, TypeConfig, Vote};

/// The [`RaftPort`] of a running node.
#[derive(Clone)]
pub(crate) struct RaftHandle {
    node: Arc<Node>,
    divergence: Divergence,
}

/// An open call from the leader. Dropping it marks the call as answered.
struct LeaderCall<'a>(&'a Node);

impl Drop for LeaderCall<'_> {
    fn drop(&mut self) {
        self.0.view().note_answer_to_leader(Instant::now());
    }
}

impl RaftHandle {
    pub(super) fn new(node: Arc<Node>) -> Self {
        let built_at = node.machine.with(|state| state.built_at);
        let finding = Finding::new(node.host.files.clone(), node.identity.divergence_file(), node.stop_reason.clone());
        Self { divergence: Divergence::new(node.raft.clone(), node.log.clone(), built_at, finding), node }
    }

    /// Notes that the leader has called, unless the call carries an older vote than this node's.
    fn note_leader_call(&self, vote: &Vote) -> Option<LeaderCall<'_>> {
        let is_leader = *vote >= self.node.raft.server_metrics().borrow_watched().vote;
        is_leader.then(|| {
            self.node.view().note_leader_call(Instant::now());
            LeaderCall(&self.node)
        })
    }
}

impl RaftPort for RaftHandle {
    fn may_vote(&self) -> bool {
        let Node { raft, card, .. } = &*self.node;
        let is_member = || member(raft, card.node_id).is_some_and(|me| me.incarnation == card.incarnation);
        self.node.may_vote() && is_member() && !self.divergence.is_found()
    }

    async fn append(&self, rpc: AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>, String> {
        let until_answered = self.note_leader_call(&rpc.vote);
        if let Some(log_id) = self.divergence.check_append(&rpc).await? {
            return Ok(Err(AppendError::Conflict { log_id, hint: None }));
        }
        // A new leader knows the true commit index only once it has committed in its own term.
        let committed = rpc.leader_commit.filter(|log_id| log_id.committed_leader_id().term == rpc.vote.leader_id.term);
        if let Some(committed) = committed.filter(|_| until_answered.is_some()) {
            self.node.view().note_start_point(committed.index());
        }
        // openraft answers a heartbeat whatever the disk does. But a leader takes that answer for a voter that can commit,
        // when it changes the membership or gives up leadership. So a node whose disk hangs must be silent.
        let earlier_writes = self.node.log.until_synced();
        let result = self.node.raft.append_entries(rpc).await.map_err(|error| error.to_string())?;
        if result.is_ok() {
            earlier_writes.await;
        }
        Ok(result)
    }

    async fn vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        check_log(&self.node.view(), rpc.last_index())?;
        // The metrics show a vote only once it is synced.
        let own = self.node.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(|error| error.to_string())?;
        self.node.raft.vote(rpc.request(own)).await.map_err(|error| error.to_string())
    }

    async fn pre_vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        self.node.decide(|elector, input| elector.check_pre_vote(input, rpc.last_index()))?;
        let own = self.node.raft.server_metrics().borrow_watched().vote;
        self.node.raft.pre_vote(rpc.request(own)).await.map_err(|error| error.to_string())
    }

    async fn install_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<SnapshotResponse<TypeConfig>, String> {
        let _until_answered = self.note_leader_call(&vote);
        self.divergence.check_snapshot(vote, &snapshot.meta).await?;
        self.node.raft.install_full_snapshot(vote, snapshot).await.map_err(|error| error.to_string())
    }

    async fn transfer_leader(
        &self,
        rpc: TransferLeaderRequest<TypeConfig>,
    ) -> Result<TransferLeaderResponse<TypeConfig>, String> {
        self.node.raft.handle_transfer_leader(rpc).await.map_err(|error| error.to_string())
    }
}
