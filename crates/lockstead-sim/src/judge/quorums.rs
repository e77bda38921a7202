//! The checks of all that needs a quorum: elections, commits and lease time.
//!
//! The judge reads the disks. So a vote or an entry that is acknowledged before its sync is found at once, and not only
//! if the power fails at the right moment.

use std::collections::BTreeMap;

use lockstead_core::{LeaseTime, NodeId};
use lockstead_raft::Replica;
use lockstead_raft::sim::{self, Durable, LogEntry};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::Judge;
use crate::plan::DRIFT_PPM_MAX;
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};

#[derive(Default)]
pub(super) struct Quorums {
    /// The most that each node's disk has held. A wipe doesn't take back what a node has acknowledged.
    disks: BTreeMap<NodeId, Durable>,
    pub(super) leaders: BTreeMap<u64, NodeId>,
    /// For a term whose leader has outlasted it, the time on that leader's clock when a later one was first seen.
    deposed: BTreeMap<u64, Instant>,
    /// The index of the last entry in each leader's log, a millisecond ago at most.
    pub(super) log_ends: BTreeMap<NodeId, u64>,
    /// The last moment at which one voter may have been a quorum.
    pub(super) sole_voter_at: u64,
    /// The last moment at which a quorum of the voters had a process.
    running_at: u64,
    /// The lease time at which the committed term began, and the true time since then that may count towards it.
    term_began_at: LeaseTime,
    counted_ms: u64,
}

fn is_quorum(voters: &[NodeId], counts: impl Fn(&NodeId) -> bool) -> bool {
    2 * voters.iter().filter(|id| counts(id)).count() > voters.len()
}

impl Quorums {
    pub(super) fn look_at_disk(&mut self, id: NodeId, Durable { vote_term, last_entry }: Durable) {
        let known = self.disks.entry(id).or_default();
        *known = Durable { vote_term: vote_term.max(known.vote_term), last_entry: last_entry.max(known.last_entry) };
    }

    pub(super) fn begin_term(&mut self, time: LeaseTime) {
        (self.term_began_at, self.counted_ms) = (time, 0);
    }

    fn are_on_disks(&self, voters: &[NodeId], has_it: impl Fn(&Durable) -> bool) -> bool {
        is_quorum(voters, |id| self.disks.get(id).is_some_and(&has_it))
    }
}

impl Judge {
    /// Notes that a millisecond has passed. The effective membership may be either set of a joint one by now.
    pub(super) fn count_lease_time(&mut self, is_running: impl Fn(&NodeId) -> bool) {
        let (quorums, sets, now) = (&mut self.quorums, &self.log.members.voters, now());
        if sets.iter().any(|voters| voters.len() == 1) {
            quorums.sole_voter_at = now;
        }
        if sets.iter().any(|voters| is_quorum(voters, &is_running)) {
            quorums.running_at = now;
        }
        // One gap counts after the last response, and another up to a call that waited for the quorum to come back.
        quorums.counted_ms += u64::from(now - quorums.running_at <= 2 * self.plan.election_ms.max(300));
    }

    pub(super) fn check_lease_time(&self, index: u64, time: LeaseTime) {
        let (passed_ms, counted_ms) = (time.ms_since(self.quorums.term_began_at), self.quorums.counted_ms);
        if passed_ms > counted_ms + counted_ms * DRIFT_PPM_MAX / 1_000_000 + 2 {
            let text = format!(
                "by entry {index}, lease time has advanced {passed_ms} ms in a term that had a quorum for {counted_ms} ms"
            );
            fail(Rule::NoEarlyEnd, None, text);
        }
    }

    pub(super) fn check_durable(&self, &LogEntry { index, term, .. }: &LogEntry) {
        let has_it = |disk: &Durable| disk.last_entry >= (term, index);
        if !self.log.members.voters.iter().any(|voters| self.quorums.are_on_disks(voters, has_it)) {
            fail(Rule::Durable, None, format!("entry {index} is applied before a quorum has it on disk"));
        }
    }

    pub(super) fn look_at_leader(&mut self, replica: &Replica, term: u64, runtime: &Runtime) {
        let (id, last_index, committed) = (replica.id(), sim::last_index(replica), self.committed());
        self.deadlines.note_appended(term, last_index);
        let quorums = &mut self.quorums;
        let has_voted = |disk: &Durable| disk.vote_term >= term;
        match quorums.leaders.insert(term, id) {
            None if !sim::voters(replica).iter().all(|voters| quorums.are_on_disks(voters, has_voted)) => {
                fail(
                    Rule::Durable,
                    None,
                    format!("node {id} leads in term {term} before a quorum's votes are on disk"),
                );
            }
            // A calm doesn't outlast an election.
            None => self.calm = None,
            Some(other) if other != id => {
                fail(Rule::Agreement, None, format!("the nodes {other} and {id} both lead in term {term}"));
            }
            Some(_) => {}
        }
        if quorums.log_ends.insert(id, last_index) != Some(last_index) && last_index > committed + 2 {
            count(Rare::SeveralInFlight);
        }
        // Reads and lease time rely on this moment. Once a later leader is elected, no quorum accepts a new call.
        if quorums.leaders.last_key_value().is_some_and(|(latest, _)| *latest > term) {
            let _own_clock = runtime.enter();
            let deposed_at = *quorums.deposed.entry(term).or_insert_with(Instant::now);
            if sim::acknowledged_at(replica) > Some(deposed_at) {
                let text = format!("node {id} takes an old answer for a fresh quorum, after term {term} has ended");
                fail(Rule::Linearizable, None, text);
            }
        }
    }
}
