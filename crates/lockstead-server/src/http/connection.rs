//! One HTTP connection and its timeouts.
//!
//! hyper's own header timeout also runs while a connection is idle, so it can't tell slow headers (10 s) from an idle
//! connection (75 s). So both deadlines come from the connection's [`Activity`] instead. They share one timer, which is
//! reset only when it fires or the deadline moves closer. A request that arrives in one piece does not touch it.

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
use crate::net::{Activity, Client, ConnectionHandle, SeesClose, close_socket, open_socket};
use crate::node::Node;

/// The size limit for a request's line and headers. Above it, hyper responds with 431. A get of the longest lock name,
/// fully percent-encoded, takes a tenth of it.
const HEAD_BYTES_MAX: usize = 32 * 1_024;
/// The time to write the last response, after the shutdown's grace period is over.
const LAST_RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

/// Serves a connection to its end.
///
/// `handle.close` ends the connection as soon as no complete request is in flight. A shutdown cancels that token too,
/// and gives the request in flight only its grace period.
pub(crate) async fn serve_connection<N: Node>(
    mut stream: TcpStream,
    service: HttpService<N>,
    handle: ConnectionHandle,
) {
    let (reader, writer) = stream.split();
    if let Some((stream, client)) = open_socket(reader, writer.as_ref(), &service.shared.config, &handle).await {
        serve_requests(stream, client, &service, &handle).await;
    }
    close_socket(stream, &handle).await;
}

/// Serves the requests of a connection that is past its TLS handshake.
pub(crate) async fn serve_requests<N: Node>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    client: Client<impl SeesClose>,
    service: &HttpService<N>,
    handle: &ConnectionHandle,
) {
    let respond = service_fn(|request| service.clone().respond(Arc::clone(&handle.activity), client, request));
    let mut connection = http1_builder().serve_connection(TokioIo::new(stream), respond);
    let mut timeouts = Timeouts::new(&service.shared.config, &handle.activity);
    drive(&mut connection, &mut timeouts, &handle.close, &service.shared.shutdown).await;
}

/// The settings of hyper:
/// - Its header timeout is off, for the reason in this module's doc.
/// - `half_close` stays off, so that a client that closes while it waits counts as gone, and its request is dropped at
///   once. hyper notices the close only if there is no unread input, so [`Client`] checks too.
/// - `pipeline_flush` stays off. It holds back a response while there is unread input, and hyper 1.12 then closes a
///   connection with a broken or unwanted body before it has written the response.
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
                debug!(?result, "connection ended");
                if result.is_err() {
                    // hyper may have refused a request by itself, with 400 or 431.
                    timeouts.activity.note_unread_input();
                }
                return Poll::Ready(());
            }
            if !is_closing && closing.as_mut().poll(cx).is_ready() {
                is_closing = true;
                // If the slot is needed, drop a partly received request at once. Only a shutdown lets it finish.
                if !shutdown.is_cancelled() && timeouts.activity.is_receiving() {
                    return Poll::Ready(());
                }
                Pin::new(&mut *connection).graceful_shutdown();
                continue;
            }
            // Poll the shutdown only after `closing`, because all connections share that token and its mutex.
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

/// The result of a timeout.
enum Event {
    /// The request in flight was told to end. Poll the connection again, so that it responds.
    Aborted,
    /// The connection must be dropped.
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
