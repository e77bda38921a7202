//! openraft on our log and table, and what its newest membership says.

use lockstead_api::MembershipId;
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;

use crate::store::StateMachine;
use crate::types::{Member, StoredMembership, TypeConfig};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

pub(crate) fn has_members(membership: &StoredMembership) -> bool {
    membership.membership().nodes().next().is_some()
}

/// What the node's own effective membership says of a node.
pub(crate) fn member(raft: &Raft, node_id: NodeId) -> Option<Member> {
    raft.server_metrics().borrow_watched().membership_config.membership().get_node(&node_id).cloned()
}

/// The log id of a membership; `None` before there is one.
pub(crate) fn membership_id(membership: &StoredMembership) -> Option<MembershipId> {
    let log_id = membership.log_id().as_ref()?;
    Some(MembershipId { term: log_id.committed_leader_id().term, index: log_id.index() })
}
