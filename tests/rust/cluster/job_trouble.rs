//! What a node says about jobs that have failed, have a paused lock, or have missed periods.

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
const TEN_YEARS_MS: u64 = 3_650 * DAY * 1_000;
const EACH_SECOND: &str = "* * * * * *";

fn read(api: &Api, path: &str) -> Value {
    api.read(path).unwrap().must_be_ok().body.clone()
}

fn post(api: &Api, path: &str, body: &Value) -> Value {
    api.post(path, body).unwrap().must_be_ok().body.clone()
}

/// Runs a job to its end, and returns the run's period.
fn run(api: &Api, acquire: &Value, result: &str) -> String {
    let granted = api.acquire(acquire).unwrap().must_be_ok();
    post(api, "/v1/locks/release", &json!({"name": acquire["name"], "token": granted.body["token"], "result": result}));
    granted.string("period").to_owned()
}

#[test]
fn a_job_has_failed_also_while_it_is_retried_or_overdue() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let now = |name| json!({"name": name, "schedule": "@yearly"});
    let long_ago = |name| json!({"name": name, "schedule": "@yearly", "at": "2001-06-01T00:00:00Z"});
    for name in ["failed", "mended", "paused", "retried"] {
        run(&api, &now(name), "failed");
        post(&api, "/v1/jobs/declare", &json!({"name": name, "schedule": "@yearly", "overdue_after_ms": TEN_YEARS_MS}));
    }
    run(&api, &now("mended"), "done");
    run(&api, &long_ago("late"), "done");
    run(&api, &long_ago("late-failed"), "failed");
    api.acquire(&now("retried")).unwrap().must_be_ok();
    post(&api, "/v1/admin/jobs/pause", &json!({"name": "paused", "reason": "known"}));
    for name in ["late", "mended", "no-job"] {
        post(&api, "/v1/admin/locks/pause", &json!({"name": name, "reason": "moving"}));
    }

    let counts = json!({"paused": 1, "overdue": 2, "running": 1, "failed": 1, "ok": 1});
    let totals = json!({"failed": 3, "overdue_or_failed": 4, "lock_paused": 2});
    for (query, names) in [
        ("failed=true", &["failed", "late-failed", "retried"][..]),
        ("failed=false", &["late", "mended", "paused"]),
        ("failed=true&after=failed&limit=1", &["late-failed"]),
        ("failed=true&state=running", &["retried"]),
        ("failed=true&contains=LATE", &["late-failed"]),
        ("state=failed", &["failed"]),
        ("lock_paused=true", &["late", "mended"]),
        ("lock_paused=true&state=overdue", &["late"]),
    ] {
        let page = read(&api, &format!("/v1/jobs?{query}"));
        assert_eq!(
            page["jobs"].as_array().unwrap().iter().map(|job| &job["name"]).collect::<Vec<_>>(),
            names,
            "{query}"
        );
        assert_eq!((&page["counts"], &page["totals"]), (&counts, &totals), "{query}");
    }
    assert_eq!(api.metric("jobs_failed"), Some(3.0));
    let [retried, late] = ["retried", "late"].map(|name| read(&api, &format!("/v1/jobs/get?name={name}")));
    assert_eq!((&retried["failed"], &retried["lock_paused"]), (&json!(true), &Value::Null));
    assert_eq!((&late["failed"], &late["lock_paused"]["reason"]), (&json!(false), &json!("moving")));
    for query in ["failed=yes", "failed", "lock_paused=1"] {
        api.read(&format!("/v1/jobs?{query}")).unwrap().must_be(400, "invalid_field");
    }
}

/// Waits until `count` more periods of the job `J` have begun.
fn let_periods_pass(api: &Api, count: usize) {
    for _ in 0..count {
        let next = || read(api, "/v1/jobs/get?name=J")["next_period"].clone();
        let before = next();
        eventually("a period begins", secs(20), || (next() != before).then_some(()));
    }
}

fn seconds(time: &str) -> u64 {
    lockstead_server::timetable::parse_time(time).unwrap().0 / 1_000
}

