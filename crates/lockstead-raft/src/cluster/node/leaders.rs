//! The leader as this node knows it, and calls to it, wherever it is.

use std::future::{Future, pending};
use std::time::Duration;

use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Node;
use crate::cluster::consensus::last_quorum_ack;
use crate::transport::peer::{LinkError, PeerAnswer, PeerCall};
use crate::types::{Member, ServerMetricsWatch};

/// The pause before the same leader is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// The time for which a former leader's response may still arrive after another node has taken over.
const FORMER_LEADER_GRACE: Duration = Duration::from_millis(50);

/// Who leads, as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderView {
    /// Its id.
    pub node_id: NodeId,
    /// Where clients reach it, `host:port`.
    pub api: String,
}

/// The leader of one term.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) id: NodeId,
    pub(crate) term: u64,
    pub(crate) member: Member,
}

impl Leader {
    /// Returns `None` if no leader is known, or if this node's membership lacks its address.
    pub(crate) fn known(metrics: &ServerMetricsWatch) -> Option<Self> {
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let member = metrics.membership_config.membership().get_node(&id)?.clone();
        Some(Self { id, term: metrics.vote.leader_id.term, member })
    }

    /// Resolves shortly after this node has seen a later leader. Callers then stop waiting for this one's response.
    pub(crate) async fn replaced(&self, node: &Node) {
        let metrics = node.raft.server_metrics();
        let mut roles = node.roles.clone();
        loop {
            let (current_leader, current_term) = {
                let metrics = metrics.borrow_watched();
                (metrics.current_leader, metrics.vote.leader_id.term)
            };
            if current_leader.is_some_and(|current| current != self.id || current_term > self.term) {
                break;
            }
            if roles.next().await.is_none() {
                break;
            }
        }
        sleep(FORMER_LEADER_GRACE).await;
    }
}

/// The leaders that one request tries, one after another, until its time is over.
pub(crate) struct Leaders<'a> {
    node: &'a Node,
    ends: Instant,
    /// The id and the term of the leader that was returned last.
    last: Option<(NodeId, u64)>,
}

impl Leaders<'_> {
    /// Returns a new leader as soon as one is known, and the same leader again after a pause. Returns `None` once the
    /// time is over, or this node stops or is stuck.
    pub(crate) async fn next(&mut self) -> Option<Leader> {
        let known = Leader::known(&self.node.raft.server_metrics()).filter(|_| self.last.is_none());
        let found = if let Some(known) = known.filter(|_| !self.node.draining.is_cancelled()) {
            (Instant::now() < self.ends).then_some(known)
        } else {
            self.wait().await
        }?;
        self.last = Some((found.id, found.term));
        Some(found)
    }

    async fn wait(&self) -> Option<Leader> {
        tokio::select! {
            biased;
            () = self.node.draining.cancelled() => None,
            () = self.node.until_stuck() => None,
            // `timeout_at` returns a ready result even after the deadline, so the deadline is checked again.
            found = timeout_at(self.ends, self.find()) => found.ok().filter(|_| Instant::now() < self.ends),
        }
    }

    async fn find(&self) -> Leader {
        let again = Instant::now() + ASK_AGAIN;
        let mut metrics = self.node.raft.server_metrics();
        loop {
            let known = Leader::known(&metrics);
            let is_asked = known.as_ref().is_some_and(|known| Some((known.id, known.term)) == self.last);
            let changed = match known {
                Some(known) if !is_asked || Instant::now() >= again => return known,
                Some(_) => timeout_at(again, metrics.changed()).await.unwrap_or(Ok(())),
                None => metrics.changed().await,
            };
            if changed.is_err() {
                // openraft has stopped, so no leader will come.
                pending::<()>().await;
            }
        }
    }
}

impl Node {
    /// The leader that this node heard of last, however long ago.
    pub(crate) fn leader_id(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    /// The leader, if it is [active](Self::is_active).
    pub(crate) fn active_leader(&self) -> Option<LeaderView> {
        let known = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let node_id = metrics.current_leader?;
            let api = metrics.membership_config.membership().get_node(&node_id)?.api.clone();
            LeaderView { node_id, api }
        };
        self.is_active(known.node_id).then_some(known)
    }

    /// Whether `leader` has called lately or, if it is this node, has had a quorum lately. Raft alone can't tell: a node
    /// that is cut off keeps the last leader that it knew, even if that is itself.
    pub(crate) fn is_active(&self, leader: NodeId) -> bool {
        let age_max = self.timing.contact();
        if self.host.anchor.loss().is_some() {
            return false;
        }
        if leader != self.id() {
            return self.view().hears_leader(Instant::now());
        }
        let (quorum_age, sole_voter) = last_quorum_ack(&self.raft);
        sole_voter || quorum_age.is_some_and(|age| age <= age_max)
    }

    /// The leaders to try until `ends`.
    pub(crate) fn leaders(&self, ends: Instant) -> Leaders<'_> {
        Leaders { node: self, ends, last: None }
    }

    /// Sends a call to one leader, and waits until `ends` or until that leader is replaced. If the leader is this node,
    /// `answer_here` runs instead, with the time that is left.
    pub(crate) async fn ask<F: Future<Output = PeerAnswer>>(
        &self,
        leader: &Leader,
        call: PeerCall,
        ends: Instant,
        answer_here: impl FnOnce(Duration) -> F,
    ) -> Result<PeerAnswer, LinkError> {
        let time_left = ends.saturating_duration_since(Instant::now());
        let replaced = leader.replaced(self);
        if leader.id != self.id() {
            return self.links.ask(leader.id, &leader.member, call, time_left, replaced).await;
        }
        tokio::select! {
            biased;
            answer = timeout(time_left, answer_here(time_left)) => answer.map_err(|_| LinkError::Lost),
            () = replaced => Err(LinkError::Lost),
        }
    }

    /// Resolves once this node is [stuck](Self::stuck).
    pub(crate) async fn until_stuck(&self) {
        // It can't fail, because this node has the sender.
        let _stuck = self.stuck.subscribe().wait_for(|is_stuck| *is_stuck).await.is_ok();
    }

    /// Waits until another node leads, or until openraft has stopped.
    pub(crate) async fn until_another_leads(&self) {
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_watched().current_leader.is_none_or(|leader| leader == self.id()) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}
