//! The way of a request to the leader.

pub(crate) mod read;
pub(crate) mod route;
pub(crate) mod undelivered;
