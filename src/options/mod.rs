//! Options that several commands share.

pub(crate) mod backend;
pub(crate) mod cluster;
pub(crate) mod cluster_id;
pub(crate) mod duration;
pub(crate) mod endpoints;
pub(crate) mod node_id;
pub(crate) mod terms;
pub(crate) mod token;
