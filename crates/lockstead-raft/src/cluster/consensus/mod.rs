//! Raft itself: the start of openraft, heartbeats and elections, and this node's right to vote.
//!
//! - `raft` starts openraft and reads its membership.
//! - `roles` tells of changes to the leader and the membership.
//! - `port` passes Raft's messages from other nodes to openraft.
//! - `election` sends heartbeats and starts elections.
//! - `pause` pauses the heartbeats of a leader without a quorum.
//! - `leader_contact` measures how long the leader has been silent.
//! - `start_point` notes what was committed before this process started.
//! - `term` follows one term in which this node leads.
//! - `may_vote` lets this node vote only while the other voters accept its identity.
//! - `known_commit` keeps a node that has just started from electing a log that lacks committed entries.
//! - `divergence` stops a node whose committed log differs from the leader's.
//! - `complaints` limits the log lines about peers that refuse this node's connection.

mod complaints;
mod divergence;
mod election;
mod known_commit;
mod leader_contact;
mod may_vote;
mod pause;
mod port;
mod raft;
mod roles;
mod start_point;
mod term;

pub(crate) use divergence::{Divergence, Finding};
pub(crate) use election::{Elections, StandBack, resign};
pub(crate) use known_commit::KnownCommit;
pub(crate) use leader_contact::LeaderContact;
pub(crate) use may_vote::{MayVote, MayVoteTask};
pub(crate) use pause::heartbeat_pause;
pub(crate) use port::RaftHandle;
pub(crate) use raft::{
    Raft, answering, coming_voters, has_members, last_quorum_ack, member, members, membership_id, raft_config,
    start_raft, voters_in_force,
};
pub(crate) use roles::RoleChanges;
pub(crate) use start_point::StartPoint;
pub(crate) use term::{Term, TermEnd, TermLost};
