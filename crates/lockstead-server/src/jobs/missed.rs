//! The periods of a job that have ended without a run, from its record and the history of its lock.

use std::collections::BTreeSet;

use lockstead_api::{Gap, MissedPeriods, rfc3339};
use lockstead_core::WallTime;
use lockstead_core::history::PastHold;
use lockstead_core::jobs::Job;

use super::timetable::Timetable;

/// How many past holds are read. With `COUNTED_MAX`, this bounds the searches of the schedule.
pub(crate) const HOLDS_MAX: usize = 30;
/// The most periods that are counted in one gap.
const COUNTED_MAX: usize = 25;

/// `holds` are the latest past holds of the job's lock, the latest first. The history has all since `complete_since`.
pub(crate) fn periods(job: &Job, holds: &[&PastHold], complete_since: WallTime, now: WallTime) -> MissedPeriods {
    let period_of = |past: &PastHold| past.details.as_ref()?.period;
    let complete_since = complete_since.max(holds.get(HOLDS_MAX - 1).map_or_default(|oldest| oldest.ended_at));
    // Every run after this one is known, however long before its end its period began.
    let oldest_run = holds.iter().rev().filter(|past| past.ended_at >= complete_since).find_map(|past| period_of(past));
    let since = oldest_run.unwrap_or(complete_since).min(complete_since).max(job.steady_since());
    let last_start = job.has_started().then_some(job.last_start.period);
    let runs = holds.iter().filter_map(|past| period_of(past)).chain(last_start).collect();

    let mut missed = MissedPeriods::default();
    (missed.name, missed.since) = (job.lock.name().to_owned(), rfc3339(since));
    // A schedule that this version can't read has no periods. The job's `schedule_error` says so.
    if let Ok(timetable) = Timetable::of(&job.schedule)
        && let Ok(present) = timetable.period_at(now)
    {
        let ended = just_before(present.begins);
        let until = job.notes.pause.as_ref().map_or(ended, |pause| pause.at.min(ended));
        missed.gaps = gaps(&timetable, &runs, since, until);
    }
    missed
}

/// The gaps between `runs`, the latest first, among the periods that began after `since` and at or before `until`.
fn gaps(timetable: &Timetable, runs: &BTreeSet<WallTime>, since: WallTime, until: WallTime) -> Vec<Gap> {
    let runs = runs.iter().copied().filter(|period| since < *period && *period <= until);
    let (starts, ends) = ([since].into_iter().chain(runs.clone()), runs.map(just_before).chain([until]));
    let rows = starts.zip(ends).filter_map(|(after, until)| timetable.periods_between(after, until));
    let mut gaps: Vec<_> = rows.map(|(first, last)| gap(timetable, first, last)).collect();
    gaps.reverse();
    gaps
}

fn gap(timetable: &Timetable, first: WallTime, last: WallTime) -> Gap {
    let periods = std::iter::successors(Some(first), |period| timetable.next_after(*period));
    let count = periods.take_while(|period| *period <= last).take(COUNTED_MAX + 1).count();
    let mut gap = Gap::default();
    (gap.first, gap.last, gap.count) = (rfc3339(first), rfc3339(last), (count <= COUNTED_MAX).then_some(count as u64));
    gap
}

fn just_before(time: WallTime) -> WallTime {
    WallTime(time.0.saturating_sub(1))
}
