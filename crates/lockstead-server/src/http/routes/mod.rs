//! The HTTP routes.

pub(crate) mod batch;
pub(crate) mod cluster;
pub(crate) mod health;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod locks;
pub(crate) mod members;
pub(crate) mod terraform;
pub(crate) mod ui;
pub(crate) mod upgrade;
pub(crate) mod watch;
