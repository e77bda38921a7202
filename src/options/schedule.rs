//! Schedules on the command line.

use std::time::{SystemTime, UNIX_EPOCH};

use lockstead_client::{host_zone, host_zone_rule};
use lockstead_core::WallTime;
use lockstead_server::timetable::{ScheduleError, Timetable};

use crate::output::{Failure, say};

/// The advice for a schedule that the shell has split into words.
pub(crate) const PUT_IN_QUOTES: &str = "a schedule is one argument, so put it in quotes, as in '0 3 * * *'";

/// Reads a schedule in the given zone, or else in the one that this host's clock shows. Prints its warnings.
pub(crate) fn timetable(expression: &str, zone: Option<&str>) -> Result<Timetable, Failure> {
    let timetable = quiet_timetable(expression, zone)?;
    for warning in timetable.warnings() {
        say(&format!("warning: {warning}"));
    }
    Ok(timetable)
}

/// As [`timetable`], without the warnings.
pub(crate) fn quiet_timetable(expression: &str, zone: Option<&str>) -> Result<Timetable, Failure> {
    let timetable = if let Some(zone) = zone {
        Timetable::new(expression, zone)
    } else {
        let unknown = || Failure::usage("this host's time zone has no name: give --zone, such as Europe/Berlin or UTC");
        let guess = host_zone().ok_or_else(unknown)?;
        Timetable::on_host(expression, &guess, host_zone_rule().as_deref(), now())
    };
    let is_one_field = expression.split_whitespace().count() == 1 && !expression.starts_with('@');
    timetable.map_err(|error| match error {
        ScheduleError::Malformed(_) if is_one_field => Failure::usage(format!("{error}; {PUT_IN_QUOTES}")),
        _ => Failure::usage(error),
    })
}

/// This host's wall clock.
pub(crate) fn now() -> WallTime {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
}
