//! Scheduled jobs that are declared, paused, guessed into a wrong zone, and named in the metrics.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::divided;
use crate::harness::http::Answer;
use crate::harness::scale::scaled_len;

const LONG_AGO: &str = "2020-06-01T00:00:00Z";

fn declare(api: &Api, body: &Value) -> Answer {
    api.post("/v1/jobs/declare", body).unwrap()
}

fn job(api: &Api, name: &str) -> Value {
    api.read(&format!("/v1/jobs/get?name={name}")).unwrap().must_be_ok().body.clone()
}

fn succeed(api: &Api, run: &Value) -> Answer {
    let granted = api.acquire(run).unwrap().must_be_ok();
    let release = json!({"name": run["name"], "token": granted.body["token"], "result": "done"});
    api.post("/v1/locks/release", &release).unwrap().must_be_ok();
    granted
}

#[test]
fn a_declared_job_is_overdue_if_its_first_run_never_comes() {
    let cluster = Setup::steady(3).start();
    let api = cluster.api(cluster.leader_and_others::<2>().1[0]);
    let yearly = declare(&api, &json!({"name": "later", "schedule": "@yearly", "overdue_after_ms": 0})).must_be_ok();
    let later = job(&api, "later");
    assert_eq!((&later["overdue_at"], &later["last_start"]["fence"]), (&yearly.body["next_period"], &json!(1)));
    assert_eq!(later["last_start"]["result"], "declared");
    declare(&api, &json!({"name": "never", "schedule": "* * * * * *"})).must_be_ok();
    eventually("it is overdue", secs(10), || (job(&api, "never")["overdue"] == true).then_some(()));
    api.post("/v1/admin/jobs/forget", &json!({"name": "never", "fence": 1})).unwrap().must_be_ok();
}

#[test]
fn neither_a_new_schedule_nor_a_pause_clears_an_overdue_job() {
    let mut cluster = Cluster::start(1);
    let api = cluster.api(1);
    succeed(&api, &json!({"name": "J", "schedule": "@daily", "at": LONG_AGO}));
    let before = job(&api, "J");
    for same in ["@daily", "0 0 * * *", "0 0 0 * * 0-6"] {
        declare(&api, &json!({"name": "J", "schedule": same, "zone": "Etc/UTC"})).must_be_ok();
        assert_eq!(job(&api, "J")["overdue_at"], before["overdue_at"], "{same}");
    }
    declare(&api, &json!({"name": "J", "schedule": "@weekly", "zone": "Asia/Tokyo"})).must_be(409, "other_zone");
    api.post("/v1/admin/jobs/resume", &json!({"name": "J"})).unwrap().must_be_ok();
    assert_eq!(job(&api, "J")["overdue"], true);
    declare(&api, &json!({"name": "J", "schedule": "@weekly"})).must_be_ok();
    let after = job(&api, "J");
    assert_eq!((&after["overdue_at"], &after["last_success"]), (&before["overdue_at"], &before["last_success"]));
    succeed(&api, &json!({"name": "J", "schedule": "@yearly"}));
    assert_eq!(job(&api, "J")["overdue"], false);

    succeed(&api, &json!({"name": "P", "schedule": "@daily", "at": LONG_AGO}));
    api.post("/v1/admin/jobs/pause", &json!({"name": "P", "reason": "moving"})).unwrap().must_be_ok();
    declare(&api, &json!({"name": "P", "schedule": "@daily"})).must_be_ok();
    let refused = api.acquire(&json!({"name": "P", "schedule": "@daily"})).unwrap().must_be(409, "already_done");
    assert_eq!(
        (&refused.body["error"]["paused"]["reason"], &job(&api, "P")["overdue"]),
        (&json!("moving"), &json!(false))
    );
    api.post("/v1/admin/jobs/resume", &json!({"name": "P"})).unwrap().must_be_ok();
    api.snapshot().unwrap().must_be_ok();
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_ready();
    assert_eq!(job(&api, "P")["overdue_at"], before["overdue_at"]);
    succeed(&api, &json!({"name": "P", "schedule": "@daily"}));
    assert_eq!(job(&api, "P")["overdue"], false);
}

