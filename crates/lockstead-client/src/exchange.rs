//! One try: one request to one node.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, IF_MATCH};
use hyper::{Method, Request, Response, StatusCode, body::Incoming};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use lockstead_api::{CLUSTER_HEADER, LEADER_HEADER};
use rustix::net::sockopt::set_socket_linger;
use rustls::{AlertDescription, CertificateError, RootCertStore};
use tokio::net::TcpStream;
use tower::ServiceExt;
use tower::util::MapResponse;

use crate::clock::Moment;
use crate::credentials::{Credentials, KeyInUse, tls};
use crate::endpoint::Endpoint;

const CONNECT: Duration = Duration::from_secs(1);
const IDLE: Duration = Duration::from_secs(15);
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// What is asked of a node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) path: String,
    /// A JSON body, empty for none.
    pub(crate) body: Bytes,
    /// The header `if-match`.
    pub(crate) if_match: Option<String>,
    /// Says what is odd with the body of a 200.
    pub(crate) check: fn(&Bytes) -> Result<(), String>,
}

/// What a node said.
#[derive(Clone, Debug)]
pub(crate) struct Said {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
    pub(crate) leader: Option<Endpoint>,
    /// The lineage that the node belongs to.
    pub(crate) cluster: Option<String>,
    /// Read before the request was sent.
    pub(crate) sent: Moment,
}

/// Why a try brought no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Silence {
    /// No connection: the node knows nothing of the request.
    #[error("{0}")]
    NotSent(String),
    /// The connection was lost, or no answer came in time: it may or may not have taken effect.
    #[error("{0}")]
    NoAnswer(String),
    /// Whoever is there can't be talked to, and trying again won't help.
    #[error("{0}")]
    Odd(String),
}

type Stream = TokioIo<TcpStream>;
type Connector = HttpsConnector<MapResponse<HttpConnector, fn(Stream) -> Stream>>;

/// Connections to all nodes, kept alive between requests.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    http: Client<Connector, Full<Bytes>>,
    key: Option<Arc<KeyInUse>>,
}

impl Exchange {
    pub(crate) fn new(credentials: &Credentials) -> Self {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT));
        let http = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(IDLE)
            .pool_timer(TokioTimer::new())
            .build(over_tls(credentials, connector.map_response(forget_at_close as fn(Stream) -> Stream)));
        Self { http, key: credentials.key.clone() }
    }

    /// Sends a request and reads the whole answer. Dropping the future drops the connection, by which the node learns
    /// that nobody waits any more.
    ///
    /// A node of another cluster than `cluster` refuses the request.
    pub(crate) async fn send(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        cluster: Option<&str>,
        time_max: Duration,
    ) -> Result<Said, Silence> {
        let key = self.key.as_ref().filter(|_| endpoint.is_tls());
        loop {
            let shown = key.map(|key| key.header());
            let request = request(endpoint, call, cluster, shown.as_ref());
            let request = request.map_err(|error| Silence::NotSent(error.to_string()))?;
            let sent = Moment::now();
            let said = tokio::time::timeout(time_max, self.answer(request, sent)).await;
            let said = said
                .unwrap_or_else(|_| Err(Silence::NoAnswer(format!("no answer within {} ms", time_max.as_millis()))))?;
            let refused = shown.filter(|_| said.status == StatusCode::UNAUTHORIZED);
            if !key.zip(refused).is_some_and(|(key, refused)| key.has_changed(&refused)) {
                return Ok(said);
            }
        }
    }

    async fn answer(&self, request: Request<Full<Bytes>>, sent: Moment) -> Result<Said, Silence> {
        let response = self.http.request(request).await.map_err(|error| silence(&error))?;
        let (status, leader, cluster) = (response.status(), leader(&response), cluster(&response));
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| Silence::NoAnswer(format!("the answer broke off: {error}")))?;
        Ok(Said { status, body: body.to_bytes(), leader, cluster, sent })
    }
}

