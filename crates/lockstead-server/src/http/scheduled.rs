//! Requests with a schedule: acquires and declarations. The node that gets one computes the period, and the leader
//! decides.

use std::time::Duration;

use lockstead_api::{AcquireRequest, DeclareJobBody, ErrorBody, ErrorCode, REQUEST_GRACE_MS, rfc3339};
use lockstead_core::jobs::{AHEAD_MS_MAX, Due, Job, JobRefusal, JobSetting};
use lockstead_core::lease_clock::drift_of_wait_ms;
use lockstead_core::name::ZoneName;
use lockstead_core::units::in_words;
use lockstead_core::{Acquire, Caller, LockKey, Op, Outcome, OutcomeView, Table, Target, Verb, WallTime};
use lockstead_raft::{Reply, Undelivered};

use super::state::Shared;
use crate::jobs::timetable::{Period, ScheduleError, Timetable, parse_time};
use crate::node::{Locks, READ_TIME_MAX};
use crate::outcome::Run;
use crate::refused::Refused;

/// A job's time zone can change while a request waits. The request is sent again for at most this many other zones.
const OTHER_ZONES_MAX: usize = 8;

/// The fields of a request that name a run, as they were sent.
pub(super) struct Scheduled {
    expression: String,
    zone: Option<String>,
    zone_rule: Option<String>,
    at: Option<String>,
}

impl Scheduled {
    /// `None` for an acquire without a schedule.
    pub(super) fn of(body: &AcquireRequest) -> Option<Box<Self>> {
        let (expression, zone, zone_rule) = (body.schedule.clone()?, body.zone.clone(), body.zone_rule.clone());
        Some(Box::new(Self { expression, zone, zone_rule, at: body.at.clone() }))
    }

    /// Acquires the job's lock for the requested period.
    pub(super) async fn acquire<'a>(
        &self,
        shared: &'a Shared<impl Locks>,
        by: Caller,
        acquire: Acquire,
    ) -> Result<(Undelivered<'a>, Box<Run>), Refused> {
        let (timetable, run) = self.prepare(shared, &by, &acquire.lock).await?;
        if let Some(job) = done_under_the_wrong_guess(shared, &acquire.lock, &timetable, &run) {
            let outcome = Outcome::JobRefused(JobRefusal::AlreadyDone(Box::new(job)));
            return Ok((Reply { outcome, waited_ms: 0 }.into(), run));
        }
        let request = |due, waited_ms: u64| {
            let wait_ms = acquire.wait_ms.saturating_sub(waited_ms);
            let queued_ms = acquire.queued_ms.saturating_add(waited_ms);
            (Op::Acquire(Acquire { wait_ms, queued_ms, due: Some(due), ..acquire.clone() }), wait_ms)
        };
        submit(shared, &by, Some(&acquire.lock), &timetable, run, request).await
    }

    /// Declares a job. An expression that is only spelt differently is sent as the record has it, so that it does not
    /// count as a new schedule.
    pub(super) async fn declare(
        shared: &Shared<impl Locks>,
        by: Caller,
        lock: &LockKey,
        body: DeclareJobBody,
    ) -> Result<(Reply, Box<Run>), Refused> {
        let scheduled = Self { expression: body.schedule, zone: body.zone, zone_rule: body.zone_rule, at: None };
        let (timetable, mut run) = scheduled.prepare(shared, &by, lock).await?;
        let known = shared.node.read_now(|table| table.jobs().get(lock).map(|job| job.schedule.expression.clone()))?;
        if let Some(known) = known.filter(|known| *known != run.due.schedule.expression) {
            let is_same = || {
                Timetable::new(known.as_str(), run.due.schedule.zone.as_str())
                    .is_ok_and(|known| known.has_the_times_of(&timetable))
            };
            if shared.searches.run(&by, is_same).await? {
                run.due.schedule.expression = known;
            }
        }
        let request = |due, _| (Op::SetJob(lock.clone(), JobSetting::Declare(due, body.overdue_after_ms)), 0);
        let (reply, run) = submit(shared, &by, None, &timetable, run, request).await?;
        Ok((reply.deliver()?, run))
    }

    async fn prepare(
        &self,
        shared: &Shared<impl Locks>,
        by: &Caller,
        lock: &LockKey,
    ) -> Result<(Timetable, Box<Run>), Refused> {
        // The leader checks the key too. This check only spares the search.
        shared.gate.check_locally(by, Verb::Acquire, Target::Lock(lock.name()))?;
        let now = shared.node.cluster_time();
        shared.searches.run(by, || self.run(now)).await?
    }

    fn run(&self, now: WallTime) -> Result<(Timetable, Box<Run>), Refused> {
        let (zone, rule) = (self.zone.as_deref().unwrap_or("UTC"), self.zone_rule.as_deref());
        let timetable = Timetable::on_host(&self.expression, zone, rule, now).map_err(refusal)?;
        let at = self.at.as_deref().map_or(Ok(now), |at| time_of_field("at", at))?;
        if at.0 > now.0.saturating_add(AHEAD_MS_MAX) {
            let (ahead, now) = (in_words(at.0 - now.0), rfc3339(now));
            let message = format!("the caller's clock is {ahead} ahead of this node's, which says {now}: check both");
            return Err(ErrorBody::new(ErrorCode::ClockAhead, message).into());
        }
        let period = timetable.period_at(at).map_err(refusal)?;
        let due = Due { schedule: timetable.schedule().clone(), at, period: period.begins, agreeing_zones: Vec::new() };
        let run = Run { due, period, warnings: timetable.warnings(), waited_before_ms: 0 };
        Ok((timetable, Box::new(run)))
    }
}

