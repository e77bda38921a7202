//! The periods of a schedule: a cron expression in a time zone.
//!
//! The zone data is built into the program, so that nodes of one version agree whatever their hosts have installed.

use std::ops::RangeInclusive;
use std::time::Duration;

use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Year};
use croner::{Cron, CronPattern, JobType, Weekday};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use lockstead_core::WallTime;
use lockstead_core::jobs::{Job, Schedule, Span};
use lockstead_core::name::{CronExpression, ZoneName};

use super::doubts::doubts;
use super::zones::{self, Rule};

const SECOND: SignedDuration = SignedDuration::from_secs(1);
/// Timers fire a little early, so a time this close before a period counts as within it, in milliseconds.
const EARLY_MS: u64 = 100;
/// How many years a search covers in each direction. A 29th of February can be this far away.
const YEARS_SEARCHED: i16 = 8;
/// By default, a job is overdue one period's length after the period began, but at most this long.
const OVERDUE_AFTER_MS_MAX: u64 = 6 * 3_600_000;

/// A schedule that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// The expression is wrong, for this reason.
    #[error("the schedule is not a valid cron expression: {0}")]
    Malformed(String),
    /// The expression is well-formed, but names a date that does not exist.
    #[error("the schedule never matches: it has no time within {YEARS_SEARCHED} years")]
    Never,
    /// The zone is not in the database.
    #[error("the time zone {0:?} is unknown: give an IANA name, such as Europe/Berlin or UTC")]
    UnknownZone(String),
    /// The rule of the host's clock can't be read.
    #[error(
        "zone_rule must be a POSIX time zone rule of at most 128 bytes, such as JST-9. A client takes it from the last \
         line of /etc/localtime: repair that file, or give a zone"
    )]
    MalformedRule,
    /// The host's clock is not in the zone that was guessed, and in no other that is known.
    #[error("this host's clock is not in the time zone {0:?} that its files name: give a zone, such as Europe/Berlin")]
    NoZoneFits(String),
}

/// A period of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// When it begins.
    pub begins: WallTime,
    /// When the next one begins.
    pub ends: WallTime,
}

/// A schedule, parsed.
#[derive(Clone, Debug)]
pub struct Timetable {
    schedule: Schedule,
    /// The six fields from the second to the day of the week.
    fields: String,
    parser: CronParser,
    zone: TimeZone,
    /// The zone that the host named, if its clock shows another.
    wrong_guess: Option<String>,
    /// The zone comes from a host's files, and not from a user.
    is_of_host: bool,
}

impl Timetable {
    /// Reads an expression in the dialect of crontab(5). A sixth field in front is the second.
    ///
    /// # Errors
    /// [`ScheduleError::Malformed`] or [`ScheduleError::UnknownZone`].
    pub fn new(expression: &str, zone: &str) -> Result<Self, ScheduleError> {
        let wrong = |why: &str| ScheduleError::Malformed(why.to_owned());
        let text = expression.split_whitespace().collect::<Vec<_>>().join(" ");
        let expression =
            CronExpression::parse(&text).map_err(|error| wrong(&format!("it must be {}", error.allowed)))?;
        let mut fields: Vec<_> = match text.split(' ').count() {
            1 if text.starts_with('@') => {
                let named = text.parse::<Cron>().map_err(|_| wrong(NICKNAMES))?;
                named.as_str().split(' ').map(str::to_owned).collect()
            }
            5 | 6 => text.split(' ').map(str::to_owned).collect(),
            1 => return Err(wrong(&format!("it has 1 field; {FIELDS}"))),
            count => return Err(wrong(&format!("it has {count} fields; {FIELDS}"))),
        };
        if fields.len() == 5 {
            fields.insert(0, "0".to_owned());
        }
        // As in cron: with a star in the minute or the hour, every real match counts. Otherwise a repeated local time
        // counts once, and a skipped one begins when the gap ends.
        let has_star = fields[1..3].iter().any(|field| field.contains('*'));
        let parser = CronParser::builder()
            .year(Year::Required)
            .sloppy_ranges(true)
            .fixed_time_rule(if has_star { FixedTimeRule::NoWildcard } else { FixedTimeRule::All })
            // Either day field may match, unless one of them begins with a star.
            .dom_and_dow(fields[3].starts_with('*') || fields[5].starts_with('*'))
            .build();
        // Parse each field alone, because the parser's errors don't say which field is wrong.
        for (at, name) in ["second", "minute", "hour", "day", "month", "weekday"].into_iter().enumerate() {
            let mut alone = ["*"; 7];
            alone[at] = &fields[at];
            let hint = if fields[at] == "?" { ". A sixth field is the second, in front, and not a year" } else { "" };
            parser
                .parse(&alone.join(" "))
                .map_err(|error| wrong(&format!("{name} {:?}: {}{hint}", fields[at], why(error))))?;
        }
        let unknown = || ScheduleError::UnknownZone(zone.chars().take(64).collect());
        let zone = TimeZone::get(zone).map_err(|_| unknown())?;
        let name = zone.iana_name().and_then(|name| ZoneName::parse(name).ok()).ok_or_else(unknown)?;
        Ok(Self {
            schedule: Schedule { expression, zone: name },
            fields: fields.join(" "),
            parser,
            zone,
            wrong_guess: None,
            is_of_host: false,
        })
    }

