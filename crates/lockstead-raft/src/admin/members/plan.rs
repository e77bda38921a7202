//! The translation of a request into a change for openraft, given the effective membership.

use std::collections::BTreeMap;
use std::sync::Arc;

use lockstead_api::{MemberChange, MemberRefusal, MemberRequest};
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::membership::RaftMembershipEdit as _;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};

use super::Members;
use super::change::{Step, refuse};
use crate::cluster::consensus::{Raft, member};
use crate::cluster::node::Node;
use crate::cluster::quorum::Voters;
use crate::types::{Member, Membership, TypeConfig};

/// A change to ask openraft for, with what the quorum check needs to know about it.
pub(super) struct Plan {
    pub(super) change: ChangeMembers<NodeId, Member>,
    /// Whether a voter that loses its vote stays as a learner.
    pub(super) retain: bool,
    /// The voters after the change.
    pub(super) voters: Voters,
    /// The member that is being moved. The quorum check counts it as silent, because it has to restart.
    pub(super) away: Option<NodeId>,
    /// Whether the change skips the quorum check.
    pub(super) forced: bool,
}

impl Plan {
    /// Describes the change for a log line.
    pub(super) fn description(&self, node: &Node) -> String {
        let nodes = |nodes: &BTreeMap<NodeId, Member>| {
            let nodes: Vec<_> = nodes.iter().map(|(id, member)| format!("node {id} at {}", member.peer)).collect();
            nodes.join(", ")
        };
        match &self.change {
            ChangeMembers::AddVoterIds(ids) if ids.is_empty() => "finish what the last leader had begun".to_owned(),
            ChangeMembers::AddVoterIds(added) => format!("give {} a vote", node.all_named(added)),
            ChangeMembers::RemoveVoters(removed) if self.retain => {
                format!("take the vote of {}", node.all_named(removed))
            }
            ChangeMembers::RemoveVoters(removed) | ChangeMembers::RemoveNodes(removed) => {
                format!("remove {}", node.all_named(removed))
            }
            ChangeMembers::AddNodes(added) => format!("add {}", nodes(added)),
            ChangeMembers::SetNodes(set) if self.away.is_some() => format!("move {}", nodes(set)),
            ChangeMembers::SetNodes(set) => format!("record the restart of {}", nodes(set)),
            other => other.to_string(),
        }
    }

    /// Commits the change. A change of the voters goes through a joint membership, although openraft would take one
    /// voter in one step: so all releases change voters by one rule, and finish what another has begun.
    #[expect(clippy::result_large_err, reason = "the error is openraft's")]
    pub(super) async fn commit(self, raft: &Raft) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
        let current = Arc::clone(&raft.server_metrics().borrow_watched().membership_config);
        let only_after = |last_membership_log_id| [Precondition::LastMembershipLogId { last_membership_log_id }];
        let mut last = *current.log_id();
        if let Some(joint) = self.joint_with(current.membership()) {
            last = Some(raft.append_membership(joint, EntryPayload::Blank, only_after(last)).await?.log_id);
        }
        raft.change_membership_if(self.change, self.retain, only_after(last)).await.map(drop)
    }

    /// The joint membership that this change needs first. A change that openraft refuses needs none.
    fn joint_with(&self, current: &Membership) -> Option<Membership> {
        let goal = self.change.clone().apply(current, self.retain).ok()?;
        let (before, after) = (current.get_joint_config(), goal.get_joint_config());
        let nodes: BTreeMap<_, _> = current.nodes().map(|(id, member)| (*id, member.clone())).collect();
        let changes_voters = before.last() != after.last() && goal.voter_ids().next().is_some();
        changes_voters.then(|| Membership::new([&before[..], after].concat(), nodes).ok())?
    }

    /// Plans the second step of a change, from a joint membership to its new set of voters.
    pub(super) fn finishing(voters: Voters) -> Self {
        Self { change: ChangeMembers::AddVoterIds([].into()), retain: true, voters, away: None, forced: true }
    }

    /// Plans to record a member's new start count and version.
    pub(super) fn recording(id: NodeId, member: Member, voters: Voters) -> Self {
        Self { change: ChangeMembers::SetNodes([(id, member)].into()), retain: true, voters, away: None, forced: false }
    }
}

