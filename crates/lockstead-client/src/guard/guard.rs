//! A lock that renews itself.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lockstead_api::{JobResult, PastHold};
#[cfg(unix)]
use lockstead_flock::FileLock;
#[cfg(unix)]
use tokio::sync::oneshot;
#[cfg(unix)]
use tokio::task::JoinHandle;

use crate::cleanup::queue::CleanupQueue;
use crate::guard::end::{End, Renewing};
use crate::protocol::error::{CallError, ReleaseError, Unconfirmed};
use crate::protocol::lease::Lease;
use crate::protocol::outcome::Granted;
use crate::protocol::request::Acquire;
use crate::protocol::terms::AcquireTerms;
use crate::registry::caller_holds::Loose;
use crate::registry::registry::{GuardRequest, RegisteredGuard, Registration, Repeatable, User};
use crate::registry::status::{GuardStatus, LostReason};
use crate::renewer::hold::{Hold, Turns};
use crate::renewer::renewer::Renewers;

/// A lock that is held, and renewed until it is released or dropped.
///
/// [`Guard::lost`] ends before anybody else can have the lock. It cannot help a program that was paused meanwhile: send
/// the fence with every write, and let the resource refuse a lower one than it has seen.
///
/// A dropped guard is released in the background, by the runtime that made it. A program that ends right after the drop
/// releases nothing: its TTL ends the lock. [`Guard::release`] waits until it is free.
///
/// No lock expires during an outage. So if no node answers the release, the client goes on trying in the background, also
/// for a guard that has expired. It does not with a [`crate::Lock::request_id`], after [`Guard::keep`], or for a lost lock
/// with a [`crate::Lock::delay`].
#[derive(Debug)]
pub struct Guard {
    fence: u64,
    /// It comes before `keeper`, so that a guard that is dropped no longer counts when its lock is released.
    registration: Registration,
    _loose: Option<Loose>,
    period: Option<SystemTime>,
    /// Why the lock can't be kept after its work, if it is not exclusive or has a schedule.
    keep_refusal: Option<Box<CallError>>,
    keeper: Keeper,
}

/// Holds the lock of a guard. If this is dropped, the lock is released.
#[derive(Debug)]
enum Keeper {
    Cluster(Renewing),
    #[cfg(unix)]
    File(oneshot::Sender<End>, JoinHandle<Result<(), ReleaseError>>),
}

/// What the guards of one client have in common.
#[derive(Debug)]
pub(crate) struct Guards {
    renewers: Renewers,
    turns: Arc<Turns>,
}

impl Guards {
    pub(crate) fn new(cleanup: Arc<CleanupQueue>) -> Self {
        Self { renewers: Renewers::default(), turns: Arc::new(Turns::new(cleanup)) }
    }
}

impl Guard {
    /// Starts to renew what was granted.
    pub(crate) fn of_grant(
        guards: &Guards,
        acquire: GuardRequest,
        granted: &Granted,
        (request, terms): (&Acquire, &AcquireTerms),
        period: Option<SystemTime>,
    ) -> Self {
        let loose = (acquire.user == User::Caller).then(|| Loose::new(acquire.caller, granted.answer.fence.0));
        let shared = acquire.repeatable.as_ref().map(Repeatable::begin_use);
        let status = GuardStatus::new(granted.lease, Arc::clone(&acquire.nodes.router));
        let token = shared.is_some().then_some(granted.answer.token);
        let registration = RegisteredGuard { acquire, token, status }.register(Some(granted));
        let hold = Hold::new(Arc::clone(&registration.guard), Arc::clone(&guards.turns), request, granted, period);
        let keeper = Keeper::Cluster(Renewing::begin(&guards.renewers, hold, shared));
        let keep_refusal = terms.check_keep().err().map(Box::new);
        Self { fence: granted.answer.fence.0, registration, _loose: loose, period, keep_refusal, keeper }
    }

    /// Holds a lock in a file. The kernel does it, so there is nothing to renew.
    #[cfg(unix)]
    pub(crate) fn of_file(acquire: GuardRequest, lock: FileLock) -> Self {
        let fence = lock.fence();
        let status = GuardStatus::new(Lease::endless(), Arc::clone(&acquire.nodes.router));
        let registration = RegisteredGuard { acquire, token: None, status }.register(None);
        let (end, given_up) = oneshot::channel();
        let task = tokio::spawn(async move {
            let end = given_up.await;
            let released = lock.release().map_err(|error| ReleaseError::from(CallError::File(error.to_string())));
            match end {
                Ok(End::Keep(_)) => {
                    Err(CallError::File("a lock in a file can't be kept without its holder".to_owned()).into())
                }
                Ok(End::Release(_)) | Err(_) => released,
            }
        });
        Self { fence, registration, _loose: None, period: None, keep_refusal: None, keeper: Keeper::File(end, task) }
    }