#[test]
fn a_resumption_names_the_periods_that_the_pause_excuses() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    declare(&api, &json!({"name": "J", "schedule": "@yearly", "overdue_after_ms": 0})).must_be_ok();
    let pause = || api.post("/v1/admin/jobs/pause", &json!({"name": "J", "reason": "moving"})).unwrap().must_be_ok();
    let resume = || api.post("/v1/admin/jobs/resume", &json!({"name": "J"})).unwrap().must_be_ok();
    pause();
    assert_eq!(resume().body, json!({"name": "J"}));
    pause();
    let declared = declare(&api, &json!({"name": "J", "schedule": "* * * * * *"})).must_be_ok();
    let during = declared.string("next_period");
    eventually("a period begins", secs(10), || (job(&api, "J")["next_period"] != during).then_some(()));
    let resumed = resume();
    assert!((resumed.string("first_excused")..=resumed.string("last_excused")).contains(&during), "{resumed:?}");
    assert!(job(&api, "J")["overdue_at"].as_str() > Some(resumed.string("last_excused")));

    // No period of a schedule is excused that lies before its declaration.
    pause();
    for _ in 0..2 {
        let during = job(&api, "J")["next_period"].clone();
        eventually("a period begins", secs(10), || (job(&api, "J")["next_period"] != during).then_some(()));
    }
    let declared = declare(&api, &json!({"name": "J", "schedule": "*/2 * * * * *"})).must_be_ok();
    let resumed = resume();
    let first = resumed.body["first_excused"].as_str();
    assert!(first.is_none_or(|first| first == declared.string("next_period")), "{resumed:?} after {declared:?}");
}

#[test]
fn a_declaration_just_before_a_period_names_that_period_as_the_next() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let mut periods = BTreeSet::new();
    while periods.len() < 3 {
        let declared = declare(&api, &json!({"name": "J", "schedule": "* * * * * *"})).must_be_ok();
        let later = job(&api, "J");
        assert!(Some(declared.string("next_period")) <= later["next_period"].as_str(), "{declared:?}, then {later}");
        periods.insert(declared.string("next_period").to_owned());
    }
}

#[test]
fn a_job_has_failed_until_a_run_succeeds() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for (result, failed) in [(Some("failed"), 1), (None, 1), (Some("done"), 0)] {
        let granted = api.acquire(&json!({"name": "J", "schedule": "@yearly"})).unwrap().must_be_ok();
        let release = json!({"name": "J", "token": granted.body["token"], "result": result});
        api.post("/v1/locks/release", &release).unwrap().must_be_ok();
        assert_eq!(api.read("/v1/jobs?state=failed").unwrap().body["counts"]["failed"], failed, "{result:?}");
    }
}

#[test]
fn a_job_may_change_its_zone_until_it_has_run() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let in_zone = |zone| json!({"name": "J", "schedule": "@yearly", "zone": zone});
    for zone in ["UTC", "Asia/Tokyo"] {
        declare(&api, &in_zone(zone)).must_be_ok();
        assert_eq!(job(&api, "J")["zone"], zone);
    }
    // A start that is too late for `--start-within` ends without a result.
    let started = api.acquire(&in_zone("America/Denver")).unwrap().must_be_ok();
    declare(&api, &in_zone("UTC")).must_be(409, "other_zone");
    api.release("J", started.string("token")).unwrap().must_be_ok();
    succeed(&api, &in_zone("Europe/Berlin"));
    declare(&api, &in_zone("UTC")).must_be(409, "other_zone");
}

#[test]
fn hosts_with_old_and_new_zone_data_run_a_job_once_a_night() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    // Each host's rule, and the offset at which its cron starts the job.
    for (zone, early, late) in [
        ("Asia/Almaty", ("<+06>-6", "+06"), ("<+05>-5", "+05")),
        ("America/Vancouver", ("MST7", "-07"), ("PST8PDT,M3.2.0,M11.1.0", "-08")),
        ("Europe/Paris", ("CEST-2", "+02"), ("CET-1CEST,M3.5.0,M10.5.0/3", "+01")),
    ] {
        let nights = [&[early][..], &[late, early], &[early, late], &[early, late, early], &[late, late], &[early]];
        for (day, hosts) in (10..).zip(nights) {
            let run = |(rule, offset)| {
                let at = format!("2026-12-{day}T03:00:00{offset}:00");
                json!({"name": zone, "schedule": "0 3 * * *", "zone": zone, "zone_rule": rule, "at": at})
            };
            succeed(&api, &run(hosts[0]));
            for host in &hosts[1..] {
                api.acquire(&run(*host)).unwrap().must_be(409, "already_done");
            }
        }
    }
    // The record is in the zone that stood in for the old rule.
    let named =
        json!({"name": "Asia/Almaty", "schedule": "0 3 * * *", "zone": "Asia/Almaty", "at": "2026-12-20T00:00:00Z"});
    succeed(&api, &named);
    assert_eq!(job(&api, "Asia/Almaty")["zone"], "Asia/Almaty");
}