    /// As [`Timetable::new`]. With the POSIX `rule` of a host's clock, `zone` is only a guess. If the clock shows other
    /// times, the timetable has a zone that shows the same as the clock.
    ///
    /// # Errors
    /// Any [`ScheduleError`] but `Never`.
    pub fn on_host(expression: &str, zone: &str, rule: Option<&str>, now: WallTime) -> Result<Self, ScheduleError> {
        let Some(rule) = rule else { return Self::new(expression, zone) };
        let rule = Rule::parse(rule).ok_or(ScheduleError::MalformedRule)?;
        let now = timestamp(now).unwrap_or_default();
        let (named, guess) = (TimeZone::get(zone).ok(), zone.chars().take(64).collect());
        let Some(found) = rule.zone(named.as_ref(), now) else { return Err(ScheduleError::NoZoneFits(guess)) };
        let wrong_guess = named.is_none_or(|named| named.iana_name() != found.iana_name()).then_some(guess);
        Ok(Self { wrong_guess, is_of_host: true, ..Self::new(expression, found.iana_name().unwrap_or_default())? })
    }

    /// Whether the zone of `other` may be this one, as zone data of another age has it.
    pub(crate) fn differs_by_age_from(&self, other: &Self, now: WallTime) -> bool {
        let now = timestamp(now).unwrap_or_default();
        let named = self.wrong_guess.as_ref().and_then(|guess| TimeZone::get(guess).ok());
        let named = named.as_ref().unwrap_or(&self.zone);
        zones::had_offsets_of(named, &other.zone, now)
            || zones::had_offsets_of(&other.zone, &self.zone, now)
            || self.is_of_host && zones::are_one_change_apart(&self.zone, &other.zone, now)
    }

    /// Whether it has the same times in each hour of the day.
    pub(crate) fn is_for_every_hour(&self) -> bool {
        matches!(self.fields.split(' ').nth(2), Some("*" | "*/1" | "0-23"))
    }

    /// The period that has begun when this zone's clocks show what those of `other` show at `time`.
    pub(crate) fn period_at_local_time_of(&self, other: &Self, time: WallTime) -> Option<Period> {
        let here = self.zone.to_timestamp(other.zone.to_datetime(timestamp(time)?)).ok()?;
        self.period_at(WallTime(here.as_millisecond().try_into().ok()?)).ok()
    }

    /// The starts of the first and the last period that began after `after`, and at or before `until`.
    pub(crate) fn periods_between(&self, after: WallTime, until: WallTime) -> Option<(WallTime, WallTime)> {
        self.next_after(after).filter(|first| *first <= until).zip(self.search(until, Search::AtOrBefore))
    }

    /// The zone that the host named, if its clock shows another.
    pub(crate) fn wrong_guess(&self) -> Option<&str> {
        self.wrong_guess.as_deref()
    }

