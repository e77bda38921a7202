//! Changes of the membership, of who leads, and of whether locks are granted: what is asked and what is answered.
//!
//! The command line asks for them over HTTP, and nodes pass them on to the leader. All of them may be repeated: what has
//! taken effect is answered with success, and `changed` is false.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use lockstead_core::{ClusterId, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::{ErrorBody, ErrorCode};
use crate::fault::Fault;
use crate::locks::at_most;
use crate::membership::{MembershipId, ToGo, plain_number};
use crate::{NODE_ID_MAX, WAIT_MS_MAX};

/// The longest address, in bytes: the longest DNS name, a colon, a port.
const ADDRESS_BYTES_MAX: usize = 260;
/// What an address has to be.
pub(crate) const ADDRESS: &str = "host:port, port 1 to 65535, without a scheme, and not 0.0.0.0 or [::], which nobody \
                                  can dial; peer and api must differ";

/// A change of the membership, of who leads, or of whether locks are granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Take a node in as a learner: it runs at `peer`, under this id, with an empty data directory.
    Add {
        /// The new node's ID. It must never have been used in this cluster.
        id: NodeId,
        /// Where peers reach it, `host:port`.
        peer: String,
        /// Where clients reach the member, `host:port`.
        api: String,
    },
    /// Reach a member at other addresses from now on.
    Move {
        /// The member's ID.
        id: NodeId,
        /// Where peers reach it, `host:port`.
        peer: String,
        /// Where clients reach the member, `host:port`.
        api: String,
    },
    /// End a node's membership for good.
    Remove {
        /// The member's ID.
        id: NodeId,
    },
    /// Let a learner that has caught up vote.
    Promote {
        /// The member's ID.
        id: NodeId,
    },
    /// Make a voter a learner.
    Demote {
        /// The member's ID.
        id: NodeId,
    },
    /// Hand leadership over.
    Lead {
        /// To whom; `None`: to whoever is best.
        to: Option<NodeId>,
    },
    /// Grant locks from now on, although holders from before a restore were to be waited out. Takes
    /// [`MemberRequest::force`].
    EndHoldOff,
}

/// A change as it was asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRequest {
    /// The change.
    pub change: MemberChange,
    /// Only if the membership is still this one.
    pub if_match: Option<MembershipId>,
    /// How long to wait for the node to answer, or to catch up, in milliseconds.
    pub wait_ms: u64,
    /// Do it although the quorum would be lost, or old holders may still be running: the id of the cluster, so that
    /// nobody forces the wrong one.
    pub force: Option<ClusterId>,
}

/// The change has taken effect, now or before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MemberAnswer {
    /// The current version of the member list, as in the header `etag`.
    pub membership: MembershipId,
    /// False if nothing needed to change. True if the request changed something. Also true if a response was lost
    /// between the nodes, so that the request may have changed something.
    pub changed: bool,
    /// Who leads now.
    pub leader: NodeId,
    /// How much of the log the added node still has to receive.
    pub to_go: Option<ToGo>,
    /// What the operator should know of the new membership.
    pub warning: Option<String>,
}

impl MemberAnswer {
    /// The answer to a request that has changed something, with nothing to go and no warning.
    #[must_use]
    pub fn new(membership: MembershipId, leader: NodeId) -> Self {
        Self { membership, changed: true, leader, to_go: None, warning: None }
    }
}

/// Why nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MemberRefusal {
    /// Too few of the voters that would be left answer now.
    #[error("the cluster would lose its quorum: {0}")]
    WouldLoseQuorum(String),
    /// The node lacks entries of the log, or cannot be asked whether it does.
    #[error("the node has not caught up: {text}")]
    NotCaughtUp {
        /// In which way.
        text: String,
        /// How much it lacks, if that is known.
        to_go: Option<ToGo>,
    },
    /// Another change is under way.
    #[error("another change of the membership is in progress")]
    ChangeInProgress,
    /// The id belongs, or belonged, to another node.
    #[error("{0}")]
    NodeIdReused(String),
    /// Another member has one of the addresses.
    #[error("{0}")]
    AddressInUse(String),
    /// The node was not found where it should be.
    #[error("{0}")]
    NodeUnreachable(String),
    /// The membership is not the one that the caller means.
    #[error("the membership is {now} by now")]
    MembershipChanged {
        /// The membership now.
        now: MembershipId,
    },
    /// No member has, or had, this id.
    #[error("node {0} is not a member of this cluster")]
    UnknownNode(NodeId),
    /// The cluster id that was to force the change is another cluster's.
    #[error("wrong cluster id: this cluster is {0}")]
    WrongCluster(ClusterId),
    /// The node wants to be reached at another address than the one given: it would not run there.
    #[error("{kind} must be {advertised}, which node {id} advertises")]
    AddressDiffers {
        /// The node.
        id: NodeId,
        /// Which of its addresses.
        kind: AddressKind,
        /// What it is.
        advertised: String,
    },
    /// Somebody holds a lock, which would end early.
    #[error("the hold-off can't be ended while locks are held: they would expire early")]
    LocksHeld,
}

