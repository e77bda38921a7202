//! The guards of this process, over all its clients.
//!
//! Guards with one request id have one token, so only the last of them may release it.
//!
//! Invariants:
//! 1. A token is not released while another guard holds it, or while an acquire that may bring it is in flight.
//! 2. No guard's acquire with a request id begins while a guard's release for that id is in flight.
//! 3. A release by the bare token is never put off. Every guard of that token is lost, also one whose grant crosses it.
//! 4. A guard whose lease is over starts no release: another program with its request id may have the token by then.
//! 5. A release that was put off is dropped if a bare token is granted meanwhile, because it would end that use.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

use lockstead_api::Secret;
use lockstead_core::{Share, Token};
use tokio::sync::Notify;
use tokio::task;

use crate::cleanup::release::release_with;
use crate::platform::clock::Moment;
use crate::platform::process::PerProcess;
use crate::protocol::lease::Lease;
use crate::protocol::outcome::{Checkpoint, Granted};
use crate::protocol::request::Acquire;
use crate::protocol::terms::AcquireTerms;
use crate::registry::crossings::Releases;
use crate::registry::status::{GuardStatus, LostReason};
use crate::retry::nodes::Nodes;

static REGISTRY: PerProcess<Mutex<Registry>> = PerProcess::new(Mutex::default);
/// Notified when a call in flight has ended.
static CALL_ENDED: PerProcess<Notify> = PerProcess::new(Notify::new);

#[derive(Default)]
struct Registry {
    /// The guards under the hash of each of their names, and their numbers. A tree stays small, and never stops all
    /// callers to grow.
    guards: BTreeMap<(u64, u64), Arc<RegisteredGuard>>,
    next_number: u64,
    hasher: RandomState,
    /// Only for request ids that are in use.
    calls: HashMap<Repeatable, Calls>,
    releases: Releases,
}

/// A request that gets the same token each time: its names in order, and the caller's request id.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Repeatable {
    names: Vec<String>,
    request_id: String,
}

#[derive(Default)]
struct Calls {
    acquires: usize,
    releases: usize,
    /// Guards, and releases that are put off.
    users: usize,
    /// A release is put off, and no bare token has been granted since.
    is_release_owed: bool,
    /// A token that a guard has kept, since when, and for how long.
    kept: Option<(Token, Moment, Duration)>,
}

/// The task that takes a lock, or its thread if it is in no task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    Task(task::Id),
    Thread(ThreadId),
}

/// Who gets a guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum User {
    Caller,
    /// A call that runs a closure under the lock.
    Closure,
}

/// An acquire for a guard.
#[derive(Debug)]
pub(crate) struct GuardRequest {
    pub(crate) nodes: Nodes,
    /// Where it takes its lock, if not from a cluster.
    pub(crate) directory: Option<Arc<Path>>,
    pub(crate) names: Vec<String>,
    pub(crate) share: Share,
    pub(crate) caller: Caller,
    pub(crate) user: User,
    pub(crate) repeatable: Option<Repeatable>,
}

/// A guard, as the registry knows it.
#[derive(Debug)]
pub(crate) struct RegisteredGuard {
    pub(crate) acquire: GuardRequest,
    /// `None` unless the caller has chosen the request id: only then can others have the token.
    pub(crate) token: Option<Token>,
    pub(crate) status: GuardStatus,
}

/// Keeps a guard in the registry until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    number: u64,
    pub(crate) guard: Arc<RegisteredGuard>,
}

/// Counts a release of this token as in flight until it is dropped.
pub(crate) struct Releasing(Token);

/// Counts a use of a request id until it is dropped.
pub(crate) struct Counted {
    request: Repeatable,
    count: fn(&mut Calls) -> &mut usize,
    /// Set for a release, which may cross the grant of a bare token.
    releasing: Option<Releasing>,
}

/// Whether a token may be released now.
enum Release {
    /// Yes. Acquires wait until this is dropped.
    Now(Counted),
    /// Not before the acquires in flight have ended.
    Later,
    /// No: another guard holds it, or has kept it.
    NotAtAll,
}

fn registry() -> MutexGuard<'static, Registry> {
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until `attempt` gives something. It is made again whenever a call has ended.
async fn until<T>(attempt: impl Fn(&mut Registry) -> Option<T>) -> T {
    loop {
        let mut ended = pin!(CALL_ENDED.notified());
        ended.as_mut().enable();
        let found = attempt(&mut registry());
        if let Some(found) = found {
            return found;
        }
        ended.await;
    }
}

