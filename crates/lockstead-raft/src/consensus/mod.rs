//! Raft itself: elections, their timing, and the right to vote.

pub(crate) mod complaints;
pub(crate) mod contact;
pub(crate) mod election;
pub(crate) mod leader_contact;
pub(crate) mod may_vote;
pub(crate) mod raft;
pub(crate) mod term;
pub(crate) mod timing;