#[test]
fn hosts_whose_zones_have_drifted_apart_run_adjacent_hours_once_each() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let run = |city, at| json!({"name": "J", "schedule": "0 3,4 * * *", "zone": format!("America/{city}"), "at": format!("2026-12-{at}:00:00Z")});
    for (ahead, behind) in [("10T10", "10T11"), ("10T11", "10T12")] {
        succeed(&api, &run("Vancouver", ahead));
        api.acquire(&run("Los_Angeles", behind)).unwrap().must_be(409, "already_done");
    }
    succeed(&api, &run("Los_Angeles", "11T11"));
}

#[test]
fn a_host_with_a_wrong_guess_takes_its_own_record_over_and_no_other() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let run = |name: &str, zone: &str, rule: Option<&str>, at: Option<&str>| json!({"name": name, "schedule": "0 3 1 1 *", "zone": zone, "zone_rule": rule, "at": at});
    succeed(&api, &run("J", "UTC", None, Some(LONG_AGO)));
    let granted = succeed(&api, &run("J", "Etc/UTC", Some("JST-9"), None));
    assert!(granted.string("period").ends_with("-12-31T18:00:00.000Z") && job(&api, "J")["zone"] == "Asia/Tokyo");
    assert!(granted.body["warnings"][0].as_str().unwrap().contains("Asia/Tokyo"), "{granted:?}");

    succeed(&api, &run("K", "Europe/Berlin", None, Some(LONG_AGO)));
    api.acquire(&run("K", "Etc/UTC", Some("JST-9"), None)).unwrap().must_be(409, "other_zone");
    // A client that sends no rule has just run this period, and has counted it in UTC.
    succeed(&api, &run("L", "Etc/UTC", None, Some(LONG_AGO)));
    declare(&api, &json!({"name": "L", "schedule": "0 3 1 1 *", "zone": "Etc/UTC", "zone_rule": "JST-9"})).must_be_ok();
    assert_eq!(job(&api, "L")["zone"], "Etc/UTC");
    api.acquire(&run("L", "Etc/UTC", Some("JST-9"), None)).unwrap().must_be(409, "already_done");
    for (rule, field) in [("nine", "zone_rule"), ("ODD-1:07", "zone")] {
        let refused = api.acquire(&run("M", "Etc/UTC", Some(rule), None)).unwrap().must_be(400, "invalid_field");
        assert_eq!(refused.body["error"]["field"], field);
    }
}

fn series(api: &Api, metric: &str) -> Vec<String> {
    let (text, start) = (api.read("/metrics").unwrap().text.clone(), format!("lockstead_{metric}{{"));
    text.lines().filter_map(|line| line.strip_prefix(&start)).map(str::to_owned).collect()
}

#[test]
fn the_metrics_name_only_the_allowed_jobs_and_keep_names_as_text() {
    let cluster = Setup::of(1).with_args(&["--job-metrics", "open/, off"]).start();
    let api = cluster.api(1);
    succeed(&api, &json!({"name": "open/fine", "schedule": "@yearly"}));
    for name in ["open/late\"} 0\n\\", "office/secret"] {
        succeed(&api, &json!({"name": name, "schedule": "@daily", "at": LONG_AGO}));
    }
    assert_eq!(series(&api, "job_overdue"), [r#"name="open/late\"} 0\n\\"} 1"#, r#"name="open/fine"} 0"#]);
    assert_eq!((series(&api, "job_last_success_timestamp_seconds").len(), api.metric("jobs_overdue")), (2, Some(2.0)));
}

/// No two of the jobs share a schedule, so each needs a search of its own.
#[test]
fn the_first_scrape_counts_every_overdue_job_and_names_a_bounded_number() {
    let (cluster, count) = (Cluster::start(1), scaled_len(1_100, 9_999));
    let api = cluster.api(1).patient_for(secs(120));
    divided(count, move |number| {
        let schedule = format!("{} {} {} * * *", number % 60, number / 60 % 60, number / 3_600);
        succeed(&api, &json!({"name": format!("late/{number}"), "schedule": schedule, "at": LONG_AGO}));
    });
    succeed(&api, &json!({"name": "fine", "schedule": "@yearly"}));
    assert_eq!(api.metric("jobs_overdue"), Some(f64::from(u32::try_from(count).unwrap())));
    let named = series(&api, "job_overdue");
    assert!(named.len() == 1_000 && named.iter().all(|series| series.ends_with(" 1")));
}
