//! A node's own way into a cluster, and the announcement of each of its starts.
//!
//! The node asks for the same changes as an operator would: first to be added and, once it has caught up, to be
//! promoted.

use std::sync::Arc;
use std::time::Duration;

use lockstead_api::MemberRefusal;
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep, timeout};

use super::Members;
use super::change::CHANGE_TIME_MAX;
use super::plan::Plan;
use crate::cluster::consensus::member;
use crate::cluster::node::Leader;
use crate::config::JoinAs;
use crate::error::{JoinError, StopReason};
use crate::storage::identity::{Identity, SetClusterError};
use crate::storage::store::Machine;
use crate::transport::peer::{DialError, PeerAnswer, PeerCall, RefusedWhy};
use crate::types::Member;

/// The timeout of one call to a member.
pub(super) const CALL_TIME_MAX: Duration = Duration::from_secs(7);
/// The timeout of each wait during an attempt to join, such as the wait to catch up.
const TRY_TIME_MAX: Duration = Duration::from_mins(1);
/// The pause before this start is announced to the leader again.
const TELL_AGAIN_AFTER: Duration = Duration::from_millis(500);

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

    /// Whether this node has finished joining. A voter's promotion must be committed, because an uncommitted one may be
    /// undone.
    fn has_joined(&self) -> bool {
        self.node.knows_members() && (!self.node.identity.is_joining() || self.node.is_committed_voter())
    }

    /// Asks the members at `peers`, one after another, to add this node.
    async fn be_added(&self, peers: &[String]) -> Result<(), JoinError> {
        let mut last = JoinError::NotYet("no member was named".to_owned());
        let mut leader_said = None;
        for address in peers {
            let asked = self.node.dialer.ask_to_join(address, &self.node.advertised(), CALL_TIME_MAX).await;
            last = match asked {
                Ok(PeerAnswer::Changed(_)) => return Ok(()),
                Ok(PeerAnswer::Refused(why)) => refused(leader_said.insert(why).clone()),
                // This message must never advise emptying that cluster's data directory, because the cluster may hold
                // locks.
                Ok(_) => {
                    JoinError::NotYet(format!("{address} has no leader: its cluster waits for more of its members"))
                }
                Err(DialError::Refused { why, text }) if is_final(why) => {
                    self.refused_at_hello(why, format!("{address} says: {text}{}", advice_for(why)))
                }
                Err(why) => JoinError::NotYet(format!("{address}: {why}")),
            };
            if matches!(last, JoinError::Refused(_)) {
                return Err(last);
            }
        }
        // The leader's reason is preferred, because it is more useful than the news that another member is down.
        Err(leader_said.map_or(last, refused))
    }

    /// Handles a final refusal of the connection. If this node was a member and has been removed, it also stops.
    fn refused_at_hello(&self, why: RefusedWhy, text: String) -> JoinError {
        if why == RefusedWhy::Removed && self.node.knows_members() {
            self.node.stop(StopReason::Removed(text.clone()));
        }
        JoinError::Refused(text)
    }

    async fn become_voter(&self) -> Result<(), JoinError> {
        self.wait_until("catch up", || self.node.machine.with(Machine::is_complete)).await?;
        self.ask_for_vote().await?;
        self.wait_until("vote", || self.node.is_voter()).await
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

    // ---- recording a member's state

    /// Copies two facts from the log to this node's identity file. The first is that the log holds a membership, so an
    /// empty log means damage from then on. The second is that this node has finished joining.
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

    /// Announces this start to the leader until the membership records it. Nodes that start later learn of it from the
    /// membership.
    pub(crate) async fn announce_start(self: Arc<Self>) {
        let mut metrics = self.node.raft.server_metrics();
        loop {
            match member(&self.node.raft, self.node.id()) {
                Some(known) if self.is_recorded_in(&known) => return,
                Some(_) if self.node.may_vote() => {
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

    /// Records a member's start count and version in the membership. Its addresses stay, because only an operator
    /// changes them, except at the first start after a recovery.
    pub(crate) async fn record(&self, node_id: NodeId, announced: &Member) -> PeerAnswer {
        let ends = Instant::now() + CHANGE_TIME_MAX;
        // The member asks again and again. Without a quorum, each try would be logged as a change, and then fail.
        if let Err(answer) = self.check_leadership(ends).await {
            return answer;
        }
        let recorded = self.in_turn_with(ends, || Ok(self.plan_record(node_id, announced)));
        recorded.await.map_or_else(|answer| answer, |changed| PeerAnswer::Changed(self.reply(changed, None)))
    }

    fn plan_record(&self, node_id: NodeId, announced: &Member) -> Option<Plan> {
        let known = member(&self.node.raft, node_id).filter(|known| known.incarnation == announced.incarnation)?;
        let at = if node_id == self.node.id() && self.node.is_just_recovered { announced } else { &known };
        let newest = Member { peer: at.peer.clone(), api: at.api.clone(), ..announced.clone() };
        let voters = self.node.raft.voter_ids().collect();
        (newest.starts >= known.starts && newest != known).then(|| Plan::recording(node_id, newest, voters))
    }
}

/// Translates a refusal into a [`JoinError`]. Only a reused id is final: time or an operator may resolve the others.
pub(super) fn refused(why: MemberRefusal) -> JoinError {
    match why {
        MemberRefusal::NodeIdReused(text) => JoinError::Refused(text),
        why => JoinError::NotYet(why.to_string()),
    }
}

/// The advice for the operator that is appended to a refusal.
fn advice_for(why: RefusedWhy) -> &'static str {
    match why {
        RefusedWhy::WrongIncarnation => {
            ". If its volume is not mounted, mount it. Otherwise start this one without --node-id, or with a new one"
        }
        RefusedWhy::Removed => ". Start this one without --node-id, or with a new one",
        RefusedWhy::WrongCluster => {
            ". If the cluster that this one belongs to was never ready, empty its data directory and start it again"
        }
        _ => "",
    }
}

fn is_final(why: RefusedWhy) -> bool {
    !matches!(why, RefusedWhy::Storage | RefusedWhy::WrongNode | RefusedWhy::Itself)
}
