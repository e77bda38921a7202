//! Does with this client what `tests/clients/conformance` asks for: a JSON object a line, and one in answer.

use std::collections::{BTreeMap, HashMap};
use std::env;
use std::error::Error;
use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use lockstead_client::api::{BreakBody, Holders};
use lockstead_client::{
    Acquire, AcquireError, AcquireTerms, BreakOutcome, CallError, Client, ClientConfig, Credentials, Endpoint,
    EventKind, Freshness, Granted, Guard, JobError, Lock, ReleaseError, RenewError, RunError, Unconfirmed, Wait, Watch,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

/// What is to be done, and all that can be said about it. Times are in seconds.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the protocol")]
struct Request {
    op: String,
    name: String,
    ttl: Option<f64>,
    wait: f64,
    delay: f64,
    shared: bool,
    limit: Option<u32>,
    permits: Option<u32>,
    also: Vec<String>,
    any_of: Option<Vec<String>>,
    schedule: Option<String>,
    zone: Option<String>,
    at: Option<String>,
    result: Option<String>,
    labels: BTreeMap<String, String>,
    owner: String,
    token: String,
    within: f64,
    /// Seconds, or the id of an event.
    after: Value,
    renewals: bool,
    work: f64,
    fails: bool,
    keep: f64,
    prefix: Option<String>,
    fence: u64,
    reason: String,
    holder_is_dead: bool,
    count: usize,
    /// In a burst: how many locks the callers share, and for how long each caller blocks its thread.
    locks: Option<usize>,
    block: f64,
    outages: bool,
    guard: Option<String>,
    second: bool,
    background: bool,
    outer: Option<Box<Request>>,
    inner: Option<Box<Request>>,
}

type Guards = HashMap<String, Guard>;

fn new_client() -> Result<Client, Box<dyn Error>> {
    let endpoints = Endpoint::parse_list(&env::var("LOCKSTEAD_ENDPOINTS")?)?;
    let credentials = Credentials::from_env(&endpoints)?;
    let mut config = ClientConfig { credentials, ..ClientConfig::default() };
    if let Ok(seconds) = env::var("LOCKSTEAD_TIMEOUT") {
        config.timeout = Duration::from_secs_f64(seconds.parse()?);
    }
    Ok(Client::new(endpoints, config))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut clients = vec![new_client()?];
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(io::stderr).init();
    let (mut guards, mut watch, mut started) = (Guards::new(), None, None);
    // This blocks no thread but the main one: others renew the guards' locks.
    for line in io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        if request.second && clients.len() == 1 {
            clients.push(new_client()?);
        }
        let client = clients[usize::from(request.second)].clone();
        let answer = match request.op.as_str() {
            _ if request.background => {
                let key = key_of(&request);
                let mut own: Guards = guards.remove_entry(&key).into_iter().collect();
                started = Some(tokio::spawn(async move { (carry_out(&client, &mut own, request).await, own) }));
                Ok(json!({}))
            }
            "join" => {
                let (answer, own) = started.take().ok_or("no call was started")?.await?;
                guards.extend(own);
                answer
            }
            "watch" | "next" | "unwatch" => follow(&client, &mut watch, request).await,
            _ => carry_out(&client, &mut guards, request).await,
        };
        println!("{}", answer.unwrap_or_else(|Failure(error)| error));
    }
    Ok(())
}

