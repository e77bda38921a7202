//! Access control for all protocols: who the caller is, what it may do, and whether it may wait.
//!
//! The protocols ask the [`Gate`]. It also begins their `audit` lines, keeps the `waiting_room`, and measures the `load`.
//!
//! A node without TLS trusts every caller. The gate does not decide whether a key may take or renew a lock. The leader
//! checks that together with the request itself, so that nothing is granted or renewed after a key was revoked.

mod audit;
mod load;
mod rate_limit;
mod renewal_load;
mod waiting_room;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lockstead_api::{ErrorBody, ErrorCode, key_hash};
use lockstead_core::events::Watched;
use lockstead_core::{Caller, Denied, Keys, Readable, Target, Verb};
use lockstead_raft::Role;
use tokio::time::{Instant, sleep};
use tracing::warn;

use self::audit::AuditLine;
pub(crate) use self::audit::AuditObject;
use self::load::Load;
use self::rate_limit::RateLimit;
use self::renewal_load::{RenewalLoad, Totals};
pub(crate) use self::waiting_room::WaitPermit;
use self::waiting_room::WaitingRoom;
use crate::config::{ServerConfig, waits_max};
use crate::issuers::{Issuers, Jwt};
use crate::metrics::Metrics;
use crate::net::{Sender, Workers};
use crate::node::{Admin, Locks};
use crate::refused::Refused;

/// How long the leader may take to say whether a key is in force.
const KEY_CHECK_TIME_MAX: Duration = Duration::from_secs(5);
/// For how many unknown keys a node asks the leader per second.
const UNKNOWN_KEYS_PER_SECOND: u32 = 100;
/// How many refused requests are logged per second.
const REFUSALS_PER_SECOND: u32 = 10;
/// For how many lost locks the history is searched per second. A search keeps the table locked for up to half a millisecond.
const HISTORY_SEARCHES_PER_SECOND: u32 = 200;
/// The pause between two measurements of how long a task waits for a worker thread.
const PROBE_PAUSE: Duration = Duration::from_millis(100);
/// The same after a second in which the workers were busy, and tasks were late, for less than `IDLE_BELOW`.
const IDLE_PROBE_PAUSE: Duration = Duration::from_millis(500);
const IDLE_BELOW: Duration = Duration::from_millis(25);
/// The least time between two warnings about an overload.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// The access control of a node.
pub(crate) struct Gate<N> {
    node: N,
    requires_keys: bool,
    issuers: Issuers,
    waiting_room: Arc<WaitingRoom>,
    pub(crate) load: Load,
    renewal_percent: AtomicU64,
    unknown_keys: RateLimit,
    history_searches: RateLimit,
    refusals: Arc<RateLimit>,
}

impl<N: Locks> Gate<N> {
    pub(crate) fn new(node: N, config: &ServerConfig) -> Self {
        Self {
            node,
            requires_keys: config.tls.is_some(),
            issuers: config.issuers.clone(),
            waiting_room: Arc::new(WaitingRoom::new(waits_max(config.connections_max))),
            load: Load::default(),
            renewal_percent: AtomicU64::new(0),
            unknown_keys: RateLimit::new(UNKNOWN_KEYS_PER_SECOND),
            history_searches: RateLimit::new(HISTORY_SEARCHES_PER_SECOND),
            refusals: Arc::new(RateLimit::new(REFUSALS_PER_SECOND)),
        }
    }

    /// Identifies the caller by its certificate or API key, without checking the key. `None` if a key is needed and
    /// missing.
    pub(crate) fn identify(&self, sender: Sender, key: Option<&str>) -> Option<Caller> {
        match sender.role {
            _ if !self.requires_keys => Some(Caller::Trusted),
            Some(Role::Admin) => Some(Caller::Admin),
            _ => key.map(|key| Caller::Key(key_hash(key.trim()))),
        }
    }

    /// Whether a caller from this sender is known by its API key or JWT, and not by its certificate.
    pub(crate) fn goes_by_key(&self, sender: Sender) -> bool {
        self.identify(sender, None).is_none()
    }

