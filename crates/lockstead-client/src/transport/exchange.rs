//! HTTP connections, and the exchange of one request and its response.

use std::borrow::Cow;
use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, IF_MATCH};
use hyper::{Method, Request, StatusCode, body::Incoming};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use lockstead_api::{AGE_HEADER, CLUSTER_HEADER, LEADER_HEADER, REQUEST_GRACE_MS};
use lockstead_core::units::in_words;
use rustls::{AlertDescription, CertificateError, RootCertStore};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::platform::clock::Moment;
use crate::platform::connect::Dialer;
use crate::platform::endpoint::Endpoint;
use crate::protocol::request::unsigned_ms;
use crate::transport::body::RequestBody;
use crate::transport::credentials::{Credentials, KeyInUse, tls};

/// How long after the end of its wait a request may be unanswered: the node's own limit and a second for the way. Cut
/// earlier, a node that would have said that nothing was changed leaves an unknown outcome.
pub(crate) const ANSWER_GRACE: Duration = Duration::from_millis(REQUEST_GRACE_MS + 1_000);
const IDLE: Duration = Duration::from_secs(15);
const IDLE_PER_NODE_MAX: usize = 64;
/// The largest response is a backup, which has up to 40 MiB.
const ANSWER_BYTES_MAX: usize = 48 << 20;
/// A timer that fires this late shows that the runtime was blocked.
pub(crate) const LATE: Duration = Duration::from_millis(100);
/// How often a try gets more time for that reason, and how much.
const EXTENSIONS_MAX: usize = 3;
const EXTENSION: Duration = Duration::from_millis(500);

/// An HTTP request to a node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) path: Cow<'static, str>,
    /// A JSON body, empty for none.
    pub(crate) body: Bytes,
    /// The header `if-match`.
    pub(crate) if_match: Option<String>,
    /// The header `lockstead-holds`.
    pub(crate) holds: Option<Arc<str>>,
    /// Whether the body of a 200 is an answer to this call.
    pub(crate) check: fn(&Bytes) -> bool,
}

impl Call {
    /// A GET whose answer may have any body.
    pub(crate) fn get_any(path: impl Into<Cow<'static, str>>) -> Self {
        Self {
            method: Method::GET,
            path: path.into(),
            body: Bytes::new(),
            if_match: None,
            holds: None,
            check: |_| true,
        }
    }
}

/// Which connection a request takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Connection {
    /// An idle one, if there is one.
    Pooled,
    /// A new one, which is closed after the answer.
    New,
    /// A new one. If the answer is a stream of events, it is not read: see [`Sending::into_stream`].
    Streaming,
}

/// How a request is sent, and how far it has come.
#[derive(Debug)]
pub(crate) struct Sending {
    pub(crate) connection: Connection,
    /// For connecting, the TLS handshake and the answer together.
    pub(crate) time_max: Duration,
    /// How long it may wait for its turn in a lane.
    pub(crate) queue_time_max: Duration,
    /// How long it may be unanswered once a lane has sent it, even beyond `queue_time_max`.
    pub(crate) answer_grace: Duration,
    /// When its caller began to wait for a lock.
    pub(crate) queued_since: Option<Instant>,
    /// It takes a connection of [`Pool::of_crowd`].
    pub(crate) is_in_crowd: bool,
    sent_at: Mutex<Instant>,
    /// Whether the batch that it has joined may reach the node.
    batch: OnceLock<watch::Receiver<bool>>,
    captured: Mutex<Option<CaptureConnection>>,
    stream: Mutex<Option<Incoming>>,
}

impl Sending {
    pub(crate) fn new(connection: Connection, time_max: Duration) -> Self {
        Self {
            connection,
            time_max,
            queue_time_max: time_max,
            answer_grace: Duration::ZERO,
            queued_since: None,
            is_in_crowd: false,
            sent_at: Instant::now().into(),
            batch: OnceLock::new(),
            captured: Mutex::default(),
            stream: Mutex::default(),
        }
    }