    /// Signs that the expression or the zone is not what the user meant, each as a message.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let of_zone = self.wrong_guess.iter().map(|guess| {
            let zone = self.schedule.zone.as_str();
            format!(
                "this host's files name the time zone {guess:?}, but its clock shows the time of {zone}. The schedule \
                 follows the clock. If the name is right, update the zone data of this host or upgrade Lockstead. Otherwise give a \
                 zone"
            )
        });
        of_zone.chain(doubts(&self.fields.split(' ').collect::<Vec<_>>())).collect()
    }

    /// Whether the other timetable differs only in its spelling, as `@daily` does from `0 0 * * *`.
    pub(crate) fn has_the_times_of(&self, other: &Self) -> bool {
        let [Ok(own), Ok(other)] = [self, other].map(|it| it.parser.parse(&format!("{} *", it.fields))) else {
            return false;
        };
        // These years have every calendar that there is.
        let years = 2_000..=2_027;
        times_of_day(&own.pattern) == times_of_day(&other.pattern)
            && days(&own.pattern, years.clone()).eq(days(&other.pattern, years))
    }

    /// A time as the clocks of the zone show it, such as `Sun 2026-11-29 03:00:00 +01:00`.
    #[must_use]
    pub fn local_text(&self, time: WallTime) -> String {
        let time = timestamp(time).unwrap_or_default().to_zoned_datetime(self.zone.clone());
        time.strftime("%a %Y-%m-%d %H:%M:%S %:z").to_string()
    }

    /// The timetable of a job's stored schedule. It fails if another version wrote one that this one can't read.
    pub(crate) fn of(schedule: &Schedule) -> Result<Self, ScheduleError> {
        Self::new(schedule.expression.as_str(), schedule.zone.as_str())
    }

    /// The schedule, with single spaces and the zone's usual spelling.
    #[must_use]
    pub fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// The period that a caller's time falls into.
    ///
    /// # Errors
    /// [`ScheduleError::Never`].
    pub fn period_at(&self, at: WallTime) -> Result<Period, ScheduleError> {
        let begins =
            self.search(WallTime(at.0.saturating_add(EARLY_MS)), Search::AtOrBefore).ok_or(ScheduleError::Never)?;
        Ok(Period { begins, ends: self.next_after(begins).ok_or(ScheduleError::Never)? })
    }

    /// When the first period after `time` begins.
    #[must_use]
    pub fn next_after(&self, time: WallTime) -> Option<WallTime> {
        self.search(time, Search::After)
    }

    /// The time at which a job becomes overdue unless it succeeds: `after` past the start of the first period that it
    /// owes in `span`, whose schedule this is.
    pub(crate) fn overdue_at(&self, job: &Job, span: &Span, after: Option<Duration>) -> Option<WallTime> {
        let owed = span.owed_from(job, |time| self.next_after(time))?;
        let Period { begins, ends } = self.period_at(owed).ok()?;
        let usual_ms = (ends.0 - begins.0).min(OVERDUE_AFTER_MS_MAX);
        let after_ms = after.map_or(usual_ms, |after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
        Some(WallTime(owed.0.saturating_add(after_ms)))
    }

    fn search(&self, from: WallTime, search: Search) -> Option<WallTime> {
        let from = timestamp(from)?.to_zoned_datetime(self.zone.clone());
        // The years bound the search for an expression that never matches.
        let years = format!("{}-{}", from.year() - YEARS_SEARCHED, from.year() + YEARS_SEARCHED);
        let cron = self.parser.parse(&format!("{} {years}", self.fields)).ok()?;
        if !can_match(&cron.pattern, from.year()) {
            return None;
        }
        let start = match search {
            Search::AtOrBefore => from.timestamp(),
            Search::After => from.timestamp().checked_add(SECOND).ok()?,
        };
        let found = match (cron.determine_job_type(), search) {
            (JobType::IntervalWildcard, _) => self.search_by_offset(&cron, start, search)?,
            (JobType::FixedTime, Search::AtOrBefore) => cron.find_previous_occurrence(&from, true).ok()?.timestamp(),
            (JobType::FixedTime, Search::After) => {
                let from = self
                    .last_repeated_second(from.timestamp())
                    .map_or(from, |last| last.to_zoned_datetime(self.zone.clone()));
                cron.find_next_occurrence(&from, false).ok()?.timestamp()
            }
        };
        u64::try_from(found.as_millisecond()).ok().map(WallTime)
    }

    /// The nearest real match from `start` on, `start` included. The search takes the zone's offsets one by one, because
    /// croner would cross a skipped hour second by second.
    fn search_by_offset(&self, cron: &Cron, mut start: Timestamp, search: Search) -> Option<Timestamp> {
        loop {
            let offset = self.zone.to_offset(start);
            let local = offset.to_datetime(start);
            let found = match search {
                Search::AtOrBefore => cron.find_previous_occurrence(&local, true),
                Search::After => cron.find_next_occurrence(&local, true),
            };
            let found = offset.to_timestamp(found.ok()?).ok()?;
            start = match search {
                Search::AtOrBefore => match self.last_change(start) {
                    Some(change) if found < change => change.checked_sub(SECOND).ok()?,
                    _ => return Some(found),
                },
                Search::After => match self.zone.following(start).next() {
                    Some(change) if found >= change.timestamp() => change.timestamp(),
                    _ => return Some(found),
                },
            };
        }
    }

    /// The last second of the repeated local times, if `time` is one of them and comes for the second time. No fixed
    /// time matches there, and croner would try each second.
    fn last_repeated_second(&self, time: Timestamp) -> Option<Timestamp> {
        let change = self.last_change(time)?;
        let repeated =
            self.zone.to_offset(change.checked_sub(SECOND).ok()?).duration_since(self.zone.to_offset(change));
        change.checked_add(repeated - SECOND).ok().filter(|last| *last > time)
    }

    /// The last change of the zone's offset at or before `time`.
    fn last_change(&self, time: Timestamp) -> Option<Timestamp> {
        self.zone.preceding(time.checked_add(SECOND).ok()?).next().map(|change| change.timestamp())
    }
}

