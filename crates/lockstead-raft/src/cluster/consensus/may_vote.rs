//! This node's right to vote, which it has only while the other voters accept its identity.
//!
//! A node whose data directory was restored from a copy has forgotten votes, and openraft would let it vote again. So a
//! node that starts first asks the other voters for their verdict. It asks again whenever it hears no leader.
//!
//! Invariants:
//! 1. A node neither grants votes nor stands for election until it has asked every other voter and one has accepted its
//!    start. It also abstains while a voter refuses it. A sole voter has nobody to ask.
//! 2. A node abstains while a voter knows it under other addresses. The node was moved, and has to be started there.
//! 3. A refusal stops a node only if it comes from more than half of the other voters, because a single voter may be
//!    mistaken. There are two exceptions. A sole voter stops when a member that it does not know calls. And a node
//!    stops when any member says that it was removed: that member has applied the removal, so the removal is committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use futures::future::{join, join_all};
use lockstead_core::{ClusterId, Incarnation, NodeId};
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::complaints::Complaints;
use super::known_commit::KnownCommit;
use super::raft::{Raft, member};
use super::roles::RoleChanges;
use crate::error::{StopReason, stop};
use crate::storage::store::StateMachine;
use crate::transport::peer::{DialError, Dialer, PeerVerdict, RefusedWhy};
use crate::types::Member;

const LOG: &str = "lockstead_raft::consensus::may_vote";

/// The pause before the voters are asked again, while none has accepted this start.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// The pause before they are asked again, while one refuses this node or no leader is heard.
const ASK_AGAIN_LATER: Duration = Duration::from_secs(1);
/// The time that a removed leader has to hand over leadership before it stops.
const LEADER_LEAVES_WITHIN: Duration = Duration::from_secs(3);

/// The other voters' verdicts on this node, and its resulting right to vote. Clones share their state.
#[derive(Clone)]
pub(crate) struct MayVote(Arc<Shared>);

struct Shared {
    node_id: NodeId,
    /// This node as a member, with the addresses that it advertises.
    own: Member,
    verdicts: Mutex<Verdicts>,
    votes: AtomicBool,
    /// The moment at which this node began to listen.
    since: Instant,
    /// The moment of the last call from a leader.
    heard: Mutex<Option<Instant>>,
    /// Wakes [`MayVoteTask`] when a verdict arrives.
    new_verdict: Notify,
    /// The reason why this empty node can't be added: its id belongs to a member with another data directory.
    was_member: OnceLock<String>,
    stop_reason: watch::Sender<Option<StopReason>>,
}

/// The last verdict of each node.
#[derive(Debug, Default)]
struct Verdicts {
    accepted_by: BTreeSet<NodeId>,
    refused_by: BTreeMap<NodeId, String>,
    /// The voters that were asked, whether or not they answered.
    asked: BTreeSet<NodeId>,
    /// Whether this start was accepted once. From then on, only an objection takes the right to vote away.
    proven: bool,
    /// The members that know this node under other addresses than its own, each with its record of this node.
    elsewhere: BTreeMap<NodeId, Member>,
    /// The logged refusals that have another reason than this node's identity.
    complaints: Complaints,
    /// The other voters, as of the last conclusion.
    voters: BTreeSet<NodeId>,
}

/// The conclusion from all verdicts.
#[derive(Debug, PartialEq, Eq)]
enum VoteRight {
    /// No voter has accepted this start yet, or some voters have not been asked.
    Unproven,
    /// This node may vote.
    Accepted,
    /// A voter refuses this node's identity, or knows it under other addresses. This node abstains.
    Doubted(String),
    /// More than half of the other voters refuse this node's identity. This node stops.
    Refused(String),
}

impl Verdicts {
    fn judge(&self, others: &BTreeSet<NodeId>) -> VoteRight {
        let refusals: Vec<_> = self.refused_by.iter().filter(|(id, _)| others.contains(id)).collect();
        if let Some((id, text)) = refusals.first() {
            let said = format!("node {id} says: {text}");
            let are_most = 2 * refusals.len() > others.len();
            return if are_most { VoteRight::Refused(said) } else { VoteRight::Doubted(said) };
        }
        if let Some((id, known)) = self.elsewhere.iter().find(|(id, _)| others.contains(id)) {
            return VoteRight::Doubted(moved_message(*id, known));
        }
        let proven = !others.is_disjoint(&self.accepted_by) && others.is_subset(&self.asked);
        if self.proven || proven || others.is_empty() { VoteRight::Accepted } else { VoteRight::Unproven }
    }

