//! An acquire with a schedule. The node that gets the request computes the period, and the leader decides.

use std::time::Duration;

use lockstead_api::{AcquireRequest, ErrorBody, ErrorCode, NewerCode, REQUEST_GRACE_MS, Refusal, rfc3339};
use lockstead_core::jobs::{AHEAD_MS_MAX, Due, JobRefusal};
use lockstead_core::lease_clock::drift_of_wait_ms;
use lockstead_core::units::in_words;
use lockstead_core::{Acquire, Caller, Op, Outcome, Target, Verb, WallTime};
use lockstead_raft::Undelivered;

use super::state::Shared;
use crate::jobs::timetable::{Period, ScheduleError, Timetable, parse_time};
use crate::node::Locks;
use crate::outcome::Run;
use crate::refused::Refused;

/// A job's time zone can change while a request waits. The request is sent again for at most this many other zones.
const OTHER_ZONES_MAX: usize = 8;

/// The fields of an acquire that name a run, as they were sent.
pub(super) struct Scheduled {
    expression: String,
    zone: Option<String>,
    at: Option<String>,
}

impl Scheduled {
    /// `None` for an acquire without a schedule.
    pub(super) fn of(body: &AcquireRequest) -> Option<Box<Self>> {
        Some(Box::new(Self { expression: body.schedule.clone()?, zone: body.zone.clone(), at: body.at.clone() }))
    }

    /// Acquires the job's lock for the requested period.
    ///
    /// The leader can't read schedules. If the job last ran in another time zone, the leader refuses and names that
    /// zone. If the period is the same in that zone, this function says so in a second request.
    pub(super) async fn acquire<'a>(
        &self,
        shared: &'a Shared<impl Locks>,
        by: Caller,
        acquire: Acquire,
    ) -> Result<(Undelivered<'a>, Box<Run>), Refused> {
        // The leader checks the key too. This check only spares the search.
        shared.gate.check_locally(&by, Verb::Acquire, Target::Lock(acquire.lock.name()))?;
        let (node, now) = (&shared.node, shared.node.cluster_time());
        let (mut due, period) = shared.searches.run(&by, || self.due(now)).await??;
        let mut waited_ms = 0;
        loop {
            let again = Acquire {
                wait_ms: acquire.wait_ms.saturating_sub(waited_ms),
                queued_ms: acquire.queued_ms.saturating_add(waited_ms),
                due: Some(Box::new(due.clone())),
                ..acquire.clone()
            };
            let time_left = Duration::from_millis(again.wait_ms + REQUEST_GRACE_MS);
            let reply = node.submit_undelivered(by.clone(), Op::Acquire(again), time_left).await?;
            let other_zone = match &reply.peek().outcome {
                Outcome::JobRefused(JobRefusal::OtherZone(zone)) => Some(zone.clone()),
                _ => None,
            };
            if let Some(zone) = other_zone
                && shared.searches.run(&by, || self.agrees_in(zone.as_str(), &due)).await?
            {
                waited_ms += reply.peek().waited_ms;
                due.agreeing_zones.push(zone);
            } else {
                // The leader has not lengthened the hold for the earlier waits, so they are reported shorter.
                let waited_before_ms = waited_ms - drift_of_wait_ms(waited_ms);
                return Ok((reply, Box::new(Run { due, period, waited_before_ms })));
            }
        }
    }

    fn due(&self, now: WallTime) -> Result<(Due, Period), Refused> {
        let timetable = Timetable::new(&self.expression, self.zone.as_deref().unwrap_or("UTC")).map_err(refusal)?;
        let at = self.at.as_deref().map_or(Some(now), parse_time).ok_or_else(|| {
            ErrorBody::field(
                ErrorCode::InvalidField,
                "at",
                "a time in RFC 3339 from 1970 on, such as 2026-11-29T03:00:00Z",
            )
        })?;
        if at.0 > now.0.saturating_add(AHEAD_MS_MAX) {
            let (ahead, now) = (in_words(at.0 - now.0), rfc3339(now));
            let message = format!("the caller's clock is {ahead} ahead of this node's, which says {now}: check both");
            return Err(Refusal::new(NewerCode::ClockAhead, message).into());
        }
        let period = timetable.period_at(at).map_err(refusal)?;
        let schedule = timetable.schedule().clone();
        Ok((Due { schedule, at, period: period.begins, agreeing_zones: Vec::new() }, period))
    }

    fn agrees_in(&self, zone: &str, due: &Due) -> bool {
        let period = Timetable::new(&self.expression, zone).and_then(|timetable| timetable.period_at(due.at));
        due.agreeing_zones.len() < OTHER_ZONES_MAX && period.is_ok_and(|period| period.begins == due.period)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn refusal(error: ScheduleError) -> ErrorBody {
    let mut body = ErrorBody::new(ErrorCode::InvalidField, error.to_string());
    body.error.field =
        Some(if matches!(error, ScheduleError::UnknownZone(_)) { "zone" } else { "schedule" }.to_owned());
    body
}
