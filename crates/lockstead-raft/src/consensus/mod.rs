//! Raft itself: openraft's start, heartbeats and elections, and this node's right to vote.

mod complaints;
mod contact;
mod election;
mod leader_contact;
mod may_vote;
mod port;
mod raft;
mod term;
mod timing;

pub(crate) use contact::{Contacts, members, silent};
pub(crate) use election::Elections;
pub(crate) use leader_contact::LeaderContact;
pub(crate) use may_vote::{MayVote, MayVoteTask};
pub(crate) use port::RaftHandle;
pub(crate) use raft::{Raft, has_members, last_quorum_ack, member, membership_id, start_raft};
pub(crate) use term::{Term, TermEnd, TermLost};
pub(crate) use timing::Timing;
