//! The check of a guessed time zone against the rule that a host's clock follows.
//!
//! A host names its zone in a link or in `/etc/timezone`, and both may be wrong: a container often has its host's zone file
//! mounted over that of UTC. Only the file itself decides what the clock shows, and it has no name. But it ends with a
//! POSIX rule, which says the same for the present and the future.
//!
//! The name and the rule also disagree if the zone's rules have changed, and the host's zone data is older or newer than
//! ours. Cron follows the rule, so such a host gets another zone too. That zone must not keep the job's other hosts out,
//! nor this one after its update.

use std::collections::BTreeSet;

use jiff::tz::{self, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// The longest rule that is read. The longest in the zone database has 44 bytes.
const RULE_BYTES_MAX: usize = 128;
const YEAR: SignedDuration = SignedDuration::from_hours(366 * 24);
/// The age of the oldest zone data that is expected on a host.
const DATA_YEARS_MAX: i32 = 10;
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

    /// The zone of a host with this rule whose files name the zone `named`.
    pub(super) fn zone(&self, named: Option<&TimeZone>, now: Timestamp) -> Option<TimeZone> {
        let offset = self.0.to_offset(now);
        (named.filter(|zone| self.allows(zone, now)).cloned())
            .or_else(|| self.find_zone(now))
            // No zone has this rule any more, or yet. One that shows the same time today will do.
            .or_else(|| named.filter(|zone| zone.to_offset(now) == offset).cloned())
            .or_else(|| Self(TimeZone::fixed(offset)).find_zone(now))
            .or_else(|| named.filter(|zone| !is_utc(zone, now)).cloned())
    }

    /// Whether the host's clock may be in this zone. A zone with irregular changes, such as Morocco's, follows its rule
    /// only after the last of them.
    fn allows(&self, zone: &TimeZone, now: Timestamp) -> bool {
        self.agrees_for_a_year(zone, now) || self.agrees_for_a_year(zone, FAR_FUTURE)
    }

    /// A zone that shows the same times for the next year. One with the same abbreviation is preferred.
    fn find_zone(&self, now: Timestamp) -> Option<TimeZone> {
        let all = tz::db().available().map(|name| name.as_str().to_owned()).filter(|name| name.contains('/'));
        let names = WELL_KNOWN.split_whitespace().map(str::to_owned).chain(all);
        let fits = |zone: &TimeZone| self.agrees_for_a_year(zone, now) && is_utc(zone, now) == is_utc(&self.0, now);
        let mut agreeing = names.filter_map(|name| TimeZone::get(&name).ok()).filter(fits);
        let has_same_name =
            |zone: &TimeZone| zone.to_offset_info(now).abbreviation() == self.0.to_offset_info(now).abbreviation();
        let first = agreeing.next()?;
        Some(if has_same_name(&first) { first } else { agreeing.find(has_same_name).unwrap_or(first) })
    }

    fn agrees_for_a_year(&self, zone: &TimeZone, from: Timestamp) -> bool {
        let mut times = changes_in_a_year(&self.0, from).chain(changes_in_a_year(zone, from));
        times.all(|time| self.0.to_offset(time) == zone.to_offset(time))
    }
}

/// Whether `zone` has changed its offsets in recent years, and had those of `other` before.
pub(super) fn had_offsets_of(zone: &TimeZone, other: &TimeZone, now: Timestamp) -> bool {
    let (present, wanted) = (offsets_in_a_year(zone, now), offsets_in_a_year(other, now));
    let years = (1..=DATA_YEARS_MAX).filter_map(|back| now.checked_sub(YEAR * back).ok());
    !is_utc(other, now)
        && years.map(|from| offsets_in_a_year(zone, from)).any(|past| past != present && wanted.is_subset(&past))
}

/// Whether one usual change turns one zone into the other: it ends or begins summer time, or moves a zone without summer
/// time by up to an hour. This recognises changes that our data doesn't have yet, and those of a zone without a name.
pub(super) fn are_one_change_apart(one: &TimeZone, other: &TimeZone, now: Timestamp) -> bool {
    let [ours, theirs] = [one, other].map(|zone| offsets_in_a_year(zone, now));
    let is_near = ours.iter().all(|our| theirs.iter().all(|their| our.abs_diff(*their) <= 3_600));
    is_near && ours.len().min(theirs.len()) == 1 && !is_utc(one, now) && !is_utc(other, now)
}

