//! The history: across restarts and new nodes, by prefix, and with the results of runs.

use std::fs;
use std::time::SystemTime;

use lockstead_api::rfc3339;
use lockstead_raft::wall_time;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::secure::{self, Door};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, now, pause_until, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::insist;

/// Takes and releases a lock whose labels make it large, so that a few of them fill several parts of a transfer.
fn cycle(api: &Api, name: &str) {
    let granted = api.acquire(&json!({"name": name, "metadata": {"why": "w".repeat(4_000)}})).unwrap().must_be_ok();
    api.release(name, granted.string("token")).unwrap().must_be_ok();
}

fn history(api: Api, query: &str) -> Value {
    insist(&[api], secs(30), |api| api.read(&format!("/v1/locks/history?{query}"))).must_be_ok().body.clone()
}

fn column(history: &Value, field: &str) -> Value {
    history["holds"].as_array().unwrap().iter().map(|hold| hold[field].clone()).collect()
}

/// Takes a snapshot, so that no replay of the log brings the past holds back.
fn purge(api: Api) {
    insist(&[api], secs(30), Api::snapshot).must_be_ok();
}

fn stop(cluster: &mut Cluster, id: u64) {
    cluster.node(id).signal(Signal::TERM);
    cluster.node(id).wait_for_exit(secs(20));
}

#[test]
fn a_single_node_keeps_its_history_through_a_stop_and_a_crash_and_survives_a_damaged_file() {
    let mut cluster = Cluster::start(1);
    let (api, file) = (cluster.api(1), cluster.node(1).dir.join("node/history"));
    cycle(&api, "a");
    purge(api);
    let before = history(api, "prefix=");
    stop(&mut cluster, 1);
    cluster.node(1).start();
    assert_eq!(history(api, "prefix="), before);

    cycle(&api, "b");
    purge(api);
    let changed = SystemTime::now();
    eventually("it is saved", secs(60), || (fs::metadata(&file).ok()?.modified().ok()? > changed).then_some(()));
    cycle(&api, "c");
    cluster.kill_and_restart(1);
    let after = history(api, "prefix=");
    assert_eq!((column(&after, "name"), &after["since"]), (json!(["c", "b", "a"]), &before["since"]));

    stop(&mut cluster, 1);
    let mut bytes = fs::read(&file).unwrap();
    bytes[99] ^= 1;
    fs::write(&file, bytes).unwrap();
    cluster.node(1).start();
    let rest = history(api, "prefix=");
    assert!(column(&rest, "name") == json!(["c"]) && rest["since"].as_str() > before["since"].as_str(), "{rest}");
    assert!(cluster.node(1).output().contains("the saved history is dropped"));
}

#[test]
fn a_node_that_is_new_or_has_missed_entries_gets_the_history_from_the_others() {
    let mut cluster = Setup::steady(3).with_args(&["--snapshot-bytes", "4096"]).start();
    let (leader, [_, absent]) = cluster.leader_and_others();
    let api = cluster.api(leader);
    cycle(&api, "early");
    stop(&mut cluster, absent);
    (0..40).for_each(|number| cycle(&api, &format!("missed/{number}")));
    purge(api);
    eventually("the log is purged", secs(30), || api.metric("tail_entries").filter(|entries| *entries < 10.0));
    let whole = history(api, "prefix=");
    assert_eq!(whole["holds"].as_array().unwrap().len(), 41);
    cluster.node(absent).start();
    let new = cluster.add_node();
    for id in [absent, new] {
        let first_end = whole["holds"][40]["ended_at"].as_str();
        let is_whole = |its: &Value| its["holds"] == whole["holds"] && its["since"].as_str() <= first_end;
        eventually("it has all holds", secs(30), || Some(history(cluster.api(id), "prefix=")).filter(is_whole));
        let installs = || cluster.api(id).metric("snapshots_installed_total").filter(|count| *count > 0.0);
        eventually("the install is counted", secs(30), installs);
    }
}