async fn carry_out(client: &Client, guards: &mut Guards, request: Request) -> Result<Value, Failure> {
    let (lock, key) = (lock_of(client, &request), key_of(&request));
    Ok(match request.op.as_str() {
        "acquire" if request.any_of.is_some() => token_from_pool(&acquire(client, &request).await?),
        "acquire" => token_of(&acquire(client, &request).await?, &lock),
        "acquire_as" => token_of(&lock.acquire_as(request.owner).await?, &lock),
        "renew" => lock.renew(request.token).await.map(|_| json!({}))?,
        "release" => lock.release(request.token).await.map(|()| json!({}))?,
        "lock" => keep(guards, key, lock.acquire().await?),
        "held" => {
            let guard = &guards[&key];
            json!({"held": guard.is_held(), "valid_for": valid_for(guard), "reason": reason(guard)})
        }
        "lost" => {
            let lost = timeout(Duration::from_secs_f64(request.within), guards[&key].lost()).await;
            json!({"lost": lost.is_ok(), "reason": reason(&guards[&key])})
        }
        "unlock" => {
            unlock(guards.remove(&key).expect("a guard is released once"), &request).await.map(|()| json!({}))?
        }
        "lock_many" | "held_many" | "unlock_many" => many(client, guards, request).await?,
        "burst" => burst(client, &request).await,
        "nest" => {
            let [outer, inner] = [request.outer, request.inner].map(|options| {
                lock_of(client, &Request { name: request.name.clone(), ..*options.unwrap_or_default() })
            });
            outer.run(|_| inner.run(|_| async { json!({}) })).await??
        }
        "job" => job(client, &request.name).await?,
        "with" if request.schedule.is_some() => run_job(&lock, &request).await?,
        "with" if request.fails || request.any_of.is_some() => work_with_guard(&lock, &request).await?,
        "with" => {
            let work = Duration::from_secs_f64(request.work);
            let fence = lock.run(|fence| async move {
                log_work(&request.name);
                sleep(work).await;
                fence
            });
            json!({"fence": fence.await?, "names": lock.names()})
        }
        "cancel" => {
            match timeout(Duration::from_secs_f64(request.after.as_f64().unwrap_or(0.0)), lock.acquire()).await {
                Ok(guard) => keep(guards, request.name, guard?),
                Err(_) => json!({"cancelled": true}),
            }
        }
        "get" => {
            let state = client.lock_state(&request.name, Freshness::Linearizable).await?.outcome;
            let (held, waiters) = state.map_or_default(|state| (state.held, state.waiters.len()));
            let mut seen = json!(held);
            (seen["fences"], seen["waiters"]) = (json!(fences(&held)), json!(waiters));
            seen
        }
        "list" => {
            let (names, locks) = list(client, &request.prefix.unwrap_or_default()).await?;
            json!({"names": names, "locks": locks})
        }
        "break" => break_lock(client, request).await?,
        op => panic!("{op:?} is none of the things that can be done"),
    })
}

async fn unlock(guard: Guard, request: &Request) -> Result<(), Failure> {
    let reason = guard.ended().and_then(|ended| ended.reason.clone());
    match request.result.as_deref() {
        Some("done") => Ok(guard.done().await?),
        Some(_) => Ok(guard.failed().await?),
        None if request.keep > 0.0 => Ok(guard.keep(Duration::from_secs_f64(request.keep)).await?),
        None => match (guard.release().await, reason) {
            (Err(ReleaseError::NotHolder), Some(reason)) => Err(Failure::new("not_holder", &reason.escape_debug())),
            (released, _) => Ok(released?),
        },
    }
}

/// Opens, reads or closes the one watch.
async fn follow(client: &Client, open: &mut Option<Watch>, request: Request) -> Result<Value, Failure> {
    if let Some(watch) = open.as_mut().filter(|_| request.op == "next") {
        let event = watch.next().await?;
        let hold = event.holds.first().filter(|_| event.kind != EventKind::State);
        return Ok(
            json!({"type": event.kind.as_str(), "id": event.id, "holds": event.holds, "hold": hold, "message": event.message}),
        );
    }
    *open = (request.op == "watch").then(|| {
        let watch = request.prefix.map_or_else(|| client.watch(&request.name), |prefix| client.watch_prefix(&prefix));
        let watch = if request.renewals { watch.renewals() } else { watch };
        let watch = if request.outages { watch.outages() } else { watch };
        request.after.as_str().into_iter().fold(watch, Watch::after)
    });
    Ok(json!({}))
}

/// `Lock::run` can't tell that work has failed, or which lock of a pool it has.
async fn work_with_guard(lock: &Lock, request: &Request) -> Result<Value, Failure> {
    let guard = lock.acquire().await?;
    log_work(&request.name);
    if timeout(Duration::from_secs_f64(request.work), guard.lost()).await.is_ok() {
        return Err(RunError::Lost.into());
    }
    let ran =
        if request.fails { json!({"failed": true}) } else { json!({"fence": guard.fence(), "names": guard.names()}) };
    Ok(guard.release().await.map(|()| ran)?)
}

async fn run_job(lock: &Lock, request: &Request) -> Result<Value, Failure> {
    let ran = lock.run_job(|run| async move {
        log_work(&request.name);
        sleep(Duration::from_secs_f64(request.work)).await;
        if request.fails { Err("the work has failed") } else { Ok(run) }
    });
    match ran.await {
        Ok(run) => Ok(json!({"fence": run.fence, "period": time_text(run.period), "names": lock.names()})),
        Err(JobError::Failed(_)) => Ok(json!({"failed": true})),
        Err(JobError::NotAcquired(error)) => Err(error.into()),
        Err(lost) => Err(Failure::new("not_holder", &lost)),
    }
}

async fn job(client: &Client, name: &str) -> Result<Value, CallError> {
    let Some(job) = client.job(name, None).await?.outcome else { return Ok(json!({"found": false})) };
    let [success, failure] = [job.last_success, job.last_failure].map(|run| run.map(|run| run.fence));
    Ok(json!({
        "found": true, "schedule": job.schedule, "zone": job.zone, "running": job.running,
        "success_fence": success, "failure_fence": failure,
    }))
}