    /// Verifies a JWT, and finds the API key that it stands for. The caller checks its `exp` and `nbf`.
    pub(crate) async fn sign_in(&self, text: &str) -> Result<(Caller, Arc<Jwt>), Refused> {
        let jwt = self.issuers.verify(text, || self.node.cluster_time())?;
        self.node.learn_cluster_time().await;
        let now = self.node.cluster_time();
        let in_force = |keys: &Keys| {
            let hash = keys.get(&jwt.key)?.hash_for_jwts()?;
            keys.in_force(hash, now).map(|key| jwt.check_issued_for(key).map(|()| hash))
        };
        let hash = match self.node.with_keys(in_force) {
            Some(hash) => hash,
            None => Box::pin(self.find_new_key(in_force)).await?.ok_or_else(|| jwt.without_key())?,
        };
        Ok((Caller::Key(hash?), jwt))
    }

    /// Refuses an API key that the cluster doesn't know, before the request causes any further work.
    pub(crate) async fn admit(&self, by: &Caller) -> Result<(), Refused> {
        let Caller::Key(hash) = by else { return Ok(()) };
        // Box this future, which rarely has work to do, to keep the future of every request small.
        if !self.node.with_keys(|keys| keys.name_of(*hash).is_some()) {
            let found = Box::pin(self.find_new_key(|keys| keys.name_of(*hash).map(drop))).await?;
            found.ok_or_else(|| ErrorBody::denied(Denied::UnknownKey, Target::Cluster))?;
        }
        self.node.learn_cluster_time().await;
        Ok(())
    }

