//! This node's view of its peers. It is pure: the driver feeds it, and each caller passes the time in.
//!
//! - `peers` has all that is known of a peer, and answers each question about one.
//! - `health` adds this node's own state, and finds each member's trouble. `progress` remembers the commit index for it.
//! - `verdict` concludes which voters are healthy.
//! - `status` shows the members to operators.
//! - `cluster_time` computes the median of the clocks.

mod cluster_time;
mod health;
mod input;
mod peers;
mod progress;
mod status;
#[cfg(test)]
pub(crate) mod tests;
mod verdict;

pub(crate) use self::input::{Now, OwnState};
pub(crate) use self::peers::{Contact, PeerView, ROUND_TRIP_CHANGE_MAX, Report};
pub(crate) use self::status::named;
pub(crate) use self::verdict::{Trouble, Verdict};
