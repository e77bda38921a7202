//! How a node gets into a cluster by itself, and what it says of itself after each start.
//!
//! It asks for the same changes as an operator would: to be added, and once it has caught up, to be promoted.

use std::sync::Arc;
use std::time::Duration;

use lockstead_api::{MemberChange, MemberError, MemberRefusal, MemberRequest};
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep, timeout};

use super::Members;
use super::change::CHANGE_TIME_MAX;
use super::plan::Plan;
use crate::config::JoinAs;
use crate::consensus::member;
use crate::error::{JoinError, StopReason};
use crate::identity::{Identity, SetClusterError};
use crate::node::Leader;
use crate::peer::{DialError, PeerAnswer, PeerCall, RefusedWhy};
use crate::store::Machine;
use crate::types::Member;

/// How long one call may take.
const CALL_TIME_MAX: Duration = Duration::from_secs(7);
/// How long one try may take to catch up.
const TRY_TIME_MAX: Duration = Duration::from_mins(1);
/// How long a leader waits for a learner to catch up with the log as it was when the call came.
const CATCH_UP_WAIT_MS: u64 = 2_000;
/// How long to wait before the leader is told of this start once more.
const TELL_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// With so many voters, an operator decides whether there is to be one more.
const VOTERS_MAX: usize = 7;

impl Members {
    /// Makes one attempt to be added and, as a voter, to be promoted.
    pub(crate) async fn join(&self, peers: &[String], join_as: JoinAs) -> Result<(), JoinError> {
        if self.has_joined() {
            return Ok(());
        }
        let refused = |why: SetClusterError| JoinError::Refused(why.to_string());
        self.node
            .write_identity(move |identity| identity.set_joining(join_as == JoinAs::Voter))
            .await
            .map_err(refused)?;
        if !self.node.knows_members() {
            self.be_added(peers).await?;
            self.wait_until("be a learner", || self.node.knows_members()).await?;
        }
        if join_as == JoinAs::Voter {
            self.become_voter().await?;
            self.node.write_identity(|identity| identity.set_joining(false)).await.map_err(refused)?;
        }
        if let Some(cluster_id) = self.node.cluster_id() {
            tracing::info!("joined cluster {cluster_id}");
        }
        Ok(())
    }

    /// Whether this node need not join any more. Its vote has to be committed: an uncommitted one may be taken back.
    fn has_joined(&self) -> bool {
        self.node.knows_members() && (!self.node.identity.is_joining() || self.node.is_committed_voter())
    }

    /// Asks one member after another.
    async fn be_added(&self, peers: &[String]) -> Result<(), JoinError> {
        let mut last = JoinError::NotYet("no member was named".to_owned());
        let mut leader_said = None;
        for address in peers {
            let asked = self.node.dialer.ask_to_join(address, &self.node.advertised(), CALL_TIME_MAX).await;
            last = match asked {
                Ok(PeerAnswer::Changed(_)) => return Ok(()),
                Ok(PeerAnswer::Refused(why)) => refused(leader_said.insert(why).clone()),
                // Never an advice to empty it: it may hold locks.
                Ok(_) => {
                    JoinError::NotYet(format!("{address} has no leader: its cluster waits for more of its members"))
                }
                Err(DialError::Refused { why, text }) if is_for_good(why) => {
                    self.refused_at_hello(why, format!("{address} says: {text}{}", way_out(why)))
                }
                Err(why) => JoinError::NotYet(format!("{address}: {why}")),
            };
            if matches!(last, JoinError::Refused(_)) {
                return Err(last);
            }
        }
        // The leader's reason says more than that another member is down.
        Err(leader_said.map_or(last, refused))
    }

    /// A node that was a member ends as a removed one; an empty node under a used id is refused.
    fn refused_at_hello(&self, why: RefusedWhy, text: String) -> JoinError {
        if why == RefusedWhy::Removed && self.node.knows_members() {
            self.node.stop(StopReason::Removed(text.clone()));
        }
        JoinError::Refused(text)
    }

    async fn become_voter(&self) -> Result<(), JoinError> {
        self.wait_until("catch up", || self.node.machine.with(Machine::is_complete)).await?;
        if let Some(why) = self.why_no_vote_yet().await {
            return Err(JoinError::NotYet(why));
        }
        let request = MemberRequest {
            change: MemberChange::Promote { id: self.node.id() },
            if_match: None,
            wait_ms: CATCH_UP_WAIT_MS,
            force: None,
        };
        match self.change_members(request).await {
            Ok(_) => self.wait_until("vote", || self.node.is_voter()).await,
            Err(MemberError::Refused(why)) => Err(refused(why)),
            Err(why) => Err(JoinError::NotYet(why.to_string())),
        }
    }

