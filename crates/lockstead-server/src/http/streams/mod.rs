//! Streams of server-sent events.

pub(crate) mod limits;
pub(crate) mod watcher;
