//! A client's socket under any protocol: TLS, whether the client is still there, and how it is closed.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use lockstead_raft::Role;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{Shutdown, shutdown as shut_down};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::time::{Instant, timeout};
use tokio_util::either::Either;
use tracing::debug;

use super::activity::Activity;
use super::connections::ConnectionHandle;
use crate::config::ServerConfig;

/// How long, and for how many bytes, a connection is read on after an answer that left its body unread: closing it at
/// once would reset it, and the reset can overtake the answer (RFC 9112, section 9.6).
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: u64 = 16 * 1_024 * 1_024;
/// For how long the kernel's word that a client is there counts. The end of a connection takes as long to travel.
const PROBE_INTERVAL: Duration = Duration::from_millis(1);

/// The other end of a connection. The default is a stranger.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sender {
    pub(crate) address: Option<SocketAddr>,
    /// Whom its certificate names.
    pub(crate) role: Option<Role>,
}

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
    pub(crate) async fn while_connected<T>(self, mut call: Pin<&mut impl Future<Output = T>>) -> io::Result<T> {
        // Unread bytes make a socket readable as well; no other sign than the end counts as urgent.
        let mut leaving = pin!(self.socket.ready(Interest::PRIORITY));
        let mut probe_at = Instant::now();
        poll_fn(|cx| {
            // After a stall, `call` may be woken before the runtime has heard of the end: the kernel knows it.
            let now = Instant::now();
            let is_probe_due = now >= probe_at;
            if is_probe_due {
                probe_at = now + PROBE_INTERVAL;
            }
            if leaving.as_mut().poll(cx).is_ready() || (is_probe_due && self.has_left()) {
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
struct ObservedSocket<'a> {
    reader: ReadHalf<'a>,
    socket: &'a TcpStream,
    activity: Arc<Activity>,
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
                written => return Poll::Ready(written),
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
    handle: &ConnectionHandle,
) -> Option<(impl AsyncRead + AsyncWrite + Unpin + use<'a>, Client<'a>)> {
    let observed = ObservedSocket { reader, socket, activity: Arc::clone(&handle.activity) };
    let (stream, role) = match &config.tls {
        None => (Either::Left(observed), None),
        Some(tls) => {
            // The handshake is part of the time for the first head.
            let handshake = Box::pin(timeout(config.header_timeout, tls.accept(observed)));
            let ended = handle.close.run_until_cancelled(handshake).await?.ok()?;
            let (stream, role) = ended
                .inspect_err(|error| debug!(target: "lockstead_server::socket", %error, "the TLS handshake failed"))
                .ok()?;
            (Either::Right(Box::new(stream)), role)
        }
    };
    Some((stream, Client { socket, sender: Sender { address: socket.peer_addr().ok(), role } }))
}

/// If a request was left unread, reads on for a while, so that its answer is not overtaken by a reset.
pub(crate) async fn close_socket(stream: TcpStream, handle: &ConnectionHandle) {
    if handle.activity.has_unread_input() {
        // Neither an error nor the end of the time changes anything: the socket is closed next.
        let _ended = timeout(LINGER, tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink())).await;
    }
}
