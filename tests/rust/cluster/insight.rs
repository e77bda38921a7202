//! The explanations of waits and losses, asked of a follower: chains, `top`, the reason of a `not_holder`, and a team's part.

use serde_json::{Value, json};

use crate::cluster::secure::{Door, start};
use crate::harness::api::fresh_request_id;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::locker::take;

fn column<'a>(rows: &'a Value, field: &str) -> Vec<&'a Value> {
    rows.as_array().unwrap().iter().map(|row| &row[field]).collect()
}

#[test]
fn a_deadlock_is_named_by_waiting_by_get_and_in_the_metrics_until_a_waiter_leaves() {
    let cluster = Cluster::start(3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (api, leader) = (cluster.api(follower), cluster.api(leader));
    let ask = |name: &str, pid: &str| json!({"name": name, "ttl_ms": 600_000, "wait_ms": 60_000, "metadata": {"host": "h", "pid": pid, "secret": "x"}});
    for (name, pid) in [("a", "1"), ("b", "2"), ("elected", "3")] {
        api.acquire(&ask(name, pid)).unwrap().must_be_ok();
    }
    let standby = json!({"name": "elected", "wait_ms": 60_000, "metadata": {"standby": "true"}});
    let mut waiters = Vec::new();
    for body in [standby, ask("b", "1"), ask("a", "2")] {
        waiters.push(api.start_acquire(&body).unwrap());
        cluster.wait_until_waiting(waiters.len());
    }
    let state = eventually("get flags the cycle", secs(20), || {
        Some(api.get("b").ok()?.body.clone()).filter(|state| state["chain"][0]["possible_deadlock"] == true)
    });
    assert_eq!(column(&state["chain"], "name"), ["b", "a"]);
    assert_eq!(state["chain"][1]["metadata"], json!({"host": "h", "pid": "1"}));
    assert_eq!(api.get("elected").unwrap().body.get("chain"), None);
    let waiting = api.read("/v1/locks/waiting").unwrap().must_be_ok();
    assert_eq!(column(&waiting.body["locks"], "name"), ["b", "a", "elected"]);
    assert_eq!(["possible_deadlocks", "standbys", "waiting"].map(|field| waiting.number(field)), [1, 1, 3]);
    assert_eq!([leader, api].map(|node| node.metric("possible_deadlocks")), [Some(1.0), Some(0.0)]);

    waiters.truncate(1);
    cluster.wait_until_waiting(1);
    assert_eq!(["possible_deadlocks", "longest_wait_seconds"].map(|name| leader.metric(name)), [Some(0.0); 2]);
}

#[test]
fn past_waits_results_and_losses_are_explained() {
    let cluster = Cluster::start(3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (api, leader) = (cluster.api(follower), cluster.api(leader));
    let expired = api.acquire(&json!({"name": "orders/17", "ttl_ms": 500, "owner": "me"})).unwrap().must_be_ok();
    let waiting = json!({"name": "orders/17", "wait_ms": 9_000, "request_id": fresh_request_id(), "queued_ms": 70_000});
    let released = api.acquire(&waiting).unwrap().must_be_ok();
    let release = json!({"name": "orders/17", "token": released.string("token"), "result": "failed", "exit_code": 3});
    api.post("/v1/locks/release", &release).unwrap().must_be_ok();
    let broken = take(&api, "orders/18", secs(600));
    api.acquire(&json!({"name": "orders/18"})).unwrap().must_be(409, "held");
    api.break_lock("orders/18", broken.fence, false).unwrap().must_be_ok();

    let why = |name, token: &str| api.release(name, token).unwrap().must_be(409, "not_holder").body["error"].clone();
    assert!(why("orders/18", &broken.token)["message"].as_str().unwrap().ends_with(r#": "stuck""#));
    assert_eq!(why("orders/17", expired.string("token"))["ended"]["why"], "expired");
    assert_eq!(why("orders/17", released.string("token"))["ended"]["why"], "released");
    assert_eq!(why("orders/17", &broken.token).get("ended"), None);
    let renewals = json!({"operations": [{"renew": {"name": "orders/17", "owner": "me"}}]});
    let answers = api.post("/v1/locks/batch", &renewals).unwrap().must_be_ok();
    assert_eq!(answers.body["answers"][0]["body"]["error"]["ended"]["why"], "expired");

    let past = api.read("/v1/locks/history?name=orders/17").unwrap().must_be_ok().body["holds"][0].clone();
    assert!((70_000..80_000).contains(&past["waited_ms"].as_u64().unwrap()) && past["exit_code"] == 3, "{past}");
    let top = api.read("/v1/locks/top").unwrap().must_be_ok();
    let sums = ["name", "holds", "refusals", "expiries"].map(|field| top.body["prefixes"][0][field].clone());
    assert_eq!(json!(sums), json!(["orders/", 3, 1, 1]));
    assert_eq!(["hold_seconds_count", "wait_seconds_count"].map(|name| leader.metric(name)), [Some(3.0); 2]);
    api.read("/v1/locks/top?window_ms=3600001").unwrap().must_be(400, "invalid_field");
}

#[test]
fn a_failed_job_shows_in_the_metrics_until_it_succeeds() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let failed_after = |result: &str| {
        let run = api.acquire(&json!({"name": "nightly", "schedule": "@yearly"})).unwrap().must_be_ok();
        let before = api.metric("jobs_failed");
        let release = json!({"name": "nightly", "token": run.string("token"), "result": result});
        api.post("/v1/locks/release", &release).unwrap().must_be_ok();
        [before, api.metric("jobs_failed")].map(Option::unwrap)
    };
    assert_eq!(json!(["failed", "done"].map(failed_after)), json!([[0.0, 1.0], [1.0, 0.0]]));
}

#[test]
fn a_list_has_the_holders_with_all_labels_that_are_asked_for() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for (name, host, pid) in [("a", "web=1", "7"), ("b", "web=1", "8"), ("b", "web 2", "7"), ("c", "web 2", "9")] {
        api.acquire(&json!({"name": name, "mode": "shared", "metadata": {"host": host, "pid": pid}}))
            .unwrap()
            .must_be_ok();
    }
    let found = |query| api.list(query).unwrap().must_be_ok().body["locks"].clone();
    assert_eq!(column(&found("label=host%3Dweb%3D1"), "name"), ["a", "b"]);
    let both = found("label=pid=7&limit=5&label=host=web+2");
    assert_eq!((column(&both, "name"), &both[0]["holder_count"]), (vec![&json!("b")], &json!(2)));
    assert_eq!(column(&both[0]["holders"], "metadata"), [&json!({"host": "web 2", "pid": "7"})]);
    for wrong in ["label=host", "label", &"label=a=b&".repeat(9)] {
        api.list(wrong).unwrap().must_be(400, "invalid_field");
    }
}

#[test]
fn a_search_by_label_is_exact_on_a_lock_with_more_labels_than_one_turn_reads() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    take(&api, "a", secs(600));
    for number in 0..300 {
        let metadata = json!({"all": "1", "own": (number % 299).to_string(), "filler": "x".repeat(4_000)});
        api.acquire(&json!({"name": "b", "mode": "shared", "ttl_ms": 600_000, "metadata": metadata}))
            .unwrap()
            .must_be_ok();
    }
    // Each of the eight labels counts as one reading of a holder's labels.
    let page = |rest: &str| api.list(&("label=all=1&".repeat(7) + rest)).unwrap().must_be_ok().body.clone();
    assert_eq!(page("label=own=0")["next"], "a");
    assert_eq!(column(&page("label=own=0&after=a")["locks"][0]["holders"], "fence").len(), 2);
    assert_eq!(page("label=own=none&after=a")["locks"], json!([]));
}

#[test]
fn a_team_sees_its_own_part_of_every_list_and_prometheus_only_the_metrics() {
    let (cluster, certs, _home) = start(1);
    let (door, api) = (Door { certs, address: cluster.nodes().next().unwrap().api_address }, cluster.api(1));
    let team = door.run(&["key", "new", "team", "--allow", "read:deploy/*", "--allow", "read:shared"]);
    let prometheus = door.run(&["key", "new", "prometheus", "--allow", "read:/metrics"]);
    let mut waiters = Vec::new();
    for name in ["billing/1", "deploy/shop", "salaries", "shared", "shared/more"] {
        let run = api.acquire(&json!({"name": name, "schedule": "@yearly"})).unwrap().must_be_ok();
        api.release(name, run.string("token")).unwrap().must_be_ok();
        take(&api, name, secs(600));
        api.acquire(&json!({"name": name})).unwrap().must_be(409, "held");
        waiters.push(api.start_acquire(&json!({"name": name, "wait_ms": 60_000})).unwrap());
    }
    cluster.wait_until_waiting(5);
    let read = |key: &str, path: &str| door.knock(Some(key), "GET", path, None);
    for path in ["locks/list", "locks/waiting", "locks/top", "locks/history?prefix=", "jobs", "jobs?state=ok"] {
        let text = read(&team, &format!("/v1/{path}")).must_be_ok().text.clone();
        let seen = ["billing", "deploy/shop", "salaries", "\"shared\"", "shared/"].map(|name| text.contains(name));
        assert_eq!(seen, [false, true, false, true, false], "{path}: {text}");
        assert!(text.contains(r#""filtered":true"#), "{path}: {text}");
        read(&prometheus, &format!("/v1/{path}")).must_be(403, "forbidden");
    }
    for path in ["locks/list", "locks/top", "locks/history", "jobs"] {
        assert!(!read(&team, &format!("/v1/{path}?prefix=deploy/")).must_be_ok().text.contains("filtered"), "{path}");
        read(&team, &format!("/v1/{path}?prefix=billing/")).must_be(403, "forbidden");
        read(&prometheus, &format!("/v1/{path}?prefix=/")).must_be(403, "forbidden");
    }
    let of_a_lock = door.run(&["key", "new", "of-a-lock", "--allow", "acquire:/metrics"]);
    read(&of_a_lock, "/v1/locks/list").must_be_ok();
    assert_eq!(read(&team, "/v1/locks/waiting").number("waiting"), 2);
    assert_eq!(read(&team, "/v1/locks/list?limit=1&after=deploy/shop").body["next"], Value::Null);
    assert_eq!([&team, &prometheus].map(|key| read(key, "/metrics").status), [403, 200]);
    read(&prometheus, "/v1/admin/backup").must_be(403, "forbidden");
}