    /// The number to send with every write to what the lock protects. It rises with each grant, and stays through
    /// renewals.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// The lock that it holds; of several, the first. Of a [pool](crate::Client::any_of), it is the one that was granted.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.names()[0]
    }

    /// The locks that it holds, in the order given: one, and those of [`crate::Lock::also`].
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.registration.guard.acquire.names
    }

    /// The start of the period that this run is for, if the lock has a [`crate::Lock::schedule`].
    #[must_use]
    pub fn period(&self) -> Option<SystemTime> {
        self.period
    }

    /// Whether the lock is surely still held at this moment. Once it is not, it never is again.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.status().valid_for().is_zero()
    }

    /// Why the lock is lost; `None` while it is held.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        (!self.is_held()).then(|| self.status().reason().clone())
    }

    /// How the hold has ended, if a node has told this guard: when, and who broke it and why. `None` while it is held.
    #[must_use]
    pub fn ended(&self) -> Option<&PastHold> {
        self.status().account().filter(|_| !self.is_held()).map(|account| &*account.hold)
    }

    /// How long to count on the lock if no further renewal succeeds.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.status().lease()
    }

    /// Waits until the lock must no longer be counted on: no node has answered for too long, or the cluster says that it
    /// is over. Stop what the lock protects. It may be called any number of times, and dropped.
    pub async fn lost(&self) {
        let resumed = match &self.keeper {
            Keeper::Cluster(renewing) => renewing.resumed(),
            #[cfg(unix)]
            Keeper::File(..) => None,
        };
        self.status().until_over(resumed).await;
    }

    /// Releases the lock. It goes on if this is dropped. For a scheduled job, it records neither a success nor a failure,
    /// unless the lock was lost: that is a failure.
    ///
    /// # Errors
    /// [`ReleaseError::NotHolder`] if the lock was over before; what was done last may have overlapped with the next
    /// holder.
    pub async fn release(self) -> Result<(), ReleaseError> {
        self.end(End::Release(None)).await
    }

    /// Releases the lock of a scheduled job, and records that its period has succeeded. This is tried until the lease ends,
    /// and goes on if it is dropped. Without a schedule it is a release whose result only the history shows.
    ///
    /// # Errors
    /// [`Unconfirmed`]: the lock was lost, or no node has confirmed the success. The job may run again.
    pub async fn done(self) -> Result<(), Unconfirmed> {
        let guard = Arc::clone(&self.registration.guard);
        let why = || guard.status.account().map(|account| account.message.clone());
        self.end_with(JobResult::Done).await.map_err(|cause| Unconfirmed { cause, why: why() })
    }

    /// Releases the lock of a scheduled job, and records a failure: another host may try this period again. Without a
    /// schedule it is a release whose result only the history shows.
    ///
    /// # Errors
    /// As of [`Guard::release`].
    pub async fn failed(self) -> Result<(), ReleaseError> {
        self.end_with(JobResult::Failed).await
    }

    /// As [`Guard::failed`], and records the exit code of the job's command.
    ///
    /// # Errors
    /// As of [`Guard::release`].
    pub async fn failed_with_exit_code(self, exit_code: u8) -> Result<(), ReleaseError> {
        self.end(End::Release(Some((JobResult::Failed, Some(exit_code))))).await
    }

    /// As [`Guard::failed`], and records that the work was stopped because it took too long.
    ///
    /// # Errors
    /// As of [`Guard::release`].
    pub async fn timed_out(self) -> Result<(), ReleaseError> {
        self.end_with(JobResult::TimedOut).await
    }

    /// Keeps the lock from everyone until `length` has passed since it was granted, without a holder: for work that is to
    /// be done once in that time. It is never kept for less than the rest of its TTL, and released if `length` is over.
    ///
    /// # Errors
    /// [`ReleaseError`]: the lock was lost, or may be, so the work may be done again within that time. If the cluster
    /// refuses `length`, the lock is kept for as long as it allows; [`crate::Lock::will_keep`] finds that out before the
    /// work. A shared lock, a semaphore or a scheduled job can't be kept: it is released, and that is an error.
    pub async fn keep(mut self, length: Duration) -> Result<(), ReleaseError> {
        if let Some(refusal) = self.keep_refusal.take() {
            return self.release().await.and(Err((*refusal).into()));
        }
        self.end(End::Keep(length)).await
    }

    pub(crate) fn end_with(self, result: JobResult) -> impl Future<Output = Result<(), ReleaseError>> {
        self.end(End::Release(Some((result, None))))
    }

    /// Begins at once. The future only brings the outcome.
    fn end(self, end: End) -> impl Future<Output = Result<(), ReleaseError>> {
        let Self { registration, keeper, .. } = self;
        drop(registration);
        let task = match keeper {
            Keeper::Cluster(mut renewing) => renewing.end(end),
            #[cfg(unix)]
            Keeper::File(sender, task) => {
                let _ended_with_the_runtime = sender.send(end);
                task
            }
        };
        async { task.await.unwrap_or_else(|_| Err(CallError::shut_down().into())) }
    }

    fn status(&self) -> &GuardStatus {
        &self.registration.guard.status
    }
}