/// Whether the guards that a task has made leave its next acquire no room on a lock.
pub(crate) fn is_in_its_own_way(request: &GuardRequest, name: &str) -> bool {
    let registry = registry();
    let is_own = |guard: &&GuardRequest| guard.caller == request.caller && guard.has_the_locks_of(request);
    let is_repeated = |guard: &&GuardRequest| guard.repeatable.is_some() && guard.repeatable == request.repeatable;
    let own: Vec<_> = registry.holding(name).map(|guard| &guard.acquire).filter(is_own).collect();
    let shares = || own.iter().map(|guard| guard.share).chain([request.share]);
    let permits: u64 = shares().map(|share| u64::from(share.permits())).sum();
    !own.iter().any(is_repeated) && shares().filter_map(Share::limit).any(|limit| permits > limit.into())
}

/// Begins a release by the bare token, which ends the guards of that token. `None` if the text is no token.
pub(crate) fn begin_bare_release(name: &str, token: &Secret) -> Option<Releasing> {
    let token = Token::parse(token.as_str())?;
    let mut registry = registry();
    for guard in registry.holding(name).filter(|guard| guard.token == Some(token)) {
        guard.status.end(LostReason::NotHolder);
    }
    registry.releases.begin(token);
    Some(Releasing(token))
}

pub(crate) fn checkpoint() -> Checkpoint {
    registry().releases.checkpoint()
}

/// Whether a caller may have a grant: no release has crossed it since its checkpoint, which then moves to the present.
/// `bare` is the request of a caller without a guard (invariant 5).
pub(crate) fn accept(granted: &mut Granted, bare: Option<&Repeatable>) -> bool {
    let Some(checked) = &mut granted.checked else { return true };
    let mut registry = registry();
    if let Some(calls) = bare.and_then(|request| registry.calls.get_mut(request)) {
        calls.is_release_owed = false;
    }
    let since = std::mem::replace(checked, registry.releases.checkpoint());
    !registry.releases.has_crossed(granted.answer.token, since)
}

/// Waits until no release of the token is in flight.
pub(crate) async fn until_released(token: Token) {
    until(|registry| (!registry.releases.is_in_flight(token)).then_some(())).await;
}

impl GuardRequest {
    /// Whether a lock of this request's client is the lock of that name of the other's, as far as they know.
    fn has_the_locks_of(&self, other: &Self) -> bool {
        match self.nodes.router.cluster().zip(other.nodes.router.cluster()) {
            Some((own, others)) => own == others,
            None => {
                self.directory == other.directory && self.nodes.router.endpoints() == other.nodes.router.endpoints()
            }
        }
    }
}

impl Registry {
    fn holding(&self, name: &str) -> impl Iterator<Item = &RegisteredGuard> {
        let hash = self.hasher.hash_one(name);
        let guards = self.guards.range((hash, 0)..=(hash, u64::MAX)).map(|(_, guard)| &**guard);
        guards.filter(move |guard| {
            guard.acquire.names.iter().any(|own| own == name) && !guard.status.valid_for().is_zero()
        })
    }

    fn count(&mut self, request: &Repeatable, count: fn(&mut Calls) -> &mut usize) -> Counted {
        *count(self.calls.entry(request.clone()).or_default()) += 1;
        Counted { request: request.clone(), count, releasing: None }
    }

    fn release(&mut self, request: &Repeatable, name: &str, token: Token) -> Release {
        let calls = self.calls.get(request);
        let shares_it =
            |guard: &RegisteredGuard| guard.acquire.repeatable.as_ref() == Some(request) && guard.token == Some(token);
        let kept = calls.and_then(|calls| calls.kept.as_ref());
        if kept.is_some_and(|(kept, since, length)| *kept == token && Moment::now().since(*since) < *length)
            || self.holding(name).any(shares_it)
        {
            Release::NotAtAll
        } else if let Some(calls) = self.calls.get_mut(request).filter(|calls| calls.acquires > 0) {
            calls.is_release_owed = true;
            Release::Later
        } else {
            let mut counted = self.count(request, |calls| &mut calls.releases);
            self.releases.begin(token);
            counted.releasing = Some(Releasing(token));
            Release::Now(counted)
        }
    }
}

