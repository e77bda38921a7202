//! The status of a node.

pub(crate) mod status;