/// The time without its fraction of a second.
fn timestamp(time: WallTime) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(time.0 / 1_000).ok()?).ok()
}

#[derive(Clone, Copy)]
enum Search {
    AtOrBefore,
    After,
}

/// Whether the pattern has a time of day, and a day in the years around `year`. Otherwise croner would try every day up
/// to the year 5000.
fn can_match(pattern: &CronPattern, year: i16) -> bool {
    times_of_day(pattern).iter().all(|values| *values != 0)
        && days(pattern, year - YEARS_SEARCHED..=year + YEARS_SEARCHED).next().is_some()
}

/// The seconds, the minutes and the hours that match, with a bit for each.
fn times_of_day(pattern: &CronPattern) -> [u64; 3] {
    let bits = |count: u32, matches: fn(&CronPattern, u32) -> Result<bool, CronError>| {
        (0..count).filter(|value| matches(pattern, *value).unwrap_or(false)).map(|value| 1_u64 << value).sum()
    };
    [bits(60, CronPattern::second_match), bits(60, CronPattern::minute_match), bits(24, CronPattern::hour_match)]
}

/// The days of these years that match, each with the first day of its month.
fn days(pattern: &CronPattern, years: RangeInclusive<i16>) -> impl Iterator<Item = (Date, u8)> {
    let months = years.flat_map(|year| (1..=12).filter_map(move |month| Date::new(year, month, 1).ok()));
    let month_of = |first: Date| u32::from(first.month().unsigned_abs());
    months.filter(move |first| pattern.month_match(month_of(*first)).unwrap_or(false)).flat_map(move |first| {
        let weekday = Weekday::from_days_from_sunday(first.weekday().to_sunday_zero_offset().unsigned_abs().into());
        (1..=first.days_in_month().unsigned_abs()).filter_map(move |day| {
            let weekday = weekday.shift(i32::from(day) - 1);
            pattern.day_match(first.year().into(), month_of(first), day.into(), weekday).ok()?.then_some((first, day))
        })
    })
}

const NICKNAMES: &str = "the nicknames are @hourly, @daily, @midnight, @weekly, @monthly, @yearly and @annually";
const FIELDS: &str = "give minute, hour, day, month and weekday, and perhaps the second in front";

fn why(error: CronError) -> String {
    match error {
        CronError::InvalidPattern(why) | CronError::IllegalCharacters(why) | CronError::ComponentError(why) => {
            why.replace("CronPattern", "it")
        }
        other => other.to_string(),
    }
}

/// Reads a time in RFC 3339, from 1970 on.
#[must_use]
pub fn parse_time(text: &str) -> Option<WallTime> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_millisecond()).ok().map(WallTime)
}

#[cfg(test)]
#[path = "timetable_tests.rs"]
mod tests;
