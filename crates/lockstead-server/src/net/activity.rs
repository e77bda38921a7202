//! The phase of a connection, which decides its deadline and whether it may be closed for another.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use crate::config::ServerConfig;

/// What a connection does, seen by its task, its socket, its service and the search for one to close.
#[derive(Debug)]
pub(crate) struct Activity {
    /// The begin of the phases' milliseconds: one for the whole server.
    epoch: Instant,
    /// Milliseconds since the epoch, shifted left by 3, and the phase that began then.
    phase_since: AtomicU64,
    cut: AtomicBool,
    unread: AtomicBool,
}

/// Waiting for the first head, or in the middle of a later one.
const HEAD: u64 = 0;
/// Between an answer and the next head.
const IDLE: u64 = 1;
/// In the middle of a request's body, which has a deadline of its own.
const BODY: u64 = 2;
/// In a whole request, or in a stream that has nothing to send: their own deadlines hold.
const BUSY: u64 = 3;
/// In a stream whose client has yet to take what was sent.
const SENDING: u64 = 4;

impl Activity {
    pub(crate) fn new(epoch: Instant) -> Self {
        let activity =
            Self { epoch, phase_since: AtomicU64::new(0), cut: AtomicBool::new(false), unread: AtomicBool::new(false) };
        activity.enter(HEAD);
        activity
    }

    /// A request has begun, with this body.
    pub(crate) fn begin(self: &Arc<Self>, body: Incoming) -> ObservedBody {
        self.enter(if body.is_end_stream() { BUSY } else { BODY });
        ObservedBody { body, activity: Arc::clone(self) }
    }

    /// A whole request is being answered.
    pub(crate) fn enter_request(&self) {
        self.enter(BUSY);
    }

    /// It has its answer.
    pub(crate) fn leave_request(&self) {
        self.enter(IDLE);
    }

    /// A request ends with this body: now if it is whole, else with the end of its stream.
    pub(crate) fn end_with(self: Arc<Self>, body: axum::body::Body) -> axum::body::Body {
        if body.size_hint().exact().is_none() {
            return axum::body::Body::new(ObservedStream { body, activity: self });
        }
        self.enter(IDLE);
        body
    }

    /// The answer leaves some of the request's body unread.
    pub(crate) fn leave_unread(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_left_unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }

    /// Tells the request in flight to end. False if it was told before.
    pub(crate) fn cut(&self) -> bool {
        !self.cut.swap(true, Ordering::Relaxed)
    }

    /// The request in flight has to be answered now.
    pub(crate) fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Relaxed)
    }

    /// Since when no whole request is in flight, in milliseconds since the epoch.
    pub(crate) fn free_since_ms(&self) -> Option<u64> {
        match self.phase() {
            (BUSY | SENDING, _) => None,
            (_, since_ms) => Some(since_ms),
        }
    }

    /// Nothing of a request or its answer is lost if the connection ends here, but what its client has yet to finish.
    pub(crate) fn is_unfinished(&self) -> bool {
        matches!(self.phase().0, HEAD | BODY)
    }

    pub(crate) fn received(&self) {
        if self.phase().0 == IDLE {
            self.enter(HEAD);
        }
    }

    fn enter(&self, phase: u64) {
        let since_ms = u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX >> 3);
        self.phase_since.store(since_ms << 3 | phase, Ordering::Relaxed);
    }

    fn phase(&self) -> (u64, u64) {
        let phase_since = self.phase_since.load(Ordering::Relaxed);
        (phase_since & 7, phase_since >> 3)
    }

    pub(crate) fn deadline(&self, config: &ServerConfig) -> Option<Instant> {
        let (phase, since_ms) = self.phase();
        let since = self.epoch + Duration::from_millis(since_ms);
        match phase {
            HEAD => Some(since + config.header_timeout),
            IDLE | SENDING => Some(since + config.idle_timeout),
            _busy => None,
        }
    }
}

/// A body that notes when its last byte was read.
pub(crate) struct ObservedBody {
    body: Incoming,
    activity: Arc<Activity>,
}

impl Body for ObservedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.activity.enter(BUSY);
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
        self.activity.enter(if frame.is_ready() { SENDING } else { BUSY });
        frame
    }
}

impl Drop for ObservedStream {
    fn drop(&mut self) {
        self.activity.enter(IDLE);
    }
}
