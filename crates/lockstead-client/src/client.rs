//! The client, its calls to renew, release and look up a lock, and helpers for all calls.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use hyper::{Method, StatusCode};
use lockstead_api::{
    CLUSTER_PATH, ClusterAnswer, ErrorBody, ErrorCode, GET_PATH, HealthAnswer, JobResult, LockState, NewerCode,
    RELEASE_PATH, RENEW_PATH, ReleaseAnswer, ReleaseRequest, RenewAnswer, RenewBody, Secret,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::admission::Admission;
use crate::batch_reply::Kind;
use crate::chores::Chores;
use crate::clock::Moment;
use crate::credentials::Credentials;
use crate::directory_of;
use crate::endpoint::{Endpoint, EndpointError};
use crate::error::{CallError, Refusal};
use crate::exchange::{Call, Connection, Exchange, Response, SendError, Sending};
use crate::hold::Turns;
use crate::lanes::Lanes;
use crate::late_releases::Note;
use crate::lease::Lease;
use crate::outcome::{ReleaseOutcome, RenewOutcome, Renewed, Reply};
use crate::process::Freeing;
use crate::protocol::Protocol;
use crate::renewer::Renewers;
use crate::request::{Claim, Freshness, Renew, whole_ms};
use crate::route::Router;
use crate::transport::{Plan, Queueing, Transport};
use crate::tries::{Copies, Decided, Tries};
use crate::verdict::is_json;
use crate::waiters::Waiters;

/// Every byte but the unreserved characters of RFC 3986, section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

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

/// A client of one cluster. Make one with [`Client::connect`], and take locks with [`Client::lock`].
///
/// Most programs need no more than that. The other calls are those of the HTTP API, and most of them also return its JSON.
///
/// The client follows the leader, goes on to the next endpoint after a failure, and retries what is safe to retry.
/// Dropping the future of a call withdraws its request: a waiting acquire leaves the queue, and a grant that raced the
/// drop is given back, unless it has an owner or your own request id.
///
/// Renewals, releases and acquires without a wait share a request if they are made at the same time. So one client for all
/// tasks is much faster than one for each. No call is delayed to fill a batch. If the cluster can't keep up, new
/// acquires queue in the client, in order.
///
/// A clone is cheap, and shares connections and what was learnt about the cluster.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) exchange: Exchange,
    pub(crate) router: Arc<Router>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) config: ClientConfig,
    /// Where its guards take locks, if not from a cluster.
    pub(crate) directory: Option<Arc<Path>>,
}

/// What the clones of a client have in common, beside connections and routes.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) admission: Arc<Admission>,
    pub(crate) waiters: Waiters,
    pub(crate) lanes: Arc<Lanes>,
    pub(crate) renewers: Renewers,
    pub(crate) turns: Turns,
    pub(crate) chores: Chores,
    /// The longest keep that the cluster has allowed.
    pub(crate) longest_keep_ms: AtomicU64,
    /// Whether a task was warned that it waits for itself.
    pub(crate) has_warned_of_own_wait: AtomicBool,
}

impl Client {
    /// A client of the cluster that these nodes belong to, as in `http://10.0.0.1:7401,http://10.0.0.2:7401`, or of the
    /// locks of this machine in a directory, as in `file:///var/lock/app`. See [`Endpoint::parse_list`] for the
    /// forms of an address. For `https://` the environment names the file of the CA and the key: see
    /// [`Credentials::from_env`]. Connects to nothing yet.
    ///
    /// # Errors
    /// The first address or file that can't be used.
    pub fn connect(endpoints: &str) -> Result<Self, EndpointError> {
        if let Some(directory) = directory_of(endpoints)? {
            return Ok(Self { directory: Some(directory.into()), ..Self::new(Vec::new(), ClientConfig::default()) });
        }
        let endpoints = Endpoint::parse_list(endpoints)?;
        let credentials = Credentials::from_env(&endpoints)?;
        Ok(Self::new(endpoints, ClientConfig { credentials, ..ClientConfig::default() }))
    }

