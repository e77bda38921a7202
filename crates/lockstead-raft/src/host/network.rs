//! Connections between nodes.

use std::io;
use std::net::SocketAddr;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, lookup_host};

use super::names::Names;

/// A stream of bytes in both directions, such as TCP, or TLS over it.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// The dialing side of the network.
pub trait Network: Send + Sync {
    /// Connects to `host:port`.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>>;
}

/// A port that is bound already.
pub trait Listener: Send {
    /// The address that it is bound to.
    ///
    /// # Errors
    /// It has none, as in the simulator.
    fn address(&self) -> io::Result<SocketAddr>;

    /// Waits for the next connection. The port stays usable after an error.
    fn next(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>>;
}

pub(super) struct Tcp(Names);

impl Tcp {
    pub(super) fn new() -> Self {
        Self(Names::new(|name| Box::pin(async move { Ok(lookup_host(name).await?.collect()) })))
    }
}

impl Network for Tcp {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            without_delay(match address.parse::<SocketAddr>() {
                Ok(address) => TcpStream::connect(address).await?,
                Err(_) => self.0.connect(address, TcpStream::connect).await?,
            })
        })
    }
}

impl Listener for TcpListener {
    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    fn next(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            loop {
                // A connection that is broken already says nothing about the port.
                match without_delay(self.accept().await?.0) {
                    Ok(socket) => return Ok(socket),
                    Err(error) => tracing::debug!(%error, "a peer connection ended"),
                }
            }
        })
    }
}

/// Turns Nagle's algorithm off, because most frames are small and somebody waits for each.
fn without_delay(stream: TcpStream) -> io::Result<Box<dyn Socket>> {
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}
