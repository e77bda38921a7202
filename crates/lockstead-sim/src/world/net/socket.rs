//! The sockets through which a process uses the network.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use lockstead_raft::sim::{Listener, Network, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

use super::{End, Net, Packet, Route, wake};
use crate::world::parse_address;

/// The most bytes that a sender may have under way or unread. A write waits beyond that.
const WINDOW_BYTES: usize = 256 << 10;
const PACKET_BYTES_MAX: usize = 4 << 10;

/// A machine's access to the network: it dials, and it accepts at one port.
#[derive(Clone)]
pub(crate) struct Card {
    pub(super) net: Net,
    pub(super) machine: usize,
    pub(super) port: u16,
    pub(super) route: Option<Route>,
}

struct Stream {
    net: Net,
    end: usize,
}

impl Card {
    /// Waits for a connection. The token is cancelled when the other side has closed it.
    pub(crate) async fn accept(&self) -> (Box<dyn Socket>, CancellationToken) {
        let accepted = poll_fn(|context| {
            let mut state = self.net.state();
            let Some(port) = state.ports.get_mut(&(self.machine, self.port)) else { return Poll::Pending };
            port.backlog.pop_front().map_or_else(|| wait(&mut port.waker, context), Poll::Ready)
        });
        let end = accepted.await;
        let left = self.net.state().ends[end].left.clone();
        (Box::new(Stream { net: self.net.clone(), end }), left)
    }
}

impl Network for Card {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (machine, port) = parse_address(address).ok_or(io::ErrorKind::NotFound)?;
            let end = {
                let mut state = self.net.state();
                if state.links.get(&(self.machine, machine)).is_some_and(|link| link.failed_dials > 0) {
                    return Err(io::Error::other("no new connections"));
                }
                let end = state.ends.len();
                state.ends.push(End { machine: self.machine, route: self.route, ..End::default() });
                state.ends.push(End { machine, is_closed: true, ..End::default() });
                state.send(end, Packet::Connect(port));
                end
            };
            let stream = Stream { net: self.net.clone(), end };
            let connected = poll_fn(|context| match &mut self.net.state().ends[end] {
                End { is_open: true, .. } => Poll::Ready(Ok(())),
                End { is_reset: true, .. } => Poll::Ready(Err(io::ErrorKind::ConnectionRefused)),
                end => wait(&mut end.reader, context),
            });
            connected.await?;
            Ok(Box::new(stream) as Box<dyn Socket>)
        })
    }
}

impl Listener for Card {
    fn address(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn next(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async { Ok(self.accept().await.0) })
    }
}

fn wait<T>(waker: &mut Option<Waker>, context: &Context<'_>) -> Poll<T> {
    *waker = Some(context.waker().clone());
    Poll::Pending
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut state = self.net.state();
        let end = &mut state.ends[self.end];
        let bytes = end.received.len().min(into.remaining());
        match end {
            _ if bytes > 0 => into.put_slice(&end.received.make_contiguous()[..bytes]),
            End { has_ended: true, .. } => {}
            End { is_reset: true, .. } => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            _ => return wait(&mut end.reader, context),
        }
        end.received.drain(..bytes);
        let other = &mut state.ends[self.end ^ 1];
        other.unread_bytes -= bytes;
        wake(&mut other.writer);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.net.state();
        let end = &mut state.ends[self.end];
        if end.is_reset || end.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if end.unread_bytes == WINDOW_BYTES {
            return wait(&mut end.writer, context);
        }
        let taken = bytes.len().min(WINDOW_BYTES - end.unread_bytes).min(PACKET_BYTES_MAX);
        end.unread_bytes += taken;
        state.send(self.end, Packet::Data(bytes[..taken].to_vec()));
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.net.state().send(self.end, Packet::Finish);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.net.state().close(self.end);
    }
}