    /// When the request was sent, alone or in a batch. Until then, when it was made.
    pub(crate) fn sent_at(&self) -> Instant {
        *self.sent_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note_sent(&self) {
        *self.sent_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// The body of the answer, if that is a stream of events.
    pub(crate) fn into_stream(self) -> Option<Incoming> {
        self.stream.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the request may have reached the node. It cannot before it has a connection.
    pub(crate) fn has_connected(&self) -> bool {
        let captured = self.captured.lock().unwrap_or_else(PoisonError::into_inner);
        captured.as_ref().is_some_and(|captured| captured.connection_metadata().is_some())
            || self.batch.get().is_some_and(|may_arrive| *may_arrive.borrow())
    }

    /// Records that the request is part of a batch. The batch goes on at least until this `Sending` is dropped.
    pub(crate) fn go_with(&self, batch: watch::Receiver<bool>) {
        self.note_sent();
        let _joined_before = self.batch.set(batch);
    }

    fn watch(&self, request: &mut Request<RequestBody>) {
        self.note_sent();
        *self.captured.lock().unwrap_or_else(PoisonError::into_inner) = Some(capture_connection(request));
    }

    pub(crate) fn timed_out(&self) -> SendError {
        self.timed_out_after(self.time_max)
    }

    pub(crate) fn timed_out_after(&self, time: Duration) -> SendError {
        let time = in_words(unsigned_ms(time));
        if self.has_connected() {
            SendError::NoAnswer(format!("no answer within {time}"))
        } else {
            SendError::NotSent(format!("no connection within {time}"))
        }
    }
}

/// An HTTP response. It may be a node's or a proxy's.
#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
    pub(crate) leader: Option<Endpoint>,
    /// The lineage that the node belongs to.
    pub(crate) cluster: Option<Arc<str>>,
    /// The header [`AGE_HEADER`] of a backup.
    pub(crate) age: Option<Box<HeaderValue>>,
    /// The time just before the request was sent.
    pub(crate) sent: Moment,
}

impl Response {
    /// The response to one operation of this batch, with the headers of the batch.
    pub(crate) fn with(&self, status: StatusCode, body: Bytes) -> Self {
        Self { status, body, leader: self.leader.clone(), cluster: self.cluster.clone(), age: None, sent: self.sent }
    }
}

/// The reason why a request got no whole HTTP response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// No connection: the node knows nothing of the request.
    #[error("{0}")]
    NotSent(String),
    /// The request did not get its turn in a lane in time.
    #[error("the request was not sent, because the node has not answered the earlier ones of this client")]
    HeldBack,
    /// The connection was lost, or no answer came in time: it may or may not have taken effect.
    #[error("{0}")]
    NoAnswer(String),
    /// The other side closed the connection before a response began: it may or may not have taken effect. The message
    /// is for an endpoint that is not known to be a node's.
    #[error(
        "it closed the connection without a response: check that this is a node's client port, and not its peer port"
    )]
    Closed,
    /// The response began, and was cut off or too long.
    #[error("{0}")]
    Broken(String),
    /// The bytes that came back are not HTTP. [`crate::transport::diagnosis::Protocol::at`] finds out what they are.
    #[error("its response is not HTTP")]
    NotHttp,
    /// TLS fails because of a wrong scheme, version or certificate. Trying again won't help.
    #[error("{0}")]
    Misconfigured(String),
}

type Connector = HttpsConnector<Dialer>;

/// Connections to all nodes, kept alive between requests.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    clients: Arc<Clients>,
    key: Option<Arc<KeyInUse>>,
}

#[derive(Debug)]
struct Clients {
    dialer: Dialer,
    connector: Connector,
    crowd_connector: Connector,
    pool: RwLock<Pool>,
    unpooled: Client<Connector, RequestBody>,
}

#[derive(Debug)]
struct Pool {
    client: Client<Connector, RequestBody>,
    /// The waiters of a busy client have connections of their own, so that they take none away from renewals.
    of_crowd: Client<Connector, RequestBody>,
    created: Instant,
}

impl Pool {
    fn new(connector: Connector, crowd_connector: Connector) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_idle_timeout(IDLE).pool_timer(TokioTimer::new()).pool_max_idle_per_host(IDLE_PER_NODE_MAX);
        Self { client: builder.build(connector), of_crowd: builder.build(crowd_connector), created: Instant::now() }
    }
}

