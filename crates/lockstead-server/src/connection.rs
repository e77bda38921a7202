//! One connection, driven under its timeouts.
//!
//! hyper's own timeout for heads also runs while a connection is idle, so it cannot tell a slow head (10 s) from an
//! idle connection (75 s). Here both come from what the connection was seen to do last, and one timer, which is set
//! anew only when it fires or a deadline comes nearer: a request that arrives whole touches no timer.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{Shutdown, shutdown as shut_down};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::activity::Activity;
use crate::config::ServerConfig;
use crate::gate::Sender;
use crate::node::Node;
use crate::service::HttpService;

/// The most of a head that is buffered, in bytes; past it hyper answers 431. A get with the longest name, every byte of
/// it percent-encoded, takes a tenth of it.
const HEAD_BYTES_MAX: usize = 32 * 1_024;
/// How long, and for how many bytes, a connection is read on after an answer that left its body unread: closing it at
/// once would reset it, and the reset can overtake the answer (RFC 9112, section 9.6).
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 16 * 1_024 * 1_024;
/// How long the last answer may take to be written once the shutdown does not wait any longer.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// For how long the kernel's word that a client is there counts. The end of a connection takes as long to travel.
const KERNEL_ANSWER_LASTS: Duration = Duration::from_millis(1);

/// The client at the other end of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    socket: &'a TcpStream,
    pub(crate) sender: Sender,
}

impl Client<'_> {
    /// Goes on with `call` only while the client is there, whatever it has sent that nobody has read.
    ///
    /// # Errors
    /// The client has closed or reset the connection, or closed its half of it. `call` is to be dropped.
    pub(crate) async fn while_there<T>(self, mut call: Pin<&mut impl Future<Output = T>>) -> io::Result<T> {
        // Unread bytes make a socket readable as well; no other sign than the end counts as urgent.
        let mut leaving = pin!(self.socket.ready(Interest::PRIORITY));
        let mut ask_at = Instant::now();
        poll_fn(|cx| {
            // After a stall, `call` may be woken before the runtime has heard of the end: the kernel knows it.
            let now = Instant::now();
            let asks = now >= ask_at;
            if asks {
                ask_at = now + KERNEL_ANSWER_LASTS;
            }
            if leaving.as_mut().poll(cx).is_ready() || (asks && self.has_left()) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            call.as_mut().poll(cx).map(Ok)
        })
        .await
    }

    fn has_left(self) -> bool {
        let mut ends = [PollFd::new(self.socket, PollFlags::RDHUP)];
        poll(&mut ends, Some(&Timespec::default())).is_ok_and(|ended| ended > 0)
    }
}

/// A socket that notes when bytes arrive, and that its [`Client`] shares.
struct Observed<'a> {
    reader: ReadHalf<'a>,
    socket: &'a TcpStream,
    activity: Arc<Activity>,
}

impl Observed<'_> {
    fn poll_writing(
        &self,
        cx: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match write(self.socket) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl AsyncRead for Observed<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = ready!(Pin::new(&mut self.reader).poll_read(cx, buf));
        if buf.filled().len() > before {
            self.activity.received();
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for Observed<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_writing(cx, |socket| socket.try_write(buf))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(shut_down(self.socket, Shutdown::Write).map_err(io::Error::from))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_writing(cx, |socket| socket.try_write_vectored(bufs))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}

/// Serves a connection to its end. `close` ends it once no whole request is in flight; `shutdown`, of which `close` is a
/// child, gives the request in flight its grace period as well.
pub(crate) async fn run<N: Node>(
    mut stream: TcpStream,
    service: HttpService<N>,
    activity: Arc<Activity>,
    close: CancellationToken,
    shutdown: CancellationToken,
) {
    {
        let (reader, writer) = stream.split();
        let socket = writer.as_ref();
        let observed = Observed { reader, socket, activity: Arc::clone(&activity) };
        if let Some(tls) = service.shared.config.tls.clone() {
            // The handshake is part of the time for the first head.
            let handshake = timeout(service.shared.config.header_timeout, tls.accept(observed));
            match close.run_until_cancelled(handshake).await {
                Some(Ok(Ok((stream, role)))) => {
                    serve_http(
                        stream,
                        Client { socket, sender: Sender::at(socket, role) },
                        service,
                        &activity,
                        &close,
                        &shutdown,
                    )
                    .await;
                }
                Some(Ok(Err(error))) => return debug!(%error, "the TLS handshake failed"),
                Some(Err(_)) | None => return,
            }
        } else {
            serve_http(
                observed,
                Client { socket, sender: Sender::at(socket, None) },
                service,
                &activity,
                &close,
                &shutdown,
            )
            .await;
        }
    }
    if activity.has_left_unread() {
        linger(stream).await;
    }
}

async fn serve_http<N: Node, S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    client: Client<'_>,
    service: HttpService<N>,
    activity: &Arc<Activity>,
    close: &CancellationToken,
    shutdown: &CancellationToken,
) {
    let config = service.shared.config.clone();
    let answer = service_fn(move |request| service.clone().answer(Arc::clone(activity), client, request));
    let mut connection = http1_builder().serve_connection(TokioIo::new(stream), answer);
    drive(&mut connection, &mut Clock::new(&config, activity), close, shutdown).await;
}

/// hyper's timeout for heads is off (see above). `half_close` stays off: a client that closes while it waits is gone,
/// and its request is dropped at once. hyper sees that only while it has no unread bytes, hence [`Client`].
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
    clock: &mut Clock<'_>,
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
                return Poll::Ready(());
            }
            if !is_closing && closing.as_mut().poll(cx).is_ready() {
                is_closing = true;
                // Half a request makes room for others at once; only a shutdown lets it go on.
                if !shutdown.is_cancelled() && clock.activity.is_unfinished() {
                    return Poll::Ready(());
                }
                Pin::new(&mut *connection).graceful_shutdown();
                continue;
            }
            // Asked only after `closing`: polling one token shared by all connections costs a lock that they share.
            if is_closing && !is_stopping && stopping.as_mut().poll(cx).is_ready() {
                is_stopping = true;
                clock.grace_end = Some(Instant::now() + clock.config.drain_grace);
            }
            match ready!(clock.poll_event(cx)) {
                Event::Cut => {}
                Event::Overdue => return Poll::Ready(()),
            }
        }
    })
    .await;
}

/// What a connection's clock can say.
enum Event {
    /// The request in flight was told to end: poll it.
    Cut,
    /// The connection is to be dropped.
    Overdue,
}

/// The one timer of a connection.
struct Clock<'a> {
    config: &'a ServerConfig,
    activity: &'a Activity,
    timer: Pin<Box<Sleep>>,
    grace_end: Option<Instant>,
}

impl<'a> Clock<'a> {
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
        if self.grace_end.is_some_and(|end| end <= now) && self.activity.cut() {
            self.grace_end = Some(now + LAST_WORDS);
            Event::Cut
        } else {
            Event::Overdue
        }
    }
}

/// Reads on for a while, so that the answer is not overtaken by a reset.
async fn linger(stream: TcpStream) {
    let mut rest = stream.take(LINGER_BYTES_MAX);
    // Neither an error nor the end of the time changes anything: the socket is closed next.
    let _ended = timeout(LINGER, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
}
