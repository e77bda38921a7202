//! The one definition of health, as a pure function.
//!
//! The healthy voters are the largest group of voters that all store what is committed, and that can all call each
//! other. Any majority of that group can elect a leader and commit, whichever of them has the longest log. So the
//! cluster survives the loss of as many of them as the group has beyond a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use lockstead_api::UnhealthyMember;
use lockstead_core::NodeId;
use lockstead_core::units::in_words;

use crate::cluster::quorum::{Voters, are_quorums};

/// Some voters, as people read them.
type Names = String;

/// The reason why a member is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    Silent,
    /// Somebody answers at its address, but one side refuses the other for this reason.
    Refused(String),
    /// It stores entries, but abstains because of this objection of a voter.
    Doubted(String),
    Disk {
        waited_ms: u64,
    },
    /// Only the node itself knows this. For the others it is silent.
    DataLost(String),
    CatchingUp,
    Behind {
        limit_ms: u64,
    },
    /// It leads, and its entries reach no quorum.
    NoCommit {
        waited_ms: u64,
    },
    /// It leads, but disks that hang leave it no quorum.
    NoQuorum,
    NotCalledBy(Names),
    CannotCall(Names),
    /// Only small packets pass between it and these voters.
    Narrow(Names),
}

/// The input of a [`Verdict`].
pub(crate) struct Facts {
    /// All members, each as people read it.
    pub(super) members: BTreeMap<NodeId, String>,
    /// One set of voters, or two during a change.
    pub(super) voters: Vec<Voters>,
    pub(super) leader: Option<NodeId>,
    /// The troubles that concern one member alone.
    pub(super) troubles: BTreeMap<NodeId, Trouble>,
    /// The pairs of a caller and a member that it fails to call.
    pub(super) failed_calls: BTreeSet<(NodeId, NodeId)>,
    /// Those of them between which small packets pass.
    pub(super) narrow_calls: BTreeSet<(NodeId, NodeId)>,
}

/// The health of all members.
pub(crate) struct Verdict {
    pub(crate) voters: Vec<Voters>,
    /// The active leader.
    pub(crate) leader: Option<NodeId>,
    /// The healthy voters, and those that only lag behind them. A lag may be the leader's fault, so it is no reason for
    /// that leader to stay.
    pub(crate) able_voters: Voters,
    healthy_voters: Voters,
    troubles: BTreeMap<NodeId, Trouble>,
}

impl Verdict {
    pub(crate) fn new(facts: Facts) -> Self {
        let sound = facts.voters.iter().flatten().filter(|id| facts.troubles.get(id).is_none_or(Trouble::is_lag));
        let sound: Voters = sound.copied().collect();
        // A node whose disk hangs may not learn that its leader has lost the term, so it must not wait for that news.
        let hangs = facts.troubles.values().any(|trouble| matches!(trouble, Trouble::Disk { .. }));
        let stuck = facts.leader.filter(|_| hangs && !are_quorums(&facts.voters, &facts.healthy_of(&sound)));
        let able_voters = facts.best_group(sound);
        let trouble_of = |id: NodeId| {
            let link = facts.link_trouble(id, &able_voters).filter(|_| !able_voters.contains(&id));
            match (facts.troubles.get(&id), link) {
                // The cause comes before its effect.
                (
                    Some(Trouble::CatchingUp | Trouble::Behind { .. } | Trouble::NoCommit { .. }),
                    narrow @ Some(Trouble::Narrow(_)),
                ) => narrow,
                (own, link) => own.cloned().or((stuck == Some(id)).then_some(Trouble::NoQuorum)).or(link),
            }
        };
        let troubles = facts.members.keys().filter_map(|id| Some((*id, trouble_of(*id)?))).collect();
        let healthy_voters = facts.healthy_of(&able_voters);
        Self { voters: facts.voters, leader: facts.leader, able_voters, healthy_voters, troubles }
    }

    pub(crate) fn trouble(&self, id: NodeId) -> Option<&Trouble> {
        self.troubles.get(&id)
    }