    /// A client that knows these nodes. Unless it trusts the CAs of the system, it learns of others as leaders. Connects to
    /// nothing yet.
    #[must_use]
    pub fn new(endpoints: Vec<Endpoint>, config: ClientConfig) -> Self {
        let exchange = Exchange::new(&endpoints, &config.credentials);
        let router = Router::new(endpoints, config.credentials.leaders);
        Self { exchange, router: Arc::new(router), shared: Arc::default(), config, directory: None }
    }

    /// The nodes it was given.
    #[must_use]
    pub fn endpoints(&self) -> &[Endpoint] {
        self.router.endpoints()
    }

    /// Whether a lock of this client is the lock of that name of the other, as far as they know.
    pub(crate) fn has_the_locks_of(&self, other: &Self) -> bool {
        match self.router.cluster().zip(other.router.cluster()) {
            Some((own, others)) => own == others,
            None => self.directory == other.directory && self.endpoints() == other.endpoints(),
        }
    }

    /// Ends a hold. If another try may have done so, "not holder" counts as released. Guards of this process that have the
    /// token are lost.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn release(&self, name: &str, token: impl Into<Secret>) -> Result<Reply<ReleaseOutcome>, CallError> {
        let token = token.into();
        let _freeing = Freeing::begin(name, token.clone());
        let note = Note::of(name, &token, None);
        let reply = self.release_with(name, token, None).await;
        note.settle(&reply);
        reply
    }

    /// Releases a grant that nobody will use.
    pub(crate) async fn release_unused(&self, name: &str, token: Secret) {
        if let Err(error) = self.release_with(name, token, None).await {
            tracing::debug!("an unused grant of {name:?} expires by itself: {error}");
        }
    }

    /// Releases the lock of a guard, with as much of its run's result as the cluster knows. Older ones know a failure but
    /// not its cause, or no result at all.
    pub(crate) async fn release_run(
        &self,
        name: &str,
        token: &Secret,
        mut result: Option<(JobResult, Option<u8>)>,
    ) -> Result<Reply<ReleaseOutcome>, CallError> {
        let is_too_new = |refusal: &Refusal| {
            refusal.status == StatusCode::BAD_REQUEST || refusal.newer_code() == Some(NewerCode::NeedsUpgrade)
        };
        loop {
            match self.release_with(name, token.clone(), result).await {
                Err(CallError::BadRequest(refusal)) if result.is_some() && is_too_new(&refusal) => {
                    let has_cause = matches!(result, Some((JobResult::TimedOut, _) | (_, Some(_))));
                    result = has_cause.then_some((JobResult::Failed, None));
                }
                reply => return reply,
            }
        }
    }

    /// A future is compiled in each crate that polls it. Boxed, the frequent calls are compiled and optimised here.
    #[inline(never)]
    fn release_with<'a>(
        &'a self,
        name: &'a str,
        token: Secret,
        result: Option<(JobResult, Option<u8>)>,
    ) -> BoxFuture<'a, Result<Reply<ReleaseOutcome>, CallError>> {
        Box::pin(async move {
            let mut body = ReleaseRequest::new(name, token, result.map(|(result, _)| result));
            body.exit_code = result.and_then(|(_, exit_code)| exit_code);
            let call = post::<ReleaseAnswer>(RELEASE_PATH, &body);
            let mut tries = self.tries();
            let decided = tries.until_decided(|_| Plan { kind: Some(Kind::Release), ..plan(&call) }).await?;
            let outcome = match decided.response.status {
                StatusCode::OK => ReleaseOutcome::Released,
                StatusCode::CONFLICT if tries.outcome_was_unknown() => not_holder(&decided, ReleaseOutcome::Released)?,
                StatusCode::CONFLICT => not_holder(&decided, ReleaseOutcome::NotHolder)?,
                _ => return Err(refused(&decided)),
            };
            Ok(Reply { outcome, body: decided.response.body })
        })
    }

    /// Ends the hold of a scheduled job as a success, as soon as any node answers within `time_left`. "Not holder" may be
    /// the answer to a repeat: only the job's record can tell.
    pub(crate) async fn release_as_done(
        &self,
        name: &str,
        token: Secret,
        silence: Duration,
        time_left: Duration,
    ) -> Result<Reply<ReleaseOutcome>, CallError> {
        let call = post::<ReleaseAnswer>(RELEASE_PATH, &ReleaseRequest::new(name, token, Some(JobResult::Done)));
        let decided = Tries::of_a_renewal(self.transport(), silence, time_left).until_decided(|_| plan(&call)).await?;
        let outcome = match decided.response.status {
            StatusCode::OK => ReleaseOutcome::Released,
            StatusCode::CONFLICT => not_holder(&decided, ReleaseOutcome::NotHolder)?,
            _ => return Err(refused(&decided)),
        };
        Ok(Reply { outcome, body: decided.response.body })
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

    /// Says who holds a lock and who waits for it, and on which terms; `None` if nobody does.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn lock_state(&self, name: &str, freshness: Freshness) -> Result<Reply<Option<LockState>>, CallError> {
        self.look_up(name, freshness).await
    }

    pub(crate) async fn look_up<T: DeserializeOwned>(
        &self,
        name: &str,
        freshness: Freshness,
    ) -> Result<Reply<Option<T>>, CallError> {
        let call = get::<T>(get_path(name, freshness));
        let decided = self.tries().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        let outcome = match decided.response.status {
            StatusCode::OK => Some(read(&decided)?),
            StatusCode::NOT_FOUND => with_code(&decided, ErrorCode::NotHeld, None)?,
            _ => return Err(refused(&decided)),
        };
        Ok(Reply { outcome, body: decided.response.body })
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
        let outcome = (decided.response.status != StatusCode::OK).then(|| health.message.unwrap_or_default());
        Ok(Reply { outcome, body: decided.response.body })
    }

    async fn one_try(&self, endpoint: &Endpoint, path: &str, time_max: Duration) -> Result<Decided, CallError> {
        let sending = Sending::new(Connection::Pooled, time_max);
        let why = match self.exchange.send(endpoint, &Call::get_any(path.to_owned()), None, &sending).await {
            Ok(response) => {
                return Ok(Decided { response, endpoint: endpoint.clone(), left_copy: false, others: Vec::new() });
            }
            Err(SendError::NotHttp) => {
                timeout(time_max, Protocol::at(endpoint)).await.unwrap_or(Protocol::Other).advice().to_owned()
            }
            Err(error) => error.to_string(),
        };
        Err(CallError::Unreachable { last: format!("{endpoint}: {why}") })
    }

    pub(crate) fn tries(&self) -> Tries<'_> {
        self.tries_for(Copies::Many, Some(Duration::ZERO))
    }

    pub(crate) fn tries_of_a_long_call(&self) -> Tries<'_> {
        self.tries_for(Copies::OnePerNode, Some(Duration::ZERO))
    }

    /// The tries of a call that waits at the node; `None` for ever.
    pub(crate) fn tries_for(&self, copies: Copies, wait: Option<Duration>) -> Tries<'_> {
        Tries::new(self.transport(), copies, wait, self.config.timeout)
    }

    pub(crate) fn transport(&self) -> Transport<'_> {
        Transport { exchange: &self.exchange, router: &self.router, lanes: &self.shared.lanes }
    }
}