fn time_text(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// humantime knows no offsets.
fn parse_time(text: &str) -> SystemTime {
    let (local, offset) = text.strip_suffix('Z').map_or_else(|| text.split_at(text.len() - 6), |utc| (utc, "+00:00"));
    let local = humantime::parse_rfc3339_weak(local).expect("a time is in RFC 3339");
    let length = humantime::parse_duration(&format!("{}h {}m", &offset[1..3], &offset[4..])).expect("an offset");
    if offset.starts_with('+') { local - length } else { local + length }
}

/// Lets a case count how often the work has run.
fn log_work(name: &str) {
    if let Some(path) = env::var_os("LOCKSTEAD_WORK_LOG") {
        let mut log = OpenOptions::new().create(true).append(true).open(path).expect("the work log can be opened");
        log.write_all(format!("{name}\n").as_bytes()).expect("the work log can be written");
    }
}

/// Takes, counts or releases the guards whose names begin with a prefix.
async fn many(client: &Client, guards: &mut Guards, mut request: Request) -> Result<Value, Failure> {
    let prefix = request.prefix.clone().unwrap_or_default();
    match request.op.as_str() {
        "lock_many" => {
            for number in 0..request.count {
                request.name = format!("{prefix}{number}");
                guards.insert(request.name.clone(), lock_of(client, &request).acquire().await?);
            }
        }
        "held_many" => {
            let held = guards.iter().filter(|(name, guard)| name.starts_with(&prefix) && guard.is_held());
            return Ok(json!({"held": held.count()}));
        }
        _ => {
            let releases = guards.extract_if(|name, _| name.starts_with(&prefix)).map(|(_, guard)| guard.release());
            join_all(releases).await.into_iter().collect::<Result<(), _>>()?;
        }
    }
    Ok(json!({}))
}

/// Starts all its callers at once. Each takes a lock, and releases it.
async fn burst(client: &Client, request: &Request) -> Value {
    let prefix = request.prefix.as_deref().unwrap_or_default();
    let callers = (0..request.count).map(|number| {
        let number = number % request.locks.unwrap_or(request.count);
        let lock = lock_of(client, &Request { name: format!("{prefix}{number}"), ..request.clone() });
        async move {
            let guard = lock.acquire().await?;
            std::thread::sleep(Duration::from_secs_f64(request.block));
            Ok::<_, Failure>(guard.release().await?)
        }
    });
    let results = join_all(callers.collect::<Vec<_>>()).await;
    let is_unsent = |Failure(failure): &&Failure| {
        failure["error"] == "unavailable" && failure["message"].to_string().contains("nothing was sent")
    };
    let unsent = results.iter().filter_map(|result| result.as_ref().err()).filter(is_unsent).count();
    json!({"done": results.iter().flatten().count(), "unsent": unsent})
}

fn key_of(request: &Request) -> String {
    request.guard.as_ref().unwrap_or(&request.name).clone()
}

fn reason(guard: &Guard) -> Option<&'static str> {
    guard.lost_reason().map(|reason| reason.as_str())
}

fn lock_of(client: &Client, request: &Request) -> Lock {
    let (wait, delay) = (Duration::from_secs_f64(request.wait), Duration::from_secs_f64(request.delay));
    let lock = request.any_of.as_ref().map_or_else(|| client.lock(&request.name), |pool| client.any_of(pool));
    let mut lock = lock.wait(wait).delay(delay);
    if let Some(ttl) = request.ttl {
        lock = lock.ttl(Duration::from_secs_f64(ttl));
    }
    if request.keep > 0.0 {
        lock = lock.will_keep(Duration::from_secs_f64(request.keep));
    }
    if !request.owner.is_empty() && request.op != "acquire_as" {
        lock = lock.request_id(format!("the request id of {}", request.owner));
    }
    if request.shared {
        lock = lock.shared();
    }
    let lock = request.limit.into_iter().fold(lock, Lock::limit);
    let lock = request.permits.into_iter().fold(lock, Lock::permits);
    let lock = request.also.iter().fold(lock, Lock::also);
    let lock = request.schedule.iter().fold(lock, Lock::schedule);
    let lock = request.zone.iter().fold(lock, Lock::zone);
    let lock = request.at.as_deref().map(parse_time).into_iter().fold(lock, Lock::at);
    request.labels.iter().fold(lock, |lock, (key, value)| lock.label(key, value))
}

