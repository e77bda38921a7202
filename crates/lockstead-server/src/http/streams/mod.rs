//! The streams of server-sent events that `watch` responds with.
//!
//! A [`Watcher`] makes the chunks of one stream. [`Streams`] limits the number, the CPU time and the memory of all
//! streams of a node.

mod limits;
mod watcher;

pub(super) use limits::Streams;
pub(super) use watcher::Watcher;
