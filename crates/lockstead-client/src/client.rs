//! The calls.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::{Method, StatusCode};
use lockstead_api::{
    ACQUIRE_PATH, AcquireAnswer, BACKUP_PATH, CLUSTER_PATH, ClusterAnswer, ErrorBody, ErrorCode, GET_PATH, GetAnswer,
    HealthAnswer, RELEASE_PATH, RENEW_PATH, ReleaseAnswer, ReleaseBody, RenewAnswer, RenewBody, Secret,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::credentials::Credentials;
use crate::endpoint::{Endpoint, EndpointError};
use crate::error::{CallError, Refusal};
use crate::exchange::{Call, Exchange};
use crate::files::directory_of;
use crate::lease::Lease;
use crate::outcome::{AcquireOutcome, GetOutcome, Granted, Held, ReleaseOutcome, RenewOutcome, Renewed, Reply};
use crate::random;
use crate::request::{Acquire, Claim, Freshness, Renew, whole_ms};
use crate::route::Router;
use crate::tries::{Copies, Decided, Plan, Tries};

/// How a client behaves.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// How long after its wait a call gives up. Default 10 s; more rides out longer trouble, less reports it sooner. A
    /// request already sent may add up to 6 s, or this length once more if it is shorter: a node without a leader takes
    /// 5 s to say that nothing was changed.
    pub timeout: Duration,
    /// For nodes that speak TLS.
    pub credentials: Credentials,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(10), credentials: Credentials::default() }
    }
}

/// A client of one cluster. It follows the leader, goes on to the next endpoint on trouble, and repeats what may safely
/// be repeated.
///
/// Dropping the future of a call drops its connection, by which the cluster withdraws the request: a waiting acquire
/// leaves the queue, a grant that raced the drop is given back or ends with its TTL.
///
/// [`Client::lock`] is what most programs need. The other calls answer as the HTTP interface does, its JSON included.
///
/// A clone is cheap, and shares connections and what was learnt about the cluster.
#[derive(Clone, Debug)]
pub struct Client {
    exchange: Exchange,
    router: Arc<Router>,
    config: ClientConfig,
    /// Where its guards take locks, if not from a cluster.
    pub(crate) directory: Option<Arc<Path>>,
}

impl Client {
    /// A client of the cluster that these nodes belong to, as in `http://10.0.0.1:7401,http://10.0.0.2:7401`, or of the
    /// locks of this machine in a directory, as in `file:///var/lock/app`. For `https://` the environment names the file of
    /// the CA and the key: see [`Credentials::from_env`]. Connects to nothing yet.
    ///
    /// # Errors
    /// The first address or file that can't be used.
    pub fn connect(endpoints: &str) -> Result<Self, EndpointError> {
        if let Some(directory) = directory_of(endpoints)? {
            return Ok(Self { directory: Some(directory.into()), ..Self::new(Vec::new(), ClientConfig::default()) });
        }
        let endpoints = endpoints.split(',').map(str::parse).collect::<Result<Vec<Endpoint>, _>>()?;
        let credentials = Credentials::from_env(&endpoints)?;
        Ok(Self::new(endpoints, ClientConfig { credentials, ..ClientConfig::default() }))
    }

    /// A client that knows these nodes. Unless it trusts the CAs of the system, it learns of others as leaders. Connects to
    /// nothing yet.
    #[must_use]
    pub fn new(endpoints: Vec<Endpoint>, config: ClientConfig) -> Self {
        let exchange = Exchange::new(&config.credentials);
        let router = Router::new(endpoints, config.credentials.leaders);
        Self { exchange, router: Arc::new(router), config, directory: None }
    }

    /// The nodes it was given.
    #[must_use]
    pub fn endpoints(&self) -> &[Endpoint] {
        self.router.endpoints()
    }

    /// Takes a lock, trying for `wait` + [`ClientConfig::timeout`]. All tries carry one request id and the time already
    /// waited, so a lost answer costs neither the grant nor the place in the queue.
    ///
    /// # Errors
    /// [`CallError`]; an unknown outcome names the request id.
    pub async fn acquire(&self, request: &Acquire) -> Result<Reply<AcquireOutcome>, CallError> {
        self.acquire_boxed(request).await
    }

