//! The members as operators see them.

use std::collections::BTreeSet;
use std::time::Duration;

use lockstead_api::{ClusterAnswer, MemberBody, MemberRole, MemberVitals};
use lockstead_core::NodeId;

use super::input::{Now, OwnState};
use super::peers::PeerView;
use crate::host::millis;
use crate::types::{LogId, Member, RaftMetrics};

impl PeerView {
    /// The members with their roles, their logs, and whether they answer.
    pub(crate) fn members(&self, own: &OwnState) -> Vec<MemberBody> {
        let raft = &own.raft;
        let voters: Vec<NodeId> = raft.membership_config.voter_ids().collect();
        let show = |(&id, member): (&NodeId, &Member)| {
            let role = match own.active_leader {
                Some(leader) if leader == id => MemberRole::Leader,
                _ if voters.contains(&id) => MemberRole::Follower,
                _ => MemberRole::Learner,
            };
            let last_answer = if id == self.me { Some(Duration::ZERO) } else { self.last_answer_age(id, own) };
            let mut shown = MemberBody::new(id, role, member.api.clone(), member.peer.clone());
            shown.incarnation = member.incarnation.to_string();
            shown.version.clone_from(&member.version);
            shown.starts = member.starts;
            shown.reachable = self.is_reachable(id, own);
            shown.last_contact_ms = last_answer.map(millis);
            shown.matched = matched(id, raft);
            shown.lag = self.missing_entries(id, own);
            shown
        };
        raft.membership_config.nodes().map(show).collect()
    }

    /// The latest measurements of the members in `cluster`.
    pub(crate) fn measurements(&self, cluster: &ClusterAnswer, own: &OwnState) -> Vec<MemberVitals> {
        let now = own.now;
        let median = self.clocks(own.raft.membership_config.voter_ids(), now).median();
        let missed = self.missed_by_leader(cluster, now);
        let show = |&MemberBody { id, .. }| {
            let mut shown = MemberVitals::new(id);
            shown.answers_leader = missed.as_ref().map(|missed| !missed.contains(&id));
            // The clock of a member that is down still counts, so it is still shown.
            shown.clock_skew_ms = self.wall_clock(id, now).and_then(|clock| clock.0.checked_signed_diff(median.0));
            if id == self.me {
                shown.round_trip_us = Some(0);
                shown.sync_us = measured_us(own.sync_time);
            } else if self.contact(id).is_some_and(|contact| !contact.is_lost()) {
                shown.round_trip_us = measured_us(self.round_trip(id));
                shown.sync_us = self.fresh_report(id, now).and_then(|report| report.status.sync_us);
            }
            shown
        };
        cluster.members.iter().map(show).collect()
    }

    /// How many of this leader's entries a member lacks. A member that needs a snapshot confirms no entry until it has
    /// installed it, so its own report counts until then.
    fn missing_entries(&self, id: NodeId, own: &OwnState) -> Option<u64> {
        if !own.raft.state.is_leader() {
            return None;
        }
        let reported = || Some(self.fresh_report(id, own.now)?.progress.as_ref()?.applied);
        let index = matched(id, &own.raft).or_else(reported)?;
        Some(own.raft.last_log_index.unwrap_or(0).saturating_sub(index))
    }

    fn missed_by_leader(&self, cluster: &ClusterAnswer, now: Now) -> Option<BTreeSet<NodeId>> {
        let leader = cluster.leader?;
        if leader != self.me {
            return self.missed_by(leader, now);
        }
        Some(cluster.members.iter().filter(|member| member.reachable == Some(false)).map(|member| member.id).collect())
    }
}

/// A member's id and peer address, for messages.
pub(crate) fn named(id: NodeId, member: &Member) -> String {
    format!("node {id} ({})", member.peer)
}

/// The index of the last entry that a member is known to have. Only a leader knows it, and only once the member
/// has confirmed an entry to it. A new leader doesn't know what the leaders before it have sent.
pub(super) fn matched(id: NodeId, raft: &RaftMetrics) -> Option<u64> {
    if !raft.state.is_leader() {
        return None;
    }
    if id == raft.id {
        return Some(raft.last_log_index.unwrap_or(0));
    }
    raft.replication.as_ref()?.get(&id)?.as_ref().map(LogId::index)
}

/// Converts a measurement to microseconds. A duration of zero means that nothing was measured.
pub(super) fn measured_us(usual: Duration) -> Option<u64> {
    u64::try_from(usual.as_micros()).ok().filter(|_| !usual.is_zero())
}
