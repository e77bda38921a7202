//! The view and the elector of a running node, and the inputs that they need.
//!
//! Invariants:
//! 1. Each is locked only for one call of pure code, and never across an `await`. So all inputs but the time are read first.
//! 2. The view is locked after the elector, and nothing is locked after the view.
//! 3. So a request or an append may wait for such a call, but never for an action of the elector.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use lockstead_api::UnhealthyMember;
use lockstead_core::{NodeId, WallTime};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Node;
use crate::cluster::consensus::{member, voters_in_force};
use crate::cluster::elector::{Elector, Input, RaftState};
use crate::cluster::quorum::Voters;
use crate::cluster::timing::Timing;
use crate::cluster::view::{Now, OwnState, PeerView, Verdict, named};
use crate::config::ReplicaConfig;
use crate::transport::peer::{PriorityReport, lock};
use crate::types::Member;

/// The dialers share this with the node, because they exist before openraft does.
pub(crate) struct ClusterState {
    pub(crate) view: Mutex<PeerView>,
    pub(crate) elector: Mutex<Elector>,
    /// Notified when a poll was answered.
    pub(crate) new_report: Notify,
    /// Notified when a member has accepted or refused this node.
    pub(crate) new_verdict: Notify,
}

impl ClusterState {
    pub(crate) fn new(me: NodeId, config: &ReplicaConfig, timing: Timing) -> Self {
        let own =
            Member { peer: config.advertise_peer.clone(), api: config.advertise_api.clone(), ..Member::default() };
        Self {
            view: Mutex::new(PeerView::new(me, config.leader_priority, timing, Instant::now())),
            elector: Mutex::new(Elector::new(own, timing, Instant::now())),
            new_report: Notify::new(),
            new_verdict: Notify::new(),
        }
    }
}

impl Node {
    pub(crate) fn view(&self) -> MutexGuard<'_, PeerView> {
        lock(&self.cluster.view)
    }

    pub(crate) fn elector(&self) -> MutexGuard<'_, Elector> {
        lock(&self.cluster.elector)
    }

    /// Has the elector decide on the current facts.
    pub(crate) fn decide<T>(&self, rule: impl FnOnce(&mut Elector, &Input<'_>) -> T) -> T {
        let metrics = self.raft.server_metrics().borrow_watched().clone();
        let last_index = self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        let raft = RaftState {
            me: self.id(),
            leads: metrics.state.is_leader(),
            leader: metrics.current_leader,
            vote: metrics.vote,
            membership: metrics.membership_config,
            last_index,
            sync_time: self.sync_time(),
        };
        let mut elector = self.elector();
        rule(&mut elector, &Input { view: &self.view(), now: self.now(), raft })
    }

    /// Whether this node may vote and stand for election, as far as its identity goes.
    pub(crate) fn may_vote(&self) -> bool {
        self.elector().right_to_vote.votes()
    }

    /// A voter's objection to this node's identity or addresses, if there is one.
    pub(crate) fn doubt(&self) -> Option<String> {
        self.elector().right_to_vote.doubt()
    }

    /// Asks the view a question that involves this node's own state.
    pub(crate) fn assess<T>(&self, ask: impl FnOnce(&mut PeerView, &OwnState) -> T) -> T {
        let raft = self.raft.metrics().borrow_watched().clone();
        let heartbeats = raft.heartbeat.iter().flatten().filter(|_| raft.state.is_leader());
        let own = OwnState {
            heartbeat_ages: heartbeats.filter_map(|(id, at)| Some((*id, at.as_ref()?.elapsed()))).collect(),
            active_leader: raft.current_leader.filter(|leader| self.is_active(*leader)),
            raft,
            sync_time: self.sync_time(),
            unsynced_age: self.log.unsynced_age(),
            data_loss: self.host.anchor.loss().map(str::to_owned),
            doubt: self.doubt().filter(|_| !self.may_vote()),
            now: self.now(),
        };
        ask(&mut self.view(), &own)
    }

    pub(crate) fn now(&self) -> Now {
        let clock = &self.host.clock;
        Now { instant: Instant::now(), boottime_us: clock.elapsed().boottime_us, wall: clock.wall() }
    }

    /// The health of all members.
    pub(crate) fn verdict(&self) -> Verdict {
        self.verdict_on(voters_in_force(&self.raft))
    }

    /// The health of all members, if these were the voters.
    pub(crate) fn verdict_on(&self, voters: Vec<Voters>) -> Verdict {
        Verdict::new(self.assess(|view, own| view.facts(own, voters)))
    }

    pub(crate) fn unhealthy(&self) -> Vec<UnhealthyMember> {
        let verdict = self.verdict();
        self.view().unhealthy(&verdict)
    }

    /// The median of the voters' wall clocks.
    pub(crate) fn cluster_time(&self) -> WallTime {
        let voters = self.raft.voter_ids();
        self.view().clocks(voters, self.now()).time()
    }

    /// Whether this node knows that the cluster has no leader.
    pub(crate) fn nobody_leads(&self) -> bool {
        let voters = voters_in_force(&self.raft);
        self.active_leader().is_none() && self.view().no_peer_leads(&voters, self.now())
    }

    /// This node's priority, for the polls of its peers.
    pub(crate) fn own_priority(&self) -> PriorityReport {
        let is_willing = !self.elector().stands_back() && !self.draining.is_cancelled();
        PriorityReport { priority: self.config.leader_priority, is_willing }
    }

    /// A member's id and peer address, for messages.
    pub(crate) fn named(&self, id: NodeId) -> String {
        member(&self.raft, id).map_or_else(|| format!("node {id}"), |member| named(id, &member))
    }

    /// As [`Node::named`], for several members.
    pub(crate) fn all_named<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> String {
        ids.into_iter().map(|id| self.named(*id)).collect::<Vec<_>>().join(", ")
    }

    fn sync_time(&self) -> Duration {
        self.metrics.store.sync_time.usual()
    }
}
