//! The periods of `exec --schedule`: which one a run asks for, and when `--repeat` starts the next.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lockstead_client::{Lock, Wait, host_zone};
use lockstead_core::WallTime;
use lockstead_server::timetable::{Period, Timetable};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::args::ExecArgs;
use crate::output::Failure;

/// The longest sleep. Timers stand still while the machine is suspended, and don't follow a clock that is set.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The schedule of an exec, checked.
pub(super) struct Schedule {
    timetable: Timetable,
    /// The start of the first period that has not been tried yet.
    due: WallTime,
    /// The last reading of the clock.
    seen: WallTime,
}

/// One try at a period. Exec hands it to the holder, so that both go by the same time and zone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Turn {
    expression: String,
    zone: String,
    pub(super) at: WallTime,
    /// With `--repeat`: when the next period begins.
    ends: Option<WallTime>,
}

impl Schedule {
    /// `None` without `--schedule`.
    pub(super) fn of(args: &ExecArgs) -> Result<Option<Self>, Failure> {
        let Some(expression) = &args.schedule else { return Ok(None) };
        let unknown = || Failure::usage("this host's time zone has no name: give --zone, such as Europe/Berlin or UTC");
        let zone = args.zone.clone().or_else(host_zone).ok_or_else(unknown)?;
        let timetable = Timetable::new(expression, &zone).map_err(Failure::usage)?;
        let seen = now();
        let present = timetable.period_at(seen).map_err(Failure::usage)?;
        // Timers may be early, so `present` can be one that is about to begin.
        let due = if args.catch_up || present.begins > seen { present.begins } else { present.ends };
        Ok(Some(Self { timetable, due, seen }))
    }

    /// The only turn of an exec without `--repeat`.
    pub(super) fn present_turn(&self) -> Turn {
        self.turn(self.seen, None)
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
                let Period { begins, ends } = self.period_at(now)?;
                self.due = ends;
                return Ok(self.turn(begins, Some(ends)));
            }
            sleep(time_until(self.due).min(SLEEP_MAX)).await;
        }
    }

    fn period_at(&self, time: WallTime) -> Result<Period, Failure> {
        self.timetable.period_at(time).map_err(Failure::usage)
    }

    fn turn(&self, at: WallTime, ends: Option<WallTime>) -> Turn {
        let schedule = self.timetable.schedule();
        Turn { expression: schedule.expression.as_str().to_owned(), zone: schedule.zone.as_str().to_owned(), at, ends }
    }
}

impl Turn {
    /// Reads what exec has passed to the holder.
    pub(super) fn parse(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// The same lock, for this turn.
    pub(super) fn apply_to(&self, lock: Lock) -> Lock {
        lock.schedule(&self.expression).zone(&self.zone).at(UNIX_EPOCH + Duration::from_millis(self.at.0))
    }

    /// How long to wait for the lock. With `--repeat` that is until the next period begins, unless `given` is shorter.
    pub(super) fn wait(&self, given: Wait) -> Wait {
        let Some(left) = self.ends.map(time_until) else { return given };
        Wait::UpTo(given.length().filter(|given| !given.is_zero()).map_or(left, |given| given.min(left)))
    }
}

/// The start of a period, in the format that nodes use.
pub(super) fn period_text(period: SystemTime) -> String {
    humantime::format_rfc3339_millis(period).to_string()
}

fn now() -> WallTime {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
}

fn time_until(time: WallTime) -> Duration {
    Duration::from_millis(time.0.saturating_sub(now().0))
}
