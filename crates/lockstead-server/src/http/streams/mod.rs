//! The streams of server-sent events that `watch` responds with.
//!
//! A [`Watcher`] makes the chunks of one stream. [`Streams`] limits the number, the CPU time and the memory of all
//! streams of a node. `event_source` keeps a browser reconnecting during an outage.

mod event_source;
mod limits;
mod watcher;

pub(super) use event_source::{EVENT_STREAM, is_event_source, outage_as_stream};
pub(super) use limits::Streams;
pub(super) use watcher::Watcher;
