//! A node among its peers: Raft, elections and health.
//!
//! ```text
//!  probes, polls and calls ──▶ view ──▶ elector ──▶ heartbeat, campaign, resign, hand over
//!         (driver)              │                              (driver)
//!                               └──▶ health, readiness, status
//! ```
//!
//! - `view` has all that this node knows of its peers. `elector` decides by it. Both are pure, as are `timing` and `quorum`.
//! - `consensus` wraps openraft.
//! - `node` holds the parts of a running node.
//! - `driver` has the tasks that feed the view and perform the elector's actions.

pub(crate) mod consensus;
pub(crate) mod driver;
pub(crate) mod elector;
pub(crate) mod node;
pub(crate) mod quorum;
pub(crate) mod timing;
pub(crate) mod view;