    /// A future is compiled in each crate that polls it. Boxed, the frequent calls are compiled and optimised here.
    #[inline(never)]
    fn acquire_boxed<'a>(&'a self, request: &'a Acquire) -> BoxFuture<'a, Result<Reply<AcquireOutcome>, CallError>> {
        Box::pin(async move {
            let request_id = request.request_id.clone().map_or_else(random::request_id, Ok)?;
            let length = request.wait.length();
            let copies = if length == Some(Duration::ZERO) { Copies::Many } else { Copies::One };
            let mut tries = self.tries_for(copies, length);
            self.acquire_in_turns(request, &request_id, &mut tries)
                .await
                .map_err(|error| with_request_id(error, request_id))
        })
    }

    /// Requests of at most 50 s of waiting each, until the whole wait is over.
    async fn acquire_in_turns(
        &self,
        request: &Acquire,
        request_id: &str,
        tries: &mut Tries<'_>,
    ) -> Result<Reply<AcquireOutcome>, CallError> {
        loop {
            let asked_at = tries.elapsed();
            let decided = tries.until_decided(|waited| acquire_plan(request, request_id, waited)).await?;
            let reply = acquire_reply(&decided, request_id)?;
            let goes_on = match &reply.outcome {
                AcquireOutcome::Granted(_) => false,
                // The copy may have got the lock since. Asked again, it is there, or the copy is closed by then.
                _ if decided.left_copy => tries.have_time(),
                AcquireOutcome::Held(held) => !held.is_done && request.wait.next(asked_at).more,
                AcquireOutcome::LimitExceeded { .. } => false,
            };
            if !goes_on {
                return Ok(reply);
            }
        }
    }

    /// Ends a hold. If another try may have done so, "not holder" counts as released.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn release(&self, name: &str, token: impl Into<Secret>) -> Result<Reply<ReleaseOutcome>, CallError> {
        self.release_boxed(name, token.into()).await
    }

    #[inline(never)]
    fn release_boxed<'a>(
        &'a self,
        name: &'a str,
        token: Secret,
    ) -> BoxFuture<'a, Result<Reply<ReleaseOutcome>, CallError>> {
        Box::pin(async move {
            let call = post::<ReleaseAnswer>(RELEASE_PATH, &ReleaseBody { name: name.to_owned(), token });
            let mut tries = self.tries();
            let decided = tries.until_decided(|_| plan(&call)).await?;
            let outcome = match decided.said.status {
                StatusCode::OK => ReleaseOutcome::Released,
                StatusCode::CONFLICT if decided.left_copy || tries.outcome_was_unknown() => {
                    not_holder(&decided, ReleaseOutcome::Released)?
                }
                StatusCode::CONFLICT => not_holder(&decided, ReleaseOutcome::NotHolder)?,
                _ => return Err(refused(&decided)),
            };
            Ok(Reply { outcome, body: decided.said.body })
        })
    }

    /// Prolongs a hold.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn renew(&self, request: &Renew) -> Result<Reply<RenewOutcome>, CallError> {
        self.renew_boxed(request).await
    }

    #[inline(never)]
    fn renew_boxed<'a>(&'a self, request: &'a Renew) -> BoxFuture<'a, Result<Reply<RenewOutcome>, CallError>> {
        Box::pin(renew_by(self.tries(), request))
    }

    /// Prolongs a hold on which somebody counts for `time_left` more, as soon as any node answers.
    pub(crate) async fn renew_until_answered(
        &self,
        request: &Renew,
        silence: Duration,
        time_left: Duration,
    ) -> Result<RenewOutcome, CallError> {
        let tries = Tries::of_a_renewal((&self.exchange, &self.router), silence, time_left);
        Ok(renew_by(tries, request).await?.outcome)
    }

    /// Says who holds a lock and who waits for it.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn get(&self, name: &str, freshness: Freshness) -> Result<Reply<GetOutcome>, CallError> {
        let call = get::<GetAnswer>(get_path(name, freshness));
        let decided = self.tries().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        let outcome = match decided.said.status {
            StatusCode::OK => GetOutcome::Held(read::<GetAnswer>(&decided)?),
            StatusCode::NOT_FOUND => with_code(&decided, ErrorCode::NotHeld, GetOutcome::NotHeld)?,
            _ => return Err(refused(&decided)),
        };
        Ok(Reply { outcome, body: decided.said.body })
    }

    /// The cluster as the first node that answers sees it.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn cluster(&self) -> Result<Reply<ClusterAnswer>, CallError> {
        let call = get::<ClusterAnswer>(CLUSTER_PATH.to_owned());
        let decided = self.tries().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        cluster_reply(&decided)
    }

    /// A backup by the first node that has one to give, as it is to lie in a file.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn backup(&self) -> Result<Bytes, CallError> {
        let call = Call { check: |_| Ok(()), ..get::<()>(BACKUP_PATH.to_owned()) };
        let decided = self.tries().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        match decided.said.status {
            StatusCode::OK => Ok(decided.said.body),
            _ => Err(refused(&decided)),
        }
    }

    /// The cluster as one node sees it, by one try within `time_max`.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn cluster_at(&self, endpoint: &Endpoint, time_max: Duration) -> Result<Reply<ClusterAnswer>, CallError> {
        cluster_reply(&self.one_try(endpoint, CLUSTER_PATH, time_max).await?)
    }

    /// Why one node is not ready to serve, in its own words, by one try within `time_max`; `None` if it is.
    ///
    /// # Errors
    /// [`CallError::Unreachable`], or [`CallError::NotUnderstood`].
    pub async fn unready_at(
        &self,
        endpoint: &Endpoint,
        time_max: Duration,
    ) -> Result<Reply<Option<String>>, CallError> {
        let decided = self.one_try(endpoint, "/readyz", time_max).await?;
        let health: HealthAnswer = read(&decided)?;
        let outcome = (decided.said.status != StatusCode::OK).then(|| health.message.unwrap_or_default());
        Ok(Reply { outcome, body: decided.said.body })
    }

    async fn one_try(&self, endpoint: &Endpoint, path: &str, time_max: Duration) -> Result<Decided, CallError> {
        let said = self.exchange.send(endpoint, &get::<()>(path.to_owned()), None, time_max).await;
        let said = said.map_err(|silence| CallError::Unreachable { last: format!("{endpoint}: {silence}") })?;
        Ok(Decided { said, endpoint: endpoint.clone(), left_copy: false })
    }

    pub(crate) fn tries(&self) -> Tries<'_> {
        self.tries_for(Copies::Many, Some(Duration::ZERO))
    }

    /// The tries of a call that waits at the node; `None` for ever.
    pub(crate) fn tries_for(&self, copies: Copies, wait: Option<Duration>) -> Tries<'_> {
        Tries::new((&self.exchange, &self.router), copies, wait, self.config.timeout)
    }
}

