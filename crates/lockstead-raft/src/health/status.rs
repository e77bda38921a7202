//! Status: the cluster as this node sees it.

use std::collections::BTreeSet;

use lockstead_api::{ClusterAnswer, MemberBody, MemberRole, TailBody};
use lockstead_core::NodeId;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;

use super::Health;
use crate::consensus::{membership_id, silent};
use crate::host::millis;
use crate::metrics::WaitMetrics;
use crate::node::Node;
use crate::types::{LogId, Member, RaftMetrics};

impl Health {
    /// This node's view of the cluster. An empty node passes the `founder` that it names.
    pub(crate) fn view(&self, founder: Option<NodeId>) -> ClusterAnswer {
        let metrics = self.node.raft.metrics().borrow_watched().clone();
        let (time, no_grant_before, founders, live_records, cooldowns, snapshot) = self.node.machine.with(|state| {
            let table = &state.table;
            let (time, no_grant_before, founders) = (table.time(), table.no_grant_before(), table.founders());
            (time, no_grant_before, founders, table.places(), table.cooldowns(), state.snapshot_view())
        });
        let waits = Some(&self.node.metrics.waits).filter(|_| metrics.state.is_leader());
        let (tail_entries, tail_bytes) = self.node.log.tail_stats();
        let leader = metrics.current_leader.filter(|leader| self.node.is_active(*leader));
        let members = members(&metrics, leader, &self.node);
        // The leader may reach a member that this follower can't reach. So the leader's report wins, if there is one.
        let missed = leader.and_then(|leader| self.vitals.missed_by(leader)).unwrap_or_else(|| silent(&members));
        let failures_tolerated = failures_tolerated(metrics.membership_config.get_joint_config(), &missed);
        ClusterAnswer {
            // A founder that was interrupted has a cluster id but no cluster yet, so the id is not shown.
            cluster_id: self.node.cluster_id().filter(|_| self.node.knows_members()).map(|id| id.to_string()),
            node_id: self.node.id(),
            founder,
            peer: self.node.config.advertise_peer.clone(),
            leader,
            term: metrics.current_term,
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.as_ref().map_or(0, LogId::index),
            applied: metrics.last_applied.as_ref().map_or(0, LogId::index),
            lease_ms: time.0,
            failures_tolerated,
            snapshot,
            tail: TailBody { entries: tail_entries, bytes: tail_bytes },
            live_records,
            cooldowns: u64::try_from(cooldowns).unwrap_or(u64::MAX),
            waiting: waits.map(WaitMetrics::requests),
            longest_wait_ms: waits.and_then(|waits| waits.longest_wait_ms(self.node.local_clock.now())),
            hold_off_ms: no_grant_before.ms_since(time),
            founders,
            disk_bytes: u64::try_from(self.node.metrics.compaction.disk_bytes.get()).unwrap_or(0),
            membership: membership_id(&metrics.membership_config),
            members,
        }
    }
}

/// The number of further voters that may fail while each of these sets of voters keeps a quorum.
fn failures_tolerated(sets: &[BTreeSet<NodeId>], silent: &BTreeSet<NodeId>) -> u64 {
    let spare = |voters: &BTreeSet<NodeId>| voters.difference(silent).count().saturating_sub(voters.len() / 2 + 1);
    sets.iter().map(spare).min().and_then(|spare| u64::try_from(spare).ok()).unwrap_or(0)
}