impl Members {
    /// Plans the requested change. Returns `None` if the membership is already as requested.
    pub(super) fn plan(&self, request: &MemberRequest, newcomer: Option<Member>) -> Step<Option<Plan>> {
        let voters: Voters = self.node.raft.voter_ids().collect();
        match &request.change {
            MemberChange::Add { id, peer, api } => self.plan_add(*id, (peer, api), newcomer, voters),
            MemberChange::Move { id, peer, api } => self.plan_move(*id, (peer, api), voters),
            MemberChange::Promote { id } => Ok((!voters.contains(id)).then(|| Plan {
                change: ChangeMembers::AddVoterIds([*id].into()),
                retain: true,
                voters: voters.iter().copied().chain([*id]).collect(),
                away: None,
                forced: false,
            })),
            MemberChange::Demote { id } | MemberChange::Remove { id } => self.plan_leave(&request.change, *id, voters),
            MemberChange::Lead { .. } | MemberChange::EndHoldOff => Ok(None),
        }
    }

    fn plan_add(
        &self,
        id: NodeId,
        addresses: (&String, &String),
        newcomer: Option<Member>,
        voters: Voters,
    ) -> Step<Option<Plan>> {
        self.check_not_retired(id)?;
        self.check_addresses(id, addresses)?;
        match (member(&self.node.raft, id), newcomer) {
            (Some(known), _) if (&known.peer, &known.api) == addresses => Ok(None),
            (Some(known), _) => {
                let text = format!("node {id} is a member at {} and {} (peers)", known.api, known.peer);
                refuse(MemberRefusal::NodeIdReused(text))
            }
            (None, Some(newcomer)) => {
                self.check_new_enough(id, &newcomer)?;
                let change = ChangeMembers::AddNodes([(id, newcomer)].into());
                Ok(Some(Plan { change, retain: true, voters, away: None, forced: false }))
            }
            // The node was a member when the request was checked, and another change has removed it since.
            (None, None) => refuse(MemberRefusal::ChangeInProgress),
        }
    }

    /// Refuses the id of a removed node. The removal may have happened while this request waited.
    pub(super) fn check_not_retired(&self, id: NodeId) -> Step<()> {
        if self.node.machine.with(|state| state.table.is_retired(id)) {
            let text = format!("node {id} was removed from this cluster, and its id is never used again");
            return refuse(MemberRefusal::NodeIdReused(text));
        }
        Ok(())
    }

    fn plan_move(&self, id: NodeId, addresses: (&String, &String), voters: Voters) -> Step<Option<Plan>> {
        let Some(known) = member(&self.node.raft, id) else { return refuse(MemberRefusal::UnknownNode(id)) };
        if (&known.peer, &known.api) == addresses {
            return Ok(None);
        }
        self.check_addresses(id, addresses)?;
        let (peer, api) = (addresses.0.clone(), addresses.1.clone());
        let change = ChangeMembers::SetNodes([(id, Member { peer, api, ..known })].into());
        // The member is away during the move, because it has to restart whichever of its addresses changes.
        Ok(Some(Plan { change, retain: true, voters, away: Some(id), forced: false }))
    }

    fn plan_leave(&self, change: &MemberChange, id: NodeId, mut voters: Voters) -> Step<Option<Plan>> {
        let removed = matches!(change, MemberChange::Remove { .. });
        if member(&self.node.raft, id).is_none() {
            let was_member = removed && self.node.machine.with(|state| state.table.is_retired(id));
            return if was_member { Ok(None) } else { refuse(MemberRefusal::UnknownNode(id)) };
        }
        let voted = voters.remove(&id);
        match (voted, removed) {
            (true, _) if voters.is_empty() => {
                refuse(MemberRefusal::WouldLoseQuorum(format!("{} is the last voter", self.node.named(id))))
            }
            (true, _) => {
                let change = ChangeMembers::RemoveVoters([id].into());
                Ok(Some(Plan { change, retain: !removed, voters, away: None, forced: false }))
            }
            (false, true) => {
                let change = ChangeMembers::RemoveNodes([id].into());
                Ok(Some(Plan { change, retain: true, voters, away: None, forced: false }))
            }
            (false, false) => Ok(None),
        }
    }

    /// Refuses an address that another member has, because the two would get each other's traffic.
    pub(super) fn check_addresses(&self, id: NodeId, (peer, api): (&String, &String)) -> Step<()> {
        match self.other_member_at(id, peer, api) {
            None => Ok(()),
            Some(other) => {
                let text = format!(
                    "node {other} is a member with one of the addresses {peer} and {api}. If it is gone for good, run \
                     `lockstead member remove {other}`"
                );
                refuse(MemberRefusal::AddressInUse(text))
            }
        }
    }

    /// Finds a member other than `id` that has one of these addresses.
    fn other_member_at(&self, id: NodeId, peer: &str, api: &str) -> Option<NodeId> {
        let metrics = self.node.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut members = metrics.membership_config.membership().nodes();
        let is_there = |known: &Member| [peer, api].iter().any(|asked| known.peer == **asked || known.api == **asked);
        let (other, _) = members.find(|(other, known)| **other != id && is_there(known))?;
        Some(*other)
    }
}
