//! The protocol of an endpoint whose response is not HTTP, for an error that says what is wrong with the address.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::platform::connect::CONNECT;
use crate::platform::endpoint::Endpoint;

/// What an endpoint speaks instead of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tls,
    Redis,
    /// Anything inside TLS. It is not examined.
    OtherInTls,
    Other,
}

impl Protocol {
    /// Sends the endpoint a request, and looks at the first bytes of its response. hyper does not show the bytes that it
    /// can't parse.
    pub(crate) async fn at(endpoint: &Endpoint) -> Self {
        if endpoint.is_tls() {
            return Self::OtherInTls;
        }
        let first_bytes = async {
            let mut stream = TcpStream::connect(endpoint.authority()).await?;
            stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
            stream.read_u16().await.map(u16::to_be_bytes)
        };
        match timeout(CONNECT, first_bytes).await {
            // An alert or a handshake, and the major version.
            Ok(Ok([21 | 22, 3])) => Self::Tls,
            // The start of an error such as `-ERR`.
            Ok(Ok([b'-', b'A'..=b'Z'])) => Self::Redis,
            _ => Self::Other,
        }
    }

    /// What was seen, and what to try.
    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Tls => "it doesn't speak HTTP: try https://",
            Self::Redis => "it speaks the Redis protocol, not HTTP: use the node's client port",
            Self::OtherInTls => "it speaks TLS, but not HTTP, as a node's Redis port does: use the client port",
            Self::Other => "its response is not HTTP: use a node's client port",
        }
    }
}
