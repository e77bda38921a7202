//! A lock by its name: its options, and the calls that take it.

use std::future::{Future, pending};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures::future::OptionFuture;
use lockstead_api::{ErrorBody, Secret};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::acquire::call::Recipient;
use crate::calls::client::Client;
#[cfg(unix)]
use crate::calls::files;
use crate::guard::guard::Guard;
use crate::platform::process::this_program;
use crate::protocol::error::{AcquireError, CallError, ReleaseError, RenewError, RunError};
use crate::protocol::outcome::{Granted, ReleaseOutcome, RenewOutcome, Renewed};
use crate::protocol::request::{Acquire, Claim, Renew, Wait};
use crate::protocol::schedule::{parse_time, pass_on};
use crate::protocol::terms::AcquireTerms;
use crate::registry::caller_holds::{CallerHolds, within_hold};
use crate::registry::registry::{Caller, GuardRequest, Repeatable, User, is_in_its_own_way};
use crate::registry::status::Ended;

/// A lock by its name, and how to take it. By default it is exclusive, its TTL is 30 s, and nothing waits.
///
/// Get one from [`Client::lock`], set its [options](#options), and take it:
///
/// | you need | call |
/// |---|---|
/// | a guard | [`Lock::acquire`] |
/// | a closure that runs under the lock | [`Lock::run`] |
/// | a scheduled job | [`Lock::run_job`] |
/// | a bare token | [`Lock::try_acquire`] |
#[derive(Clone, Debug)]
pub struct Lock {
    client: Client,
    request: Acquire,
    terms: AcquireTerms,
    /// For how long the lock will be kept after its work.
    keep: Option<Duration>,
}

/// The facts about an acquire that must be read in its caller's task.
struct Origin {
    caller: Caller,
    user: User,
    holds: Option<CallerHolds>,
}

impl Client {
    /// The lock of this name: any text of 1 to 1,024 bytes. Nothing is sent yet.
    #[must_use]
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        let request = Acquire { name: name.into(), metadata: this_program(), ..Acquire::default() };
        Lock { client: self.clone(), request, terms: AcquireTerms::default(), keep: None }
    }

    /// Any one lock of a pool of 1 to 64 different names: the first of them that has room, or else the one that has room
    /// first. [`Guard::name`] says which. Nothing is sent yet.
    ///
    /// Not with [`Lock::also`], [`Lock::schedule`], [`Lock::will_keep`] or an owner.
    #[must_use]
    pub fn any_of(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Lock {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        let mut lock = self.lock(names.first().cloned().unwrap_or_default());
        lock.terms.any_of = Some(names);
        lock
    }
}