    /// Only a voter's objection counts. Nobody else is asked again, so theirs may long be out of date.
    fn doubt(&self) -> Option<String> {
        match self.judge(&self.voters) {
            VoteRight::Doubted(why) | VoteRight::Refused(why) => Some(why),
            VoteRight::Unproven | VoteRight::Accepted => None,
        }
    }

    /// Returns a voter's record of this node, if more than half of the other voters know it under other addresses.
    fn elsewhere(&self, others: &BTreeSet<NodeId>) -> Option<&Member> {
        let known: Vec<_> = self.elsewhere.iter().filter(|(id, _)| others.contains(id)).collect();
        known.first().filter(|_| 2 * known.len() > others.len()).map(|(_, known)| *known)
    }
}

impl MayVote {
    /// Starts without the right to vote. `own` has the addresses that this node advertises.
    pub(crate) fn new(node_id: NodeId, own: Member, stop_reason: watch::Sender<Option<StopReason>>) -> Self {
        Self(Arc::new(Shared {
            node_id,
            own,
            verdicts: Mutex::default(),
            votes: AtomicBool::new(false),
            since: Instant::now(),
            heard: Mutex::default(),
            new_verdict: Notify::new(),
            was_member: OnceLock::new(),
            stop_reason,
        }))
    }

    /// Whether this node may vote and stand for election, as far as its identity goes.
    pub(crate) fn votes(&self) -> bool {
        self.0.votes.load(Ordering::SeqCst)
    }

    /// A voter's objection to this node's identity or addresses, if there is one.
    pub(crate) fn doubt(&self) -> Option<String> {
        self.verdicts().doubt()
    }

