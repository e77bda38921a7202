//! A node among its peers: Raft, elections and health.

pub(crate) mod consensus;
pub(crate) mod node;
pub(crate) mod vitals;
