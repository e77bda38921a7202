//! Watches and the history, through failures.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::api::{Api, fresh_request_id};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::follower::Follower;
use crate::harness::gather::{client, divided, done};
use crate::harness::locker::{insist, take, take_from_any};
use crate::harness::node::Node;
use crate::harness::proxy::Mode;

/// Takes pairs of locks, and releases all but every 20th pair.
fn churn(apis: &[Api], numbers: impl Iterator<Item = usize>) {
    for number in numbers {
        let name = format!("w/{number}/a");
        let names = [&name, &format!("w/{number}/b")];
        let body = json!({"names": names, "ttl_ms": 3_600_000, "request_id": fresh_request_id()});
        let granted = insist(apis, secs(30), |api| api.acquire(&body)).must_be_ok();
        if number % 20 != 0 {
            insist(apis, secs(30), |api| api.release(&name, granted.string("token")));
        }
    }
}

fn listed(api: Api) -> BTreeSet<(String, u64)> {
    let (mut holds, mut after) = (BTreeSet::new(), Some(String::new()));
    while let Some(last) = after {
        let page = api.list(&format!("prefix=w/&limit=1000&after={last}")).unwrap().must_be_ok();
        for lock in page.body["locks"].as_array().unwrap() {
            holds.insert((lock["name"].as_str().unwrap().to_owned(), lock["holders"][0]["fence"].as_u64().unwrap()));
        }
        after = page.body["next"].as_str().map(str::to_owned);
    }
    holds
}

#[test]
fn watchers_end_with_what_list_shows_after_kills_restarts_and_a_snapshot_install() {
    let short_log = ["--snapshot-entries", "100", "--snapshot-bytes", "4096", "--tail-bytes-max", "4096"];
    let mut cluster = Setup::of(3).with_proxied_peers().with_args(&short_log).start();
    let (apis, stop) = (cluster.apis(), Arc::new(AtomicBool::new(false)));
    let mut moving = Follower::at(&apis, &["--prefix", "w/"]);
    moving.next();
    let churning = client({
        let (apis, stop) = (apis.clone(), Arc::clone(&stop));
        move || churn(&apis, (1_000..).take_while(|_| !stop.load(Ordering::Relaxed)))
    });
    for id in cluster.ids() {
        cluster.node(id).kill();
        take_from_any(&cluster.apis_without(id), &format!("w/without-{id}"), secs(3_600));
        moving.until_held(&format!("w/without-{id}"));
        cluster.node(id).start();
        cluster.wait_until_ready();
    }
    stop.store(true, Ordering::Relaxed);
    done(churning);

    let (leader, [behind, _]) = cluster.leader_and_others::<2>();
    let mut staying = Follower::at(&[cluster.api(behind)], &["--prefix", "w/"]);
    staying.next();
    cluster.links_of(behind).for_each(|link| link.set(Mode::Cut));
    churn(&[cluster.api(leader)], 0..200);
    let lags_at = cluster.api(behind).cluster().unwrap().number("last_log");
    eventually("the leader has deleted what the node lacks", secs(30), || {
        (cluster.api(leader).snapshot().ok()?.body["purged_to"].as_u64()? > lags_at).then_some(())
    });
    cluster.links_of(behind).for_each(|link| link.set(Mode::Pass));

    take_from_any(&apis, "w/last", secs(3_600));
    for follower in [&mut moving, &mut staying] {
        follower.until_held("w/last");
        assert_eq!(follower.known, listed(cluster.api(cluster.leader())));
    }
    assert!(staying.states > 1, "events before a snapshot are unknown");
    eventually("the install is counted", secs(30), || {
        cluster.api(behind).metric("snapshots_installed_total").filter(|count| *count > 0.0)
    });
}

#[test]
fn a_node_that_catches_up_knows_when_a_hold_ended() {
    let mut cluster = Cluster::start(3);
    let (leader, [next, late]) = cluster.leader_and_others::<2>();
    cluster.node(late).kill();
    let held = take(&cluster.api(leader), "L", secs(600));
    cluster.api(leader).post("/v1/admin/leader", &json!({"to": next})).unwrap();
    insist(&[cluster.api(leader)], secs(30), |api| api.release("L", &held.token));
    cluster.node(late).start();
    let [there, later] = [leader, late].map(|id| {
        insist(&[cluster.api(id)], secs(30), |api| api.read("/v1/locks/history?name=L")).body["holds"].clone()
    });
    assert!(there[0]["held_ms"].is_u64() && there == later, "{there} and {later}");
}

