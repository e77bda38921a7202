//! Bodies of requests and responses that keep the phase of their connection up to date.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};

use crate::net::Activity;

/// Notes that a request has begun, and wraps its body.
pub(super) fn request_body(body: Incoming, activity: &Arc<Activity>) -> ObservedBody {
    if body.is_end_stream() {
        activity.enter_busy();
    } else {
        activity.enter_body();
    }
    ObservedBody { body, activity: Arc::clone(activity) }
}

/// Notes that a request has ended: at once if the response's body is complete, or else when its stream is dropped.
pub(super) fn response_body(body: axum::body::Body, activity: Arc<Activity>) -> axum::body::Body {
    if body.size_hint().exact().is_none() {
        return axum::body::Body::new(ObservedStream { body, activity });
    }
    activity.enter_idle();
    body
}

/// A body that notes when its last byte was read.
pub(super) struct ObservedBody {
    body: Incoming,
    activity: Arc<Activity>,
}

impl Body for ObservedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.activity.enter_busy();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response that keeps its connection busy until it is dropped.
struct ObservedStream {
    body: axum::body::Body,
    activity: Arc<Activity>,
}

impl Body for ObservedStream {
    type Data = Bytes;
    type Error = axum::Error;

    /// hyper asks for the next frame only while its buffer has room.
    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() {
            self.activity.enter_sending();
        } else {
            self.activity.enter_busy();
        }
        frame
    }
}

impl Drop for ObservedStream {
    fn drop(&mut self) {
        self.activity.enter_idle();
    }
}