/// The first and the last period of each gap of the job `J`, in seconds, and its count.
fn gaps(api: &Api) -> Vec<(u64, u64, Option<u64>)> {
    let time = |time: &Value| seconds(time.as_str().unwrap());
    let gap = |gap: &Value| (time(&gap["first"]), time(&gap["last"]), gap["count"].as_u64());
    read(api, "/v1/jobs/missed?name=J")["gaps"].as_array().unwrap().iter().map(gap).collect()
}

#[test]
fn the_periods_between_two_runs_are_missed_but_not_those_of_a_pause() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    api.read("/v1/jobs/missed?name=J").unwrap().must_be(404, "unknown_job");
    let job = json!({"name": "J", "schedule": EACH_SECOND});
    let first = seconds(&run(&api, &job, "done"));
    let_periods_pass(&api, 3);
    let second = seconds(&run(&api, &job, "failed"));
    assert_eq!(gaps(&api).last(), Some(&(first + 1, second - 1, Some(second - first - 1))));

    let_periods_pass(&api, 2);
    post(&api, "/v1/admin/jobs/pause", &json!({"name": "J", "reason": "moving"}));
    let paused = seconds(read(&api, "/v1/jobs/get?name=J")["paused"]["at"].as_str().unwrap());
    let_periods_pass(&api, 3);
    assert_eq!(gaps(&api)[0], (second + 1, paused, Some(paused - second)));

    let resumed = post(&api, "/v1/admin/jobs/resume", &json!({"name": "J"}));
    run(&api, &job, "done");
    let excused = seconds(resumed["last_excused"].as_str().unwrap());
    assert!(gaps(&api).iter().all(|(first, ..)| *first > excused), "{:?} after {resumed}", gaps(&api));
}

#[test]
fn periods_that_were_missed_under_a_new_schedule_outlast_its_first_success() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    run(&api, &json!({"name": "J", "schedule": "@yearly"}), "done");
    let job = json!({"name": "J", "schedule": EACH_SECOND});
    let first = seconds(post(&api, "/v1/jobs/declare", &job)["next_period"].as_str().unwrap());
    let_periods_pass(&api, 3);
    let last = seconds(&run(&api, &job, "done")) - 1;
    assert_eq!(gaps(&api).last(), Some(&(first, last, Some(last - first + 1))));
}

/// Runs the job `J` for the period that a time in January 2020 falls into.
fn run_at(api: &Api, schedule: &str, day: u64, result: &str) -> u64 {
    let at = format!("2020-01-{day:02}T00:00:30Z");
    seconds(&run(api, &json!({"name": "J", "schedule": schedule, "zone": "UTC", "at": at}), result))
}

#[test]
fn a_denser_schedule_has_missed_nothing_before_it_was_given() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let first = run_at(&api, "@daily", 1, "done");
    run_at(&api, "@daily", 4, "done");
    assert_eq!(gaps(&api)[1..], [(first + DAY, first + 2 * DAY, Some(2))]);
    run_at(&api, "@hourly", 5, "failed");
    assert_eq!(gaps(&api), []);
    let changed = run_at(&api, "@hourly", 6, "done");
    run_at(&api, "@hourly", 7, "done");
    assert_eq!(gaps(&api)[1..], [(changed + HOUR, changed + 23 * HOUR, Some(23))]);
    assert_eq!(gaps(&api)[0].2, None, "the years since then are too many periods to count");
}

#[test]
fn nothing_is_missed_before_the_runs_that_the_node_reads() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let first = run_at(&api, "@daily", 1, "done");
    run_at(&api, "@daily", 2, "done");
    for _ in 0..29 {
        run_at(&api, "@daily", 4, "failed");
    }
    assert_eq!(gaps(&api)[1..], [(first + 2 * DAY, first + 2 * DAY, Some(1))]);
    run_at(&api, "@daily", 4, "failed");
    assert_eq!(gaps(&api)[1..], []);
    assert_eq!(read(&api, "/v1/jobs/missed?name=J")["since"], "2020-01-04T00:00:00.000Z");
}