/// # Options
impl Lock {
    /// How long the lock outlives its holder: 100 ms to a day, in whole milliseconds; zero means 30 s. A longer one
    /// rides out longer trouble, a shorter one frees the lock of a dead holder sooner.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl = Some(ttl);
        self
    }

    /// How long to wait while somebody else holds it: a length, or [`Wait::Forever`].
    #[must_use]
    pub fn wait(mut self, wait: impl Into<Wait>) -> Self {
        self.request.wait = wait.into();
        self
    }

    /// Holds the lock beside any number of other shared holders, and never beside an exclusive one. It does not pass an
    /// exclusive request that waits already. Not with [`Lock::limit`] or [`Lock::will_keep`].
    #[must_use]
    pub fn shared(mut self) -> Self {
        self.terms.shared = true;
        self
    }

    /// Makes the lock a semaphore: while this holds it, all holders together take at most `limit` permits, 1 to
    /// 1,000,000. Not with [`Lock::shared`] or [`Lock::will_keep`].
    #[must_use]
    pub fn limit(mut self, limit: u32) -> Self {
        self.terms.limit = Some(limit);
        self
    }

    /// How many permits of the [`Lock::limit`] to take. The default is 1.
    #[must_use]
    pub fn permits(mut self, permits: u32) -> Self {
        self.terms.permits = Some(permits);
        self
    }

    /// Takes this lock too, on the same terms: all or none, with one token and one fence. Up to 64 locks in all, in any
    /// order.
    #[must_use]
    pub fn also(mut self, name: impl Into<String>) -> Self {
        self.terms.also.push(name.into());
        self
    }

    /// Only for the `lockstead` program.
    #[doc(hidden)]
    #[must_use]
    pub fn sequence(mut self, number: u64) -> Self {
        self.terms.sequence = Some(number);
        self
    }

    /// If the lock is lost, keeps it taken for this much longer, up to a minute, so that what was begun under it can end.
    /// A release frees it at once.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Self {
        self.request.delay = delay;
        self
    }

    /// For work that is to be done once in a certain time, and then keeps the lock by [`Guard::keep`]: refuses at once, and
    /// ends the wait, if somebody has done it.
    #[must_use]
    pub fn unless_done(mut self) -> Self {
        self.request.unless_done = true;
        self
    }

    /// As [`Lock::unless_done`], for work that keeps its lock for `length`: [`Lock::run`] does that, and a guard has
    /// [`Guard::keep`]. If the cluster does not keep locks for so long, the acquire is refused, before any work has begun.
    #[must_use]
    pub fn will_keep(self, length: Duration) -> Self {
        Self { keep: Some(length), ..self.unless_done() }
    }

    /// Makes this a scheduled job, which succeeds at most once per period of a cron expression such as `0 3 * * *`. A
    /// period that has succeeded is refused, also during the wait: see [`AcquireError::already_done`]. Run the job with
    /// [`Lock::run_job`], or end its guard with [`Guard::done`] or [`Guard::failed`]. This starts no timer.
    ///
    /// Only for one exclusive lock, and not with [`Lock::will_keep`].
    #[must_use]
    pub fn schedule(mut self, expression: impl Into<String>) -> Self {
        self.terms.schedule.expression = Some(expression.into());
        self
    }

    /// The IANA time zone of the [`Lock::schedule`]. The default is [`crate::host_zone`].
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.terms.schedule.zone = Some(zone.into());
        self
    }

    /// The time that picks the period of the [`Lock::schedule`]. The default is the time of the acquire. A scheduler should
    /// give the time for which it planned the run.
    #[must_use]
    pub fn at(mut self, at: SystemTime) -> Self {
        self.terms.schedule.at = Some(at);
        self
    }

    /// Tells others why the lock is held; the host, the process id and the program are told anyway. 4 KiB for all of them.
    #[must_use]
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.request.metadata.insert(key.into(), value.into());
        self
    }

    /// An acquire repeated with the same id gets the same lock, token and fence again: 16 to 128 bytes, a secret. Random
    /// by default. Guards of one process that share an id don't exclude each other, and the last of them releases the lock.
    ///
    /// Another program may share the id. So the client leaves the lock to expire if its guard was lost, if its release is not
    /// answered, or if an acquire fails or is dropped after its grant.
    #[must_use]
    pub fn request_id(mut self, request_id: impl Into<String>) -> Self {
        self.request.request_id = Some(request_id.into());
        self
    }

    /// The locks that a grant covers, in the order given. Of a pool, it covers only one of them.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.terms.names(&self.request).cloned().collect()
    }
}

/// # Guards and closures
impl Lock {
    /// Takes the lock, and renews it until the guard is released or dropped. If this call is dropped, it leaves neither a
    /// waiter nor a lock behind, except with a [`Lock::request_id`].
    ///
    /// # Errors
    /// [`AcquireError`]. If a lock is not free, the error says which one, who holds it, and whether it is paused.
    pub async fn acquire(&self) -> Result<Guard, AcquireError> {
        self.acquire_for_user(User::Caller).await
    }

    /// Takes the lock, runs `work` with its fence, and releases it. If the lock is lost, `work` is dropped at its next
    /// `.await`. Code that blocks is not stopped: look at [`Guard::is_held`] there.
    ///
    /// `work` is not told a name, so [`Client::any_of`] needs a guard.
    ///
    /// This can't tell whether `work` has succeeded, so a [`Lock::schedule`] needs [`Lock::run_job`]. With
    /// [`Lock::will_keep`], the lock is kept once `work` has returned, even if its value is an `Err`. To let another host
    /// try again after an error, use a guard.
    ///
    /// # Errors
    /// [`RunError`]. A lock that can't be kept counts as lost: the work may run again. A release that fails is only logged.
    pub async fn run<T, F: Future<Output = T>>(&self, work: impl FnOnce(u64) -> F) -> Result<T, RunError> {
        if self.is_scheduled() {
            let wrong = CallError::wrong("run can't tell a success from a failure: with a schedule, use run_job");
            return Err(AcquireError::from(wrong).into());
        }
        self.check_not_pool("run can't tell the work which lock of a pool it has: use acquire")
            .map_err(AcquireError::from)?;
        let guard = self.acquire_for_user(User::Closure).await?;
        let done = tokio::select! {
            biased;
            () = guard.lost() => return Err(RunError::Lost),
            done = within_hold(guard.fence(), work(guard.fence())) => done,
        };
        let was_held = guard.is_held();
        if let Some(length) = self.keep.filter(|_| was_held) {
            let warn = |error: &ReleaseError| tracing::warn!("the lock {:?} can't be kept: {error}", self.request.name);
            return guard.keep(length).await.inspect_err(warn).map(|()| done).map_err(|_| RunError::Lost);
        }
        // A caller that got an error might do the work twice.
        if let Err(ReleaseError::Call(error)) = guard.release().await {
            tracing::warn!("the work is done, but the lock {:?} is not released yet: {error}", self.request.name);
        }
        if was_held { Ok(done) } else { Err(RunError::Lost) }
    }

