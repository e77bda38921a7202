//! hyper's connector for the simulated network.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tower::Service;

use super::endpoint::Endpoint;
use super::process::machine;

/// How long a node may take to accept a connection, as on a real machine.
pub(crate) const CONNECT: Duration = Duration::from_secs(6);

/// An open connection.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Connection for Box<dyn Socket> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Dialer;

#[expect(clippy::unused_self, reason = "the simulator has neither a name server nor a limit on descriptors")]
impl Dialer {
    pub(crate) fn new(_: &[Endpoint]) -> Self {
        Self
    }

    pub(crate) fn for_crowd(&self) -> Self {
        Self
    }

    pub(crate) fn refresh(&self) {}
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Box<dyn Socket>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(async move {
            let address = uri.authority().ok_or(io::ErrorKind::InvalidInput)?;
            timeout(CONNECT, machine().connect(address.as_str())).await?.map(TokioIo::new)
        })
    }
}