async fn renew_by(mut tries: Tries<'_>, request: &Renew) -> Result<Reply<RenewOutcome>, CallError> {
    let call = post::<RenewAnswer>(RENEW_PATH, &renew_body(request));
    let decided = tries.until_decided(|_| plan(&call)).await?;
    let outcome = match decided.said.status {
        StatusCode::OK => RenewOutcome::Renewed(renewed(&decided)?),
        StatusCode::CONFLICT => not_holder(&decided, RenewOutcome::NotHolder)?,
        _ => return Err(refused(&decided)),
    };
    Ok(Reply { outcome, body: decided.said.body })
}

fn acquire_plan(request: &Acquire, request_id: &str, waited: Duration) -> Plan {
    Plan {
        call: post::<AcquireAnswer>(ACQUIRE_PATH, &request.body(request_id, waited)),
        wait: request.wait.next(waited).ask,
    }
}

fn acquire_reply(decided: &Decided, request_id: &str) -> Result<Reply<AcquireOutcome>, CallError> {
    let outcome = match decided.said.status {
        StatusCode::OK => AcquireOutcome::Granted(granted(decided, request_id)?),
        StatusCode::CONFLICT => held(decided)?,
        StatusCode::TOO_MANY_REQUESTS => limit_exceeded(decided)?,
        _ => return Err(refused(decided)),
    };
    Ok(Reply { outcome, body: decided.said.body.clone() })
}

fn granted(decided: &Decided, request_id: &str) -> Result<Granted, CallError> {
    let answer: AcquireAnswer = read(decided)?;
    let lease = Lease::new(decided.said.sent, answer.waited_ms, answer.expires_in_ms, answer.ttl_ms);
    Ok(Granted { answer, lease, request_id: request_id.to_owned() })
}

fn held(decided: &Decided) -> Result<AcquireOutcome, CallError> {
    let ErrorBody { error } = read(decided)?;
    if !matches!(error.code, ErrorCode::Held | ErrorCode::Done) {
        return Err(refused(decided));
    }
    let (holders, queue_len) = (error.holders.unwrap_or_default(), error.queue_len.unwrap_or(0));
    let (hold_off_ms, is_done) = (error.hold_off_ms.unwrap_or(0), error.code == ErrorCode::Done);
    Ok(AcquireOutcome::Held(Held { holders, queue_len, hold_off_ms, is_done }))
}

fn limit_exceeded(decided: &Decided) -> Result<AcquireOutcome, CallError> {
    let ErrorBody { error } = with_code(decided, ErrorCode::LimitExceeded, read(decided)?)?;
    let (limit, current) = (error.limit.unwrap_or(0), error.current.unwrap_or(0));
    Ok(AcquireOutcome::LimitExceeded { what: error.what.unwrap_or_default(), limit, current, message: error.message })
}

