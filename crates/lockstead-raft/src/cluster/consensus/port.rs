//! The adapter that passes Raft's messages from the peer port to openraft.

use lockstead_core::Incarnation;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteResponse,
};

use super::divergence::Divergence;
use super::known_commit::KnownCommit;
use super::leader_contact::{LeaderCall, LeaderContact};
use super::may_vote::MayVote;
use super::raft::{Raft, member};
use super::start_point::StartPoint;
use crate::storage::store::LogStore;
use crate::transport::peer::{RaftPort, VoteCall};
use crate::types::{Snapshot, TypeConfig, Vote};

/// The [`RaftPort`] of a running node.
#[derive(Clone)]
pub(crate) struct RaftHandle {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) incarnation: Incarnation,
    pub(crate) may_vote: MayVote,
    pub(crate) known_commit: KnownCommit,
    pub(crate) divergence: Divergence,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) start_point: StartPoint,
}

impl RaftHandle {
    /// Notes that the leader has called, unless the call carries an older vote than this node's.
    fn note_leader_call(&self, vote: &Vote) -> Option<LeaderCall<'_>> {
        let is_leader = *vote >= self.raft.server_metrics().borrow_watched().vote;
        is_leader.then(|| {
            self.may_vote.heard_leader();
            self.leader_contact.begin_call()
        })
    }
}

impl RaftPort for RaftHandle {
    fn may_vote(&self) -> bool {
        let is_member =
            || member(&self.raft, *self.raft.node_id()).is_some_and(|me| me.incarnation == self.incarnation);
        self.may_vote.votes() && is_member() && !self.divergence.is_found()
    }

    async fn append(&self, rpc: AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>, String> {
        let until_answered = self.note_leader_call(&rpc.vote);
        if let Some(log_id) = self.divergence.check_append(&rpc).await? {
            return Ok(Err(AppendError::Conflict { log_id, hint: None }));
        }
        if until_answered.is_some() {
            self.start_point.note_commit(&rpc.vote, rpc.leader_commit.as_ref());
        }
        // openraft answers a heartbeat whatever the disk does. But a leader takes that answer for a voter that can commit,
        // when it changes the membership or gives up leadership. So a node whose disk hangs must be silent.
        let earlier_writes = self.log.until_synced();
        let result = self.raft.append_entries(rpc).await.map_err(|error| error.to_string())?;
        if result.is_ok() {
            earlier_writes.await;
        }
        Ok(result)
    }

    async fn vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        self.known_commit.check(rpc.last_index())?;
        // The metrics show a vote only once it is synced.
        let own = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(|error| error.to_string())?;
        self.raft.vote(rpc.request(own)).await.map_err(|error| error.to_string())
    }

    async fn pre_vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        self.known_commit.check(rpc.last_index())?;
        // openraft has a check of its own, but `Elections` ends the leader's lease when the leader is silent, which
        // turns that check off for the rest of the term.
        let (state, own) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.state, metrics.vote)
        };
        if !state.is_leader() && !self.leader_contact.time_left().is_zero() {
            return Err("this node still hears its leader".to_owned());
        }
        self.raft.pre_vote(rpc.request(own)).await.map_err(|error| error.to_string())
    }

    async fn install_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<SnapshotResponse<TypeConfig>, String> {
        let _until_answered = self.note_leader_call(&vote);
        self.divergence.check_snapshot(vote, &snapshot.meta).await?;
        self.raft.install_full_snapshot(vote, snapshot).await.map_err(|error| error.to_string())
    }

    async fn transfer_leader(
        &self,
        rpc: TransferLeaderRequest<TypeConfig>,
    ) -> Result<TransferLeaderResponse<TypeConfig>, String> {
        self.raft.handle_transfer_leader(rpc).await.map_err(|error| error.to_string())
    }
}