fn members(metrics: &RaftMetrics, leader: Option<NodeId>, node: &Node) -> Vec<MemberBody> {
    let (reachable_within_ms, contacts) = (millis(node.timing.contact()), node.contacts.get());
    let membership = metrics.membership_config.membership();
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    let (leads, last_log) = (metrics.state.is_leader(), metrics.last_log_index.unwrap_or(0));
    // Only a leader has heartbeat times and replication progress for the other members.
    let heard = metrics.heartbeat.as_ref().filter(|_| leads);
    let replicated = metrics.replication.as_ref().filter(|_| leads);
    let view = |(id, member): (&NodeId, &Member)| {
        let role = match leader {
            Some(leader) if leader == *id => MemberRole::Leader,
            _ if voters.contains(id) => MemberRole::Follower,
            _ => MemberRole::Learner,
        };
        let itself = *id == metrics.id;
        let heard = heard.and_then(|heard| heard.get(id)?.as_ref());
        let last_contact_ms = if itself { Some(0) } else { heard.map(|at| millis(at.elapsed())) };
        let replicated = replicated.and_then(|replicated| replicated.get(id));
        let matched = replicated.map(|log_id| log_id.as_ref().map_or(0, LogId::index));
        let matched = if itself && leads { Some(last_log) } else { matched };
        let heard_lately = last_contact_ms.is_some_and(|age_ms| age_ms <= reachable_within_ms);
        // The probes fill in where there is no heartbeat: on a node that does not lead, or before a member's first
        // answer to the leader.
        let known = contacts.get(id);
        // A leader without a quorum pauses its heartbeats, but its probes go on.
        let answers_probes = known.is_some_and(|contact| !contact.is_lost() && contact.age_ms() <= reachable_within_ms);
        let heard_lately = heard_lately || (leader.is_none() && answers_probes);
        MemberBody {
            id: *id,
            role,
            api: member.api.clone(),
            peer: member.peer.clone(),
            incarnation: member.incarnation.to_string(),
            version: member.version.clone(),
            starts: member.starts,
            reachable: (itself || leads).then_some(heard_lately).or(known.map(|contact| !contact.is_lost())),
            last_contact_ms: last_contact_ms.or(known.map(|contact| contact.age_ms())),
            matched,
            lag: matched.map(|matched| last_log.saturating_sub(matched)),
        }
    };
    membership.nodes().map(view).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(sets: &[&[NodeId]], silent: &[NodeId], expected: u64) {
        let member = |(id, reachable)| MemberBody {
            id,
            role: MemberRole::Follower,
            api: String::new(),
            peer: String::new(),
            incarnation: String::new(),
            version: String::new(),
            starts: 1,
            reachable,
            last_contact_ms: None,
            matched: None,
            lag: None,
        };
        let known = silent.iter().map(|id| (*id, Some(false))).chain([(90, Some(true)), (91, None)]);
        let members: Vec<_> = known.map(member).collect();
        let sets: Vec<BTreeSet<_>> = sets.iter().map(|set| set.iter().copied().collect()).collect();
        assert_eq!(failures_tolerated(&sets, &super::silent(&members)), expected, "{sets:?} without {silent:?}");
    }

    #[test]
    fn as_many_may_fail_as_answer_beyond_a_quorum() {
        check(&[], &[], 0);
        check(&[&[1]], &[], 0);
        check(&[&[1, 2]], &[], 0);
        check(&[&[1, 2, 3]], &[], 1);
        check(&[&[1, 2, 3, 4]], &[], 1);
        check(&[&[1, 2, 3, 4, 5]], &[], 2);
    }

    #[test]
    fn a_voter_that_is_silent_has_failed_already_and_a_silent_learner_counts_for_nothing() {
        check(&[&[1, 2, 3]], &[3], 0);
        check(&[&[1, 2, 3, 4, 5]], &[3], 1);
        check(&[&[1, 2, 3, 4, 5]], &[3, 4], 0);
        check(&[&[1, 2, 3]], &[9], 1);
    }

    #[test]
    fn without_a_quorum_nothing_is_left_to_fail() {
        check(&[&[1, 2, 3]], &[2, 3], 0);
    }

    #[test]
    fn a_joint_membership_needs_both_quorums() {
        check(&[&[1, 2, 3, 4, 5], &[1, 2, 3]], &[], 1);
        check(&[&[1, 2, 3], &[1, 2, 3, 4, 5]], &[3], 0);
    }
}
