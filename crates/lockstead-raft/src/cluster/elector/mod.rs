//! The elector, which decides this node's part in elections. It is pure: it takes the time, the view of the peers and
//! Raft's state, and returns actions for the driver.
//!
//! - `leadership` says when this node sends heartbeats, campaigns, supports a candidate and resigns.
//! - `right_to_vote` lets this node vote only while the other voters accept its identity. `complaints` limits its log lines.
//! - `preference` returns leadership to a voter with a higher priority.

mod complaints;
mod input;
mod leadership;
mod preference;
mod right_to_vote;
#[cfg(test)]
mod tests;

pub(crate) use self::input::{Input, OwnVote, RaftState};
pub(crate) use self::leadership::{Elector, NOBODY, Pace, Resignation, Turn, Unanswered, check_log};
pub(crate) use self::preference::Candidate;
pub(crate) use self::right_to_vote::{Reaction, VoteRight};
