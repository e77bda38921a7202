//! Who asks, and whether they may.
//!
//! A node without TLS knows nobody and refuses nobody. With TLS, every route has a [`Need`], which one gate checks before
//! the route is taken. What is about single locks is judged where the lock is known: by the leader, with the decision, so
//! that nothing is granted or renewed once a key was revoked.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method};
use lockstead_api::{BREAK_PATH, ErrorBody, ErrorCode, FORGET_JOB_PATH, RESET_JOB_PATH, key_hash};
use lockstead_core::{Caller, Denied, KeyHash, Keys, Target, Verb};
use lockstead_raft::Role;
use tokio::time::Instant;

use crate::answer::Refused;
use crate::node::{Locks, Node};
use crate::state::Shared;

/// How long the leader may take to say whether a key is in force.
const JUDGE_TIME_MAX: Duration = Duration::from_secs(5);
/// For how many unknown keys a node asks the leader per second.
pub(crate) const UNKNOWN_KEYS_PER_SECOND: u32 = 100;
/// How many calls that a key does not allow leave a log line per second.
pub(crate) const REFUSALS_PER_SECOND: u32 = 10;

/// What a route needs of whoever calls it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing: whoever asks for this has no key.
    Nothing,
    /// Nothing, and a link on another site may lead here: a file of the web page, which holds no data.
    Link,
    /// To read the whole cluster. Nodes find each other by it, and need no key.
    ReadCluster,
    /// To read the whole cluster, with a key that the leader confirms: a backup has the hashes of all keys.
    Backup,
    /// To change the cluster.
    Admin,
    /// A key. The leader checks what it allows.
    Key,
}

/// A call of the interface, and who may make it.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) method: Method,
    /// The pattern, as axum reads it.
    pub(crate) path: &'static str,
    pub(crate) need: Need,
}

impl Route {
    /// Whether each call leaves an [`AuditLine`], and not only those that are forbidden.
    pub(crate) fn is_audited(&self) -> bool {
        matches!(self.need, Need::Admin | Need::Backup)
            || [BREAK_PATH, RESET_JOB_PATH, FORGET_JOB_PATH].contains(&self.path)
    }
}

/// Who the sender of a request is, by its certificate or its key, whether or not that is in force.
pub(crate) fn identify<N: Node>(
    shared: &Shared<N>,
    need: Need,
    role: Option<Role>,
    headers: &HeaderMap,
) -> Result<Caller, Refused> {
    if shared.config.tls.is_none() || matches!(need, Need::Nothing | Need::Link) {
        return Ok(Caller::Trusted);
    }
    let key = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let key = key.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, key)| key);
    match (role, key) {
        (Some(Role::Admin), _) => Ok(Caller::Admin),
        (Some(Role::Node), None) if need == Need::ReadCluster => Ok(Caller::Trusted),
        (_, Some(key)) => Ok(Caller::Key(key_hash(key.trim()))),
        (_, None) => {
            let message = "a key is needed: in LOCKSTEAD_KEY for the command line and the clients, else in the header \
                           authorization: Bearer lsk_…";
            Err(ErrorBody::new(ErrorCode::Unauthenticated, message).into())
        }
    }
}

/// Checks that the sender may use a route.
pub(crate) async fn admit<N: Node>(shared: &Shared<N>, need: Need, by: &Caller) -> Result<(), Refused> {
    if let Caller::Key(hash) = by {
        // What few requests need is boxed: each would carry it about.
        if !shared.node.with_keys(|keys| keys.name_of(*hash).is_some()) {
            Box::pin(must_be_known(shared, *hash)).await?;
        }
        Box::pin(shared.node.learn_cluster_time()).await;
    }
    match need {
        Need::Nothing | Need::Link | Need::Key => Ok(()),
        // What this node knows is enough to look at it. It may be a moment behind.
        Need::ReadCluster => {
            let judged = shared.node.with_keys(|keys| judge_for_cluster(&shared.node, keys, by, Verb::Read));
            judged.map_err(|denied| ErrorBody::denied(denied, Target::Cluster).into())
        }
        Need::Backup => Box::pin(check(shared, by, Verb::Read)).await,
        Need::Admin => Box::pin(check(shared, by, Verb::Admin)).await,
    }
}

