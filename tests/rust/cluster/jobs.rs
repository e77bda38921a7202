//! Scheduled jobs: periods by `at`, and the life of their records.

use std::collections::BTreeSet;

use lockstead_api::rfc3339;
use lockstead_chaos::process::isolated;
use lockstead_core::WallTime;
use lockstead_server::timetable::parse_time;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client, divided};
use crate::harness::http::Answer;
use crate::harness::node::LOCKSTEAD;
use crate::harness::scale::{scaled, scaled_len};

const MINUTE_MS: u64 = 60_000;
const QUARTER_MS: u64 = 15 * MINUTE_MS;
const DAY_MS: u64 = 1_440 * MINUTE_MS;

fn ms(time: &str) -> u64 {
    parse_time(time).unwrap().0
}

fn ask(api: &Api, name: &str, schedule: &str, zone: &str, at: &str) -> Answer {
    let host = json!({"host": "wéb-3"});
    api.acquire(&json!({"name": name, "schedule": schedule, "zone": zone, "at": at, "metadata": host})).unwrap()
}

fn end(api: &Api, grant: &Answer, result: &str) {
    let body = json!({"name": grant.body["name"], "token": grant.body["token"], "result": result});
    api.post("/v1/locks/release", &body).unwrap().must_be_ok();
}

fn job(api: &Api, name: &str) -> Value {
    api.read(&format!("/v1/jobs/get?name={name}")).unwrap().must_be_ok().body.clone()
}

/// Tries a job at each of these times, and gives the periods in which it succeeded. A period is granted only once.
fn successes(api: &Api, name: &str, schedule: &str, zone: &str, times: impl Iterator<Item = u64>) -> Vec<u64> {
    let succeed = |at| {
        let answer = ask(api, name, schedule, zone, &rfc3339(WallTime(at)));
        if answer.status != 200 {
            answer.must_be(409, "already_done");
            return None;
        }
        end(api, &answer, "done");
        ask(api, name, schedule, zone, answer.string("period")).must_be(409, "already_done");
        Some(ms(answer.string("period")))
    };
    times.filter_map(succeed).collect()
}

/// Zones with their clock changes of 2025 in UTC, and the lengths in minutes of the days at 02:30 that aren't 24 hours.
const ZONES: [(&str, [&str; 2], &[u64]); 4] = [
    ("Europe/Berlin", ["2025-03-30T01:00:00Z", "2025-10-26T01:00:00Z"], &[1_410, 1_410, 1_500]),
    ("America/New_York", ["2025-03-09T07:00:00Z", "2025-11-02T06:00:00Z"], &[1_410, 1_410, 1_500]),
    ("Asia/Kolkata", ["2025-03-30T01:00:00Z", "2025-10-26T01:00:00Z"], &[]),
    ("Australia/Lord_Howe", ["2025-04-05T15:00:00Z", "2025-10-04T15:30:00Z"], &[1_470, 1_410]),
];

/// Quarters of an hour are tried near the clock changes. So are days, or at full scale all days of the year.
#[test]
fn each_period_of_a_past_year_has_one_success_in_four_zones() {
    let cluster = Cluster::start(1);
    let (api, first) = (cluster.api(1), ms("2025-01-02T08:00:00Z"));
    let in_zone = move |(zone, changes, odd_days): (&str, [&str; 2], &[u64])| {
        let changes = changes.map(ms);
        let year = |step_ms: u64| (0..=364 * DAY_MS / step_ms).map(move |step| first + step * step_ms);
        let near = |step_ms, within_ms| {
            year(step_ms).filter(move |at| changes.iter().any(|change| change.abs_diff(*at) <= within_ms))
        };
        let quarters = || near(QUARTER_MS, scaled(2, 72) * 60 * MINUTE_MS);
        let run = |name: &str, schedule, times: &mut dyn Iterator<Item = u64>| {
            let times: BTreeSet<_> = times.chain(near(QUARTER_MS, 90 * MINUTE_MS)).map(|at| at + 1_700).collect();
            successes(&api, &format!("{zone}/{name}"), schedule, zone, times.into_iter())
        };
        assert!(run("quarters", "*/15 * * * *", &mut quarters()).into_iter().eq(quarters()), "{zone}");

        let daily = run("daily", "30 2 * * *", &mut near(DAY_MS, scaled(3, 400) * DAY_MS));
        let lengths = daily.windows(2).map(|pair| (pair[1] - pair[0]) / MINUTE_MS).filter(|length| *length != 1_440);
        let (untried, odd): (Vec<_>, Vec<_>) = lengths.partition(|length| *length > 10 * 1_440);
        assert!(odd == odd_days && (untried.len() == 1 || daily.len() == 365), "{zone}: {odd:?} {untried:?}");
        assert_eq!(run("weekly", "30 2 * * sun", &mut year(7 * DAY_MS)).len(), 53, "{zone}");
        assert_eq!(run("monthly", "@monthly", &mut year(14 * DAY_MS)).len(), 13, "{zone}");
    };
    all(ZONES.map(|zone| client(move || in_zone(zone))).into());
}

