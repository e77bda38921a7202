//! Access to the view of the peers, with the inputs that it needs.
//!
//! Invariant: no other lock is taken while the view is locked, so its inputs are read first. It is never locked across an
//! `await`.

use std::sync::MutexGuard;
use std::time::Duration;

use lockstead_api::UnhealthyMember;
use lockstead_core::{NodeId, WallTime};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::Node;
use crate::cluster::consensus::{member, voters_in_force};
use crate::cluster::quorum::Voters;
use crate::cluster::view::{Now, OwnState, PeerView, Verdict, named};
use crate::transport::peer::{PriorityReport, lock};

impl Node {
    pub(crate) fn view(&self) -> MutexGuard<'_, PeerView> {
        lock(&self.view)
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
            start_point: self.start_point.index(),
            doubt: self.may_vote.doubt().filter(|_| !self.may_vote.votes()),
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

    /// See [`PeerView::grace_period`].
    pub(crate) fn grace_period(&self) -> Duration {
        let voters = self.raft.voter_ids();
        let sync_time = self.sync_time();
        self.view().grace_period(voters, sync_time)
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
        let is_willing = !self.stand_back.get() && !self.draining.is_cancelled();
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

    pub(crate) fn sync_time(&self) -> Duration {
        self.metrics.store.sync_time.usual()
    }
}
