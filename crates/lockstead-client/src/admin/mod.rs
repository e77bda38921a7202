//! The calls of administrators and of monitoring. Each file adds one subject to the client.

pub(crate) mod backup;
pub(crate) mod keys;
pub(crate) mod members;
pub(crate) mod operate;
pub(crate) mod upgrade;