    pub(crate) async fn acquire_for_user(&self, user: User) -> Result<Guard, AcquireError> {
        let origin = self.origin(user);
        if self.request.request_id.is_some() {
            // In a task, the guard of a dropped call could release the token under the next call with this id.
            return self.acquire_for(origin, pending()).await?.ok_or_else(|| CallError::shut_down().into());
        }
        let (mut sender, answer) = oneshot::channel();
        let lock = self.clone();
        // Boxed, because a task is an aligned allocation. glibc reuses large ones badly between the guards that stay.
        tokio::spawn(Box::pin(async move {
            let acquired = lock.acquire_for(origin, sender.closed()).await;
            // If nobody takes the guard, it is dropped and so released.
            let _nobody = sender.send(acquired);
        }));
        answer.await.unwrap_or(Ok(None))?.ok_or_else(|| CallError::shut_down().into())
    }

    /// As [`Lock::acquire`], for a program that may be about to exit. If `given_up` ends first, this returns
    /// `None`, but only after it has given back a grant that raced the cancellation. Other programs can just drop the call.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub async fn acquire_unless(&self, given_up: impl Future<Output = ()>) -> Result<Option<Guard>, AcquireError> {
        self.acquire_for(self.origin(User::Caller), given_up).await
    }

    fn origin(&self, user: User) -> Origin {
        Origin { caller: Caller::current(), user, holds: CallerHolds::of_guard(&self.request) }
    }

    async fn acquire_for(
        &self,
        Origin { caller, user, holds }: Origin,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Guard>, AcquireError> {
        let repeatable = Repeatable::of(&self.request, &self.terms);
        let mut acquire = GuardRequest {
            nodes: self.client.nodes.clone(),
            directory: self.client.directory.clone(),
            names: self.names(),
            share: self.terms.share(),
            caller,
            user,
            repeatable,
        };
        self.warn_if_it_waits_for_itself(&acquire);
        #[cfg(unix)]
        if let Some(directory) = &self.client.directory {
            let locked = files::acquire(directory, &self.request, &self.terms);
            let (name, file) = tokio::select! {
                biased;
                locked = locked => locked?,
                () = given_up => return Ok(None),
            };
            acquire.names = vec![name];
            return Ok(Some(Guard::of_file(acquire, file)));
        }
        let mut given_up = pin!(given_up);
        let prepared = async {
            let request = self.checked(self.request.clone()).await?;
            let begun = acquire.repeatable.as_ref().map(Repeatable::begin_acquire);
            let in_flight = OptionFuture::from(begun).await;
            Ok::<_, CallError>((request, in_flight))
        };
        let (request, _in_flight) = tokio::select! {
            biased;
            prepared = prepared => prepared?,
            () = &mut given_up => return Ok(None),
        };
        let terms = AcquireTerms { schedule: self.terms.schedule.settled()?, ..self.terms.clone() };
        let reply = self
            .client
            .shared
            .acquires
            .acquire_or_withdraw(&request, &terms, Recipient::Guard, holds, given_up)
            .await?;
        let Some(reply) = reply else { return Ok(None) };
        let granted = reply.outcome.inspect_err(|refused| {
            if self.is_scheduled()
                && let Ok(ErrorBody { error, .. }) = serde_json::from_slice(&reply.body)
            {
                pass_on(&request.name, &error.warnings);
            }
            if let Some(done) = refused.already_done() {
                self.terms.schedule.warn_of(&request.name, done);
            }
        })?;
        if terms.any_of.is_some() {
            acquire.names = vec![granted.answer.name.clone()];
        }
        if self.is_scheduled() {
            pass_on(&request.name, &granted.answer.warnings);
        }
        let period = parse_time(granted.answer.period.as_deref());
        Ok(Some(Guard::of_grant(&self.client.shared.guards, acquire, &granted, (&request, &terms), period)))
    }

    /// A client warns only once, because a task that hands its guards to other tasks does nothing wrong.
    fn warn_if_it_waits_for_itself(&self, acquire: &GuardRequest) {
        let has_warned = &self.client.shared.has_warned_of_own_wait;
        if self.request.wait.length() != Some(Duration::ZERO)
            && !has_warned.load(Ordering::Relaxed)
            && let Some(name) = acquire.names.iter().find(|name| is_in_its_own_way(acquire, name))
            && (self.terms.any_of.is_none() || acquire.names.iter().all(|name| is_in_its_own_way(acquire, name)))
        {
            has_warned.store(true, Ordering::Relaxed);
            tracing::warn!(
                "this task has taken the lock {name:?} already, so it waits for itself unless it has passed that guard on"
            );
        }
    }
}

