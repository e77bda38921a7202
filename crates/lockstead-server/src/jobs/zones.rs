//! The check of a guessed time zone against the rule that a host's clock follows.
//!
//! A host names its zone in a link or in `/etc/timezone`, and both may be wrong: a container often has its host's zone file
//! mounted over that of UTC. Only the file itself decides what the clock shows, and it has no name. But it ends with a
//! POSIX rule, which says the same for the present and the future.

use jiff::tz::{self, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// The longest rule that is read. The longest in the zone database has 44 bytes.
const RULE_BYTES_MAX: usize = 128;
const YEAR: SignedDuration = SignedDuration::from_hours(366 * 24);
/// 2100-01-01. The zone database lists no single changes after it, so each zone follows its rule by then.
const FAR_FUTURE: Timestamp = Timestamp::constant(4_102_444_800, 0);
/// Many zones have the same rule. These are tried first, because most people know them.
const WELL_KNOWN: &str = "UTC Europe/London Europe/Berlin Europe/Helsinki Europe/Moscow America/New_York America/Chicago \
    America/Denver America/Phoenix America/Los_Angeles America/Sao_Paulo Africa/Lagos Africa/Johannesburg Africa/Nairobi \
    Asia/Dubai Asia/Kolkata Asia/Bangkok Asia/Shanghai Asia/Singapore Asia/Seoul Asia/Tokyo Australia/Sydney \
    Pacific/Auckland";

/// The rule that a host's clock follows.
pub(super) struct Rule(TimeZone);

impl Rule {
    pub(super) fn parse(text: &str) -> Option<Self> {
        (text.len() <= RULE_BYTES_MAX).then(|| TimeZone::posix(text).ok().map(Self))?
    }

    /// Whether the host's clock may be in this zone. A zone with irregular changes, such as Morocco's, follows its rule
    /// only after the last of them.
    pub(super) fn allows(&self, zone: &TimeZone, now: Timestamp) -> bool {
        self.agrees_for_a_year(zone, now) || self.agrees_for_a_year(zone, FAR_FUTURE)
    }

    /// A zone that shows the same times for the next year. One with the same abbreviation is preferred.
    pub(super) fn find_zone(&self, now: Timestamp) -> Option<TimeZone> {
        let all = tz::db().available().map(|name| name.as_str().to_owned()).filter(|name| name.contains('/'));
        let names = WELL_KNOWN.split_whitespace().map(str::to_owned).chain(all);
        let mut agreeing =
            names.filter_map(|name| TimeZone::get(&name).ok()).filter(|it| self.agrees_for_a_year(it, now));
        let has_same_name =
            |zone: &TimeZone| zone.to_offset_info(now).abbreviation() == self.0.to_offset_info(now).abbreviation();
        let first = agreeing.next()?;
        Some(if has_same_name(&first) { first } else { agreeing.find(has_same_name).unwrap_or(first) })
    }

    fn agrees_for_a_year(&self, zone: &TimeZone, from: Timestamp) -> bool {
        let within_the_year = |time: &Timestamp| time.duration_since(from) < YEAR;
        let changes = [&self.0, zone]
            .into_iter()
            .flat_map(|it| it.following(from).map(|change| change.timestamp()).take_while(within_the_year));
        std::iter::once(from).chain(changes).all(|time| self.0.to_offset(time) == zone.to_offset(time))
    }
}

#[cfg(test)]
mod tests {
    use lockstead_core::WallTime;

    use crate::timetable::{ScheduleError, Timetable};

    fn zone(guess: &str, rule: &str) -> Result<(String, usize), ScheduleError> {
        let timetable = Timetable::on_host("@daily", guess, Some(rule), WallTime(1_798_000_000_000))?;
        Ok((timetable.schedule().zone.as_str().to_owned(), timetable.warnings().len()))
    }

    #[test]
    fn a_guess_that_fits_the_clock_stays() {
        for (guess, rule) in [
            ("Europe/Paris", "CET-1CEST,M3.5.0,M10.5.0/3"),
            ("Europe/Dublin", "IST-1GMT0,M10.5.0,M3.5.0/1"),
            ("Europe/Dublin", "GMT0IST,M3.5.0/1,M10.5.0"),
            ("Asia/Jerusalem", "IST-2IDT,M3.4.4/26,M10.5.0"),
            ("Asia/Gaza", "EET-2EEST,M3.4.4/50,M10.4.4/50"),
            ("Etc/UTC", "UTC0"),
        ] {
            assert_eq!(zone(guess, rule), Ok((guess.to_owned(), 0)));
        }
    }

    #[test]
    fn a_wrong_guess_gives_way_to_a_zone_with_the_rule_and_a_warning() {
        for (guess, rule, found) in [
            ("Etc/UTC", "JST-9", "Asia/Tokyo"),
            ("Etc/UTC", "GMT0BST,M3.5.0/1,M10.5.0", "Europe/London"),
            ("Europe/Berlin", "UTC0", "UTC"),
            ("Europe/Berlin", "WAT-1", "Africa/Lagos"),
            ("no/such_zone", "EST5EDT,M3.2.0,M11.1.0", "America/New_York"),
            ("Etc/UTC", "ACST-9:30", "Australia/Darwin"),
        ] {
            assert_eq!(zone(guess, rule), Ok((found.to_owned(), 1)));
        }
    }

    #[test]
    fn a_clock_that_no_zone_has_is_refused() {
        assert!(matches!(zone("Etc/UTC", "ODD-1:07"), Err(ScheduleError::NoZoneFits(_))));
        assert_eq!(zone("Etc/UTC", "not a rule"), Err(ScheduleError::MalformedRule));
    }
}