impl Exchange {
    pub(crate) fn new(endpoints: &[Endpoint], credentials: &Credentials) -> Self {
        let dialer = Dialer::new(endpoints);
        let connector = over_tls(credentials, dialer.clone());
        let crowd_connector = over_tls(credentials, dialer.for_crowd());
        let pool = RwLock::new(Pool::new(connector.clone(), crowd_connector.clone()));
        let unpooled = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector.clone());
        Self {
            clients: Arc::new(Clients { dialer, connector, crowd_connector, pool, unpooled }),
            key: credentials.key.clone(),
        }
    }

    /// Gives up the idle connections, because a request that was `sent` at this time has stayed silent. Behind one address
    /// they may all lead to the same dead host. hyper can only replace its whole pool, so the many waits that end with one
    /// host do that once.
    pub(crate) fn forget_idle_connections(&self, sent: Instant) {
        let mut pool = self.clients.pool.write().unwrap_or_else(PoisonError::into_inner);
        if pool.created <= sent {
            *pool = Pool::new(self.clients.connector.clone(), self.clients.crowd_connector.clone());
        }
    }

    /// The same connections, for an address that may not be a node's.
    pub(crate) fn without_key(&self) -> Self {
        Self { clients: Arc::clone(&self.clients), key: None }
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
        sending: &Sending,
    ) -> Result<Response, SendError> {
        self.clients.dialer.refresh();
        let key = self.key.as_ref().filter(|_| endpoint.is_tls());
        loop {
            let shown = key.map(|key| key.header());
            let request = request(endpoint, call, cluster, shown.as_ref(), sending.queued_since);
            let mut request = request.map_err(|error| SendError::NotSent(error.to_string()))?;
            sending.watch(&mut request);
            let answer = self.answer(request, sending, Moment::now());
            let response = within(sending.time_max, answer).await.ok_or_else(|| sending.timed_out())??;
            let refused = shown.filter(|_| response.status == StatusCode::UNAUTHORIZED && response.cluster.is_some());
            if !key.zip(refused).is_some_and(|(key, refused)| key.has_changed(&refused)) {
                return Ok(response);
            }
        }
    }

    async fn answer(
        &self,
        request: Request<RequestBody>,
        sending: &Sending,
        sent: Moment,
    ) -> Result<Response, SendError> {
        let response = match sending.connection {
            Connection::Pooled => {
                let pool = self.clients.pool.read().unwrap_or_else(PoisonError::into_inner);
                let client = if sending.is_in_crowd { &pool.of_crowd } else { &pool.client };
                client.request(request)
            }
            Connection::New | Connection::Streaming => self.clients.unpooled.request(request),
        };
        let response = response.await.map_err(|error| send_error(&error))?;
        let (status, leader, cluster) = (response.status(), leader(&response), cluster(&response));
        let age = response.headers().get(AGE_HEADER).cloned().map(Box::new);
        if sending.connection == Connection::Streaming && is_event_stream(&response) {
            *sending.stream.lock().unwrap_or_else(PoisonError::into_inner) = Some(response.into_body());
            return Ok(Response { status, body: Bytes::new(), leader, cluster, age, sent });
        }
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| SendError::Broken(format!("the answer broke off: {error}")))?;
        Ok(Response { status, body: body.to_bytes(), leader, cluster, age, sent })
    }
}

