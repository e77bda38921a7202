//! The model's rules for scheduled jobs. It builds each job record field by field, without the methods of [`Job`].

use super::model_locks::{Holder, Model, Said, takes};
use super::*;
use crate::jobs::AHEAD_MS_MAX;

impl Model {
    /// The refusal of an acquire for a run that may not begin.
    pub(super) fn run_refusal(&self, asked: &Acquire) -> Option<Said> {
        let (due, job) = (asked.due.as_ref()?, self.jobs.get(&asked.lock)?);
        let mut zones = due.agreeing_zones.iter().chain([&due.schedule.zone]);
        let refusal = if let Some(done) = job.done_period.filter(|done| done.0 > self.wall().0 + AHEAD_MS_MAX) {
            JobRefusal::Ahead(done)
        } else if !zones.any(|zone| *zone == job.schedule.zone) {
            JobRefusal::OtherZone(job.schedule.zone.clone())
        } else if Some(due.period) <= job.done_period {
            JobRefusal::AlreadyDone(Box::new(job.clone()))
        } else {
            return None;
        };
        Some(Said::Exactly(Outcome::JobRefused(refusal)))
    }

    pub(super) fn running_period(&self, lock: &LockKey) -> Option<WallTime> {
        self.holds.iter().find(|hold| takes(&hold.asked, lock) && !hold.is_cooldown)?.asked.period()
    }

    /// Records the start of a run, if the granted request asks for one.
    pub(super) fn start_run(&mut self, asked: &Acquire, fence: Fence) {
        let Some(due) = &asked.due else { return };
        let run = Run { fence, period: due.period, started_at: self.wall(), duration_ms: None, host: None };
        let job = self.jobs.entry(asked.lock.clone()).or_insert_with(|| Job {
            lock: asked.lock.clone(),
            schedule: due.schedule.clone(),
            due_since: due.at,
            done_period: None,
            last_start: run.clone(),
            last_success: None,
            last_failure: None,
        });
        (job.schedule, job.last_start) = (due.schedule.clone(), run);
    }

    /// Records the result of a hold, if it is a run. A success refuses every waiter whose run may not begin now.
    pub(super) fn end_run(&mut self, hold: &Holder, result: RunResult) {
        let Some(period) = hold.asked.period().filter(|_| !hold.is_cooldown) else { return };
        let lock = &hold.asked.lock;
        let job = self.jobs.get_mut(lock).expect("the record of a running job is never forgotten");
        job.last_start.duration_ms = Some(self.now - hold.since);
        if result == RunResult::Failed {
            job.last_failure = Some(job.last_start.clone());
            return;
        }
        assert!(job.done_period < Some(period), "{period:?} succeeded after {:?}", job.done_period);
        (job.done_period, job.last_success) = (Some(period), Some(job.last_start.clone()));
        for waiter in std::mem::take(&mut self.queue) {
            match self.run_refusal(&waiter.asked).filter(|_| waiter.asked.lock == *lock) {
                Some(refusal) => self.tell(&waiter, &refusal),
                None => self.queue.push(waiter),
            }
        }
    }

    pub(super) fn change_job(&mut self, JobChange { lock, fence, action }: &JobChange) -> Outcome {
        let (now, is_running) = (self.wall(), self.running_period(lock).is_some());
        let Some(job) = self.jobs.get_mut(lock) else { return Outcome::JobRefused(JobRefusal::Unknown) };
        if job.last_start.fence != *fence {
            return Outcome::JobRefused(JobRefusal::OtherStart(job.last_start.fence));
        }
        if is_running {
            return Outcome::JobRefused(JobRefusal::Running);
        }
        if *action == JobAction::Forget {
            self.jobs.remove(lock);
        } else if let Some(cleared) = job.done_period.take() {
            job.due_since = now.min(cleared.max(job.due_since));
        }
        Outcome::JobChanged
    }

    fn wall(&self) -> WallTime {
        WallTime(WALL_START_MS + self.now)
    }
}