    /// This node's trouble, except those that are normal after a start: the leader's report that it is silent is stale
    /// then, and catching up has its own message.
    pub(crate) fn own_trouble(&self, me: NodeId) -> Option<&Trouble> {
        self.trouble(me).filter(|trouble| !matches!(trouble, Trouble::Silent | Trouble::CatchingUp))
    }

    /// Whether the other voters can do without this one.
    pub(crate) fn can_spare(&self, id: NodeId) -> bool {
        let others: Voters = self.able_voters.iter().copied().filter(|other| *other != id).collect();
        are_quorums(&self.voters, &others) && !others.is_empty()
    }

    /// Whether there is a leader, and no member has a trouble.
    pub(crate) fn is_all_well(&self) -> bool {
        self.leader.is_some() && self.troubles.is_empty()
    }

    /// Whether the healthy voters are a quorum.
    pub(crate) fn has_quorum(&self) -> bool {
        are_quorums(&self.voters, &self.healthy_voters)
    }

    /// The number of further voters that may fail while each set of voters keeps a healthy quorum.
    pub(crate) fn failures_tolerated(&self) -> u64 {
        let spare = |set: &Voters| set.intersection(&self.healthy_voters).count().saturating_sub(set.len() / 2 + 1);
        self.voters.iter().map(spare).min().and_then(|spare| u64::try_from(spare).ok()).unwrap_or(0)
    }

    pub(crate) fn unhealthy(&self) -> Vec<UnhealthyMember> {
        let shown = |(id, trouble): (&NodeId, &Trouble)| {
            UnhealthyMember::new(*id, trouble.reason().to_owned(), trouble.to_string())
        };
        self.troubles.iter().map(shown).collect()
    }
}

impl Facts {
    /// The best part of `group` in which all can call each other: a quorum, then the largest, then one with the leader.
    fn best_group(&self, group: Voters) -> Voters {
        let broken = self.failed_calls.iter().find(|(by, to)| group.contains(by) && group.contains(to));
        let Some(&(by, to)) = broken else { return group };
        let without = |id| self.best_group(group.iter().copied().filter(|other| *other != id).collect());
        // Below a quorum the search has nothing to win. Its cost would double with each further voter.
        if !are_quorums(&self.voters, &group) {
            return without(if Some(to) == self.leader { by } else { to });
        }
        let rank = |group: &Voters| {
            let healthy = self.healthy_of(group);
            let quorums = [&healthy, group].map(|ids| are_quorums(&self.voters, ids));
            (quorums, healthy.len(), self.leader.is_some_and(|leader| group.contains(&leader)))
        };
        let (keeps_caller, drops_caller) = (without(to), without(by));
        if rank(&drops_caller) > rank(&keeps_caller) { drops_caller } else { keeps_caller }
    }

    fn healthy_of(&self, group: &Voters) -> Voters {
        group.iter().copied().filter(|id| !self.troubles.contains_key(id)).collect()
    }

    fn link_trouble(&self, id: NodeId, able: &Voters) -> Option<Trouble> {
        let those = |fails: &dyn Fn(NodeId) -> bool| {
            let failing = self.members.iter().filter(|(other, _)| able.contains(other) && fails(**other));
            let names: Vec<_> = failing.map(|(_, name)| name.as_str()).collect();
            (!names.is_empty()).then(|| names.join(" and "))
        };
        those(&|other| [(other, id), (id, other)].iter().any(|pair| self.narrow_calls.contains(pair)))
            .map(Trouble::Narrow)
            .or_else(|| those(&|other| self.failed_calls.contains(&(other, id))).map(Trouble::NotCalledBy))
            .or_else(|| those(&|other| self.failed_calls.contains(&(id, other))).map(Trouble::CannotCall))
    }
}

