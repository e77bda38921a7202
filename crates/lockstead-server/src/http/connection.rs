//! One HTTP connection, driven under its timeouts.
//!
//! hyper's own timeout for heads also runs while a connection is idle, so it cannot tell a slow head (10 s) from an
//! idle connection (75 s). Here both come from what the connection was seen to do last, and one timer, which is set
//! anew only when it fires or a deadline comes nearer: a request that arrives whole touches no timer.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::service::HttpService;
use crate::config::ServerConfig;
use crate::net::{Activity, ConnectionHandle, close_socket, open_socket};
use crate::node::Node;

/// The most of a head that is buffered, in bytes; past it hyper answers 431. A get with the longest name, every byte of
/// it percent-encoded, takes a tenth of it.
const HEAD_BYTES_MAX: usize = 32 * 1_024;
/// How long the last answer may take to be written once the shutdown does not wait any longer.
const LAST_RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

/// Serves a connection to its end. The member's `close` ends it once no whole request is in flight. The shutdown, of which
/// that is a child, gives the request in flight its grace period as well.
pub(crate) async fn serve_connection<N: Node>(
    mut stream: TcpStream,
    service: HttpService<N>,
    handle: ConnectionHandle,
) {
    {
        let (shared, (reader, writer)) = (Arc::clone(&service.shared), stream.split());
        let Some((stream, client)) = open_socket(reader, writer.as_ref(), &shared.config, &handle).await else {
            return;
        };
        let respond = service_fn(|request| service.clone().respond(Arc::clone(&handle.activity), client, request));
        let mut connection = http1_builder().serve_connection(TokioIo::new(stream), respond);
        drive(&mut connection, &mut Timeouts::new(&shared.config, &handle.activity), &handle.close, &shared.shutdown)
            .await;
    }
    close_socket(stream, &handle).await;
}

/// hyper's timeout for heads is off (see above). `half_close` stays off: a client that closes while it waits is gone,
/// and its request is dropped at once. hyper sees that only while it has no unread bytes, hence [`crate::net::Client`].
/// `pipeline_flush` stays off: it holds back an answer while unread bytes are
/// buffered, and hyper 1.12 then closes a connection whose body is broken or unwanted without having written the
/// answer.
fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(None).half_close(false).max_buf_size(HEAD_BYTES_MAX);
    builder
}

async fn drive<T, S>(
    connection: &mut http1::Connection<TokioIo<T>, S>,
    timeouts: &mut Timeouts<'_>,
    close: &CancellationToken,
    shutdown: &CancellationToken,
) where
    T: AsyncRead + AsyncWrite + Unpin,
    S: hyper::service::HttpService<Incoming, ResBody = axum::body::Body> + Unpin,
    S::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let mut closing = pin!(close.cancelled());
    let mut stopping = pin!(shutdown.cancelled());
    let (mut is_closing, mut is_stopping) = (false, false);
    poll_fn(|cx| {
        loop {
            if let Poll::Ready(result) = Pin::new(&mut *connection).poll(cx) {
                debug!(target: "lockstead_server::connection", ?result, "connection ended");
                return Poll::Ready(());
            }
            if !is_closing && closing.as_mut().poll(cx).is_ready() {
                is_closing = true;
                // Half a request makes room for others at once; only a shutdown lets it go on.
                if !shutdown.is_cancelled() && timeouts.activity.is_receiving() {
                    return Poll::Ready(());
                }
                Pin::new(&mut *connection).graceful_shutdown();
                continue;
            }
            // Asked only after `closing`: polling one token shared by all connections costs a lock that they share.
            if is_closing && !is_stopping && stopping.as_mut().poll(cx).is_ready() {
                is_stopping = true;
                timeouts.grace_end = Some(Instant::now() + timeouts.config.drain_grace);
            }
            match ready!(timeouts.poll_event(cx)) {
                Event::Aborted => {}
                Event::TimedOut => return Poll::Ready(()),
            }
        }
    })
    .await;
}

/// What a connection's clock can say.
enum Event {
    /// The request in flight was told to end: poll it.
    Aborted,
    /// The connection is to be dropped.
    TimedOut,
}

/// The one timer of a connection.
struct Timeouts<'a> {
    config: &'a ServerConfig,
    activity: &'a Activity,
    timer: Pin<Box<Sleep>>,
    grace_end: Option<Instant>,
}

impl<'a> Timeouts<'a> {
    fn new(config: &'a ServerConfig, activity: &'a Activity) -> Self {
        let first = Instant::now() + config.header_timeout;
        Self { config, activity, timer: Box::pin(sleep_until(first)), grace_end: None }
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        loop {
            let deadline = self.activity.deadline(self.config);
            let Some(nearest) = deadline.into_iter().chain(self.grace_end).min() else { return Poll::Pending };
            if self.timer.is_elapsed() || nearest < self.timer.deadline() {
                self.timer.as_mut().reset(nearest);
            }
            ready!(self.timer.as_mut().poll(cx));
            if nearest <= Instant::now() {
                return Poll::Ready(self.event());
            }
        }
    }

    fn event(&mut self) -> Event {
        let now = Instant::now();
        if self.grace_end.is_some_and(|end| end <= now) && self.activity.abort() {
            self.grace_end = Some(now + LAST_RESPONSE_TIME_MAX);
            Event::Aborted
        } else {
            Event::TimedOut
        }
    }
}
