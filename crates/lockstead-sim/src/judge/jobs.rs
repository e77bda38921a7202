//! The checks of job records. Each change needs a client that has asked for it, and each result must be recorded.

use std::collections::BTreeMap;

use lockstead_core::jobs::{Job, JobAction, JobChange, JobNotes, JobSetting, RunResult};
use lockstead_core::{Fence, Hold, LockKey, Op, WallTime};

use super::history::History;
use super::{Judge, serial_of, short};
use crate::report::Rule;
use crate::trace::fail;

#[derive(Default)]
pub(super) struct Jobs {
    states: BTreeMap<LockKey, History<Option<JobState>>>,
    pub(super) count: History<u64>,
    /// The changes that were sent, and may still take effect.
    asked: Vec<(LockKey, Order)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct JobState {
    pub(super) done_period: Option<WallTime>,
    pub(super) is_paused: bool,
    success: Option<Fence>,
    failure: Option<Fence>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Pause,
    Resume,
    Reset,
    Forget,
}

impl JobState {
    fn of(job: &Job, notes: &JobNotes) -> Self {
        let [success, failure] = [&job.last_success, &job.last_failure].map(|run| run.as_ref().map(|run| run.fence));
        Self { done_period: job.done_period, is_paused: notes.pause.is_some(), success, failure }
    }
}

fn order_of(op: &Op) -> Option<(LockKey, Order)> {
    let (lock, order) = match op {
        Op::SetJob(lock, JobSetting::Pause(_)) => (lock, Order::Pause),
        Op::SetJob(lock, JobSetting::Resume) => (lock, Order::Resume),
        Op::Job(JobChange { lock, action: JobAction::Reset, .. }) => (lock, Order::Reset),
        Op::Job(JobChange { lock, action: JobAction::Forget, .. }) => (lock, Order::Forget),
        _ => return None,
    };
    Some((lock.clone(), order))
}

impl Jobs {
    pub(super) fn inherit(&mut self, table: &lockstead_core::Jobs) {
        for job in table.list("", "") {
            self.set(0, &job.lock, Some(JobState::of(job, &job.notes)));
        }
    }

    pub(super) fn note_sent(&mut self, op: &Op) {
        self.asked.extend(order_of(op));
    }

    /// Notes that a request has had all the effect that it will ever have.
    pub(super) fn note_settled(&mut self, op: &Op) {
        if let Some(at) = order_of(op).and_then(|order| self.asked.iter().position(|asked| *asked == order)) {
            self.asked.swap_remove(at);
        }
    }

    pub(super) fn state(&self, lock: &LockKey) -> Option<JobState> {
        *self.states.get(lock)?.last()
    }

    /// Whether a job was like this at some moment since an entry.
    pub(super) fn was(&self, lock: &LockKey, since: u64, is_so: impl Fn(Option<JobState>) -> bool) -> bool {
        self.states.get(lock).map_or_else(|| is_so(None), |states| states.was(since, |state| is_so(*state)))
    }

    pub(super) fn are(&self, table: &lockstead_core::Jobs) -> bool {
        table.count() == *self.count.last()
            && table.list("", "").all(|job| self.state(&job.lock) == Some(JobState::of(job, &job.notes)))
    }

    fn set(&mut self, index: u64, lock: &LockKey, state: Option<JobState>) {
        self.states.entry(lock.clone()).or_default().set(index, state);
        self.count.set(index, self.states.values().filter(|states| states.last().is_some()).count() as u64);
    }

    fn is_asked(&self, lock: &LockKey, order: Order) -> bool {
        self.asked.iter().any(|asked| (&asked.0, asked.1) == (lock, order))
    }
}

impl Judge {
    pub(super) fn commit_job(&mut self, index: u64, job: &Job, notes: &JobNotes) {
        let (lock, after) = (&job.lock, JobState::of(job, notes));
        let before = self.jobs.state(lock).unwrap_or_default();
        let run = |fence: Option<Fence>| self.log.holds.get(&fence?);
        let has_success = if after.success == before.success {
            after.done_period == before.done_period
                || after.done_period.is_none() && self.jobs.is_asked(lock, Order::Reset)
        } else {
            run(after.success).is_some_and(|hold| {
                self.asked.to_release(hold) == Ok(Some(RunResult::Done))
                    && after.done_period == self.requests[serial_of(&hold.metadata)].period
            })
        };
        let has_failure = after.failure == before.failure || run(after.failure).is_some();
        let order = if after.is_paused { Order::Pause } else { Order::Resume };
        if !(has_success && has_failure && (after.is_paused == before.is_paused || self.jobs.is_asked(lock, order))) {
            let text = format!("entry {index} changes a job unasked, from {before:?} to {after:?}");
            fail(Rule::OneSuccess, Some(lock), text);
        }
        self.jobs.set(index, lock, Some(after));
        if *self.jobs.count.last() > self.plan.jobs_max + lockstead_core::Limits::reserve(self.plan.jobs_max) {
            fail(Rule::Limits, Some(lock), format!("entry {index} makes a job too many"));
        }
    }

    pub(super) fn forget_job(&mut self, index: u64, lock: &LockKey) {
        if !self.jobs.is_asked(lock, Order::Forget) {
            fail(Rule::OneSuccess, Some(lock), format!("entry {index} forgets a job unasked"));
        }
        self.jobs.set(index, lock, None);
    }

    /// Whether a run for this period may not begin now. An acquire without a period always may.
    pub(super) fn is_job_closed(&self, lock: &LockKey, period: Option<WallTime>) -> bool {
        period.is_some() && self.jobs.state(lock).is_some_and(|job| job.is_paused || job.done_period >= period)
    }

    /// Checks that the job's record has the result of a run that has just ended. A cooldown had its result before.
    pub(super) fn check_result(&self, hold: &Hold, result: Option<RunResult>) {
        let serial = serial_of(&hold.metadata);
        if self.requests[serial].period.is_none() || hold.cooldown.is_some() {
            return;
        }
        let recorded = match self.jobs.state(&hold.lock).unwrap_or_default() {
            job if job.success == Some(hold.fence) => Some(RunResult::Done),
            job if job.failure == Some(hold.fence) => Some(RunResult::Failed),
            _ => None,
        };
        let without_cause = |result| if result == RunResult::Done { result } else { RunResult::Failed };
        if recorded != result.map(without_cause) {
            let text = format!("{} of request {serial} ends as {result:?}, but has {recorded:?}", short(hold.fence));
            fail(Rule::OneSuccess, Some(&hold.lock), text);
        }
    }
}