#[test]
fn a_run_by_hand_makes_up_for_a_failure_and_leaves_the_next_night_alone() {
    let cluster = Setup::steady(3).start();
    let api = cluster.api(cluster.leader_and_others::<2>().1[0]);
    let nightly = |at: &str| ask(&api, "nightly", "0 23 * * *", "Europe/Berlin", at);
    end(&api, &nightly("2025-06-01T23:00:01+02:00").must_be_ok(), "failed");
    let by_hand = nightly("2025-06-02T10:00:00+02:00").must_be_ok();
    assert_eq!(
        (by_hand.string("period"), by_hand.string("next_period")),
        ("2025-06-01T21:00:00.000Z", "2025-06-02T21:00:00.000Z")
    );
    let held = nightly("2025-06-02T23:00:00+02:00").must_be(409, "held").body["error"].clone();
    assert_eq!((&held["holder_period"], &held["period"]), (&by_hand.body["period"], &by_hand.body["next_period"]));
    assert_eq!(job(&api, "nightly")["running"], true);
    end(&api, &by_hand, "done");
    let again =
        ask(&api, "nightly", "00 23 * * *", "Europe/Paris", "2025-06-02T08:00:00Z").must_be(409, "already_done");
    let error = &again.body["error"];
    assert_eq!(
        (&error["last_success"]["fence"], &error["last_success"]["host"]),
        (&by_hand.body["fence"], &json!("wéb-3"))
    );
    assert_eq!((&error["other_schedule"], &error["late_ms"]), (&json!("0 23 * * *"), &json!(660 * MINUTE_MS)));
    ask(&api, "nightly", "0 23 * * *", "UTC", "2025-06-02T23:00:00Z").must_be(409, "other_zone");
    end(&api, &nightly("2025-06-02T23:00:01+02:00").must_be_ok(), "done");

    let record = job(&api, "nightly");
    assert_eq!((&record["overdue_at"], &record["overdue"]), (&json!("2025-06-04T03:00:00.000Z"), &json!(true)));
    assert_eq!(api.read("/v1/jobs?overdue_after_ms=315360000000").unwrap().body["jobs"][0]["overdue"], false);
    end(&api, &api.acquire(&json!({"name": "on time", "schedule": "@daily"})).unwrap().must_be_ok(), "done");
    let first = job(&api, "on+time");
    api.post("/v1/admin/jobs/reset", &json!({"name": "on time", "fence": first["last_start"]["fence"]}))
        .unwrap()
        .must_be_ok();
    assert!(
        ms(job(&api, "on+time")["overdue_at"].as_str().unwrap())
            > ms(first["last_start"]["started_at"].as_str().unwrap())
    );
    assert_eq!((api.metric("jobs"), api.metric("jobs_overdue")), (Some(2.0), Some(1.0)));

    let change = |action: &str| {
        api.post(
            &format!("/v1/admin/jobs/{action}"),
            &json!({"name": "nightly", "fence": record["last_start"]["fence"]}),
        )
        .unwrap()
    };
    change("reset").must_be_ok();
    let once_more = nightly("2025-06-02T23:30:00+02:00").must_be_ok();
    change("forget").must_be(409, "job_started");
    end(&api, &once_more, "done");
    api.post("/v1/admin/jobs/forget", &json!({"name": "nightly", "fence": once_more.body["fence"]}))
        .unwrap()
        .must_be_ok();
    api.read("/v1/jobs/get?name=nightly").unwrap().must_be(404, "unknown_job");
}