/// The request id is a secret.
impl fmt::Debug for Repeatable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Repeatable").field("names", &self.names).finish_non_exhaustive()
    }
}

impl Repeatable {
    /// `None` unless the caller has chosen the request id.
    pub(crate) fn of(request: &Acquire, terms: &AcquireTerms) -> Option<Self> {
        let request_id = request.request_id.clone()?;
        let mut names: Vec<_> = terms.names(request).cloned().collect();
        names.sort();
        Some(Self { names, request_id })
    }

    /// Waits for the releases in flight, and counts an acquire for a guard.
    pub(crate) async fn begin_acquire(&self) -> Counted {
        until(|registry| {
            let is_releasing = registry.calls.get(self).is_some_and(|calls| calls.releases > 0);
            (!is_releasing).then(|| registry.count(self, |calls| &mut calls.acquires))
        })
        .await
    }

    /// Counts a guard, and later its release if that is put off.
    pub(crate) fn begin_use(&self) -> Counted {
        registry().count(self, |calls| &mut calls.users)
    }
}

impl Counted {
    /// Gives the caller the right to release a token of this request for the lock `name`, until the result is dropped.
    /// Without that right the token is another guard's, or is released in the background once the acquires in flight have
    /// not brought it, unless the guard's `lease` is over by then.
    pub(crate) fn claim_release(self, nodes: &Nodes, name: &str, token: Token, lease: Lease) -> Option<Counted> {
        let release = registry().release(&self.request, name, token);
        match release {
            Release::Now(releasing) => return Some(releasing),
            Release::NotAtAll => {}
            Release::Later => {
                drop(tokio::spawn(self.release_later(nodes.clone(), name.to_owned(), token, lease)));
            }
        }
        None
    }

    async fn release_later(self, nodes: Nodes, name: String, token: Token, lease: Lease) {
        let is_decided = |release: &Release| !matches!(release, Release::Later);
        let decide = |registry: &mut Registry| {
            let is_owed = registry.calls.get(&self.request).is_some_and(|calls| calls.is_release_owed);
            if is_owed { registry.release(&self.request, &name, token) } else { Release::NotAtAll }
        };
        let release = until(|registry| Some(decide(registry)).filter(is_decided)).await;
        if let Release::Now(_releasing) = release
            && !lease.valid_for().is_zero()
        {
            let _left_to_expire = release_with(&nodes, &name, token.into(), None).await;
        }
    }

    /// Notes that the other guards of a token must not release it for this long.
    pub(crate) fn keep(&self, token: Token, length: Duration) {
        if let Some(calls) = registry().calls.get_mut(&self.request) {
            calls.kept = Some((token, Moment::now(), length));
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut registry = registry();
        if let Some(calls) = registry.calls.get_mut(&self.request) {
            *(self.count)(calls) -= 1;
            if calls.acquires + calls.releases + calls.users == 0 {
                registry.calls.remove(&self.request);
            }
        }
        drop(registry);
        CALL_ENDED.notify_waiters();
    }
}

impl Drop for Releasing {
    fn drop(&mut self) {
        registry().releases.end(self.0);
        CALL_ENDED.notify_waiters();
    }
}

impl Caller {
    pub(crate) fn current() -> Self {
        task::try_id().map_or_else(|| Self::Thread(thread::current().id()), Self::Task)
    }
}

impl RegisteredGuard {
    /// A lock in a file has no `grant`.
    pub(crate) fn register(self, grant: Option<&Granted>) -> Registration {
        let guard = Arc::new(self);
        let mut registry = registry();
        let number = registry.next_number;
        registry.next_number += 1;
        if let Some(Granted { answer, checked: Some(checked), .. }) = grant
            && registry.releases.has_crossed(answer.token, *checked)
        {
            guard.status.end(LostReason::NotHolder);
        }
        for name in &guard.acquire.names {
            let hash = registry.hasher.hash_one(name);
            registry.guards.insert((hash, number), Arc::clone(&guard));
        }
        Registration { number, guard }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registry = registry();
        for name in &self.guard.acquire.names {
            let hash = registry.hasher.hash_one(name);
            registry.guards.remove(&(hash, self.number));
        }
    }
}