#[test]
fn a_large_state_comes_whole_and_a_larger_one_is_refused() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let take_64 = move |number: usize| {
        let names: Vec<_> = (0..64).map(|name| format!("w/{number}/{name}")).collect();
        api.acquire(&json!({"names": names, "ttl_ms": 600_000})).unwrap().must_be_ok();
    };
    divided(157, take_64);
    api.read("/v1/locks/watch?prefix=w/").unwrap().must_be(400, "invalid_prefix");
    let mut follower = Follower::at(&[api], &["--prefix", "w/15"]);
    follower.next();
    assert_eq!(follower.known.len(), 8 * 64);
}

#[test]
fn history_and_log_say_who_held_a_lock_and_how_it_ended_and_a_restart_repeats_nothing() {
    let mut cluster = Setup::of(1).with_args(&["--log-locks", "deploy/*,db", "--log-level", "error"]).start();
    let (api, name) = (cluster.api(1), "deploy/prod");
    let first = api.acquire(&json!({"name": name, "owner": "ci\nforged", "metadata": {"why": "v2"}})).unwrap();
    api.release(name, first.string("token")).unwrap().must_be_ok();
    api.acquire(&json!({"name": name, "ttl_ms": 100})).unwrap().must_be_ok();
    let third = api.acquire(&json!({"name": name, "wait_ms": 10_000})).unwrap().must_be_ok();
    api.break_lock(name, third.number("fence"), true).unwrap().must_be_ok();
    take(&api, "other", secs(60));

    let history = api.read("/v1/locks/history?name=deploy/prod").unwrap().must_be_ok();
    let holds = history.body["holds"].as_array().unwrap();
    let ends: Vec<_> = holds.iter().map(|hold| json!([hold["why"], hold["reason"]])).collect();
    assert_eq!(json!(ends), json!([["broken", "stuck"], ["expired", null], ["released", null]]));
    assert!(holds[1]["held_ms"].as_u64() >= Some(100), "{history:?}");
    assert_eq!((&holds[2]["fence"], &holds[2]["metadata"]["why"]), (&first.body["fence"], &json!("v2")));
    assert!(history.string("since") <= holds[2]["ended_at"].as_str().unwrap() && history.body["has_more"] == false);
    assert_eq!(api.read("/v1/locks/history?name=deploy/prod&limit=2").unwrap().body["has_more"], true);

    let logged = |node: &Node, last: &str| {
        let log = eventually("the last line", secs(10), || Some(node.output()).filter(|log| log.contains(last)));
        log.lines().filter(|line| line.contains(" holds: ")).map(str::to_owned).collect::<Vec<_>>()
    };
    let lines = logged(cluster.node(1), "reason=\"stuck\"");
    assert!(lines.len() == 6 && lines[0].contains(r#"owner="ci\nforged""#), "{lines:#?}");
    assert!(![&history.text, &lines.concat()].iter().any(|text| text.contains(first.string("token"))));

    // The node applies its log again.
    cluster.kill_and_restart(1);
    take_from_any(&[api], "db", secs(60));
    let again = logged(cluster.node(1), "lock=\"db\"");
    assert!(again.iter().filter(|line| line.contains("v2")).count() <= 2, "{again:#?}");
    let after = api.read("/v1/locks/history?name=deploy/prod").unwrap();
    assert_eq!(after.body["holds"], history.body["holds"]);
}

#[test]
fn a_node_that_stops_first_logs_every_name_of_every_hold() {
    let mut cluster = Setup::of(1).with_args(&["--log-locks", "*"]).start();
    let api = cluster.api(1);
    let set = |hold| json!({"acquire": {"names": (0..64).map(|name| format!("{hold}/{name}")).collect::<Vec<_>>()}});
    let granted = api.post("/v1/locks/batch", &json!({"operations": (0..64).map(set).collect::<Vec<_>>()})).unwrap();
    let answers = granted.body["answers"].as_array().unwrap().iter();
    let releases = answers.map(|it| json!({"release": {"name": it["body"]["name"], "token": it["body"]["token"]}}));
    api.post("/v1/locks/batch", &json!({"operations": releases.collect::<Vec<_>>()})).unwrap().must_be_ok();
    cluster.node(1).signal(Signal::TERM);
    cluster.node(1).wait_for_exit(secs(20));
    let log = cluster.node(1).output();
    assert_eq!([" holds: granted ", " holds: ended "].map(|line| log.matches(line).count()), [64 * 64; 2]);
}
