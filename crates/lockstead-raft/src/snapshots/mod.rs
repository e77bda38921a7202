//! The decision when to take a snapshot and purge the log.

pub(crate) mod compaction;
pub(crate) mod on_request;
