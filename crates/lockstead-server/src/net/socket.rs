//! A client's socket: the TLS handshake, the detection of a client that has left, and the lingering close.

use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use lockstead_raft::Role;
use rustix::net::{Shutdown, shutdown as shut_down};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::either::Either;
use tracing::debug;

use super::activity::Activity;
use super::connections::ConnectionHandle;
use super::handshakes::Handshakes;
use super::platform::{has_left, until_left};
use crate::config::ServerConfig;

/// The limits of a lingering close. Those of time are nginx's.
const LINGER_TIME_MAX: Duration = Duration::from_secs(30);
const LINGER_SILENCE_MAX: Duration = Duration::from_secs(5);
const LINGER_AT_SHUTDOWN: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 16 * 1_024 * 1_024;
/// The least time between two system calls that check whether a client is still connected. Checking more often would
/// gain little, because the client's close takes about as long to cross the network.
const PROBE_INTERVAL: Duration = Duration::from_millis(1);

/// The address and the certificate of a client. The default has neither.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sender {
    pub(crate) address: Option<SocketAddr>,
    /// The role that the client's certificate names.
    pub(crate) role: Option<Role>,
}

impl Sender {
    pub(crate) fn ip(self) -> Option<IpAddr> {
        self.address.map(|address| address.ip())
    }
}

/// A socket that can tell whether its client has closed it, without reading its input.
pub(crate) trait SeesClose: Copy {
    /// Waits until the runtime has seen the close.
    fn until_left(self) -> impl Future<Output = ()> + Send;

    /// Asks the kernel.
    fn has_left(self) -> bool;
}

impl SeesClose for &TcpStream {
    fn until_left(self) -> impl Future<Output = ()> + Send {
        until_left(self)
    }

    fn has_left(self) -> bool {
        has_left(self)
    }
}

/// The client at the other end of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Client<S> {
    pub(crate) socket: S,
    pub(crate) sender: Sender,
}

impl<S: SeesClose> Client<S> {
    /// Runs `call` as long as the client stays connected. It notices a close even behind input that nobody has read.
    ///
    /// # Errors
    /// The client has closed or reset the connection, or shut down its sending half. The caller must drop `call`.
    pub(crate) async fn while_connected<T>(self, mut call: Pin<&mut impl Future<Output = T>>) -> io::Result<T> {
        let mut leaving = pin!(self.socket.until_left());
        let mut probe_at = Instant::now();
        poll_fn(|cx| {
            // After a stall, the runtime may wake `call` before it has seen the close. So ask the kernel directly.
            let now = Instant::now();
            let is_probe_due = now >= probe_at;
            if is_probe_due {
                probe_at = now + PROBE_INTERVAL;
            }
            if leaving.as_mut().poll(cx).is_ready() || (is_probe_due && self.socket.has_left()) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            call.as_mut().poll(cx).map(Ok)
        })
        .await
    }
}

/// A socket that tells its [`Activity`] when bytes arrive, and the [`Handshakes`] when it has written some. It only borrows
/// the socket, because [`Client`] needs it too.
struct ObservedSocket<'a> {
    reader: ReadHalf<'a>,
    socket: &'a TcpStream,
    activity: &'a Activity,
    handshakes: &'a Handshakes,
}

impl ObservedSocket<'_> {
    fn poll_writing(
        &self,
        cx: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.poll_write_ready(cx))?;
            match write(self.socket) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => {
                    self.handshakes.note_write(*written.as_ref().unwrap_or(&0));
                    return Poll::Ready(written);
                }
            }
        }
    }
}

impl AsyncRead for ObservedSocket<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = ready!(Pin::new(&mut self.reader).poll_read(cx, buf));
        if buf.filled().len() > before {
            self.activity.received();
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for ObservedSocket<'_> {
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

/// The stream of a new connection, after its TLS handshake if there is one. `None` if that fails.
pub(crate) async fn open_socket<'a>(
    reader: ReadHalf<'a>,
    socket: &'a TcpStream,
    config: &ServerConfig,
    handle: &'a ConnectionHandle,
) -> Option<(impl AsyncRead + AsyncWrite + Unpin + use<'a>, Client<&'a TcpStream>)> {
    let observed = ObservedSocket { reader, socket, activity: &handle.activity, handshakes: handle.handshakes() };
    let (stream, role) = match &config.tls {
        None => (Either::Left(observed), None),
        Some(tls) => {
            let handshake = handle.handshakes().run(socket, async {
                // The time in the queue no longer counts as idle. A full node would otherwise close this connection
                // first, right after it has paid for its handshake.
                handle.activity.enter_head();
                tls.accept(observed).await
            });
            let handshake = Box::pin(timeout(config.header_timeout, handshake));
            let ended = handle.close.run_until_cancelled(handshake).await?.ok()?;
            let (stream, role) = ended
                .inspect_err(|error| {
                    debug!(%error, "the TLS handshake failed");
                    // In TLS 1.3, a client sends its request before it learns that its certificate was refused.
                    handle.activity.note_unread_input();
                })
                .ok()?;
            (Either::Right(Box::new(stream)), role)
        }
    };
    Some((stream, Client { socket, sender: Sender { address: socket.peer_addr().ok(), role } }))
}

/// Closes a socket, after a [`linger`] if it may have unread input. That ends at once if the slot is needed.
pub(crate) async fn close_socket(stream: TcpStream, handle: &ConnectionHandle) {
    if !handle.activity.has_unread_input() {
        return;
    }
    handle.activity.enter_idle();
    let cut_short = async {
        handle.close.cancelled().await;
        if handle.is_shutting_down() {
            sleep(LINGER_AT_SHUTDOWN).await;
        }
    };
    tokio::select! {
        () = linger(stream) => {}
        () = cut_short => {}
    }
}

/// Ends the output, and discards input until the client closes or a limit is reached.
///
/// Closing a socket with unread input resets the connection. The reset fails the client's next write, and can overtake
/// the response (RFC 9112, section 9.6).
pub(crate) async fn linger(stream: TcpStream) {
    // This fails if the client is gone, and then so does the first read.
    let _gone = shut_down(&stream, Shutdown::Write);
    let mut input = BufReader::new(stream.take(LINGER_BYTES_MAX));
    let discarding = async {
        while let Ok(Ok(bytes @ [_, ..])) = timeout(LINGER_SILENCE_MAX, input.fill_buf()).await {
            let length = bytes.len();
            input.consume(length);
        }
    };
    let _ended = timeout(LINGER_TIME_MAX, discarding).await;
}