#[test]
fn a_wrong_schedule_is_refused_with_its_field_and_leaves_no_record() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for (mut body, field) in [
        (json!({"schedule": "0 25 * * *"}), "schedule"),
        (json!({"schedule": "0 0 31 4 *"}), "schedule"),
        (json!({"schedule": 3}), "schedule"),
        (json!({"zone": "UTC"}), "schedule"),
        (json!({"schedule": "@daily", "owner": "o"}), "schedule"),
        (json!({"schedule": "@daily", "unless_done": true}), "schedule"),
        (json!({"schedule": "@daily", "limit": 2}), "schedule"),
        (json!({"schedule": "@daily", "zone": "CEST"}), "zone"),
        (json!({"schedule": "@daily", "at": "2025-06-01 23:00"}), "at"),
        (json!({"schedule": "@daily", "at": "1969-12-31T00:00:00Z"}), "at"),
    ] {
        body["name"] = json!("j");
        assert_eq!(api.acquire(&body).unwrap().must_be(400, "invalid_field").body["error"]["field"], field, "{body}");
    }
    ask(&api, "j", "@daily", "UTC", "9999-01-01T00:00:00Z").must_be(409, "clock_ahead");
    assert_eq!(api.read("/v1/jobs").unwrap().text, r#"{"jobs":[],"next":null}"#);
}

fn names_of_jobs(api: &Api) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    loop {
        let after = names.last().map_or("", String::as_str);
        let page = api.read(&format!("/v1/jobs?limit=1000&after={after}")).unwrap().must_be_ok();
        let done =
            page.body["jobs"].as_array().unwrap().iter().filter(|job| job["done_period"] == "2025-06-01T00:00:00.000Z");
        names.extend(done.map(|job| job["name"].as_str().unwrap().to_owned()));
        if page.body["next"].is_null() {
            return names;
        }
    }
}

/// At full scale the table has its default size, with names that nearly fill its bytes too.
#[test]
fn a_full_table_survives_a_restart_a_snapshot_install_and_a_restore() {
    let count = scaled_len(40, 10_000);
    let limit = count.to_string();
    let mut cluster = Setup::steady(3).with_args(&["--jobs-max", &limit, "--snapshot-bytes", "4096"]).start();
    let (leader, [_, lagging]) = cluster.leader_and_others();
    cluster.node(lagging).kill();
    let (api, name) = (cluster.api(leader), |number: usize| format!("{number:0450}"));
    let daily = |api: &Api, name: &str| ask(api, name, "@daily", "UTC", "2025-06-01T00:00:00Z");
    divided(count, move |number| end(&api, &daily(&api, &name(number)).must_be_ok(), "done"));
    let check = |cluster: &Cluster, through: u64| {
        cluster.wait_until_ready();
        let api = cluster.api(through);
        assert!(names_of_jobs(&api).into_iter().eq((0..count).map(name)));
        daily(&api, &name(0)).must_be(409, "already_done");
        assert_eq!(daily(&api, "one more").must_be(429, "limit_exceeded").body["error"]["what"], "jobs");
    };

    api.snapshot().unwrap().must_be_ok();
    eventually("the log is purged", secs(30), || api.metric("tail_entries").filter(|entries| *entries < 10.0));
    cluster.node(lagging).start();
    eventually("a snapshot is installed", secs(60), || {
        cluster.api(lagging).metric("snapshots_installed_total").filter(|count| *count > 0.0)
    });
    check(&cluster, lagging);
    cluster.kill_all();
    cluster.start_all();
    check(&cluster, lagging);

    let home = TempDir::new().unwrap();
    let file = home.path().join("jobs.backup");
    let (file, endpoint) = (file.to_str().unwrap(), api.address.to_string());
    let saved = isolated(LOCKSTEAD).args(["backup", "save", file, "--endpoints", &endpoint]).output().unwrap();
    assert!(saved.status.success(), "{saved:?}");
    drop(cluster);
    let restored =
        Setup::of(1).with_args(&["--jobs-max", &limit]).with_founder_args(&["--restore", file, "--holders-are-dead"]);
    check(&restored.start(), 1);
}
