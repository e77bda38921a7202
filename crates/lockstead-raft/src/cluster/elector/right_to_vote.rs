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
use std::time::Duration;

use lockstead_core::NodeId;
use tokio::time::Instant;

use super::complaints::Complaints;
use super::input::Input;
use crate::cluster::timing::Timing;
use crate::error::StopReason;
use crate::transport::peer::{PeerVerdict, RefusedWhy};
use crate::types::Member;

/// The pause before the voters are asked again, while none has accepted this start.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// The pause before they are asked again, while one refuses this node or no leader is heard.
const ASK_AGAIN_LATER: Duration = Duration::from_secs(1);

/// The other voters' verdicts on this node, and its resulting right to vote.
pub(crate) struct RightToVote {
    /// This node as a member, with the addresses that it advertises.
    own: Member,
    verdicts: Verdicts,
    votes: bool,
    started: Instant,
    /// The earliest time at which the voters are asked again.
    ask_at: Instant,
    /// A follower that hears no leader for so long asks whether it is still a member.
    silence_max: Duration,
}

/// The action that one member's verdict calls for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reaction<'a> {
    Stop(StopReason),
    /// Log that the member refuses this node's identity, in these words.
    LogDoubt(&'a str),
    /// Log that it refuses the connection for another reason.
    LogComplaint(RefusedWhy, &'a str),
}

/// The result of [`RightToVote::conclude`].
pub(crate) struct Conclusion {
    pub(crate) right: VoteRight,
    /// Whether this node has gained or lost its vote by it.
    pub(crate) is_change: bool,
    pub(crate) stop: Option<StopReason>,
    /// The time until the next conclusion, if that is due sooner than [`RightToVote::pause`] says.
    pub(crate) retry_in: Option<Duration>,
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
pub(crate) enum VoteRight {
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

impl RightToVote {
    /// Starts without the right to vote.
    pub(super) fn new(own: Member, timing: Timing, now: Instant) -> Self {
        let silence_max = timing.election * 2;
        Self { own, verdicts: Verdicts::default(), votes: false, started: now, ask_at: now, silence_max }
    }

    /// Whether this node may vote and stand for election, as far as its identity goes.
    pub(crate) fn votes(&self) -> bool {
        self.votes
    }

    /// A voter's objection to this node's identity or addresses, if there is one.
    pub(crate) fn doubt(&self) -> Option<String> {
        self.verdicts.doubt()
    }

    /// Whether to ask the `others`, who are the other voters, for their verdicts now.
    pub(crate) fn has_to_ask(&self, input: &Input<'_>, others: &BTreeSet<NodeId>) -> bool {
        if input.now.instant < self.ask_at {
            return false;
        }
        let hears_nobody = !input.raft.leads && self.silence(input) > self.silence_max;
        // This node's membership may be out of date, so other addresses in it are only a reason to ask.
        let is_listed_elsewhere = input.raft.member(input.raft.me).is_some_and(|known| !known.is_where(&self.own));
        hears_nobody || is_listed_elsewhere || self.verdicts.judge(others) != VoteRight::Accepted
    }

    /// Records the verdict of the member `by` on this node. Each connection that this node opens brings one.
    pub(crate) fn take_verdict<'a>(
        &mut self,
        by: NodeId,
        verdict: PeerVerdict<'a>,
        now: Instant,
    ) -> Option<Reaction<'a>> {
        let (why, text) = match verdict {
            PeerVerdict::Refused(why, text) => (why, text),
            PeerVerdict::Welcome(known) => {
                self.note_welcome(by, known);
                return None;
            }
        };
        match why {
            RefusedWhy::Removed => Some(Reaction::Stop(StopReason::Removed(format!("node {by} says: {text}")))),
            RefusedWhy::WrongIncarnation | RefusedWhy::OldStart | RefusedWhy::SecondProcess => {
                self.verdicts.accepted_by.remove(&by);
                let is_new = self.verdicts.refused_by.insert(by, text.to_owned()).is_none();
                is_new.then_some(Reaction::LogDoubt(text))
            }
            RefusedWhy::Protocol
            | RefusedWhy::WrongCluster
            | RefusedWhy::WrongNode
            | RefusedWhy::Itself
            | RefusedWhy::Storage => {
                self.verdicts.complaints.should_log(by, why, now).then_some(Reaction::LogComplaint(why, text))
            }
        }
    }

    /// Notes that each of the `others` has answered or failed, and that `welcomes` of them have taken the connection.
    pub(crate) fn note_asked(&mut self, others: &BTreeSet<NodeId>, welcomes: usize, now: Instant) {
        // If nobody has answered, this host's network may not be up yet. That says nothing about the voters.
        if welcomes > 0 {
            self.verdicts.asked.extend(others);
        }
        self.ask_at = now + ASK_AGAIN;
    }

    /// Turns the right to vote on or off, by the verdicts of the `others`.
    pub(crate) fn conclude(&mut self, others: &BTreeSet<NodeId>) -> Conclusion {
        let right = self.verdicts.judge(others);
        let votes = right == VoteRight::Accepted;
        let is_change = self.votes != votes;
        self.votes = votes;
        self.verdicts.proven |= votes;
        self.verdicts.voters.clone_from(others);
        let stop = match (self.verdicts.elsewhere(others), &right) {
            (Some(Member { api, peer, .. }), _) => {
                let why = format!("the cluster reaches this node at {api} and {peer} (peers): start it there");
                Some(StopReason::Moved(why))
            }
            (None, VoteRight::Refused(why)) => Some(StopReason::Identity(why.clone())),
            (None, _) => None,
        };
        let retry_in = (right == VoteRight::Unproven).then_some(ASK_AGAIN);
        Conclusion { right, is_change, stop, retry_in }
    }

    /// The usual time until the next conclusion. The first pause of a silence counts from the leader's last call.
    pub(crate) fn pause(&self, input: &Input<'_>) -> Duration {
        let rest = ASK_AGAIN_LATER.saturating_sub(self.silence(input));
        if rest.is_zero() { ASK_AGAIN_LATER } else { rest }
    }

    fn note_welcome(&mut self, by: NodeId, known: Option<&Member>) {
        self.verdicts.refused_by.remove(&by);
        self.verdicts.accepted_by.insert(by);
        match known.filter(|known| !known.is_where(&self.own)) {
            Some(known) => drop(self.verdicts.elsewhere.insert(by, known.clone())),
            None => drop(self.verdicts.elsewhere.remove(&by)),
        }
    }

    fn silence(&self, input: &Input<'_>) -> Duration {
        input.now.instant - input.view.last_leader_call().unwrap_or(self.started)
    }
}

/// Explains that this node was moved. It must abstain, because nobody would find it if it were elected.
fn moved_message(by: NodeId, known: &Member) -> String {
    format!("node {by} reaches this node at {} and {} (peers): start it there", known.api, known.peer)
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