/// Refuses a key that the cluster has never had, before anybody else has work with it. One that was just made may be new to
/// this node.
async fn must_be_known<N: Locks>(shared: &Shared<N>, hash: KeyHash) -> Result<(), Refused> {
    if !shared.unknown_keys.has_room() {
        let message = "too many requests with unknown keys: try again in a second";
        return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000).into());
    }
    if shared.node.read(|table| table.keys().name_of(hash).is_some(), JUDGE_TIME_MAX).await? {
        return Ok(());
    }
    Err(ErrorBody::denied(Denied::UnknownKey, Target::Cluster).into())
}

fn judge_for_cluster(node: &impl Locks, keys: &Keys, by: &Caller, verb: Verb) -> Result<(), Denied> {
    keys.judge(by, verb, Target::Cluster, node.cluster_time()).map(drop)
}

/// Checks that somebody may do this with the whole cluster, at a moment after this call.
pub(crate) async fn check<N: Locks>(shared: &Shared<N>, by: &Caller, verb: Verb) -> Result<(), Refused> {
    if !matches!(by, Caller::Key(_)) {
        return Ok(());
    }
    let judged =
        shared.node.read(|table| judge_for_cluster(&shared.node, table.keys(), by, verb), JUDGE_TIME_MAX).await?;
    judged.map_err(|denied| ErrorBody::denied(denied, Target::Cluster).into())
}

/// Room for so many of something in each second.
#[derive(Debug)]
pub(crate) struct PerSecond {
    max: u32,
    /// When the second began, and how many came in it.
    second: Mutex<(Instant, u32)>,
}

impl PerSecond {
    pub(crate) fn new(max: u32) -> Self {
        Self { max, second: Mutex::new((Instant::now(), 0)) }
    }

    fn has_room(&self) -> bool {
        let mut second = self.second.lock().unwrap_or_else(PoisonError::into_inner);
        if second.0.elapsed() >= Duration::from_secs(1) {
            *second = (Instant::now(), 0);
        }
        second.1 = second.1.saturating_add(1);
        second.1 <= self.max
    }
}

/// What an operator's call is about, once its body was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object(Arc<OnceLock<String>>);

impl Object {
    pub(crate) fn set(&self, object: String) {
        let _set_before = self.0.set(object);
    }
}

/// The log line of an operator's call, or of one that a key did not allow. It is written when it is dropped.
pub(crate) struct AuditLine {
    by: String,
    client: String,
    call: String,
    object: Object,
    /// None without an answer.
    pub(crate) status: Option<u16>,
    refusals: Arc<PerSecond>,
}

impl AuditLine {
    /// Begins the line of a call. `None` if the sender has no valid key, because strangers could fill the log.
    pub(crate) fn begin<N: Node>(
        shared: &Shared<N>,
        by: &Caller,
        client: String,
        call: String,
        object: Object,
    ) -> Option<Self> {
        let by = match by {
            Caller::Admin => "the admin certificate".to_owned(),
            Caller::Trusted => "somebody".to_owned(),
            Caller::Key(hash) => shared.node.with_keys(|keys| {
                let key = keys.in_force(*hash, shared.node.cluster_time())?;
                Some(format!("key {}", key.name.as_str()))
            })?,
        };
        let refusals = Arc::clone(&shared.refusals);
        Some(Self { by, client, call, object, status: None, refusals })
    }
}

impl Drop for AuditLine {
    fn drop(&mut self) {
        let Self { by, client, call, object, status, refusals } = self;
        if *status == Some(403) && !refusals.has_room() {
            return;
        }
        let object = object.0.get().map_or("", String::as_str);
        tracing::info!(target: "audit", %by, %client, %object, status, "{call}");
    }
}
