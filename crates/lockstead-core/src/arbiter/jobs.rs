//! Decisions about scheduled jobs. A change of a job record goes into the same log entry as the grant or the end that
//! causes it.

use super::decide::RoundBuilder;
use crate::jobs::{Due, JOBS_BYTES_MAX, Job, JobAction, JobChange, JobRefusal, RunResult, key_bytes};
use crate::level::Level;
use crate::name::LockKey;
use crate::record::{Hold, Record};
use crate::request::{Acquire, Limited, Outcome, Request};
use crate::units::WallTime;

impl RoundBuilder<'_> {
    /// The refusal of an acquire for a run that may not begin.
    pub(super) fn job_refusal(&self, acquire: &Acquire) -> Option<Outcome> {
        let due = acquire.due.as_ref()?;
        self.view.job(&acquire.lock)?.refusal(due, self.now.wall).map(Outcome::JobRefused)
    }

    /// Writes the record for the grant of `hold`. A new record counts against the limit of the hold's API key.
    ///
    /// # Errors
    /// The refusal, if there is no room for it. Nothing was written then.
    pub(super) fn start_job(&mut self, due: &Due, hold: &Hold) -> Result<(), Outcome> {
        let before = self.view.job(&hold.lock);
        let job = Job::started(before, due, hold);
        let counts_for_key = before.is_none() && self.view.table().level() >= Level::THREE;
        let key = hold.key.as_ref().filter(|_| counts_for_key);
        // A key's limit never changes, so the records of a key without one need not name it.
        let limited = key.and_then(|key| Some((key, self.view.keys().get(key)?.locks_max?)));
        if let Some((key, limit)) = limited {
            let current = self.view.jobs_made_with(key);
            if current >= limit {
                return Err(Outcome::LimitExceeded { what: Limited::JobsOfKey, limit, current });
            }
        }
        let ((count, bytes), jobs_max) = (self.view.jobs_taken(), self.arbiter.limits.jobs_max);
        if before.is_none() && count >= jobs_max {
            return Err(Outcome::LimitExceeded { what: Limited::Jobs, limit: jobs_max, current: count });
        }
        let needed = job.reserved_bytes() + limited.map_or(0, |(key, _)| key_bytes(key));
        if bytes - before.map_or(0, Job::reserved_bytes) + needed > JOBS_BYTES_MAX {
            return Err(Outcome::LimitExceeded { what: Limited::JobBytes, limit: JOBS_BYTES_MAX, current: bytes });
        }
        self.put_job(job);
        if let Some((key, _)) = limited {
            self.entry.push(&Record::JobKey(hold.lock.clone(), key.clone()));
            self.view.set_job_key(&hold.lock, Some(key.clone()));
        }
        Ok(())
    }

    /// The period that a hold was granted for, as long as it runs.
    pub(super) fn period_of(&self, hold: &Hold) -> Option<WallTime> {
        self.view.job(&hold.lock).filter(|job| job.is_run_by(hold)).map(|job| job.last_start.period)
    }

    /// The period that the holder of a lock runs.
    pub(super) fn running_period(&self, lock: &LockKey) -> Option<WallTime> {
        self.period_of(self.view.hold(lock, self.view.job(lock)?.last_start.fence)?)
    }

    /// Records the result of a hold that is about to end, if it is a job's last start.
    pub(super) fn end_run(&mut self, hold: &Hold, result: RunResult) {
        let Some(job) = self.view.job(&hold.lock).filter(|job| job.is_run_by(hold)) else { return };
        self.put_job(job.ended(result, self.now.wall));
        if result == RunResult::Done {
            self.refuse_done_periods(&hold.lock);
        }
    }

    /// Ends the waits for periods that have just been done, wherever they are in the queue.
    fn refuse_done_periods(&mut self, lock: &LockKey) {
        let waiters = self.arbiter.queues.in_order(lock);
        let refused = waiters.filter_map(|waiter| Some((waiter.position, self.job_refusal(&waiter.acquire)?)));
        for (position, refusal) in refused.collect::<Vec<_>>() {
            if let Some(waiter) = self.arbiter.queues.remove(position) {
                self.refuse_waiter(waiter, &refusal);
            }
        }
    }

    pub(super) fn change_job(&mut self, request: &Request, JobChange { lock, fence, action }: &JobChange) {
        let waited_ms = self.waited_ms(request);
        let refusal = match self.view.job(lock) {
            None => JobRefusal::Unknown,
            Some(job) if job.last_start.fence != *fence => JobRefusal::OtherStart(job.last_start.fence),
            Some(_) if self.running_period(lock).is_some() => JobRefusal::Running,
            Some(job) => {
                match action {
                    JobAction::Reset => self.put_job(job.reset(self.now.wall)),
                    JobAction::Forget => {
                        self.entry.push(&Record::ForgetJob(lock.clone()));
                        self.view.set_job(lock, None);
                        self.view.set_job_key(lock, None);
                    }
                }
                return self.answer_logged(request.number, waited_ms, Outcome::JobChanged);
            }
        };
        self.answer(request.number, waited_ms, Outcome::JobRefused(refusal));
    }

    fn put_job(&mut self, job: Job) {
        self.entry.push(&Record::Job(Box::new(job.clone())));
        self.view.set_job(&job.lock.clone(), Some(job));
    }
}