/// UTC never changes. It is the zone of hosts on which nobody has set one.
fn is_utc(zone: &TimeZone, now: Timestamp) -> bool {
    zone.to_offset_info(now).abbreviation() == "UTC"
}

/// In seconds.
fn offsets_in_a_year(zone: &TimeZone, from: Timestamp) -> BTreeSet<i32> {
    changes_in_a_year(zone, from).map(|time| zone.to_offset(time).seconds()).collect()
}

/// `from`, and each change of the zone's offset in the year after it.
fn changes_in_a_year(zone: &TimeZone, from: Timestamp) -> impl Iterator<Item = Timestamp> {
    let changes = zone.following(from).map(|change| change.timestamp());
    std::iter::once(from).chain(changes.take_while(move |time| time.duration_since(from) < YEAR))
}

#[cfg(test)]
mod tests {
    use lockstead_core::WallTime;

    use crate::jobs::timetable::{ScheduleError, Timetable};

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
    fn hosts_with_zone_data_of_two_ages_accept_each_other_in_every_season() {
        for (name, one, other) in [
            ("America/Vancouver", "PST8PDT,M3.2.0,M11.1.0", "MST7"),
            ("Asia/Almaty", "<+06>-6", "<+05>-5"),
            ("America/Mexico_City", "CST6CDT,M4.1.0,M10.5.0", "CST6"),
            ("America/Asuncion", "<-04>4<-03>,M10.1.0/0,M3.4.0/0", "<-03>3"),
            ("Africa/Cairo", "EET-2", "EET-2EEST,M4.5.5/0,M10.5.4/24"),
            ("America/Nuuk", "<-03>3<-02>,M3.5.0/-2,M10.5.0/-1", "<-02>2<-01>,M3.5.0/-1,M10.5.0/0"),
            ("Antarctica/Casey", "<+11>-11", "<+08>-8"),
            // Changes that our data doesn't have.
            ("Europe/Paris", "CET-1CEST,M3.5.0,M10.5.0/3", "CEST-2"),
            ("Europe/London", "GMT0BST,M3.5.0/1,M10.5.0", "GMT0"),
            // A container with its host's zone file.
            ("Etc/UTC", "PST8PDT,M3.2.0,M11.1.0", "MST7"),
        ] {
            for now in (0..12).map(|month| WallTime(1_798_000_000_000 + month * 30 * 86_400_000)) {
                let [one, other] =
                    [one, other].map(|rule| Timetable::on_host("@daily", name, Some(rule), now).unwrap());
                let is_accepted = one.differs_by_age_from(&other, now) && other.differs_by_age_from(&one, now);
                assert!(is_accepted || one.schedule() == other.schedule(), "{name} at {now:?}");
            }
        }
    }

    #[test]
    fn other_zones_are_not_taken_for_another_age() {
        let now = WallTime(1_798_000_000_000);
        for (name, rule, of_record) in [
            ("Europe/London", Some("GMT0BST,M3.5.0/1,M10.5.0"), "Europe/Berlin"),
            ("Europe/London", Some("GMT0BST,M3.5.0/1,M10.5.0"), "Etc/UTC"),
            ("America/Vancouver", Some("MST7"), "America/New_York"),
            ("Asia/Tokyo", None, "Asia/Shanghai"),
        ] {
            let host = Timetable::on_host("@daily", name, rule, now).unwrap();
            assert!(!host.differs_by_age_from(&Timetable::new("@daily", of_record).unwrap(), now), "{name}");
        }
    }

    #[test]
    fn a_clock_that_no_zone_has_is_refused() {
        assert!(matches!(zone("Etc/UTC", "ODD-1:07"), Err(ScheduleError::NoZoneFits(_))));
        assert_eq!(zone("Etc/UTC", "not a rule"), Err(ScheduleError::MalformedRule));
    }
}