/// Waits, and gives the token, which a guard keeps to itself.
async fn acquire(client: &Client, request: &Request) -> Result<Granted, AcquireError> {
    let (ttl, wait) = (request.ttl.map(Duration::from_secs_f64), Wait::UpTo(Duration::from_secs_f64(request.wait)));
    let wanted = Acquire { name: request.name.clone(), ttl, wait, ..Acquire::default() };
    let mut terms = AcquireTerms::default();
    (terms.shared, terms.limit, terms.permits) = (request.shared, request.limit, request.permits);
    (terms.also, terms.any_of) = (request.also.clone(), request.any_of.clone());
    client.acquire_with(&wanted, &terms).await?.outcome
}

fn token_of(granted: &Granted, lock: &Lock) -> Value {
    json!({"token": granted.token().as_str(), "names": lock.names()})
}

fn token_from_pool(granted: &Granted) -> Value {
    json!({"token": granted.token().as_str(), "names": [granted.answer.name]})
}

fn keep(guards: &mut Guards, name: String, guard: Guard) -> Value {
    let mut taken = json!({"fence": guard.fence(), "valid_for": valid_for(&guard), "names": guard.names()});
    if let Some(period) = guard.period() {
        taken["period"] = json!(time_text(period));
    }
    guards.insert(name, guard);
    taken
}

fn valid_for(guard: &Guard) -> f64 {
    guard.lease().valid_for().as_secs_f64()
}

fn fences(held: &Holders) -> Vec<u64> {
    held.holders.iter().map(|holder| holder.body.fence.0).collect()
}

async fn list(client: &Client, prefix: &str) -> Result<(Vec<String>, Vec<Holders>), CallError> {
    let (mut locks, mut after) = (Vec::new(), Some(String::new()));
    while let Some(last) = after {
        let page = client.lock_page(prefix, &last).await?.outcome;
        locks.extend(page.locks);
        after = page.next;
    }
    Ok(locks.into_iter().map(|lock| (lock.name, lock.held)).unzip())
}

async fn break_lock(client: &Client, request: Request) -> Result<Value, Failure> {
    let Request { name, fence, reason, holder_is_dead, .. } = request;
    match client.break_lock(&BreakBody { name, fence, reason, holder_is_dead }).await?.outcome {
        BreakOutcome::Broken(broken) => Ok(json!({"free_in": Duration::from_millis(broken.free_in_ms).as_secs_f64()})),
        BreakOutcome::Over => Ok(json!({"free_in": 0})),
        BreakOutcome::NotHolder => Err(Failure::new("not_holder", &"the lock is not held with this fence")),
    }
}

/// An error as the cases know it.
struct Failure(Value);

impl Failure {
    fn new(kind: &str, message: &dyn Display) -> Self {
        Self(json!({"error": kind, "message": message.to_string()}))
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let kind = match error {
            CallError::BadRequest(_) | CallError::OtherCluster { .. } | CallError::File(_) => "refused",
            CallError::Unreachable { .. }
            | CallError::NoQuorum { .. }
            | CallError::OutcomeUnknown { .. }
            | CallError::NotUnderstood { .. }
            | CallError::NoRandomness(_) => "unavailable",
        };
        Self::new(kind, &error)
    }
}

impl From<AcquireError> for Failure {
    fn from(error: AcquireError) -> Self {
        let in_the_way = match error {
            // After a restore nobody has it.
            AcquireError::Held(lock) if lock.hold_off_ms == 0 => lock,
            AcquireError::Call(error) => return error.into(),
            other => return Self::new("refused", &other),
        };
        let Self(mut failure) = Self::new("held", &in_the_way);
        failure["fences"] = json!(fences(&in_the_way.held));
        failure["name"] = json!(in_the_way.name);
        failure["paused"] = json!(in_the_way.paused.map(|pause| pause.reason));
        if let Some(job) = in_the_way.job {
            failure["period"] = json!(time_text(job.period));
            failure["holder_period"] = json!(job.holder_period.map(time_text));
            failure["already_done"] = json!(job.already_done.is_some());
            failure["success_fence"] = json!(job.already_done.and_then(|done| Some(done.last_success?.fence)));
        }
        Self(failure)
    }
}

impl From<RenewError> for Failure {
    fn from(error: RenewError) -> Self {
        match error {
            RenewError::NotHolder => Self::new("not_holder", &error),
            RenewError::Call(error) => error.into(),
        }
    }
}

impl From<ReleaseError> for Failure {
    fn from(error: ReleaseError) -> Self {
        match error {
            ReleaseError::NotHolder => Self::new("not_holder", &error),
            ReleaseError::Call(error) => error.into(),
        }
    }
}

impl From<Unconfirmed> for Failure {
    fn from(error: Unconfirmed) -> Self {
        Self::new("not_holder", &error)
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        match error {
            RunError::NotAcquired(error) => error.into(),
            RunError::Lost => Self::new("not_holder", &error),
        }
    }
}