/// Sends a request to the leader. `request` makes it and its wait from the time that it has waited so far. `to_run`
/// is the job, unless the request only declares it.
///
/// The leader can't read schedules. If the job's record has another time zone, the leader refuses and names that zone.
/// If the zone is no obstacle, this function says so in a second request.
async fn submit<'a>(
    shared: &'a Shared<impl Locks>,
    by: &Caller,
    to_run: Option<&LockKey>,
    timetable: &Timetable,
    mut run: Box<Run>,
    request: impl Fn(Box<Due>, u64) -> (Op, u64),
) -> Result<(Undelivered<'a>, Box<Run>), Refused> {
    let (own_period, mut waited_ms, mut other_zones) = (run.period, 0, 0);
    loop {
        let (op, wait_ms) = request(Box::new(run.due.clone()), waited_ms);
        let time_left = Duration::from_millis(wait_ms + REQUEST_GRACE_MS);
        let reply = shared.node.submit_undelivered(by.clone(), op, time_left).await?;
        let agreed = match reply.peek().outcome.view() {
            OutcomeView::JobRefused(JobRefusal::OtherZone(zone)) if other_zones < OTHER_ZONES_MAX => {
                let compare = || agreement(zone, timetable, own_period, run.due.at);
                Some(zone.clone()).zip(shared.searches.run(by, compare).await?)
            }
            _ => None,
        };
        let Some((zone, agreement)) = agreed else {
            // The leader has not lengthened the hold for the earlier waits, so they are reported shorter.
            run.waited_before_ms = waited_ms - drift_of_wait_ms(waited_ms);
            return Ok((reply, run));
        };
        (waited_ms, other_zones) = (waited_ms + reply.peek().waited_ms, other_zones + 1);
        if let (Agreement::BeginsEarlier(period), Some(lock)) = (agreement, to_run)
            && shared.node.read(|table| has_started(table, lock, period), READ_TIME_MAX).await?
        {
            (run.due.schedule.zone, run.due.period, run.period) = (zone, period.begins, period);
        } else {
            run.due.agreeing_zones.push(zone);
        }
    }
}

/// How a request can go on although the job's record has another zone.
enum Agreement {
    /// As it is. A run moves the record to the request's zone.
    AsAsked,
    /// The two zones differ only by the age of their data, and in the record's the same local time comes earlier. If a
    /// host has started that period, the request has to ask for it too, or the job would run twice.
    BeginsEarlier(Period),
}

/// `None` if the record's zone is an obstacle to a request for `period`.
fn agreement(of_record: &ZoneName, timetable: &Timetable, period: Period, at: WallTime) -> Option<Agreement> {
    let in_zone = |zone| Timetable::new(timetable.schedule().expression.as_str(), zone).ok();
    let of_record = in_zone(of_record.as_str())?;
    let its_period = of_record.period_at(at).ok()?;
    let is_same = its_period.begins == period.begins;
    // With `0 3,4 * * *`, one host's 3:00 may be another's 4:00. Those are two runs, although they begin together.
    if !(is_same && timetable.is_for_every_hour()) && timetable.differs_by_age_from(&of_record, at) {
        let same = of_record.period_at_local_time_of(timetable, period.begins)?;
        return Some(if same.begins < period.begins { Agreement::BeginsEarlier(same) } else { Agreement::AsAsked });
    }
    // The record may have the zone that this host names wrongly: 0.2.0 stored such records, and they last.
    (is_same || in_zone(timetable.wrong_guess()?)?.period_at(at) == Ok(its_period)).then_some(Agreement::AsAsked)
}

/// Whether a job's last start or success is for this period or a later one.
fn has_started(table: &Table, lock: &LockKey, period: Period) -> bool {
    table.jobs().get(lock).is_some_and(|job| job.done_period.max(Some(job.last_start.period)) >= Some(period.begins))
}

/// The job, if it has run in this period, but its record counts the run for a period of the wrong zone.
fn done_under_the_wrong_guess(
    shared: &Shared<impl Locks>,
    lock: &LockKey,
    timetable: &Timetable,
    run: &Run,
) -> Option<Job> {
    let guess = timetable.wrong_guess()?;
    let job = shared.node.read_now(|table| table.jobs().get(lock).cloned()).ok()??;
    let success = job.last_success.as_ref().filter(|success| job.done_period == Some(success.period))?;
    let is_in_period = (run.period.begins..run.period.ends).contains(&success.started_at);
    let is_miscounted = || timetable.period_at(success.period).is_ok_and(|period| period.begins != success.period);
    let is_of_other_age =
        || Timetable::of(&job.schedule).is_ok_and(|it| timetable.differs_by_age_from(&it, run.due.at));
    let is_under_the_guess = job.schedule.zone.as_str() == guess && job.notes.pause.is_none();
    (is_in_period && is_under_the_guess && is_miscounted() && !is_of_other_age()).then_some(job)
}

/// Reads the time in a field of a request.
pub(super) fn time_of_field(field: &str, text: &str) -> Result<WallTime, ErrorBody> {
    let allowed = "a time in RFC 3339 from 1970 on, such as 2026-11-29T03:00:00Z";
    parse_time(text).ok_or_else(|| ErrorBody::field(ErrorCode::InvalidField, field, allowed))
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn refusal(error: ScheduleError) -> ErrorBody {
    let mut body = ErrorBody::new(ErrorCode::InvalidField, error.to_string());
    let field = match error {
        ScheduleError::Malformed(_) | ScheduleError::Never => "schedule",
        ScheduleError::UnknownZone(_) | ScheduleError::NoZoneFits(_) => "zone",
        ScheduleError::MalformedRule => "zone_rule",
    };
    body.error.field = Some(field.to_owned());
    body
}
