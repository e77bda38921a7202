//! Watches. A [`watcher`] reads server-sent events ([`sse`]) from one node after the other.

pub(crate) mod sse;
pub(crate) mod watcher;
