//! A node's data: its identity, the log, the state machine with its snapshots, and the feed of events.

pub(crate) mod feed;
pub(crate) mod identity;
pub(crate) mod store;
