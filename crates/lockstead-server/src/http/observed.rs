//! Bodies of requests and responses that keep the phase of their connection up to date, and the rest of a body that its
//! handler has not read.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::net::Activity;

/// How long a response waits for the rest of its request. Many clients send the head and the body in two writes, and
/// they should not lose their connection with each refusal.
const REST_TIME_MAX: Duration = Duration::from_millis(100);

/// Notes that a request has begun, and wraps its body. There is no [`Rest`] if the body is empty.
pub(super) fn request_body(body: Incoming, activity: &Arc<Activity>) -> (ObservedBody, Option<Rest>) {
    let (give_back, rest) = if body.is_end_stream() {
        activity.enter_busy();
        (None, None)
    } else {
        activity.enter_body();
        let (give_back, rest) = oneshot::channel();
        (Some(give_back), Some(Rest(rest)))
    };
    (ObservedBody { body: Some(body), give_back, activity: Arc::clone(activity) }, rest)
}

/// The part of a request's body that its handler leaves unread.
pub(super) struct Rest(oneshot::Receiver<Incoming>);

impl Rest {
    /// Discards the rest if it is short and comes soon. Returns whether the whole request has arrived. Call it after
    /// the handler has ended. With a `bytes_max` of 0, nothing is read.
    pub(super) async fn discard(mut self, bytes_max: usize) -> bool {
        let Ok(body) = self.0.try_recv() else { return true };
        if bytes_max == 0 || body.size_hint().lower() > bytes_max as u64 {
            return false;
        }
        matches!(timeout(REST_TIME_MAX, Limited::new(body, bytes_max).collect()).await, Ok(Ok(_)))
    }
}

/// Notes that a request has ended: at once if the response's body is complete, or else when its stream is dropped.
pub(super) fn response_body(body: axum::body::Body, activity: Arc<Activity>) -> axum::body::Body {
    if body.size_hint().exact().is_none() {
        return axum::body::Body::new(ObservedStream { body, activity });
    }
    activity.enter_idle();
    body
}

/// A body that notes when its last byte was read. If it is dropped before that, it goes to its [`Rest`].
pub(super) struct ObservedBody {
    /// `None` only while this is dropped.
    body: Option<Incoming>,
    give_back: Option<oneshot::Sender<Incoming>>,
    activity: Arc<Activity>,
}

impl Body for ObservedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if matches!(frame, Some(Err(_))) {
            self.activity.note_unread_input();
        } else if frame.is_none() || self.is_end_stream() {
            self.give_back = None;
            self.activity.enter_busy();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_default(Incoming::size_hint)
    }
}

impl Drop for ObservedBody {
    fn drop(&mut self) {
        if let Some((give_back, body)) = self.give_back.take().zip(self.body.take()) {
            // This fails only if the whole request was dropped.
            let _dropped = give_back.send(body);
        }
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