pub(crate) async fn renew_by(mut tries: Tries<'_>, request: &Renew) -> Result<Reply<RenewOutcome>, CallError> {
    let call = post::<RenewAnswer>(RENEW_PATH, &renew_body(request));
    let decided = tries.until_decided(|_| Plan { kind: Some(Kind::Renew), ..plan(&call) }).await?;
    Ok(Reply { outcome: renew_outcome(&decided)?, body: decided.response.body })
}

pub(crate) fn renew_outcome(decided: &Decided) -> Result<RenewOutcome, CallError> {
    match decided.response.status {
        StatusCode::OK => Ok(renewed(read(decided)?, decided.response.sent)),
        StatusCode::CONFLICT => not_holder(decided, RenewOutcome::NotHolder),
        _ => Err(refused(decided)),
    }
}

fn renew_body(request: &Renew) -> RenewBody {
    let (token, owner) = match &request.claim {
        Claim::Token(token) => (Some(token.clone()), None),
        Claim::Owner(owner) => (None, Some(owner.clone())),
    };
    RenewBody { name: request.name.clone(), token, owner, ttl_ms: request.ttl.map(whole_ms), done: request.done }
}

pub(crate) fn renewed(answer: RenewAnswer, sent: Moment) -> RenewOutcome {
    let lease = Lease::new(sent, 0, answer.expires_in_ms, answer.ttl_ms);
    RenewOutcome::Renewed(Renewed { answer, lease })
}

