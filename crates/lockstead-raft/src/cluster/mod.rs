//! A node among its peers: Raft, elections and health.

pub(crate) mod consensus;
pub(crate) mod driver;
pub(crate) mod node;
pub(crate) mod quorum;
pub(crate) mod timing;
pub(crate) mod view;
