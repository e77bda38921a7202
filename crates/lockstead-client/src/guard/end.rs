//! The end of a guard's lock: its renewals stop, and it is released or kept.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lockstead_api::{JOB_PATH, JobBody, JobResult};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::cleanup::queue::CleanupTask;
use crate::cleanup::release::{release_as_done, release_call, release_with};
use crate::guard::keep::{KEEP_MIN, keep};
use crate::platform::clock::Moment;
use crate::platform::log;
use crate::protocol::error::{CallError, ReleaseError};
use crate::protocol::outcome::{ReleaseOutcome, RenewOutcome, Reply};
use crate::protocol::request::Renew;
use crate::registry::registry::Counted;
use crate::registry::status::LostReason;
use crate::renewer::hold::Hold;
use crate::renewer::renew::renew_by;
use crate::renewer::renewer::{Renewer, Renewers};
use crate::retry::retry_loop::RetryLoop;

/// The result of a run whose lock was lost. Its expiry would record the same.
const FAILED: Option<(JobResult, Option<u8>)> = Some((JobResult::Failed, None));

/// How a guard ends its hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    /// With the result of the run, if it has one, and perhaps an exit code.
    Release(Option<(JobResult, Option<u8>)>),
    /// For this long from its grant.
    Keep(Duration),
}

/// Keeps the lock of a guard renewed. If this is dropped before its end, the lock is released.
pub(crate) struct Renewing {
    hold: Arc<Hold>,
    renewer: Arc<Renewer>,
    /// Set if other guards may have the same token.
    shared: Option<Box<Counted>>,
}

impl Renewing {
    pub(crate) fn begin(renewers: &Renewers, hold: Hold, shared: Option<Counted>) -> Self {
        let (renewer, hold) = (renewers.for_ttl(hold.ttl), Arc::new(hold));
        renewer.scheduler.add(&hold, Duration::ZERO);
        Self { hold, renewer, shared: shared.map(Box::new) }
    }

    /// The notification after a suspend, if the caller can rely on it. Another runtime may be blocked or gone.
    pub(crate) fn resumed(&self) -> Option<&Notify> {
        let is_here = Handle::try_current().is_ok_and(|runtime| runtime.id() == self.renewer.runtime.id());
        is_here.then_some(&self.renewer.scheduler.resumed)
    }

    /// Stops the renewals, and starts the task that releases or keeps the lock.
    pub(crate) fn end(&mut self, end: End) -> JoinHandle<Result<(), ReleaseError>> {
        let (hold, shared) = (Arc::clone(&self.hold), self.shared.take());
        hold.status().give_up();
        self.renewer.scheduler.remove(&hold);
        self.renewer.runtime.spawn(async move { hold.end(end, shared.map(|shared| *shared)).await })
    }
}

impl Drop for Renewing {
    fn drop(&mut self) {
        if !self.hold.status().is_given_up() {
            drop(self.end(End::Release(None)));
        }
    }
}

/// The renewer has the locks of other guards too.
impl fmt::Debug for Renewing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewing").field("ttl", &self.hold.ttl).finish_non_exhaustive()
    }
}

impl Hold {
    /// Keeps the lock or releases it, once its guard is gone. `shared` is set if other guards may have the same token.
    async fn end(&self, end: End, shared: Option<Counted>) -> Result<(), ReleaseError> {
        let is_over = matches!(end, End::Keep(length) if self.left_of(length) < KEEP_MIN);
        let end = if is_over { End::Release(Some((JobResult::Done, None))) } else { end };
        let is_success_of_job = self.has_schedule && matches!(end, End::Release(Some((JobResult::Done, _))));
        let lease = self.status().lease();
        let _releasing = match (shared, end) {
            // Another program may count on the token by now.
            (Some(_), _) if self.is_lost() => return Err(ReleaseError::NotHolder),
            (Some(shared), End::Keep(length)) => {
                shared.keep(self.token, self.left_of(length));
                Some(shared)
            }
            (Some(shared), _) => match shared.claim_release(self.nodes(), &self.name, self.token, lease) {
                None if is_success_of_job => {
                    return Err(CallError::wrong("another guard with this request id still runs the job").into());
                }
                None => return Ok(()),
                releasing => releasing,
            },
            (None, _) => None,
        };
        let _turn = self.turns.of_an_end(self.silence()).await;
        let was_explained = self.status().account().is_some();
        let ended = match end {
            End::Keep(length) => self.keep_for(length).await,
            End::Release(_) if is_success_of_job => self.succeed().await,
            End::Release(result) => self.release(result).await,
        };
        // The error has no room for the reason.
        if let Some(account) = self.status().account().filter(|_| ended.is_err() && !was_explained) {
            let message = format!("the lock {:?} was lost: {}", self.name, account.message);
            log::warn_later(move || tracing::warn!("{message}"));
        }
        ended
    }