impl Trouble {
    /// The word for programs.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Refused(_) | Self::Doubted(_) => "refused",
            Self::Disk { .. } | Self::DataLost(_) => "disk",
            Self::CatchingUp => "catching_up",
            Self::Behind { .. } => "behind",
            Self::NoCommit { .. } | Self::NoQuorum => "no_commit",
            Self::NotCalledBy(_) | Self::CannotCall(_) | Self::Narrow(_) => "link",
        }
    }

    fn is_lag(&self) -> bool {
        matches!(self, Self::CatchingUp | Self::Behind { .. })
    }

    /// Whether the member still stores the leader's entries.
    pub(crate) fn is_of_link(&self) -> bool {
        matches!(self, Self::NotCalledBy(_) | Self::CannotCall(_))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |length_ms: &u64| in_words(length_ms / 1_000 * 1_000);
        match self {
            Self::Silent => write!(f, "it does not answer"),
            Self::Refused(why) => write!(f, "a connection was refused: {why}"),
            Self::Doubted(why) => write!(f, "it does not vote: {why}"),
            Self::Disk { waited_ms } => write!(f, "a write has waited {} for its disk", seconds(waited_ms)),
            Self::DataLost(why) => write!(f, "{why}"),
            Self::CatchingUp => write!(f, "it is still catching up after its start"),
            Self::Behind { limit_ms } => write!(f, "its log is more than {} behind", seconds(limit_ms)),
            Self::NoCommit { waited_ms } => write!(f, "it leads, but has committed nothing for {}", seconds(waited_ms)),
            Self::NoQuorum => write!(f, "it leads, but too few voters can store its entries"),
            Self::NotCalledBy(names) => write!(f, "{names} can't call it"),
            Self::CannotCall(names) => write!(f, "it can't call {names}"),
            Self::Narrow(names) => write!(f, "it loses large packets to or from {names}: check the MTU"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(ids: impl IntoIterator<Item = NodeId>) -> BTreeMap<NodeId, String> {
        ids.into_iter().map(|id| (id, format!("node {id}"))).collect()
    }

    /// Node 1 leads, and node 9 is a learner. Returns the failures tolerated, and the troubles.
    fn judge(voters: &[&[NodeId]], silent: &[NodeId], failed_calls: &[(NodeId, NodeId)]) -> (u64, Vec<String>) {
        let members: BTreeSet<_> = voters.concat().into_iter().chain([9]).collect();
        let verdict = Verdict::new(Facts {
            members: named(members),
            voters: voters.iter().map(|set| set.iter().copied().collect()).collect(),
            leader: Some(1),
            troubles: silent.iter().map(|id| (*id, Trouble::Silent)).collect(),
            failed_calls: failed_calls.iter().copied().collect(),
            narrow_calls: BTreeSet::new(),
        });
        let troubles = verdict.unhealthy().into_iter().map(|member| format!("{}: {}", member.id, member.message));
        (verdict.failures_tolerated(), troubles.collect())
    }

    #[test]
    fn as_many_may_fail_as_are_healthy_beyond_a_quorum() {
        let tolerated = |voters: &[&[NodeId]], silent: &[NodeId]| judge(voters, silent, &[]).0;
        assert_eq!(tolerated(&[], &[]), 0);
        assert_eq!([1, 2, 3, 4, 5].map(|count| tolerated(&[&[1, 2, 3, 4, 5][..count]], &[])), [0, 0, 1, 1, 2]);
        assert_eq!([0, 1, 2, 3].map(|count| tolerated(&[&[1, 2, 3, 4, 5]], &[3, 4, 5][..count])), [2, 1, 0, 0]);
        assert_eq!(tolerated(&[&[1, 2, 3]], &[9]), 1, "a learner counts for nothing");
        assert_eq!(tolerated(&[&[1, 2, 3, 4, 5], &[1, 2, 3]], &[]), 1, "a joint membership needs both quorums");
        assert_eq!(tolerated(&[&[1, 2, 3], &[1, 2, 3, 4, 5]], &[3]), 0);
    }

    #[test]
    fn failed_calls_are_blamed_on_as_few_voters_as_possible_and_last_on_the_leader() {
        let check = |voters: &[NodeId], calls: &[(NodeId, NodeId)], tolerated: u64, trouble: &str| {
            assert_eq!(judge(&[voters], &[], calls), (tolerated, vec![trouble.to_owned()]), "{calls:?}");
        };
        check(&[1, 2, 3], &[(2, 1), (3, 1)], 0, "1: node 2 and node 3 can't call it");
        check(&[1, 2, 3], &[(2, 1), (2, 3)], 0, "2: it can't call node 1 and node 3");
        check(&[1, 2, 3], &[(2, 1)], 0, "2: it can't call node 1");
        check(&[1, 2, 3], &[(2, 3), (3, 2)], 0, "3: node 2 can't call it");
        check(&[1, 2, 3], &[(2, 9)], 1, "9: node 2 can't call it");
        check(&[1, 2, 3, 4, 5], &[(4, 5)], 1, "5: node 4 can't call it");
    }

    #[test]
    fn calls_to_and_from_a_silent_voter_count_against_nobody_else() {
        let calls = [(1, 3), (2, 3), (3, 1), (3, 2)];
        assert_eq!(judge(&[&[1, 2, 3]], &[3], &calls), (0, vec!["3: it does not answer".to_owned()]));
    }

    #[test]
    fn a_leader_is_not_healthy_if_hung_disks_leave_it_no_quorum() {
        let leader_with = |hung: &[NodeId]| {
            let troubles = hung.iter().map(|id| (*id, Trouble::Disk { waited_ms: 3_000 })).collect();
            let (members, voters) = (named([1, 2, 3]), vec![[1, 2, 3].into()]);
            let (failed_calls, narrow_calls) = Default::default();
            let facts = Facts { members, voters, leader: Some(1), troubles, failed_calls, narrow_calls };
            Verdict::new(facts).trouble(1).cloned()
        };
        assert_eq!([leader_with(&[2]), leader_with(&[2, 3])], [None, Some(Trouble::NoQuorum)]);
    }

    #[test]
    fn a_leader_with_narrow_links_is_blamed_though_one_of_its_two_followers_lags() {
        let calls = BTreeSet::from([(1, 2), (2, 1), (1, 3), (3, 1)]);
        let verdict = Verdict::new(Facts {
            members: named([1, 2, 3]),
            voters: vec![[1, 2, 3].into()],
            leader: Some(1),
            troubles: [(3, Trouble::Behind { limit_ms: 3_000 })].into(),
            failed_calls: calls.clone(),
            narrow_calls: calls,
        });
        assert_eq!(
            [verdict.trouble(1), verdict.trouble(2)],
            [Some(&Trouble::Narrow("node 2 and node 3".to_owned())), None]
        );
        assert_eq!((verdict.has_quorum(), verdict.able_voters), (false, [2, 3].into()));
    }

    #[test]
    fn a_leader_that_cannot_commit_over_its_last_link_names_the_mtu() {
        let calls = BTreeSet::from([(1, 2), (2, 1)]);
        let verdict = Verdict::new(Facts {
            members: named([1, 2, 3]),
            voters: vec![[1, 2, 3].into()],
            leader: Some(1),
            troubles: [(1, Trouble::NoCommit { waited_ms: 3_000 }), (3, Trouble::Silent)].into(),
            failed_calls: calls.clone(),
            narrow_calls: calls,
        });
        assert_eq!(verdict.trouble(1), Some(&Trouble::Narrow("node 2".to_owned())));
    }

    #[test]
    fn a_majority_that_can_call_each_other_is_always_found() {
        let pairs: Vec<(NodeId, NodeId)> = (1..=5).flat_map(|by| (by + 1..=5).map(move |to| (by, to))).collect();
        for broken in 0..1_u32 << pairs.len() {
            let calls: Vec<_> =
                (0..).zip(&pairs).filter(|(bit, _)| broken >> bit & 1 == 1).map(|(_, pair)| *pair).collect();
            let groups =
                (0..32_u32).filter(|group| calls.iter().all(|(by, to)| group >> (by - 1) & group >> (to - 1) & 1 == 0));
            let largest = groups.map(u32::count_ones).max().unwrap();
            let healthy = 5 - judge(&[&[1, 2, 3, 4, 5]], &[], &calls).1.len();
            assert!(if largest >= 3 { healthy == largest as usize } else { healthy < 3 }, "{calls:?}");
        }
    }
}
