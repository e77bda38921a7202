//! Client connections of any protocol.

pub(crate) mod activity;
pub(crate) mod connections;
pub(crate) mod socket;
