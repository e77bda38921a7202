use lockstead_api::rfc3339;

use super::*;

fn time(text: &str) -> WallTime {
    parse_time(text).unwrap()
}

/// The periods that begin after `from`, in UTC, without the year and the seconds.
#[track_caller]
fn check(expression: &str, zone: &str, from: &str, expected: &[&str]) {
    let timetable = Timetable::new(expression, zone).unwrap();
    let mut before = timetable.period_at(time(from)).unwrap();
    for begins in expected {
        let period = timetable.period_at(before.ends).unwrap();
        assert_eq!(&rfc3339(period.begins)[5..16], *begins, "{expression} in {zone}");
        assert_eq!(timetable.period_at(WallTime(period.begins.0 - 100)), Ok(period), "timers fire early");
        assert_eq!(timetable.period_at(WallTime(period.begins.0 - 101)), Ok(before));
        before = period;
    }
}

#[test]
fn a_fixed_time_runs_once_when_it_is_repeated_and_after_the_gap_when_it_is_skipped() {
    check("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", &["03-28T01:30", "03-29T01:00", "03-30T00:30"]);
    check("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", &["10-25T00:30", "10-26T01:30"]);
    check("15,45 2,3 * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", &["03-29T01:00", "03-29T01:15", "03-29T01:45"]);
    check("0 0-23/2 * * *", "Europe/Berlin", "2026-10-24T23:00:00Z", &["10-25T00:00", "10-25T03:00"]);
    check("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", &["10-03T15:30", "10-04T15:15"]);
    check("45 1 * * *", "Australia/Lord_Howe", "2026-04-04T00:00:00Z", &["04-04T14:45", "04-05T15:15"]);
}

#[test]
fn with_a_star_every_real_match_counts() {
    check("30 * * * *", "America/New_York", "2026-11-01T05:00:00Z", &["11-01T05:30", "11-01T06:30", "11-01T07:30"]);
    check("@hourly", "America/New_York", "2026-11-01T04:30:00Z", &["11-01T05:00", "11-01T06:00", "11-01T07:00"]);
    check("*/30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", &["03-30T00:00", "03-30T00:30"]);
    let twice = ["10-25T00:00", "10-25T00:30", "10-25T01:00", "10-25T01:30", "10-26T01:00"];
    check("*/30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", &twice);
}

#[test]
fn the_dialect_is_that_of_crontab() {
    let from = "2026-06-01T12:00:00Z";
    for sunday in ["0 0 * * 0", "0 0 * * 7", " 0\t0 * *  sun\n", "@weekly", "0 0 0 * * SUN"] {
        check(sunday, "UTC", from, &["06-07T00:00", "06-14T00:00"]);
    }
    check("0 0 10 * 5-7", "utc", from, &["06-05T00:00", "06-06T00:00", "06-07T00:00", "06-10T00:00"]);
    check("0 0 */2 * mon", "UTC", from, &["06-15T00:00", "06-29T00:00"]);
    check("0 0 * * MON/2", "UTC", from, &["06-03T00:00", "06-05T00:00", "06-08T00:00"]);
    check("0 0 29 feb *", "Asia/Kolkata", from, &["02-28T18:30"]);
    let schedule = Timetable::new(" 0  3 * * *", "europe/berlin").unwrap().schedule;
    assert_eq!((schedule.expression.as_str(), schedule.zone.as_str()), ("0 3 * * *", "Europe/Berlin"));
}

#[test]
fn a_wrong_schedule_says_what_is_wrong() {
    let long = format!("{}0 * * * *", "0,".repeat(130));
    for (expression, zone, said) in [
        ("", "UTC", "1 to 256 bytes"),
        (&long, "UTC", "1 to 256 bytes"),
        ("0 3 * * é", "UTC", "ASCII"),
        ("0 3 * *", "UTC", "it has 4 fields"),
        ("0 0 3 * * * 2027", "UTC", "it has 7 fields"),
        ("0 22-2 * * *", "UTC", "hour \"22-2\""),
        ("*/0 3 * * *", "UTC", "minute \"*/0\""),
        ("@reboot", "UTC", "@daily"),
        ("0 0 30 2 *", "UTC", "never matches"),
        ("* * 2 * 3 0L", "Europe/Berlin", "never matches"),
        ("0 3 * * *", "Mars/Olympus", "\"Mars/Olympus\" is unknown"),
        ("0 3 * * *", "Etc/Unknown", "is unknown"),
        ("0 3 * * *", "../etc/passwd", "is unknown"),
    ] {
        let period =
            Timetable::new(expression, zone).and_then(|timetable| timetable.period_at(time("2026-06-01T12:00:00Z")));
        let error = period.unwrap_err().to_string();
        assert!(error.contains(said), "{expression}: {error}");
    }
}

