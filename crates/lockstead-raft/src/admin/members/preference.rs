//! The return of leadership to a voter with a higher `--leader-priority`.
//!
//! Invariants:
//! 1. It is an ordinary handover, to a voter that has been healthy for a while and can open connections now.
//! 2. Each handover doubles that while, until a preferred voter has led for long. So a voter that fails only when it leads,
//!    or in ways too brief for a verdict, gets ever fewer turns.
//! 3. A leader that an operator has chosen stays for its term.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lockstead_core::NodeId;
use lockstead_core::units::in_words;
use tokio::time::Instant;

use super::Members;
use super::change::CHANGE_TIME_MAX;
use crate::cluster::consensus::{Term, member, voters_in_force};
use crate::cluster::driver::can_take_over;
use crate::cluster::node::Leader;
use crate::host::millis;

const LOG: &str = "lockstead_raft::members::preference";

const LOOK_EVERY: Duration = Duration::from_millis(600);
const PROBATION_MAX: Duration = Duration::from_hours(1);
/// Earlier handovers are forgotten once a preferred voter has led for this long.
const PROVEN_AFTER: Duration = Duration::from_mins(10);

/// A healthy voter that is preferred to this leader. A restart or an election makes it another candidate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The first field, so that the best candidate is the greatest.
    priority: u64,
    id: NodeId,
    starts: u64,
    term: u64,
}

/// The time for which a candidate has to be healthy.
#[derive(Default)]
struct Probation {
    handovers: u32,
    /// The term of the preferred voter that leads, and the moment at which this node first saw it.
    led_since: Option<(u64, Instant)>,
}

impl Probation {
    /// `term` is that of the leader, if it is preferred to this node.
    fn note_leader(&mut self, term: Option<u64>) {
        self.led_since = self.led_since.filter(|(seen, _)| Some(*seen) == term).or(term.zip(Some(Instant::now())));
        if self.led_since.is_some_and(|(_, since)| since.elapsed() >= PROVEN_AFTER) {
            self.handovers = 0;
        }
    }

    /// `limit` is the time after which a sign of bad health counts.
    fn length(&self, limit: Duration) -> Duration {
        limit.saturating_mul(2_u32.saturating_pow(self.handovers + 1)).min(PROBATION_MAX)
    }
}

impl Members {
    /// Runs until the future is dropped.
    pub(crate) async fn keep_preferring(self: Arc<Self>) {
        let (mut probation, mut healthy_since) = (Probation::default(), BTreeMap::new());
        loop {
            self.node.beat.next(LOOK_EVERY).await;
            let leader = Leader::known(&self.node.raft.server_metrics());
            probation.note_leader(leader.filter(|leader| self.is_preferred(leader.id)).map(|leader| leader.term));
            let (candidates, length) = (self.candidates(), probation.length(self.node.grace_period()));
            healthy_since.retain(|candidate, _| candidates.contains(candidate));
            for candidate in candidates {
                healthy_since.entry(candidate).or_insert_with(|| {
                    let (name, length) = (self.node.named(candidate.id), in_words(millis(length)));
                    tracing::info!(
                        target: LOG,
                        "{name} has a higher --leader-priority, and will lead if it is healthy for {length}"
                    );
                    Instant::now()
                });
            }
            let best = healthy_since.iter().rev().find(|(_, since)| since.elapsed() >= length).map(|(best, _)| *best);
            if let Some(best) = best
                && can_take_over(&self.node, best.id, &self.node.verdict()).await
                && self.candidates().contains(&best)
            {
                probation.handovers += 1;
                healthy_since.clear();
                let answer = self.hand_over_to(Some(best.id), Instant::now() + CHANGE_TIME_MAX).await;
                tracing::debug!(target: LOG, ?answer, "the handover to a preferred voter has ended");
            }
        }
    }

    /// Keeps this node from handing over to a preferred voter, for as long as its present term lasts.
    pub(super) fn note_operators_choice(&self, term: &Term) {
        self.chosen_in_term.store(term.number(), Ordering::SeqCst);
    }

    fn is_preferred(&self, id: NodeId) -> bool {
        self.node.view().priority(id) > self.node.config.leader_priority
    }

    /// The voters to which this node should hand over. There are none unless it leads a settled membership.
    fn candidates(&self) -> Vec<Candidate> {
        let raft = &self.node.raft;
        let sync_time = self.node.sync_time();
        let (Some(term), [voters]) = (Term::current(raft), &voters_in_force(raft)[..]) else { return Vec::new() };
        let term = term.number();
        let preferred: Vec<_> = voters.iter().copied().filter(|id| self.is_preferred(*id)).collect();
        if preferred.is_empty() || term == self.chosen_in_term.load(Ordering::SeqCst) || self.node.is_being_founded() {
            return Vec::new();
        }
        let verdict = self.node.verdict();
        let healthy = preferred
            .into_iter()
            .filter(|id| verdict.trouble(*id).is_none() && self.node.view().is_willing(*id, self.node.now()));
        let candidate = |id| {
            Some(Candidate { starts: member(raft, id)?.starts, priority: self.node.view().priority(id), id, term })
        };
        healthy.filter(|id| !self.node.view().has_slower_disk(*id, sync_time)).filter_map(candidate).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_probation_doubles_up_to_an_hour_until_one_term_of_a_preferred_voter_has_lasted() {
        let (mut probation, limit) = (Probation::default(), Duration::from_secs(3));
        let lengths = [0, 1, 2, 9, 10, 100].map(|handovers| Probation { handovers, led_since: None }.length(limit));
        assert_eq!(lengths.map(|length| length.as_secs()), [6, 12, 24, 3_072, 3_600, 3_600]);
        probation.handovers = 5;
        for (term, handovers) in [(Some(1), 5), (Some(2), 5), (None, 5), (None, 5), (Some(3), 5), (Some(3), 0)] {
            probation.note_leader(term);
            assert_eq!(probation.handovers, handovers);
            sleep(PROVEN_AFTER).await;
        }
    }
}