/// Speaks TLS with `https://` addresses.
fn over_tls<C>(credentials: &Credentials, connector: C) -> HttpsConnector<C> {
    let trusting_nobody = || tls(RootCertStore::empty()).with_no_client_auth();
    let tls = credentials.tls.as_deref().map_or_else(trusting_nobody, Clone::clone);
    let mut builder = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    if let Some(name) = credentials.node_name.clone() {
        builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    builder.enable_http1().wrap_connector(connector)
}

/// What was sent and not received when a connection is closed must never arrive: after an outage the kernel would deliver
/// a renewal of somebody who has given up long ago.
fn forget_at_close(stream: Stream) -> Stream {
    let _as_the_kernel_likes = set_socket_linger(stream.inner(), Some(Duration::ZERO));
    stream
}

fn request(
    endpoint: &Endpoint,
    call: &Call,
    cluster: Option<&str>,
    key: Option<&HeaderValue>,
) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
    let mut builder = Request::builder().header(CONTENT_TYPE, "application/json");
    if let Some(cluster) = cluster {
        builder = builder.header(CLUSTER_HEADER, cluster);
    }
    if let Some(key) = key {
        builder = builder.header(AUTHORIZATION, key);
    }
    if let Some(tag) = &call.if_match {
        builder = builder.header(IF_MATCH, tag);
    }
    builder
        .method(call.method.clone())
        .uri(endpoint.uri(&call.path)?)
        .header(ACCEPT, "application/json")
        .body(Full::new(call.body.clone()))
}

fn leader(response: &Response<Incoming>) -> Option<Endpoint> {
    response.headers().get(LEADER_HEADER)?.to_str().ok()?.parse().ok()
}

fn cluster(response: &Response<Incoming>) -> Option<String> {
    Some(response.headers().get(CLUSTER_HEADER)?.to_str().ok()?.to_owned())
}

fn silence(error: &hyper_util::client::legacy::Error) -> Silence {
    if let Some(why) = oddity(error) {
        return Silence::Odd(why);
    }
    let why = innermost(error);
    if error.is_connect() { Silence::NotSent(why) } else { Silence::NoAnswer(why) }
}

/// Why the other side speaks another protocol, or is not who it should be.
fn oddity(error: &(dyn Error + 'static)) -> Option<String> {
    match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidMessage(_)) => Some("it doesn't speak TLS: try http://".to_owned()),
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            Some("its certificate was signed by another CA: is LOCKSTEAD_CA right?".to_owned())
        }
        Some(
            rustls::Error::AlertReceived(AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure)
            | rustls::Error::PeerIncompatible(_),
        ) => Some("it shares no TLS version or cipher with this client: if it is a proxy, turn on TLS 1.3".to_owned()),
        Some(rustls::Error::AlertReceived(alert)) => {
            let advice = match alert {
                AlertDescription::CertificateExpired => "it has expired, or is not valid yet",
                AlertDescription::UnsupportedCertificate => "does it have the extended key usage clientAuth?",
                _ => "is that from the same cluster?",
            };
            Some(format!("it refuses the certificate of this client ({alert:?}): {advice}"))
        }
        Some(tls) => Some(tls.to_string()),
        None if error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse) => {
            Some("it doesn't speak HTTP: try https://".to_owned())
        }
        None => oddity(cause(error)?),
    }
}

/// The deepest cause says what happened; the layers above only say where.
fn innermost(error: &(dyn Error + 'static)) -> String {
    cause(error).map_or_else(|| error.to_string(), innermost)
}

/// An I/O error has as its source not what it wraps, but the source of that.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tls_alert_is_explained_by_its_cause() {
        for (alert, cause) in [
            (AlertDescription::ProtocolVersion, "TLS 1.3"),
            (AlertDescription::CertificateExpired, "has expired"),
            (AlertDescription::UnsupportedCertificate, "clientAuth"),
            (AlertDescription::UnknownCA, "same cluster"),
        ] {
            let why = oddity(&io::Error::other(rustls::Error::AlertReceived(alert))).unwrap();
            assert!(why.contains(cause), "{why}");
        }
    }
}