    /// Looks for an unknown key with a linearizable read, because this node may not have applied a new key yet.
    async fn find_new_key<T: Send>(&self, find: impl FnOnce(&Keys) -> Option<T> + Send) -> Result<Option<T>, Refused> {
        if !self.unknown_keys.allow() {
            let message = "too many requests with unknown keys: try again in a second";
            return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000).into());
        }
        Ok(self.node.read(|table| find(table.keys()), KEY_CHECK_TIME_MAX).await?)
    }

    /// Refuses a key that has expired or was revoked, as far as this node knows.
    pub(crate) fn check_in_force(&self, by: &Caller) -> Result<(), Refused> {
        let Caller::Key(hash) = by else { return Ok(()) };
        let now = self.node.cluster_time();
        if self.node.with_keys(|keys| keys.in_force(*hash, now).is_some()) {
            return Ok(());
        }
        Err(ErrorBody::denied(Denied::UnknownKey, Target::Cluster).into())
    }

    /// The locks that the caller may read, by this node's own table.
    pub(crate) fn readable(&self, by: &Caller) -> Result<Readable, ErrorBody> {
        let now = self.node.cluster_time();
        self.node.with_keys(|keys| keys.readable(by, now)).map_err(|denied| ErrorBody::denied(denied, Target::Cluster))
    }

    /// Checks that the caller may do this, by this node's own table. That table may be a moment behind.
    pub(crate) fn check_locally(&self, by: &Caller, verb: Verb, target: Target<'_>) -> Result<(), Refused> {
        self.node.with_keys(|keys| self.judge(keys, by, verb, target))
    }

    /// Checks that the caller may do this, with a linearizable read.
    pub(crate) async fn check(&self, by: &Caller, verb: Verb, target: Target<'_>) -> Result<(), Refused> {
        if !matches!(by, Caller::Key(_)) {
            return Ok(());
        }
        self.node.read(|table| self.judge(table.keys(), by, verb, target), KEY_CHECK_TIME_MAX).await?
    }

    fn judge(&self, keys: &Keys, by: &Caller, verb: Verb, target: Target<'_>) -> Result<(), Refused> {
        let judged = keys.judge(by, verb, target, self.node.cluster_time());
        judged.map(drop).map_err(|denied| ErrorBody::denied(denied, target).into())
    }

    /// Lets the caller wait for this many locks, or refuses it if the waiting room is full.
    pub(crate) fn wait(&self, sender: Sender, by: &Caller, locks: usize) -> Result<WaitPermit, ErrorBody> {
        self.waiting_room.enter(sender.ip(), self.node.with_keys(|keys| keys.of_caller(by).cloned()), locks)
    }

    /// Counts requests towards their sender, so that an overloaded node can say who floods it.
    pub(crate) fn count(&self, address: Option<IpAddr>, by: &Caller, requests: usize) {
        let key = if let Caller::Key(hash) = by { Some(*hash) } else { None };
        if let Some(address) = address {
            self.load.count(address, key, requests);
        }
    }

    /// Measures the load until it is dropped, and warns of an overload.
    pub(crate) async fn watch_load(&self, workers: &Workers, metrics: &Metrics)
    where
        N: Admin,
    {
        let (mut warned_at, mut warned_of_renewals_at) = (None, None);
        let mut renewal_load = RenewalLoad::default();
        let mut pause = PROBE_PAUSE;
        loop {
            let began = Instant::now();
            let busy_before = workers.busy_time();
            while began.elapsed() < Duration::from_secs(1) {
                let due = Instant::now() + pause;
                sleep(pause).await;
                workers.take_a_turn().await;
                self.load.note_delay(due.elapsed());
            }
            let name_of = |hash| self.node.with_keys(|keys| Some(keys.name_of(hash)?.as_str().to_owned()));
            let room_percent = self.waiting_room.percent_used();
            let view = self.node.view();
            let of_leader = self.node.vitals(&view).into_iter().find(|vitals| Some(vitals.id) == view.leader);
            let sync = Duration::from_micros(of_leader.and_then(|vitals| vitals.sync_us).unwrap_or(0));
            let delay = self.load.end_second(began.elapsed(), sync, &self.waiting_room, name_of);
            let is_idle = delay.max(workers.busy_time().saturating_sub(busy_before)) < IDLE_BELOW;
            pause = if is_idle { IDLE_PROBE_PAUSE } else { PROBE_PAUSE };
            metrics.queue_delay.set(delay.as_secs_f64());
            metrics.waiting_room_used.set(ratio(room_percent));
            warn_rarely(&mut warned_at, self.load.overload().as_ref().map(load::in_words));

            let totals =
                Totals { at: Instant::now(), work: self.node.leader_work(), threads_busy: workers.busy_time() };
            let renewal_percent = renewal_load.percent_at(totals);
            self.renewal_percent.store(renewal_percent, Ordering::Relaxed);
            metrics.renewal_load.set(ratio(renewal_percent));
            let in_words = |percent| {
                format!("renewals take {percent} % of this leader's capacity: use longer TTLs, or fewer locks")
            };
            warn_rarely(&mut warned_of_renewals_at, self.high_renewal_load().map(in_words));
        }
    }

    pub(crate) fn waiting_room_percent(&self) -> u64 {
        self.waiting_room.percent_used()
    }

    /// How much of this node's capacity renewals take, in percent; `None` unless that is near the limit.
    pub(crate) fn high_renewal_load(&self) -> Option<u64> {
        Some(self.renewal_percent.load(Ordering::Relaxed)).filter(|percent| *percent >= renewal_load::PERCENT_MAX)
    }

    /// Begins the audit line of a request. `None` if the caller has no valid key, because anybody could fill the log
    /// otherwise.
    pub(crate) fn begin_audit_line(&self, by: &Caller, sender: Sender, call: String) -> Option<AuditLine> {
        let by = match by {
            Caller::Admin => "the admin certificate".to_owned(),
            Caller::Trusted => "somebody".to_owned(),
            Caller::Key(hash) => self.node.with_keys(|keys| {
                let key = keys.in_force(*hash, self.node.cluster_time())?;
                Some(format!("key {}", key.name.as_str()))
            })?,
        };
        Some(AuditLine::new(by, sender, call, Arc::clone(&self.refusals)))
    }

    /// Writes the audit line of a request that a key did not allow.
    pub(crate) fn log_forbidden(&self, by: &Caller, subject: Option<&str>, sender: Sender, call: String) {
        if let Some(mut line) = self.begin_audit_line(by, sender, call) {
            line.subject = subject.map(str::to_owned);
            line.status = Some(ErrorCode::Forbidden.http_status());
        }
    }

    /// Whether the rate limit allows one more search for the end of a hold.
    pub(crate) fn may_search_history(&self) -> bool {
        self.history_searches.allow()
    }

    /// Whether the rate limit allows one more log line about a refused request.
    pub(crate) fn may_log_refusal(&self) -> bool {
        self.refusals.allow()
    }
}

/// The locks that a caller must be allowed to read in order to watch these.
pub(crate) fn target_of(watched: &Watched) -> Target<'_> {
    match watched {
        Watched::Name(name) => Target::Lock(name.as_str()),
        Watched::Prefix(prefix) => Target::Prefix(prefix),
    }
}

fn ratio(percent: u64) -> f64 {
    f64::from(u32::try_from(percent).unwrap_or(100)) / 100.0
}

fn warn_rarely(warned_at: &mut Option<Instant>, words: Option<String>) {
    if let Some(words) = words.filter(|_| warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARN_INTERVAL)) {
        *warned_at = Some(Instant::now());
        warn!("{words}");
    }
}
