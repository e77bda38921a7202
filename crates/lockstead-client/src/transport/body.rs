//! The bodies of requests and responses.
//!
//! The request of a waiter gets its `queued_ms` only when it is sent, so that the time for a connection,
//! or for a turn in a lane, doesn't cost the waiter its place.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use serde::Deserialize;
use tokio::time::Instant;

use crate::protocol::request::unsigned_ms;

const FIELD: &str = r#","queued_ms":"#;
/// The number is padded with spaces, because the length of a body is sent first. This is enough for 300 years.
const DIGITS: usize = 13;

#[derive(Debug)]
pub(crate) struct RequestBody {
    /// Empty once it is sent.
    json: Bytes,
    queued_since: Option<Instant>,
}

impl RequestBody {
    /// With `queued_since`, the `json` is an object that lacks `queued_ms`.
    pub(crate) fn new(json: Bytes, queued_since: Option<Instant>) -> Self {
        Self { json, queued_since }
    }

    pub(crate) fn len(&self) -> usize {
        self.json.len() + self.queued_since.map_or(0, |_| FIELD.len() + DIGITS)
    }

    /// The bytes to send now.
    pub(crate) fn take(&mut self) -> Bytes {
        let json = std::mem::take(&mut self.json);
        let Some(since) = self.queued_since.take() else { return json };
        let end = format!("{FIELD}{:<DIGITS$}}}", unsigned_ms(since.elapsed()));
        [&json[..json.len() - 1], end.as_bytes()].concat().into()
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        Poll::Ready((!self.json.is_empty()).then(|| Ok(Frame::data(self.take()))))
    }

    fn is_end_stream(&self) -> bool {
        self.json.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.len() as u64)
    }
}

/// Reads the JSON object of a response. serde alone would read a struct from an array, too.
pub(crate) fn object<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Option<T> {
    body.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice(body).ok())?
}
