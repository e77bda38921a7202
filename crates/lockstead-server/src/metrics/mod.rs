//! The metrics of a node.

pub(crate) mod cluster;
pub(crate) mod jobs;
pub(crate) mod requests;
