//! Raft itself: the start of openraft, and the news of its state.
//!
//! - `raft` starts openraft and reads its membership.
//! - `roles` tells of changes to the leader and the membership.
//! - `term` follows one term in which this node leads.
//! - `divergence` stops a node whose committed log differs from the leader's.

mod divergence;
mod raft;
mod roles;
mod term;

pub(crate) use divergence::{Divergence, Finding};
pub(crate) use raft::{
    Raft, answering, coming_voters, has_members, is_sole_voter, last_quorum_ack, member, members, membership_id,
    raft_config, start_raft, voters_in_force,
};
pub(crate) use roles::RoleChanges;
pub(crate) use term::{Term, TermEnd, TermLost, resign};