/// One of the two addresses of a member, by its field in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressKind {
    /// Where peers reach it.
    Peer,
    /// Where clients reach it.
    Api,
}

impl fmt::Display for AddressKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Peer => "peer",
            Self::Api => "api",
        })
    }
}

impl From<&MemberRefusal> for ErrorBody {
    fn from(refusal: &MemberRefusal) -> Self {
        let code = match refusal {
            MemberRefusal::WouldLoseQuorum(_) => ErrorCode::WouldLoseQuorum,
            MemberRefusal::NotCaughtUp { .. } => ErrorCode::NotCaughtUp,
            MemberRefusal::ChangeInProgress => ErrorCode::ChangeInProgress,
            MemberRefusal::NodeIdReused(_) => ErrorCode::NodeIdReused,
            MemberRefusal::AddressInUse(_) => ErrorCode::AddressInUse,
            MemberRefusal::NodeUnreachable(_) => ErrorCode::NodeUnreachable,
            MemberRefusal::MembershipChanged { .. } => ErrorCode::MembershipChanged,
            MemberRefusal::UnknownNode(_) => ErrorCode::UnknownNode,
            MemberRefusal::WrongCluster(_) => ErrorCode::WrongCluster,
            MemberRefusal::LocksHeld => ErrorCode::Held,
            MemberRefusal::AddressDiffers { .. } => ErrorCode::InvalidField,
        };
        let mut body = Self::new(code, refusal.to_string());
        match refusal {
            MemberRefusal::NotCaughtUp { to_go, .. } => body.error.to_go = *to_go,
            MemberRefusal::MembershipChanged { now } => body.error.membership = Some(*now),
            MemberRefusal::AddressDiffers { kind, advertised, .. } => {
                body.error.field = Some(kind.to_string());
                body.error.allowed = Some(advertised.clone());
            }
            MemberRefusal::ChangeInProgress => body = body.retry_after_ms(500),
            _ => {}
        }
        body
    }
}

/// A change that brought no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum MemberError {
    /// It was refused: nothing was changed.
    #[error("{0}")]
    Refused(#[from] MemberRefusal),
    /// No leader with a quorum answered in time. Nothing was changed.
    #[error("no leader with a quorum answered in time; nothing was changed")]
    NoLeader,
    /// It may or may not have taken effect. Repeat it: what has taken effect is answered with success.
    #[error("the change may or may not have taken effect")]
    OutcomeUnknown,
}

/// Adds a node as a learner: it has to run at these addresses, with an empty data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddMemberBody {
    /// The new node's ID. It must never have been used in this cluster.
    #[schemars(range(min = 1, max = NODE_ID_MAX))]
    pub id: NodeId,
    /// The `host:port` at which other nodes reach the new node, exactly as the new node advertises it.
    pub peer: String,
    /// The `host:port` at which clients reach the new node, exactly as the new node advertises it.
    pub api: String,
    /// How long to wait until the node answers and has caught up, in milliseconds. Default 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = WAIT_MS_MAX))]
    pub wait_ms: Option<u64>,
    /// Set this to the cluster's ID to make the change even if the cluster would lose its quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<String>,
}

/// Changes a member's addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddressesBody {
    /// Where the other nodes reach the member from now on, `host:port`.
    pub peer: String,
    /// Where clients reach the member from now on, `host:port`.
    pub api: String,
    /// Extends the request's time limit of 5 s by this many milliseconds. Default 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = WAIT_MS_MAX))]
    pub wait_ms: Option<u64>,
    /// Set this to the cluster's ID to make the change even if the cluster would lose its quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<String>,
}

/// Hands leadership over. The body may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaderBody {
    /// The ID of the new leader. By default, the cluster picks the most suitable node other than the current leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = NODE_ID_MAX))]
    pub to: Option<NodeId>,
    /// Extends the request's time limit of 5 s by this many milliseconds. Default 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = WAIT_MS_MAX))]
    pub wait_ms: Option<u64>,
    /// The cluster's ID, as a check that the request has reached the right cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<String>,
}