    /// One voter more while another is silent would make the cluster tolerate fewer failures, not more.
    async fn why_no_vote_yet(&self) -> Option<String> {
        let voters: Vec<(NodeId, Member)> = {
            let metrics = self.node.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            let others = membership.voter_ids().filter(|id| *id != self.node.id());
            others.filter_map(|id| Some((id, membership.get_node(&id)?.clone()))).collect()
        };
        let me = self.node.id();
        if voters.len() >= VOTERS_MAX {
            return Some(format!("{VOTERS_MAX} nodes vote already: lockstead member promote {me} makes it one more"));
        }
        let asking = voters.iter().map(async |(id, member)| (*id, self.node.dialer.is_there(*id, member).await));
        let silent = futures::future::join_all(asking).await.into_iter().find(|(_, is_there)| !is_there);
        silent.map(|(id, _)| {
            format!(
                "it has no vote as long as node {id} does not answer: if that one is gone for good, remove it with lockstead \
                 member remove {id}"
            )
        })
    }

    async fn wait_until(&self, what: &str, reached: impl Fn() -> bool) -> Result<(), JoinError> {
        let mut metrics = self.node.raft.metrics();
        let waiting = async {
            while !reached() {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        let in_time = timeout(TRY_TIME_MAX, waiting).await;
        in_time.map_err(|_| JoinError::NotYet(format!("it did not {what} in time")))
    }

    // ---- what a member says of itself

    /// What its log says of this node, its identity says from then on: once it holds a membership, an empty log is
    /// damage; once this node votes, as was committed, it has joined.
    pub(crate) async fn note_membership(self: Arc<Self>) {
        let mut metrics = self.node.raft.metrics();
        while !self.node.knows_members() {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        self.note(Identity::set_has_log).await;
        while !self.has_joined() {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        self.note(|identity| identity.set_joining(false)).await;
    }

    async fn note(&self, write: impl FnOnce(&Identity) -> Result<(), SetClusterError> + Send + 'static) {
        if let Err(why) = self.node.write_identity(write).await {
            self.node.stop(StopReason::Storage(why.to_string()));
        }
    }

    /// Tells the leader of this start until the membership records it: nodes that start later need it, too.
    pub(crate) async fn announce_start(self: Arc<Self>) {
        let mut metrics = self.node.raft.server_metrics();
        loop {
            match member(&self.node.raft, self.node.id()) {
                Some(known) if self.is_recorded_in(&known) => return,
                Some(_) if self.node.may_vote.votes() => {
                    if let Some(leader) = Leader::known(&metrics) {
                        let (node_id, own) = (self.node.id(), self.node.as_member());
                        let (call, ends) =
                            (PeerCall::Record { node_id, member: own.clone() }, Instant::now() + CALL_TIME_MAX);
                        let told = self.node.ask(&leader, call, ends, |_| self.record(node_id, &own)).await;
                        tracing::debug!(?told, "told the leader of this start");
                    }
                }
                _ => {}
            }
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { return },
                () = sleep(TELL_AGAIN_AFTER) => {}
            }
        }
    }

    fn is_recorded_in(&self, known: &Member) -> bool {
        let own = self.node.as_member();
        known.incarnation == own.incarnation && (known.starts, &known.version) == (own.starts, &own.version)
    }

    /// Records what a member says of itself after a start; where it is reached only an operator changes.
    pub(crate) async fn record(&self, node_id: NodeId, said: &Member) -> PeerAnswer {
        let recorded = self.in_turn_with(Instant::now() + CHANGE_TIME_MAX, || Ok(self.plan_record(node_id, said)));
        recorded.await.map_or_else(|answer| answer, |changed| PeerAnswer::Changed(self.reply(changed, None)))
    }

    fn plan_record(&self, node_id: NodeId, said: &Member) -> Option<Plan> {
        let known = member(&self.node.raft, node_id).filter(|known| known.incarnation == said.incarnation)?;
        let newest = Member { peer: known.peer.clone(), api: known.api.clone(), ..said.clone() };
        let voters = self.node.raft.voter_ids().collect();
        (newest.starts >= known.starts && newest != known).then(|| Plan::recording(node_id, newest, voters))
    }
}

/// Whether time, or an operator, may still change a refusal.
fn refused(why: MemberRefusal) -> JoinError {
    match why {
        MemberRefusal::NodeIdReused(text) => JoinError::Refused(text),
        why => JoinError::NotYet(why.to_string()),
    }
}

/// What an operator can do about a refusal.
fn way_out(why: RefusedWhy) -> &'static str {
    match why {
        RefusedWhy::WrongIncarnation | RefusedWhy::Removed => ". Start this one without --node-id, or with a new one",
        RefusedWhy::WrongCluster => {
            ". If the cluster that this one belongs to was never ready, empty its data directory and start it again"
        }
        _ => "",
    }
}

fn is_for_good(why: RefusedWhy) -> bool {
    !matches!(why, RefusedWhy::Storage | RefusedWhy::WrongNode | RefusedWhy::Itself)
}