/// A timeout that allows for a blocked runtime. The answer may have arrived meanwhile, and another task has to read it.
pub(crate) async fn within<T>(time_max: Duration, work: impl Future<Output = T>) -> Option<T> {
    let (mut work, mut time_max) = (pin!(work), time_max);
    for _ in 0..=EXTENSIONS_MAX {
        let started = Instant::now();
        match timeout(time_max, &mut work).await {
            Ok(done) => return Some(done),
            Err(_) if started.elapsed().saturating_sub(time_max) < LATE => break,
            Err(_) => time_max = EXTENSION,
        }
    }
    None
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

fn request(
    endpoint: &Endpoint,
    call: &Call,
    cluster: Option<&str>,
    key: Option<&HeaderValue>,
    queued_since: Option<Instant>,
) -> Result<Request<RequestBody>, hyper::http::Error> {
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
    if let Some(holds) = &call.holds {
        builder = builder.header("lockstead-holds", &**holds);
    }
    builder
        .method(call.method.clone())
        .uri(endpoint.uri(&call.path)?)
        .header(ACCEPT, "application/json")
        .body(RequestBody::new(call.body.clone(), queued_since))
}

fn is_event_stream(response: &hyper::Response<Incoming>) -> bool {
    let media_type = response.headers().get(CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    response.status() == StatusCode::OK && media_type.starts_with(b"text/event-stream")
}

fn leader(response: &hyper::Response<Incoming>) -> Option<Endpoint> {
    response.headers().get(LEADER_HEADER)?.to_str().ok()?.parse().ok()
}

fn cluster(response: &hyper::Response<Incoming>) -> Option<Arc<str>> {
    response.headers().get(CLUSTER_HEADER)?.to_str().ok().filter(|id| !id.is_empty()).map(Arc::from)
}

fn send_error(error: &hyper_util::client::legacy::Error) -> SendError {
    if let Some(why) = misconfiguration(error) {
        return SendError::Misconfigured(why);
    }
    if error.source().and_then(|cause| cause.downcast_ref()).is_some_and(hyper::Error::is_parse) {
        return SendError::NotHttp;
    }
    match (error.is_connect(), is_closed(error)) {
        (true, true) => SendError::NotSent(
            "it closed the connection during the handshake: check the port and the scheme".to_owned(),
        ),
        (true, false) => SendError::NotSent(innermost(error)),
        (false, true) => SendError::Closed,
        (false, false) => SendError::NoAnswer(innermost(error)),
    }
}

/// Whether the other side has closed or reset the connection.
fn is_closed(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    error.downcast_ref().is_some_and(hyper::Error::is_incomplete_message)
        || error
            .downcast_ref()
            .is_some_and(|it: &io::Error| matches!(it.kind(), BrokenPipe | ConnectionReset | UnexpectedEof))
        || cause(error).is_some_and(is_closed)
}

/// Why the other side speaks another protocol, or is not who it should be.
fn misconfiguration(error: &(dyn Error + 'static)) -> Option<String> {
    match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidMessage(_)) => Some("it doesn't speak TLS: try http://".to_owned()),
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            Some("its certificate was signed by another CA: is LOCKSTEAD_CA right?".to_owned())
        }
        Some(
            rustls::Error::AlertReceived(AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure)
            | rustls::Error::PeerIncompatible(_),
        ) => Some("it shares no TLS version or cipher with this client: if it is a proxy, turn on TLS 1.3".to_owned()),
        // These errors are transient, and may come after the request was sent.
        Some(rustls::Error::DecryptError | rustls::Error::AlertReceived(AlertDescription::InternalError)) => None,
        Some(rustls::Error::AlertReceived(AlertDescription::CertificateRequired)) => {
            Some("it requires a client certificate, as a node's peer port does: use the client port".to_owned())
        }
        Some(rustls::Error::AlertReceived(alert)) => {
            let advice = match alert {
                AlertDescription::CertificateExpired => "it has expired, or is not valid yet",
                AlertDescription::UnsupportedCertificate => "does it have the extended key usage clientAuth?",
                _ => "is that from the same cluster?",
            };
            Some(format!("it refuses the certificate of this client ({alert:?}): {advice}"))
        }
        Some(tls) => Some(tls.to_string()),
        None => misconfiguration(cause(error)?),
    }
}

/// The deepest cause says what happened; the layers above only say where.
fn innermost(error: &(dyn Error + 'static)) -> String {
    cause(error).map_or_else(|| error.to_string(), innermost)
}

/// The next cause of an error. `io::Error::source` skips the error that it wraps, so this looks at that first.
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
            (AlertDescription::CertificateRequired, "peer port"),
        ] {
            let why = misconfiguration(&io::Error::other(rustls::Error::AlertReceived(alert))).unwrap();
            assert!(why.contains(cause), "{why}");
        }
    }
}