fn cluster_reply(decided: &Decided) -> Result<Reply<ClusterAnswer>, CallError> {
    match decided.response.status {
        StatusCode::OK => Ok(Reply { outcome: read(decided)?, body: decided.response.body.clone() }),
        _ => Err(refused(decided)),
    }
}

pub(crate) fn not_holder<T>(decided: &Decided, outcome: T) -> Result<T, CallError> {
    with_code(decided, ErrorCode::NotHolder, outcome)
}

/// The outcome if the answer carries this code; else it is a refusal of another kind.
pub(crate) fn with_code<T>(decided: &Decided, code: ErrorCode, outcome: T) -> Result<T, CallError> {
    if read::<ErrorBody>(decided)?.error.code == code { Ok(outcome) } else { Err(refused(decided)) }
}

pub(crate) fn refused(decided: &Decided) -> CallError {
    refusal(&decided.endpoint, &decided.response)
}

pub(crate) fn refusal(endpoint: &Endpoint, response: &Response) -> CallError {
    let (status, raw) = (response.status.as_u16(), response.body.clone());
    match serde_json::from_slice(&raw) {
        Ok(body) => CallError::BadRequest(Refusal { status, body, raw }),
        Err(_) => not_understood(endpoint, format!("HTTP {status} without an error in JSON")),
    }
}

pub(crate) fn read<T: DeserializeOwned>(decided: &Decided) -> Result<T, CallError> {
    serde_json::from_slice(&decided.response.body).map_err(|error| not_understood(&decided.endpoint, error.to_string()))
}

fn not_understood(endpoint: &Endpoint, why: String) -> CallError {
    CallError::NotUnderstood { endpoint: endpoint.to_string(), why }
}

/// A read changes nothing, so there is no outcome to be unknown. Released programs expect [`CallError::NoQuorum`] here,
/// so its message must not claim that the leader is missing.
pub(crate) fn of_a_read(error: CallError) -> CallError {
    match error {
        CallError::OutcomeUnknown { last, .. } => CallError::NoQuorum { last },
        other => other,
    }
}

pub(crate) fn plan(call: &Call) -> Plan {
    Plan { call: call.clone(), wait: Duration::ZERO, kind: None, queueing: Queueing::No }
}

/// Asks for an answer of type `T`.
pub(crate) fn get<T: DeserializeOwned>(path: String) -> Call {
    Call { method: Method::GET, path: path.into(), body: Bytes::new(), if_match: None, check: is_json::<T> }
}

pub(crate) fn post<T: DeserializeOwned>(path: &'static str, body: &impl Serialize) -> Call {
    let body = serde_json::to_vec(body).unwrap_or_default();
    Call { method: Method::POST, path: path.into(), body: body.into(), if_match: None, check: is_json::<T> }
}

fn get_path(name: &str, freshness: Freshness) -> String {
    let consistency = match freshness {
        Freshness::Linearizable => "linearizable",
        Freshness::Stale => "stale",
    };
    format!("{GET_PATH}?name={}&consistency={consistency}", percent_encoded(name))
}

/// Escapes a value for a query.
pub(crate) fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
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