/// # Bare tokens
impl Lock {
    /// Takes the lock if it is free, without waiting, and does not renew it: call [`Lock::renew`] before
    /// [`Granted::valid_for`] is over, and [`Lock::release`] at the end. For a pool, call them on the lock that the
    /// grant names.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub async fn try_acquire(&self) -> Result<Granted, AcquireError> {
        self.take(Acquire { wait: Wait::No, ..self.request.clone() }).await
    }

    /// As [`Lock::try_acquire`], and renews the lock if this owner holds it already on the same terms: same token, same
    /// fence. Two programs with the same owner both get the lock.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub async fn acquire_as(&self, owner: impl Into<String>) -> Result<Granted, AcquireError> {
        self.take(Acquire { owner: Some(owner.into()), wait: Wait::No, ..self.request.clone() }).await
    }

    /// Prolongs a hold, by the TTL given here or else by its own. It never ends sooner than before.
    ///
    /// # Errors
    /// [`RenewError`].
    pub async fn renew(&self, token: impl Into<Secret>) -> Result<Renewed, RenewError> {
        self.check_not_pool("a pool can't be renewed: renew the lock that the grant names")?;
        let claim = Claim::Token(token.into());
        let request = Renew { name: self.request.name.clone(), claim, ttl: self.request.ttl, done: false };
        let reply = self.client.renew(&request).await?;
        match reply.outcome {
            RenewOutcome::Renewed(renewed) => Ok(renewed),
            RenewOutcome::NotHolder => {
                self.warn_of_loss(&reply.body);
                Err(RenewError::NotHolder)
            }
        }
    }

    /// Ends a hold. It goes on if this is dropped.
    ///
    /// # Errors
    /// [`ReleaseError`].
    pub async fn release(&self, token: impl Into<Secret>) -> Result<(), ReleaseError> {
        self.check_not_pool("a pool can't be released: release the lock that the grant names")?;
        let (client, name, token) = (self.client.clone(), self.request.name.clone(), token.into());
        let release = tokio::spawn(async move { client.release(&name, token).await });
        let reply = release.await.map_err(|_| CallError::shut_down())??;
        match reply.outcome {
            ReleaseOutcome::Released => Ok(()),
            ReleaseOutcome::NotHolder => {
                self.warn_of_loss(&reply.body);
                Err(ReleaseError::NotHolder)
            }
        }
    }

    /// Logs the reason in the body of a `not_holder`, because the errors have no room for it.
    fn warn_of_loss(&self, body: &[u8]) {
        if let Some(ended) = Ended::of(body) {
            tracing::warn!("the lock {:?} was lost: {}", self.request.name, ended.message);
        }
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.terms.schedule.is_given()
    }

    fn check_not_pool(&self, otherwise: &str) -> Result<(), CallError> {
        if self.terms.any_of.is_some() { Err(CallError::wrong(otherwise)) } else { Ok(()) }
    }

    async fn take(&self, request: Acquire) -> Result<Granted, AcquireError> {
        let request = self.checked(request).await?;
        if self.is_scheduled() {
            return Err(
                CallError::wrong("a schedule needs a guard to report the result: use run_job or acquire").into()
            );
        }
        self.client.acquire_with(&request, &self.terms).await?.outcome
    }

    /// Checks the terms, and the keep if there is one. The time that this takes is part of the request's wait.
    async fn checked(&self, mut request: Acquire) -> Result<Acquire, CallError> {
        self.terms.check(&request)?;
        let Some(keep) = self.keep else { return Ok(request) };
        let started = Instant::now();
        self.client.shared.longest_keep.check(&self.client.nodes, &request.name, keep, request.wait).await?;
        if let Wait::UpTo(length) = &mut request.wait {
            *length = length.saturating_sub(started.elapsed());
        }
        Ok(request)
    }
}