#[test]
fn no_expression_made_of_cron_s_own_letters_panics_or_goes_backwards() {
    let parts = ["*", "0", "7", "31", "65535", "-", "/", ",", "L", "W", "#", "?", "+", "sun", "dec"];
    let mut seed = 1_usize;
    let mut draw = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % below
    };
    let (at, mut valid) = (time("2026-10-25T01:10:00Z"), 0);
    for _ in 0..5_000 {
        let mut fields = vec!["*".to_owned(); 6];
        fields[draw(6)] = (0..=draw(4)).map(|_| parts[draw(parts.len())]).collect();
        if let Ok(period) =
            Timetable::new(&fields.join(" "), "Europe/Berlin").and_then(|timetable| timetable.period_at(at))
        {
            assert!(period.begins <= at && at < period.ends, "{fields:?}: {period:?}");
            valid += 1;
        }
    }
    assert!(valid > 100, "{valid}");
}

#[test]
fn around_clock_changes_a_search_finds_what_croner_finds_alone() {
    for (zone, change) in [
        ("Europe/Berlin", "2026-03-29T01:00:00Z"),
        ("Europe/Berlin", "2026-10-25T01:00:00Z"),
        ("Australia/Lord_Howe", "2026-04-04T15:00:00Z"),
        ("America/Nuuk", "2026-03-29T01:00:00Z"),
        ("Pacific/Apia", "2011-12-30T10:00:00Z"),
    ] {
        for expression in
            ["* * * * * *", "*/20 1,2 * * *", "30 * * * 0", "0-59/7 1-3,23 * * *", "0 3 * * *", "0 0 * * *"]
        {
            let timetable = Timetable::new(expression, zone).unwrap();
            let cron = timetable.parser.parse(&format!("{} *", timetable.fields)).unwrap();
            for seconds in [-90_000, -3_601, -1_800, -1, 0, 1, 1_799, 3_599, 3_600, 5_000] {
                let from = change.parse::<Timestamp>().unwrap() + SignedDuration::from_secs(seconds);
                let local = from.to_zoned_datetime(timetable.zone.clone());
                let alone = [cron.find_previous_occurrence(&local, true), cron.find_next_occurrence(&local, false)];
                assert_eq!(
                    [Search::AtOrBefore, Search::After].map(|search| timetable.search(time(&from.to_string()), search)),
                    alone.map(|found| parse_time(&found.unwrap().timestamp().to_string())),
                    "{expression} in {zone} from {from}"
                );
            }
        }
    }
}

#[test]
fn only_another_spelling_has_the_same_times() {
    let is_same = |one: &str, other: &str| {
        Timetable::new(one, "UTC").unwrap().has_the_times_of(&Timetable::new(other, "UTC").unwrap())
    };
    for (one, other) in [("@daily", "0 0 * * *"), ("0 3 * * SUN", "0 3 * * 7"), ("*/30 * * * *", "0,30 0-23 * * *")] {
        assert!(is_same(one, other), "{one}");
    }
    for (at, values) in [0..60, 0..60, 0..24, 1..32, 1..13, 0..7].into_iter().enumerate() {
        for dropped in values.clone() {
            let rest: Vec<_> = values.clone().filter(|value| *value != dropped).map(|it| it.to_string()).collect();
            let mut fields = ["*"; 6].map(str::to_owned);
            fields[at] = rest.join(",");
            assert!(!is_same("* * * * * *", &fields.join(" ")), "{fields:?}");
        }
    }
}