#[test]
fn a_prefix_is_read_in_pages_and_from_a_time_on() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    cycle(&api, "jobs/old");
    let old = history(api, "name=jobs/old")["holds"][0]["ended_at"].clone();
    let since = eventually("the clock moves on", secs(5), || {
        Some(rfc3339(wall_time())).filter(|now| Some(&**now) > old.as_str())
    });
    let set = api.acquire(&json!({"names": ["jobs/a", "jobs/b", "other"]})).unwrap().must_be_ok();
    api.release("other", set.string("token")).unwrap().must_be_ok();
    cycle(&api, "jobs/c");
    let first = history(api, &format!("prefix=jobs/&since={since}&limit=2"));
    let second = history(api, &format!("prefix=jobs/&since={since}&after={}", first["next"].as_str().unwrap()));
    assert_eq!([column(&first, "name"), column(&second, "name")], [json!(["jobs/c", "jobs/b"]), json!(["jobs/a"])]);
    assert_eq!((&second["has_more"], &second["next"]), (&json!(false), &Value::Null));
    for (query, field) in [("prefix=&since=12h", "since"), ("prefix=&after=x", "after")] {
        let refused = api.read(&format!("/v1/locks/history?{query}")).unwrap().must_be(400, "invalid_field");
        assert_eq!(refused.body["error"]["field"], field);
    }
}

#[test]
fn history_and_log_have_the_period_and_the_result_of_each_run() {
    let mut cluster = Setup::of(1).with_args(&["--log-locks", "deploy/, jobs/*"]).start();
    let api = cluster.api(1);
    let run = json!({"name": "jobs/a", "schedule": "@yearly", "at": "2020-06-01T00:00:00Z", "metadata": {"k": "\u{7f}\u{202e}é"}});
    for mut end in [
        json!({"result": "failed", "exit_code": 3}),
        json!({"result": "timed_out"}),
        json!({}),
        json!({"result": "done"}),
    ] {
        (end["name"], end["token"]) = (json!("jobs/a"), api.acquire(&run).unwrap().must_be_ok().body["token"].clone());
        api.post("/v1/locks/release", &end).unwrap().must_be_ok();
    }
    let past = history(api, "name=jobs/a");
    assert_eq!(column(&past, "result"), json!(["done", null, "timed_out", "failed"]));
    assert_eq!(column(&past, "exit_code"), json!([null, null, null, 3]));
    assert_eq!(column(&past, "period"), json!(vec!["2020-01-01T00:00:00.000Z"; 4]));
    let log = eventually("the last line", secs(10), || {
        Some(cluster.node(1).output()).filter(|log| log.contains(r#"result="done""#))
    });
    assert!(log.contains(r#"period="2020-01-01T00:00:00.000Z" result="failed" exit_code=3"#), "{log}");
    assert!(log.contains(r#"labels={"k":"\u007f\u202eé"}"#), "{log}");
}

#[test]
fn the_history_names_who_broke_a_lock() {
    let (cluster, certs, _home) = secure::start(1);
    let door = Door { certs, address: cluster.nodes().next().unwrap().api_address };
    let key = door.run(&["key", "new", "on-call", "--allow", "admin:*"]);
    let post = |path, body: Value| door.knock(Some(&key), "POST", path, Some(body.to_string().as_bytes())).must_be_ok();
    let fence = post("/v1/locks/acquire", json!({"name": "L"})).number("fence");
    post("/v1/admin/locks/break", json!({"name": "L", "fence": fence, "reason": "stuck"}));
    assert!(door.run(&["history", "L"]).contains("; broken by: on-call; reason: \"stuck\""));
}

#[test]
fn an_end_after_an_outage_has_its_true_time() {
    let mut cluster = Cluster::start(1);
    let api = cluster.api(1);
    let granted = api.acquire(&json!({"name": "L", "ttl_ms": 600_000})).unwrap().must_be_ok();
    cluster.node(1).kill();
    pause_until(now() + secs(1));
    cluster.node(1).start();
    cluster.wait_until_ready();
    let before = rfc3339(wall_time());
    api.release("L", granted.string("token")).unwrap().must_be_ok();
    assert!(history(api, "name=L")["holds"][0]["ended_at"].as_str() >= Some(&before));
}
