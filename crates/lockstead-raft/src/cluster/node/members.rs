//! The members as this node knows them: their roles, and which of them answer.

use lockstead_api::{MemberBody, MemberRole};
use lockstead_core::NodeId;
use openraft::Instant as _;

use super::Node;
use crate::cluster::consensus::member;
use crate::host::millis;
use crate::types::{LogId, Member, RaftMetrics};

impl Node {
    /// A member's id and peer address, for messages.
    pub(crate) fn named(&self, id: NodeId) -> String {
        member(&self.raft, id).map_or_else(|| format!("node {id}"), |member| format!("node {id} ({})", member.peer))
    }

    /// As [`Node::named`], for several members.
    pub(crate) fn all_named<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> String {
        ids.into_iter().map(|id| self.named(*id)).collect::<Vec<_>>().join(", ")
    }

    /// The members in `metrics`. `leader` is the active leader, if there is one.
    pub(crate) fn members(&self, metrics: &RaftMetrics, leader: Option<NodeId>) -> Vec<MemberBody> {
        let (reachable_within_ms, contacts) = (millis(self.timing.contact()), self.contacts.get());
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
            let answers_probes =
                known.is_some_and(|contact| !contact.is_lost() && contact.age_ms() <= reachable_within_ms);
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
}