/// How to change a member. The body may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TermsBody {
    /// For a promotion: how long to wait for the learner to catch up, in milliseconds. Default 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = WAIT_MS_MAX))]
    pub wait_ms: Option<u64>,
    /// Set this to the cluster's ID to make the change even if the cluster would lose its quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<String>,
}

/// Ends the hold-off after a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EndHoldOffBody {
    /// The cluster's ID, to confirm that you mean this cluster. If a holder from before the restore is still running,
    /// this call lets a second program get the same lock.
    pub force: String,
}

impl AddMemberBody {
    /// Checks the fields.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<MemberRequest, Fault> {
        let id = node_id(self.id).ok_or(Fault::Field("id"))?;
        check_addresses(&self.peer, &self.api)?;
        request(MemberChange::Add { id, peer: self.peer, api: self.api }, self.wait_ms, self.force.as_deref())
    }
}

impl AddressesBody {
    /// Checks the fields of a change of member `id`.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self, id: NodeId) -> Result<MemberRequest, Fault> {
        check_addresses(&self.peer, &self.api)?;
        request(MemberChange::Move { id, peer: self.peer, api: self.api }, self.wait_ms, self.force.as_deref())
    }
}

impl LeaderBody {
    /// Checks the fields.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<MemberRequest, Fault> {
        let to = self.to.map(|to| node_id(to).ok_or(Fault::Field("to"))).transpose()?;
        request(MemberChange::Lead { to }, self.wait_ms, self.force.as_deref())
    }
}

impl TermsBody {
    /// Checks the fields of this change.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self, change: MemberChange) -> Result<MemberRequest, Fault> {
        request(change, self.wait_ms, self.force.as_deref())
    }
}

impl EndHoldOffBody {
    /// Checks the field.
    ///
    /// # Errors
    /// The field that is wrong.
    pub fn check(self) -> Result<MemberRequest, Fault> {
        request(MemberChange::EndHoldOff, None, Some(&self.force))
    }
}

fn request(change: MemberChange, wait_ms: Option<u64>, force: Option<&str>) -> Result<MemberRequest, Fault> {
    let wait_ms = at_most(WAIT_MS_MAX, wait_ms).ok_or(Fault::Field("wait_ms"))?;
    let force = force.map(|id| id.to_ascii_lowercase().parse()).transpose().map_err(|_| Fault::Field("force"))?;
    Ok(MemberRequest { change, if_match: None, wait_ms, force })
}

fn node_id(id: NodeId) -> Option<NodeId> {
    Some(id).filter(|id| (1..=NODE_ID_MAX).contains(id))
}

fn check_addresses(peer: &str, api: &str) -> Result<(), Fault> {
    match () {
        () if !is_address(peer) => Err(Fault::Field("peer")),
        () if !is_address(api) || api == peer => Err(Fault::Field("api")),
        () => Ok(()),
    }
}

fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let host_fits = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').is_some_and(|inner| inner.parse::<Ipv6Addr>().is_ok()),
        None => !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)),
    };
    let port_fits = plain_number::<u16>(port).is_some_and(|port| port > 0);
    text.len() <= ADDRESS_BYTES_MAX && host_fits && port_fits && !is_every_address(host)
}

/// Whether a host, as it stands in an address, means every address of a machine (`0.0.0.0`, `[::]`): one may listen
/// there, and nobody can dial it.
#[must_use]
pub fn is_every_address(host: &str) -> bool {
    let inner = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    inner.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

/// Reads a node's id in a path.
///
/// # Errors
/// What is wrong, as the body of a 400.
pub fn parse_member_id(segment: &str) -> Result<NodeId, ErrorBody> {
    let id = plain_number(segment).and_then(node_id);
    id.ok_or_else(|| ErrorBody::field(ErrorCode::InvalidField, "id", format!("an integer from 1 to {NODE_ID_MAX}")))
}

/// Reads the header `if-match`: one entity tag, as an answer's `etag` has it, or `*` for any.
///
/// # Errors
/// What is wrong, as the body of a 400.
pub fn parse_if_match(header: &str) -> Result<Option<MembershipId>, ErrorBody> {
    let header = header.trim();
    if header == "*" {
        return Ok(None);
    }
    let tag = header.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    tag.and_then(|tag| tag.parse().ok()).map(Some).ok_or_else(|| {
        let allowed = "one etag of GET /v1/admin/cluster, quotes included, or *";
        ErrorBody::field(ErrorCode::InvalidField, "if-match", allowed)
    })
}

#[cfg(test)]
#[path = "members_tests.rs"]
mod tests;