    fn is_lost(&self) -> bool {
        self.status().valid_for().is_zero()
    }

    /// What is left of a time that counts from the grant.
    fn left_of(&self, length: Duration) -> Duration {
        length.saturating_sub(Moment::now().since(self.granted))
    }

    async fn keep_for(&self, length: Duration) -> Result<(), ReleaseError> {
        match keep(length, self.left_of(length).max(KEEP_MIN), |ttl| self.renew_as_done(ttl)).await? {
            RenewOutcome::Renewed(_) => Ok(()),
            RenewOutcome::NotHolder => Err(ReleaseError::NotHolder),
        }
    }

    /// Reports a success for as long as the lease lasts. If no answer confirms it, the job's record may.
    async fn succeed(&self) -> Result<(), ReleaseError> {
        let valid_for = self.status().valid_for();
        if valid_for.is_zero() {
            // The work may have overlapped with that of the next holder.
            let _lost_in_any_case = self.release(FAILED).await;
            return Err(ReleaseError::NotHolder);
        }
        let reply = release_as_done(self.nodes(), &self.name, self.token.into(), self.silence(), valid_for).await;
        let error = match reply.map(|reply| self.outcome_of_release(&reply)) {
            Ok(ReleaseOutcome::Released) => return Ok(()),
            Ok(ReleaseOutcome::NotHolder) => ReleaseError::NotHolder,
            Err(error) => error.into(),
        };
        let job = self.nodes().ask::<JobBody>(JOB_PATH, &[("name", &self.name)]).await;
        let success = job.ok().and_then(|reply| reply.outcome.last_success);
        if success.is_some_and(|run| run.fence == self.fence) {
            return Ok(());
        }
        // The caller is told that the job may run again, so it must not become a success later.
        if matches!(&error, ReleaseError::Call(error) if error.is_unanswered()) && !self.has_delay {
            self.release_later(FAILED);
        }
        Err(error)
    }

    async fn release(&self, result: Option<(JobResult, Option<u8>)>) -> Result<(), ReleaseError> {
        let is_lost = self.is_lost();
        // A release would skip the delay, or free the lock under another program.
        if is_lost && (self.has_delay || self.may_be_shared) {
            return Err(ReleaseError::NotHolder);
        }
        let result = result.or(FAILED.filter(|_| is_lost && self.is_run));
        let reply = release_with(self.nodes(), &self.name, self.token.into(), result).await;
        match reply.map(|reply| self.outcome_of_release(&reply)) {
            // After a lost answer, "not holder" counts as released. This guard may know better.
            Ok(ReleaseOutcome::Released) if self.status().known_reason() != Some(&LostReason::NotHolder) => Ok(()),
            Ok(ReleaseOutcome::Released | ReleaseOutcome::NotHolder) => Err(ReleaseError::NotHolder),
            Err(error) if error.is_unanswered() => {
                self.release_later(result);
                Err(if is_lost { ReleaseError::NotHolder } else { error.into() })
            }
            Err(error) => Err(error.into()),
        }
    }

    fn outcome_of_release(&self, reply: &Reply<ReleaseOutcome>) -> ReleaseOutcome {
        if reply.outcome == ReleaseOutcome::NotHolder {
            self.status().note_account(&reply.body);
        }
        reply.outcome
    }

    /// Goes on releasing a lock that the cluster may still count. It would be in everybody's way for a TTL after the outage.
    fn release_later(&self, result: Option<(JobResult, Option<u8>)>) {
        let is_over = matches!(self.status().known_reason(), Some(LostReason::NotHolder | LostReason::WrongCluster));
        if !is_over && !self.may_be_shared {
            CleanupTask::Release(release_call(&self.name, &self.token.into(), result, None))
                .start(&self.turns.cleanup, self.nodes());
        }
    }

    /// Tries until a node answers or the lock may be lost.
    async fn renew_as_done(&self, ttl: Duration) -> Result<RenewOutcome, CallError> {
        let tries = RetryLoop::of_a_renewal(self.nodes().transport(), self.silence(), self.status().valid_for());
        let reply = renew_by(tries, &Renew { ttl: Some(ttl), done: true, ..self.renewal() }).await?;
        if reply.outcome == RenewOutcome::NotHolder {
            self.status().note_account(&reply.body);
        }
        Ok(reply.outcome)
    }
}