    /// Notes a call from the leader that this node follows.
    pub(crate) fn heard_leader(&self) {
        *self.0.heard.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether a leader has called within this time.
    pub(crate) fn hears_leader(&self, within: Duration) -> bool {
        self.heard().is_some_and(|heard| heard.elapsed() <= within)
    }

    /// Stops a sole voter that was called by a member that it does not know. A sole voter writes every membership
    /// itself, so its data directory must be a copy from before the cluster grew. It has no voter to ask, and would
    /// otherwise lead on its own.
    pub(crate) fn stop_as_outgrown(&self, by: NodeId) {
        let why = format!(
            "it takes itself for the only voter, but node {by} is a member, too: its data directory is an older copy"
        );
        stop(&self.0.stop_reason, StopReason::Identity(why));
    }

    /// Notes that `cluster` knows this empty node's id as a member with another data directory.
    pub(crate) fn remember_membership(&self, cluster: ClusterId, incarnation: Incarnation) {
        let node_id = self.0.node_id;
        self.0.was_member.get_or_init(|| {
            format!(
                "node {node_id} is a member of cluster {cluster} with directory {incarnation}, which is not here: remove it \
                 there, and add this node under an id that was never used"
            )
        });
    }

    /// The reason why this empty node can never be added under its id, if a cluster has given one.
    pub(crate) fn was_member(&self) -> Option<&str> {
        self.0.was_member.get().map(String::as_str)
    }

    /// Records the verdict of the member `by` on this node.
    pub(crate) fn take_verdict(&self, by: NodeId, verdict: PeerVerdict<'_>) {
        match verdict {
            PeerVerdict::Welcome(known) => self.welcomed(by, known),
            PeerVerdict::Refused(RefusedWhy::Removed, text) => {
                stop(&self.0.stop_reason, StopReason::Removed(format!("node {by} says: {text}")));
            }
            PeerVerdict::Refused(
                RefusedWhy::WrongIncarnation | RefusedWhy::OldStart | RefusedWhy::SecondProcess,
                text,
            ) => {
                let mut verdicts = self.verdicts();
                verdicts.accepted_by.remove(&by);
                if verdicts.refused_by.insert(by, text.to_owned()).is_none() {
                    tracing::error!(target: LOG, by, text, "this node does not vote: a voter refuses its identity");
                }
            }
            PeerVerdict::Refused(
                why @ (RefusedWhy::Protocol
                | RefusedWhy::WrongCluster
                | RefusedWhy::WrongNode
                | RefusedWhy::Itself
                | RefusedWhy::Storage),
                text,
            ) => {
                if self.verdicts().complaints.should_log(by, why, Instant::now()) {
                    tracing::warn!(target: LOG, by, ?why, text, "a peer refused this node's connection");
                }
            }
        }
        self.0.new_verdict.notify_one();
    }

    fn welcomed(&self, by: NodeId, known: Option<&Member>) {
        let mut verdicts = self.verdicts();
        verdicts.refused_by.remove(&by);
        verdicts.accepted_by.insert(by);
        match known.filter(|known| !known.is_where(&self.0.own)) {
            Some(known) => drop(verdicts.elsewhere.insert(by, known.clone())),
            None => drop(verdicts.elsewhere.remove(&by)),
        }
    }

    fn verdicts(&self) -> MutexGuard<'_, Verdicts> {
        self.0.verdicts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn silent_for(&self) -> Duration {
        self.heard().unwrap_or(self.0.since).elapsed()
    }

    fn heard(&self) -> Option<Instant> {
        *self.0.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The task that asks the other voters for their verdicts, and turns this node's right to vote on or off.
pub(crate) struct MayVoteTask {
    pub(crate) may_vote: MayVote,
    pub(crate) raft: Raft,
    pub(crate) roles: RoleChanges,
    pub(crate) machine: StateMachine,
    pub(crate) dialer: Dialer,
    pub(crate) known_commit: KnownCommit,
    /// A follower that hears no leader for so long asks whether it is still a member.
    pub(crate) silence_max: Duration,
}

impl MayVoteTask {
    /// Runs until the future is dropped or openraft has stopped.
    pub(crate) async fn run(mut self) {
        let mut ask_at = Instant::now();
        loop {
            self.leave_if_removed().await;
            // The first pause of a silence counts from the leader's last call.
            let rest = ASK_AGAIN_LATER.saturating_sub(self.may_vote.silent_for());
            let mut look_again = if rest.is_zero() { ASK_AGAIN_LATER } else { rest };
            if let Some(others) = self.other_voters() {
                if Instant::now() >= ask_at && self.has_to_ask(&others) {
                    self.ask(&others).await;
                    ask_at = Instant::now() + ASK_AGAIN;
                }
                if self.judge(&others) == VoteRight::Unproven {
                    look_again = ASK_AGAIN;
                }
            }
            tokio::select! {
                change = self.roles.next() => if change.is_none() { return },
                () = self.may_vote.0.new_verdict.notified() => {}
                () = sleep(look_again) => {}
            }
        }
    }

    /// The other voters in this node's membership, or `None` if it has no membership yet.
    fn other_voters(&self) -> Option<BTreeMap<NodeId, Member>> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let shared = &self.may_vote.0;
        let voters = membership.voter_ids().filter(|id| *id != shared.node_id);
        let voters = voters.filter_map(|id| Some((id, membership.get_node(&id)?.clone()))).collect();
        membership.voter_ids().next().map(|_| voters)
    }

    fn has_to_ask(&self, others: &BTreeMap<NodeId, Member>) -> bool {
        let leads = self.raft.server_metrics().borrow_watched().state.is_leader();
        let hears_nobody = !leads && self.may_vote.silent_for() > self.silence_max;
        hears_nobody || self.is_named_elsewhere() || self.may_vote.verdicts().judge(&ids(others)) != VoteRight::Accepted
    }

    /// Whether this node's membership lists it under other addresses. That membership may be out of date, so a
    /// difference is only a reason to ask the voters.
    fn is_named_elsewhere(&self) -> bool {
        let Shared { node_id, own, .. } = &*self.may_vote.0;
        member(&self.raft, *node_id).is_some_and(|known| !known.is_where(own))
    }

    /// Asks all other voters in parallel. The dialer passes their verdicts to [`MayVote::take_verdict`].
    async fn ask(&self, others: &BTreeMap<NodeId, Member>) {
        let verdicts = join_all(others.iter().map(|(id, member)| self.ask_one(*id, member))).await;
        for (id, asked) in others.keys().zip(&verdicts) {
            if let Err(why) = asked {
                tracing::debug!(target: LOG, node = id, %why, "a voter could not be asked about this node's identity");
            }
        }
        // If nobody has answered, this host's network may not be up yet. That says nothing about the voters.
        if verdicts.iter().any(Result::is_ok) {
            self.may_vote.verdicts().asked.extend(others.keys());
        }
    }

    /// Both questions go out at once, so that a silent voter costs one timeout. One that answers gets a second chance.
    async fn ask_one(&self, id: NodeId, member: &Member) -> Result<(), DialError> {
        let (verdict, commit) = join(self.dialer.ask_for_verdict(id, member), self.known_commit.ask(id, member)).await;
        if verdict.is_ok() && commit.is_err() {
            let _counts_as_silent = self.known_commit.ask(id, member).await;
        }
        verdict
    }

    fn judge(&self, others: &BTreeMap<NodeId, Member>) -> VoteRight {
        let judged = {
            let mut verdicts = self.may_vote.verdicts();
            let judged = verdicts.judge(&ids(others));
            verdicts.voters = ids(others);
            verdicts.proven |= judged == VoteRight::Accepted;
            judged
        };
        if let Some(known) = self.may_vote.verdicts().elsewhere(&ids(others)) {
            let why =
                format!("the cluster reaches this node at {} and {} (peers): start it there", known.api, known.peer);
            stop(&self.may_vote.0.stop_reason, StopReason::Moved(why));
        }
        if let VoteRight::Refused(why) = &judged {
            stop(&self.may_vote.0.stop_reason, StopReason::Identity(why.clone()));
        }
        let votes = judged == VoteRight::Accepted;
        if self.may_vote.0.votes.swap(votes, Ordering::SeqCst) != votes {
            tracing::debug!(target: LOG, votes, ?judged, "whether this node may vote");
        }
        // Only a sole voter uses openraft's random timer. Among several voters, it would disturb the order in which
        // `Elections` campaigns, and split votes.
        self.raft.runtime_config().elect(votes && others.is_empty());
        judged
    }

    /// Stops this node if it has applied its own removal. A leader first gets time to hand over.
    async fn leave_if_removed(&self) {
        let me = self.may_vote.0.node_id;
        if !self.machine.with(|state| state.table.is_retired(me)) {
            return;
        }
        let mut metrics = self.raft.server_metrics();
        let handed_over =
            async { while metrics.borrow_watched().state.is_leader() && metrics.changed().await.is_ok() {} };
        // A leader stops even if no successor takes over in time.
        let _too_long = tokio::time::timeout(LEADER_LEAVES_WITHIN, handed_over).await;
        let why = format!("node {me} has applied its own removal");
        stop(&self.may_vote.0.stop_reason, StopReason::Removed(why));
    }
}

/// Explains that this node was moved. It must abstain, because nobody would find it if it were elected.
fn moved_message(by: NodeId, known: &Member) -> String {
    format!("node {by} reaches this node at {} and {} (peers): start it there", known.api, known.peer)
}

fn ids(members: &BTreeMap<NodeId, Member>) -> BTreeSet<NodeId> {
    members.keys().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_objection_of_a_learner_or_a_removed_voter_is_no_doubt() {
        let refused_by = BTreeMap::from([(3, "an older copy".to_owned())]);
        let mut verdicts = Verdicts { refused_by, voters: BTreeSet::from([2, 3]), ..Verdicts::default() };
        assert_eq!(verdicts.doubt().unwrap(), "node 3 says: an older copy");
        verdicts.voters.remove(&3);
        assert_eq!(verdicts.doubt(), None);
    }

    /// Checks the conclusion from one character for each other voter: `+` accepts, `-` refuses, `.` did not answer, and
    /// `?` was not asked.
    fn check(others: &str, expected: &str) {
        let mut verdicts = Verdicts::default();
        for (id, verdict) in (2..).zip(others.chars()) {
            if verdict != '?' {
                verdicts.asked.insert(id);
            }
            match verdict {
                '+' => drop(verdicts.accepted_by.insert(id)),
                '-' => drop(verdicts.refused_by.insert(id, "an older copy".to_owned())),
                _ => {}
            }
        }
        let voters = (2..).take(others.len()).collect();
        let judged = match verdicts.judge(&voters) {
            VoteRight::Unproven => "unproven",
            VoteRight::Accepted => "accepted",
            VoteRight::Doubted(_) => "doubted",
            VoteRight::Refused(_) => "refused",
        };
        assert_eq!(judged, expected, "{others:?}");
    }

    #[test]
    fn a_start_counts_once_all_were_asked_one_accepts_and_none_refuses() {
        check("", "accepted");
        check("?", "unproven");
        check("..", "unproven");
        check("+.", "accepted");
        check("+?", "unproven");
        check("++", "accepted");
    }

    #[test]
    fn one_refusal_silences_a_node_and_only_most_of_the_others_end_it() {
        check("-", "refused");
        check("-+", "doubted");
        check("-.", "doubted");
        check("--", "refused");
        check("--++", "doubted");
        check("---+", "refused");
    }

    #[test]
    fn a_node_that_was_accepted_once_need_not_ask_those_who_come_later() {
        let mut verdicts = Verdicts { proven: true, ..Verdicts::default() };
        assert_eq!(verdicts.judge(&[2, 3].into()), VoteRight::Accepted);
        verdicts.refused_by.insert(3, "an older copy".to_owned());
        assert!(matches!(verdicts.judge(&[2, 3].into()), VoteRight::Doubted(_)));
    }

    #[test]
    fn the_verdict_of_a_node_that_is_no_voter_does_not_count() {
        let refused_by = BTreeMap::from([(9, "x".to_owned())]);
        let verdicts = Verdicts { refused_by, accepted_by: [9].into(), asked: [2, 9].into(), ..Verdicts::default() };
        assert_eq!(verdicts.judge(&[2].into()), VoteRight::Unproven);
    }
}
