//! The return of leadership to a voter with a higher `--leader-priority`.
//!
//! Invariants:
//! 1. It is an ordinary handover, to a voter that has been healthy for a while and can open connections now.
//! 2. Each handover doubles that while, until a preferred voter has led for long. So a voter that fails only when it leads,
//!    or in ways too brief for a verdict, gets ever fewer turns.
//! 3. A leader that an operator has chosen stays for its term.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_core::NodeId;
use tokio::time::Instant;

use super::input::Input;
use crate::cluster::view::Verdict;

const PROBATION_MAX: Duration = Duration::from_hours(1);
/// Earlier handovers are forgotten once a preferred voter has led for this long.
const PROVEN_AFTER: Duration = Duration::from_mins(10);

/// A healthy voter that is preferred to this leader. A restart or an election makes it another candidate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate {
    /// The first field, so that the best candidate is the greatest.
    priority: u64,
    pub(crate) id: NodeId,
    starts: u64,
    term: u64,
}

#[derive(Default)]
pub(crate) struct Preference {
    healthy_since: BTreeMap<Candidate, Instant>,
    handovers: u32,
    /// The term of the preferred voter that leads, and the moment at which this node first saw it.
    led_since: Option<(u64, Instant)>,
    /// The last term in which an operator has asked for this node as the leader.
    chosen_in_term: u64,
}

/// The result of [`Preference::review`].
pub(crate) struct Review {
    /// The time for which a candidate has to be healthy.
    pub(crate) probation: Duration,
    /// The voters whose probation has just begun.
    pub(crate) begun: Vec<NodeId>,
    /// The best candidate that has passed. Check its connections, and then call [`Preference::confirm`].
    pub(crate) successor: Option<Candidate>,
}

impl Preference {
    /// Keeps this node from handing over to a preferred voter, for as long as this term lasts.
    pub(crate) fn note_operators_choice(&mut self, term: u64) {
        self.chosen_in_term = term;
    }

    /// Notes who leads, and says whether that is this node although another voter is preferred. Only then is a
    /// [`Preference::review`] worth the cost of a verdict.
    pub(crate) fn needs_review(&mut self, input: &Input<'_>) -> bool {
        self.note_leader(input);
        let needs_review = input.raft.leads && input.raft.voters().any(|id| is_preferred(input, id));
        if !needs_review {
            self.healthy_since.clear();
        }
        needs_review
    }

    pub(crate) fn review(&mut self, input: &Input<'_>, verdict: &Verdict) -> Review {
        let now = input.now.instant;
        let candidates = self.candidates(input, verdict);
        self.healthy_since.retain(|candidate, _| candidates.contains(candidate));
        let mut begun = Vec::new();
        for candidate in candidates {
            self.healthy_since.entry(candidate).or_insert_with(|| {
                begun.push(candidate.id);
                now
            });
        }
        let probation =
            input.grace_period().saturating_mul(2_u32.saturating_pow(self.handovers + 1)).min(PROBATION_MAX);
        let best = self.healthy_since.iter().rev().find(|(_, since)| now - **since >= probation);
        Review { probation, begun, successor: best.map(|(best, _)| *best) }
    }

    /// Whether to hand over now. It takes a new verdict, because the check of the connections has taken time.
    pub(crate) fn confirm(&mut self, input: &Input<'_>, verdict: &Verdict, successor: Candidate) -> bool {
        if !self.candidates(input, verdict).contains(&successor) {
            return false;
        }
        self.handovers += 1;
        self.healthy_since.clear();
        true
    }

    fn note_leader(&mut self, input: &Input<'_>) {
        let Input { now, raft, .. } = input;
        let preferred_leader = raft.leader.filter(|id| raft.member(*id).is_some() && is_preferred(input, *id));
        let term = preferred_leader.map(|_| raft.vote.leader_id.term);
        self.led_since = self.led_since.filter(|(seen, _)| Some(*seen) == term).or(term.zip(Some(now.instant)));
        if self.led_since.is_some_and(|(_, since)| now.instant - since >= PROVEN_AFTER) {
            self.handovers = 0;
        }
    }

    /// The voters to which this node should hand over. There are none unless it leads a settled membership.
    fn candidates(&self, input: &Input<'_>, verdict: &Verdict) -> Vec<Candidate> {
        let Input { now, view, raft } = input;
        let Some(term) = raft.leading_term().filter(|term| *term != self.chosen_in_term) else { return Vec::new() };
        let [voters] = &raft.membership.get_joint_config()[..] else { return Vec::new() };
        voters
            .iter()
            .copied()
            .filter(|id| is_preferred(input, *id) && view.is_willing(*id, *now))
            .filter(|id| verdict.trouble(*id).is_none() && !view.has_slower_disk(*id, raft.sync_time))
            .filter_map(|id| Some(Candidate { priority: view.priority(id), id, starts: raft.member(id)?.starts, term }))
            .collect()
    }
}

fn is_preferred(input: &Input<'_>, id: NodeId) -> bool {
    input.view.priority(id) > input.view.priority(input.raft.me)
}
