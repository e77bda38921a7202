//! The body of a long response, which stays in [`Unsent`] until its client has read it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes, Frame, SizeHint};

use crate::unsent::{Chunks, SHORT_BYTES_MAX, Unsent};

struct LongBody(Chunks);

/// Moves a body to `unsent` if it is long. A stream stays as it is.
pub(super) fn kept_in(unsent: &Unsent, body: axum::body::Body) -> axum::body::Body {
    if body.size_hint().exact().is_none_or(|bytes| bytes <= SHORT_BYTES_MAX as u64) {
        return body;
    }
    let whole = body.collect().now_or_never().and_then(Result::ok).expect("a body of a known size is in memory");
    axum::body::Body::new(LongBody(unsent.keep(whole.to_bytes())))
}

impl Body for LongBody {
    type Data = Bytes;
    type Error = io::Error;

    /// hyper asks for the next frame only while its buffer has room, and closes the connection after an error.
    fn poll_frame(mut self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(self.0.next().map(|chunk| chunk.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.0.bytes_left() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.bytes_left() as u64)
    }
}
