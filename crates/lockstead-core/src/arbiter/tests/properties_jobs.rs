//! Scheduled jobs in the histories of `properties.rs`: no period starts or succeeds again after its success, and a job
//! record changes in the same entry as the hold of its run.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::record::DropReason;

/// A run, its end, or an operator's change. `#?` stands for the job's last start when the request is submitted.
pub(super) fn line() -> impl Strategy<Value = String> {
    let lock = || select(&["K", "K", "L"][..]);
    let times = (1_u64..6, select(&[0, 700, 3_000][..]), select(&[0, 0, 300][..]));
    let run = (lock(), 0..6, times, select(&["", "", "", " rid=R queued=700"][..]));
    prop_oneof![
        4 => run.prop_map(|(lock, period, (ttl, wait_ms, delay_ms), rid)| {
            format!("acquire - {lock} period={period} ttl={} wait={wait_ms} delay={delay_ms}{rid}", ttl * 200)
        }),
        3 => (lock(), select(&["done", "done", "failed"][..]))
            .prop_map(|(lock, result)| format!("release {lock} #? result={result}")),
        1 => (lock(), select(&["reset", "forget"][..])).prop_map(|(lock, action)| format!("job {lock} #? {action}")),
    ]
}

pub(super) fn fill_in(line: &str, table: &Table) -> String {
    let Some((head, rest)) = line.split_once(" #? ") else { return line.to_owned() };
    let job = table.jobs().get(&lock_key(head.rsplit(' ').next().unwrap()));
    // Callers see fence 1 for a job that has never run.
    format!("{head} #{} {rest}", job.map_or(1, |job| job.last_start.fence.0))
}

#[derive(Default)]
pub(super) struct JobRules {
    records: BTreeMap<LockKey, Job>,
    /// The round's releases and job changes that have an effect.
    logged: Vec<Op>,
    /// The fence of a run whose start is in the entry, and whose hold is not yet.
    starting: Option<Fence>,
}

impl JobRules {
    pub(super) fn record(&self, lock: &LockKey) -> Option<&Job> {
        self.records.get(lock)
    }

    pub(super) fn begin_round<'a>(&mut self, logged: impl Iterator<Item = &'a Op>) {
        self.logged = logged.filter(|op| matches!(op, Op::Release(_) | Op::Job(_))).cloned().collect();
    }

    /// Checks a record against the holds before it.
    pub(super) fn take(&mut self, now: LeaseTime, record: &Record, holds: &BTreeMap<LockKey, Hold>) {
        if let Some(fence) = self.starting.take() {
            assert!(matches!(record, Record::Hold(hold) if hold.fence == fence), "a start without a hold: {record:?}");
        }
        match record {
            Record::Job(job) => self.put(now, job, holds),
            Record::ForgetJob(lock) => {
                assert!(self.running(lock, holds).is_none(), "a running job was forgotten");
                let job = self.records.remove(lock).expect("nothing to forget");
                assert!(self.is_asked(&job, JobAction::Forget), "nobody asked to forget {job:?}");
            }
            Record::Drop { lock, reason: DropReason::Expired, .. }
            | Record::Hold(Hold { lock, cooldown: Some(_), .. }) => {
                if let Some(job) = self.running(lock, holds).map(|_| &self.records[lock]) {
                    assert_eq!(job.last_failure.as_ref(), Some(&job.last_start), "a lost run is not a failure");
                }
            }
            _ => {}
        }
    }

    pub(super) fn end_round(&self, jobs_max: u64) {
        assert_eq!(self.starting, None, "a start without a hold");
        assert!(self.records.len() as u64 <= jobs_max, "more than {jobs_max} jobs");
    }

    fn put(&mut self, now: LeaseTime, job: &Job, holds: &BTreeMap<LockKey, Hold>) {
        let (before, run) = (self.records.get(&job.lock), &job.last_start);
        let done = before.and_then(|before| before.done_period);
        if before.is_none_or(|before| before.last_start.fence != run.fence) {
            assert!(done < Some(run.period) && job.done_period == done, "{job:?} started after {done:?}");
            self.starting = Some(run.fence);
        } else if let Some(hold) = self.running(&job.lock, holds) {
            let success = Release {
                lock: job.lock.clone(),
                token: Some(hold.token),
                result: Some(RunResult::Done),
                use_number: 0,
            };
            if self.logged.contains(&Op::Release(success)) {
                assert!(now < hold.deadline, "an expired run succeeded");
                assert!(done < Some(run.period), "{job:?} succeeded after {done:?}");
                assert_eq!((job.done_period, job.last_success.as_ref()), (Some(run.period), Some(run)));
            } else {
                assert_eq!((job.done_period, job.last_failure.as_ref()), (done, Some(run)));
            }
        } else {
            assert!(job.done_period.is_none() && self.is_asked(job, JobAction::Reset), "nobody asked for {job:?}");
        }
        self.records.insert(job.lock.clone(), job.clone());
    }

    /// The hold of a job's last start, unless it has ended.
    fn running<'a>(&self, lock: &LockKey, holds: &'a BTreeMap<LockKey, Hold>) -> Option<&'a Hold> {
        let fence = self.records.get(lock)?.last_start.fence;
        holds.get(lock).filter(|hold| hold.fence == fence && hold.cooldown.is_none())
    }

    fn is_asked(&self, job: &Job, action: JobAction) -> bool {
        self.logged.contains(&Op::Job(JobChange { lock: job.lock.clone(), fence: job.last_start.fence, action }))
    }
}