fn renew_body(request: &Renew) -> RenewBody {
    let (token, owner) = match &request.claim {
        Claim::Token(token) => (Some(token.clone()), None),
        Claim::Owner(owner) => (None, Some(owner.clone())),
    };
    RenewBody { name: request.name.clone(), token, owner, ttl_ms: request.ttl.map(whole_ms), done: request.done }
}

fn renewed(decided: &Decided) -> Result<Renewed, CallError> {
    let answer: RenewAnswer = read(decided)?;
    let lease = Lease::new(decided.said.sent, 0, answer.expires_in_ms, answer.ttl_ms);
    Ok(Renewed { answer, lease })
}

fn cluster_reply(decided: &Decided) -> Result<Reply<ClusterAnswer>, CallError> {
    match decided.said.status {
        StatusCode::OK => Ok(Reply { outcome: read(decided)?, body: decided.said.body.clone() }),
        _ => Err(refused(decided)),
    }
}

pub(crate) fn not_holder<T>(decided: &Decided, outcome: T) -> Result<T, CallError> {
    with_code(decided, ErrorCode::NotHolder, outcome)
}

/// The outcome if the answer carries this code; else it is a refusal of another kind.
fn with_code<T>(decided: &Decided, code: ErrorCode, outcome: T) -> Result<T, CallError> {
    if read::<ErrorBody>(decided)?.error.code == code { Ok(outcome) } else { Err(refused(decided)) }
}

pub(crate) fn refused(decided: &Decided) -> CallError {
    let (status, raw) = (decided.said.status.as_u16(), decided.said.body.clone());
    match serde_json::from_slice(&raw) {
        Ok(body) => CallError::BadRequest(Refusal { status, body, raw }),
        Err(_) => not_understood(decided, format!("HTTP {status} without an error in JSON")),
    }
}

pub(crate) fn read<T: DeserializeOwned>(decided: &Decided) -> Result<T, CallError> {
    serde_json::from_slice(&decided.said.body).map_err(|error| not_understood(decided, error.to_string()))
}

fn not_understood(decided: &Decided, why: String) -> CallError {
    CallError::NotUnderstood { endpoint: decided.endpoint.to_string(), why }
}

fn with_request_id(error: CallError, request_id: String) -> CallError {
    match error {
        CallError::OutcomeUnknown { last, .. } => CallError::OutcomeUnknown { request_id: Some(request_id), last },
        other => other,
    }
}

/// A read changes nothing, so there is no outcome to be unknown.
pub(crate) fn of_a_read(error: CallError) -> CallError {
    match error {
        CallError::OutcomeUnknown { last, .. } => CallError::NoQuorum { last },
        other => other,
    }
}

pub(crate) fn plan(call: &Call) -> Plan {
    Plan { call: call.clone(), wait: Duration::ZERO }
}

/// Asks for an answer of type `T`.
pub(crate) fn get<T: DeserializeOwned>(path: String) -> Call {
    Call { method: Method::GET, path, body: Bytes::new(), if_match: None, check: json::<T> }
}

pub(crate) fn post<T: DeserializeOwned>(path: &str, body: &impl Serialize) -> Call {
    let body = serde_json::to_vec(body).unwrap_or_default();
    Call { method: Method::POST, path: path.to_owned(), body: body.into(), if_match: None, check: json::<T> }
}

/// An answer of type `T` is expected.
pub(crate) fn json<T: DeserializeOwned>(body: &Bytes) -> Result<(), String> {
    serde_json::from_slice::<T>(body).map(drop).map_err(|error| error.to_string())
}

fn get_path(name: &str, freshness: Freshness) -> String {
    let consistency = match freshness {
        Freshness::Linearizable => "linearizable",
        Freshness::Stale => "stale",
    };
    format!("{GET_PATH}?name={}&consistency={consistency}", percent_encoded(name))
}

/// Escapes every byte that is not unreserved (RFC 3986, section 2.3).
pub(crate) fn percent_encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => encoded.push(char::from(byte)),
            _ => write!(encoded, "%{byte:02X}").unwrap_or_default(),
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_in_a_query() {
        assert_eq!(percent_encoded("a/b c%2F+&\n\0é~"), "a%2Fb%20c%252F%2B%26%0A%00%C3%A9~");
        assert_eq!(get_path("..", Freshness::Stale), "/v1/locks/get?name=..&consistency=stale");
    }
}
