//! The periods of `exec --schedule`: which one a run asks for, and when `--repeat` starts the next.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockstead_client::api::rfc3339;
use lockstead_client::{Lock, Wait};
use lockstead_core::WallTime;
use lockstead_core::units::in_words;
use lockstead_server::timetable::{Period, Timetable};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::args::ExecArgs;
use crate::options::schedule::{now, quiet_timetable, timetable};
use crate::output::{Failure, format_duration};

/// The longest sleep. Timers stand still while the machine is suspended, and don't follow a clock that is set.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The schedule of an exec, checked.
pub(super) struct Schedule {
    timetable: Timetable,
    /// `--zone`.
    zone: Option<String>,
    /// The start of the first period that has not been tried yet.
    due: WallTime,
    /// The last reading of the clock.
    seen: WallTime,
    present: Period,
    start_within: Option<Duration>,
}

/// The tries at one period. Exec hands it to the holder, so that both go by the same time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Turn {
    pub(super) at: WallTime,
    /// When the period began.
    pub(super) begins: WallTime,
    /// With `--repeat`: when the next period begins.
    ends: Option<WallTime>,
    start_within: Option<Duration>,
}

impl Schedule {
    /// `None` without `--schedule`.
    pub(super) fn of(args: &ExecArgs) -> Result<Option<Self>, Failure> {
        let Some(expression) = &args.schedule else { return Ok(None) };
        let (timetable, seen) = (timetable(expression, args.zone.as_deref())?, now());
        let present = timetable.period_at(seen).map_err(Failure::usage)?;
        // Timers may be early, so `present` can be one that is about to begin.
        let late = Duration::from_millis(seen.0.saturating_sub(present.begins.0));
        let may_catch_up = args.catch_up && args.start_within.is_none_or(|limit| late <= limit);
        let due = if may_catch_up || present.begins > seen { present.begins } else { present.ends };
        Ok(Some(Self { timetable, zone: args.zone.clone(), due, seen, present, start_within: args.start_within }))
    }

    /// The only turn of an exec without `--repeat`.
    pub(super) fn present_turn(&self) -> Turn {
        Turn { at: self.seen, begins: self.present.begins, ends: None, start_within: self.start_within }
    }

    /// Says when `--repeat` runs the command first.
    pub(super) fn first_run(&self) -> String {
        let (time, zone) = (self.timetable.local_text(self.due), self.timetable.schedule().zone.as_str());
        match self.due.0.checked_sub(self.seen.0) {
            Some(left_ms) => format!("runs first at {time} ({zone}), in {}", in_words(left_ms)),
            None => format!("runs now, for the period that began at {time} ({zone})"),
        }
    }

    /// Sleeps until a period has begun that was not tried yet. Of several, only the last one gets a turn.
    pub(super) async fn next_turn(&mut self) -> Result<Turn, Failure> {
        loop {
            let now = now();
            if now < std::mem::replace(&mut self.seen, now) {
                // The clock was set back, so a period may begin before the one that is due.
                self.due = self.due.min(self.period_at(now)?.ends);
            }
            if now >= self.due {
                // The holder reads the host's zone anew for each request, and the zone's data may have been updated.
                self.timetable = quiet_timetable(self.timetable.schedule().expression.as_str(), self.zone.as_deref())?;
                let Period { begins, ends } = self.period_at(now)?;
                self.due = ends;
                return Ok(Turn { at: begins, begins, ends: Some(ends), start_within: self.start_within });
            }
            sleep(time_until(self.due).min(SLEEP_MAX)).await;
        }
    }

    fn period_at(&self, time: WallTime) -> Result<Period, Failure> {
        self.timetable.period_at(time).map_err(Failure::usage)
    }
}

impl Turn {
    /// Reads what exec has passed to the holder.
    pub(super) fn parse(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// The same lock, for this turn. Without `--zone`, the node checks this host's zone as exec has done.
    pub(super) fn apply_to(&self, args: &ExecArgs, lock: Lock) -> Lock {
        let lock = lock.schedule(args.schedule.clone().unwrap_or_default());
        args.zone.iter().fold(lock, Lock::zone).at(UNIX_EPOCH + Duration::from_millis(self.at.0))
    }

    /// How long to wait for the lock. With `--repeat` that is until the next period begins, unless `given` is shorter. No
    /// wait lasts longer than `--start-within` allows.
    pub(super) fn wait(&self, given: Wait) -> Wait {
        let Some(left) = self.last_start().map(time_until) else { return given };
        let given = given.length().filter(|given| !given.is_zero() || self.ends.is_none());
        Wait::UpTo(given.map_or(left, |given| given.min(left)))
    }

    /// Whether a retry could still start after this pause.
    pub(super) fn allows_retry_after(&self, pause: Duration) -> bool {
        self.last_start().is_none_or(|last| time_until(last) > pause)
    }

    /// The message, if it is too late for `--start-within`.
    pub(super) fn lateness(&self) -> Option<String> {
        let (limit, late) = (self.start_within?, Duration::from_millis(now().0.saturating_sub(self.begins.0)));
        let (period, limit_text) = (rfc3339(self.begins), format_duration(limit));
        let late_text = in_words(now().0.saturating_sub(self.begins.0));
        (late > limit).then(|| format!("the period {period} began {late_text} ago, and --start-within is {limit_text}"))
    }

    /// The time after which no try begins.
    fn last_start(&self) -> Option<WallTime> {
        let limit_ms = self.start_within.map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
        limit_ms.map(|ms| WallTime(self.begins.0.saturating_add(ms))).into_iter().chain(self.ends).min()
    }
}

/// The start of a period, in the format that nodes use.
pub(super) fn period_text(period: SystemTime) -> String {
    humantime::format_rfc3339_millis(period).to_string()
}

fn time_until(time: WallTime) -> Duration {
    Duration::from_millis(time.0.saturating_sub(now().0))
}
