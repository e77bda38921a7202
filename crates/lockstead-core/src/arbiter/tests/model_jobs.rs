//! The model's rules for scheduled jobs. It builds each job record field by field, without the methods of [`Job`].
//! The periods that a job owes have their own model, in `model_alarms.rs`.

use super::model_locks::{Holder, Model, Said, takes};
use super::*;
use crate::jobs::AHEAD_MS_MAX;

impl Model {
    /// The refusal of an acquire for a run that may not begin.
    pub(super) fn run_refusal(&self, asked: &Acquire) -> Option<Said> {
        let (due, job) = (asked.due.as_ref()?, self.jobs.get(&asked.lock)?);
        let mut zones = due.agreeing_zones.iter().chain([&due.schedule.zone]);
        let refusal = if let Some(pause) = &job.notes.pause {
            JobRefusal::Paused(pause.clone())
        } else if let Some(done) = job.done_period.filter(|done| done.0 > self.wall().0 + AHEAD_MS_MAX) {
            JobRefusal::Ahead(done)
        } else if self.has_run(&asked.lock) && !zones.any(|zone| *zone == job.schedule.zone) {
            JobRefusal::OtherZone(job.schedule.zone.clone())
        } else if Some(due.period) <= job.done_period {
            JobRefusal::AlreadyDone(Box::new(job.clone()))
        } else {
            return None;
        };
        Some(Said::Exactly(Outcome::JobRefused(refusal)))
    }

    fn has_run(&self, lock: &LockKey) -> bool {
        let has_result = |job: &Job| job.last_success.is_some() || job.last_failure.is_some();
        self.jobs.get(lock).is_some_and(has_result) || self.running_period(lock).is_some()
    }

    pub(super) fn running_period(&self, lock: &LockKey) -> Option<WallTime> {
        self.holds.iter().find(|hold| takes(&hold.asked, lock) && !hold.is_cooldown)?.asked.period()
    }

    /// Records the start of a run, if the granted request asks for one.
    pub(super) fn start_run(&mut self, asked: &Acquire, fence: Fence) {
        let Some(due) = &asked.due else { return };
        let run = Run { fence, period: due.period, started_at: self.wall(), duration_ms: None, host: None };
        let job = self.jobs.entry(asked.lock.clone()).or_insert_with(|| new_job(&asked.lock, due));
        (job.schedule, job.last_start) = (due.schedule.clone(), run);
    }

    pub(super) fn set_job(&mut self, lock: &LockKey, setting: &JobSetting) -> Outcome {
        let (now, has_run) = (self.wall(), self.has_run(lock));
        match (setting, self.jobs.get_mut(lock)) {
            (JobSetting::Declare(due, overdue_after_ms), None) => {
                let notes = JobNotes { overdue_after_ms: *overdue_after_ms, ..JobNotes::default() };
                self.jobs.insert(lock.clone(), Job { notes, ..new_job(lock, due) });
            }
            (JobSetting::Declare(due, overdue_after_ms), Some(job)) => {
                if !has_run {
                    job.schedule.zone = due.schedule.zone.clone();
                } else if !due.agreeing_zones.iter().chain([&due.schedule.zone]).any(|zone| *zone == job.schedule.zone)
                {
                    return Outcome::JobRefused(JobRefusal::OtherZone(job.schedule.zone.clone()));
                }
                job.schedule.expression = due.schedule.expression.clone();
                if overdue_after_ms.is_some() {
                    job.notes.overdue_after_ms = *overdue_after_ms;
                }
            }
            (_, None) => return Outcome::JobRefused(JobRefusal::Unknown),
            (JobSetting::Pause(reason), Some(job)) => {
                job.notes.pause.get_or_insert(Box::new(Pause { reason: reason.clone(), at: now, by: None }));
                self.refuse_runs(lock);
            }
            (JobSetting::Resume, Some(job)) => job.notes.pause = None,
        }
        Outcome::JobChanged
    }

    /// Records the result of a hold, if it is a run. A success refuses every waiter whose run may not begin now.
    pub(super) fn end_run(&mut self, hold: &Holder, result: RunResult) {
        let Some(period) = hold.asked.period().filter(|_| !hold.is_cooldown) else { return };
        let lock = &hold.asked.lock;
        let job = self.jobs.get_mut(lock).expect("the record of a running job is never forgotten");
        job.last_start.duration_ms = Some(self.now - hold.since);
        if result != RunResult::Done {
            job.notes.failure = if let RunResult::FailedAs(why) = result { Some(why) } else { None };
            job.last_failure = Some(job.last_start.clone());
            return;
        }
        assert!(job.done_period < Some(period), "{period:?} succeeded after {:?}", job.done_period);
        (job.done_period, job.last_success) = (Some(period), Some(job.last_start.clone()));
        self.refuse_runs(lock);
    }

    fn refuse_runs(&mut self, lock: &LockKey) {
        for waiter in std::mem::take(&mut self.queue) {
            match self.run_refusal(&waiter.asked).filter(|_| waiter.asked.lock == *lock) {
                Some(refusal) => self.tell(&waiter, &refusal),
                None => self.queue.push(waiter),
            }
        }
    }

    pub(super) fn change_job(&mut self, JobChange { lock, fence, action }: &JobChange) -> Outcome {
        let is_running = self.running_period(lock).is_some();
        let Some(job) = self.jobs.get_mut(lock) else { return Outcome::JobRefused(JobRefusal::Unknown) };
        if job.last_start.fence.0.max(1) != fence.0.max(1) {
            return Outcome::JobRefused(JobRefusal::OtherStart(Fence(job.last_start.fence.0.max(1))));
        }
        if is_running {
            return Outcome::JobRefused(JobRefusal::Running);
        }
        if *action == JobAction::Forget {
            self.jobs.remove(lock);
        } else {
            job.done_period = None;
        }
        Outcome::JobChanged
    }

    fn wall(&self) -> WallTime {
        WallTime(WALL_START_MS + self.now)
    }
}

/// A record without the fields that say which periods it owes.
pub(super) fn without_spans(job: &Job) -> Job {
    let notes = JobNotes { counts_after: None, earlier: Vec::new(), ..job.notes.clone() };
    Job { due_since: WallTime(0), notes, ..job.clone() }
}

fn new_job(lock: &LockKey, due: &Due) -> Job {
    Job {
        lock: lock.clone(),
        schedule: due.schedule.clone(),
        due_since: WallTime(0),
        done_period: None,
        last_start: Run { fence: Fence(0), period: due.period, started_at: due.at, duration_ms: None, host: None },
        last_success: None,
        last_failure: None,
        notes: JobNotes::default(),
    }
}
