//! The input of the elector's decisions, and the measurements that follow from it.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::NodeId;

use crate::cluster::view::{Now, PeerView};
use crate::types::{Member, StoredMembership, Vote};

pub(crate) struct Input<'a> {
    pub(crate) now: Now,
    pub(crate) view: &'a PeerView,
    pub(crate) raft: RaftState,
}

/// This node's state in Raft, as openraft's metrics show it. Reading it never waits for openraft or for the disk.
#[derive(Clone)]
pub(crate) struct RaftState {
    pub(crate) me: NodeId,
    pub(crate) leads: bool,
    /// The leader that this node heard of last, however long ago.
    pub(crate) leader: Option<NodeId>,
    /// The last vote that is synced.
    pub(crate) vote: Vote,
    /// The effective membership, which may not be committed yet.
    pub(crate) membership: Arc<StoredMembership>,
    pub(crate) last_index: u64,
    /// The usual time of a sync of the log.
    pub(crate) sync_time: Duration,
}

/// This node's newest vote, which may not be synced yet.
#[derive(Clone, Copy)]
pub(crate) struct OwnVote {
    pub(crate) vote: Vote,
    /// The time since it was cast, if that is known.
    pub(crate) age: Option<Duration>,
}

impl RaftState {
    /// The term in which this node leads, once its vote is synced.
    pub(super) fn leading_term(&self) -> Option<u64> {
        let is_elected = self.vote.committed && self.vote.leader_id.voted_for == self.me;
        (self.leads && is_elected).then_some(self.vote.leader_id.term)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.membership.voter_ids()
    }

    pub(super) fn member(&self, id: NodeId) -> Option<&Member> {
        self.membership.get_node(&id)
    }

    /// The other node that has led last, unless an election has begun since.
    fn last_leader(&self) -> Option<NodeId> {
        self.vote.committed.then_some(self.vote.leader_id.voted_for).filter(|id| *id != self.me)
    }
}

impl Input<'_> {
    /// See [`PeerView::grace_period`].
    pub(super) fn grace_period(&self) -> Duration {
        self.view.grace_period(self.raft.voters(), self.raft.sync_time)
    }

    pub(super) fn round_trip_to_leader(&self) -> Duration {
        self.raft.last_leader().and_then(|id| self.round_trip(id)).unwrap_or_else(|| self.round_trip_to_quorum())
    }

    /// The round trip to the nearest quorum without the last leader, since an election needs no other voters. If too few
    /// answer, it is that to the farthest of them.
    pub(super) fn round_trip_to_quorum(&self) -> Duration {
        let others = self.raft.voters().filter(|id| Some(*id) != self.raft.last_leader());
        let mut round_trips: Vec<_> = others.filter_map(|id| self.round_trip(id)).collect();
        round_trips.sort_unstable();
        round_trips.get(self.raft.voters().count() / 2).or(round_trips.last()).copied().unwrap_or_default()
    }

    /// The usual round trip to a voter, unless it is lost. The last round trips of a lost voter were often slow.
    fn round_trip(&self, id: NodeId) -> Option<Duration> {
        (!self.view.is_lost(id)).then(|| self.view.round_trip(id))
    }
}
