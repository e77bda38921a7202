//! One run of a scheduled job, from the acquire to its recorded result.

use std::time::SystemTime;

use lockstead_api::JobResult;

use crate::calls::lock::Lock;
use crate::guard::guard::Guard;
use crate::protocol::error::{AcquireError, CallError, Unconfirmed};
use crate::registry::caller_holds::within_hold;
use crate::registry::registry::User;

/// What the work of a scheduled job is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobRun {
    /// See [`Guard::fence`].
    pub fence: u64,
    /// The start of the period that this run is for.
    pub period: SystemTime,
}

/// Why a run of a scheduled job was not recorded as a success. `E` is the error of its work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError<E> {
    /// The work has not begun. [`AcquireError::already_done`] says whether somebody else has done it.
    #[error(transparent)]
    NotAcquired(#[from] AcquireError),
    /// The work has failed, and may be tried again in this period.
    #[error("{0}")]
    Failed(E),
    /// The lock was over before the work was done.
    #[error("the lock was lost before the work was done, so the job may run again")]
    Lost,
    /// The work is done, but the cluster may not know it.
    #[error(transparent)]
    Unconfirmed(#[from] Unconfirmed),
}

/// A run that has begun. If it is dropped, as by a panic or a cancellation, it has failed.
pub(crate) struct Running {
    guard: Option<Guard>,
    run: JobRun,
}

/// # Scheduled jobs
impl Lock {
    /// Runs `work` unless this period of the [`Lock::schedule`] has succeeded, and records the result. `Ok` is a success.
    /// An `Err`, a panic or a dropped call is a failure, after which another host may try. If the lock is lost, `work` is
    /// dropped at its next `.await`.
    ///
    /// # Errors
    /// [`JobError`].
    pub async fn run_job<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        work: impl FnOnce(JobRun) -> F,
    ) -> Result<T, JobError<E>> {
        let running = self.start_job().await?;
        let result = tokio::select! {
            biased;
            () = running.lost() => return Err(JobError::Lost),
            result = within_hold(running.run.fence, work(running.run)) => result,
        };
        running.end(result).await
    }

    pub(crate) async fn start_job(&self) -> Result<Running, AcquireError> {
        let no_schedule = || CallError::wrong("run_job needs a schedule");
        if !self.is_scheduled() {
            return Err(no_schedule().into());
        }
        let guard = self.acquire_for_user(User::Closure).await?;
        let run = JobRun { fence: guard.fence(), period: guard.period().ok_or_else(no_schedule)? };
        Ok(Running { guard: Some(guard), run })
    }
}

impl Running {
    pub(crate) fn run(&self) -> JobRun {
        self.run
    }

    async fn lost(&self) {
        if let Some(guard) = &self.guard {
            guard.lost().await;
        }
    }

    pub(crate) async fn end<T, E>(mut self, result: Result<T, E>) -> Result<T, JobError<E>> {
        let Some(guard) = self.guard.take_if(|guard| guard.is_held()) else { return Err(JobError::Lost) };
        match result {
            Ok(value) => Ok(guard.done().await.map(|()| value)?),
            Err(error) => {
                // A lock that expires is a failure too.
                let _failed_in_any_case = guard.failed().await;
                Err(JobError::Failed(error))
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(guard) = self.guard.take() {
            drop(guard.end_with(JobResult::Failed));
        }
    }
}
