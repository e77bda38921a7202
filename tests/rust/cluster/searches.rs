//! The reads that the web page relies on: searches by a part of a name, jobs by their state, and stale lists.

use lockstead_chaos::http::request_with;
use serde_json::{Value, json};

use crate::harness::api::{Api, percent_encoded};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::http::Conn;
use crate::harness::locker::take;
use crate::harness::node::Node;

/// The names in the array `field` of each page, from the first page to the last.
fn pages(api: &Api, path: &str, field: &str) -> Vec<Vec<String>> {
    let (mut pages, mut after) = (Vec::new(), String::new());
    loop {
        let page = api.read(&format!("{path}&after={}", percent_encoded(&after))).unwrap().must_be_ok();
        let items = page.body[field].as_array().unwrap();
        pages.push(items.iter().map(|item| item["name"].as_str().unwrap().to_owned()).collect());
        match page.body["next"].as_str() {
            Some(next) => next.clone_into(&mut after),
            None => return pages,
        }
    }
}

/// Starts a run of a yearly job, and ends it if a result is given.
fn run(api: &Api, name: &str, at: Option<&str>, result: Option<&str>) {
    let granted = api.acquire(&json!({"name": name, "schedule": "@yearly", "at": at})).unwrap().must_be_ok();
    if result.is_some() {
        let release = json!({"name": name, "token": granted.body["token"], "result": result});
        api.post("/v1/locks/release", &release).unwrap().must_be_ok();
    }
}

#[test]
fn locks_and_past_holds_are_found_by_any_part_of_their_names() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let held = ["a/Backup/1", "a/export", "b/backUP", "c/Äpfel", "d/back up"].map(|name| take(&api, name, secs(600)));
    let found = |query: &str| pages(&api, &format!("/v1/locks/list?{query}"), "locks").concat();
    assert_eq!(found("contains=BACKUP&limit=1"), ["a/Backup/1", "b/backUP"]);
    assert_eq!(found("contains=backup&prefix=b"), ["b/backUP"]);
    assert_eq!(found("contains=%C3%84PF"), ["c/Äpfel"]);
    assert_eq!(found("contains=k+u"), ["d/back up"]);
    assert_eq!((found("contains=").len(), found("contains=*").len()), (5, 0));
    let refused = api.list(&format!("contains={}", "x".repeat(1_025))).unwrap().must_be(400, "invalid_field");
    assert_eq!(refused.body["error"]["field"], "contains");

    for hold in held {
        api.release(&hold.name, &hold.token).unwrap().must_be_ok();
    }
    let past = pages(&api, "/v1/locks/history?prefix=&contains=backup&limit=1", "holds");
    assert_eq!(past, [["b/backUP"], ["a/Backup/1"]]);
}

#[test]
fn a_search_looks_at_a_bounded_number_of_names_per_page_and_misses_none() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let name = |number: usize| format!("{number:04}/{}", "x".repeat(1_000));
    for set in 0..140 {
        let names: Vec<_> = (0..16).map(|member| name(set * 16 + member)).collect();
        api.acquire(&json!({"names": names, "ttl_ms": 600_000})).unwrap().must_be_ok();
    }
    // These include the names on both sides of the first page's end.
    for number in [0, 1_010, 1_011, 1_012, 1_013, 2_239] {
        let found = pages(&api, &format!("/v1/locks/list?contains={number:04}/"), "locks");
        assert_eq!((found.len(), found.concat()), (3, vec![name(number)]));
    }
}

#[test]
fn a_search_looks_at_fewer_names_per_page_if_they_are_not_ascii() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let name = |number: usize| format!("{number:03}/{}", "я".repeat(500));
    for set in 0..20 {
        let names: Vec<_> = (0..16).map(|member| name(set * 16 + member)).collect();
        api.acquire(&json!({"names": names, "ttl_ms": 600_000})).unwrap().must_be_ok();
    }
    assert_eq!(pages(&api, "/v1/locks/list?contains=319/%D0%AF", "locks"), [vec![], vec![name(319)]]);
}

#[test]
fn jobs_are_listed_and_counted_by_their_state() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let long_ago = Some("2020-06-01T00:00:00Z");
    for number in 0..40 {
        run(&api, &format!("j/fine/{number}"), None, Some("done"));
    }
    for name in ["j/late/a", "j/late/b", "j/paused", "other"] {
        run(&api, name, long_ago, Some("failed"));
    }
    run(&api, "j/late/c", long_ago, None);
    api.post("/v1/admin/jobs/pause", &json!({"name": "j/paused", "reason": "moving"})).unwrap().must_be_ok();
    for name in ["j/failed", "j/retried"] {
        api.post("/v1/jobs/declare", &json!({"name": name, "schedule": "@yearly"})).unwrap().must_be_ok();
        run(&api, name, None, Some("failed"));
    }
    run(&api, "j/retried", None, None);

    let found = |query: &str| pages(&api, &format!("/v1/jobs?prefix=j/&{query}"), "jobs").concat();
    let counts = |query: &str| api.read(&format!("/v1/jobs?prefix=j/&{query}")).unwrap().body["counts"].clone();
    assert_eq!(found("state=overdue&limit=1"), ["j/late/a", "j/late/b", "j/late/c"]);
    assert_eq!(found("state=overdue&contains=E/B"), ["j/late/b"]);
    assert_eq!(found("contains=ED&limit=2"), ["j/failed", "j/paused", "j/retried"]);
    for (state, name) in [("failed", "j/failed"), ("running", "j/retried"), ("paused", "j/paused")] {
        assert_eq!(found(&format!("state={state}")), [name]);
    }
    let all = json!({"paused": 1, "overdue": 3, "running": 1, "failed": 1, "ok": 40});
    assert_eq!((counts("state=ok&contains=7&after=k"), counts("limit=1")), (all, Value::Null));
    assert_eq!(counts("state=ok&overdue_after_ms=315360000000")["overdue"], 0);

    run(&api, "j/late/a", None, Some("done"));
    assert_eq!(found("state=overdue"), ["j/late/b", "j/late/c"]);
    api.read("/v1/jobs?state=late").unwrap().must_be(400, "invalid_field");
}

#[test]
fn stale_lists_need_no_quorum() {
    let mut cluster = Cluster::start(3);
    let (leader, followers) = cluster.leader_and_others::<2>();
    let api = cluster.api(leader);
    run(&api, "job", None, Some("done"));
    take(&api, "lock", secs(600));
    cluster.each(&followers, Node::kill);
    eventually("the node knows that it has no quorum", secs(30), || api.reason_not_ready());
    assert_eq!(pages(&api, "/v1/locks/list?consistency=stale", "locks"), [["lock"]]);
    assert_eq!(pages(&api, "/v1/jobs?consistency=stale&state=ok", "jobs"), [["job"]]);
    assert_eq!(pages(&api, "/v1/locks/history?consistency=stale&prefix=", "holds"), [["job"]]);
    api.read("/v1/jobs/get?consistency=stale&name=job").unwrap().must_be_ok();
    api.read("/v1/jobs?consistency=old").unwrap().must_be(400, "invalid_consistency");
    assert_eq!(api.list("").unwrap().status, 503);
}

#[test]
fn a_node_names_its_cluster_and_leads_only_browsers_to_the_page() {
    let cluster = Setup::of(1).with_args(&["--cluster-name", " prod München"]).start();
    let api = cluster.api(1);
    assert_eq!(api.read("/v1/whoami").unwrap().must_be_ok().body["cluster_name"], "prod München");
    api.read("/").unwrap().must_be(404, "not_found");
    let headers = "accept: text/html,*/*;q=0.8\r\nsec-fetch-site: cross-site\r\n";
    let led = Conn::open(api.address).unwrap().call(&request_with(headers, "GET", "/", None), secs(30)).unwrap();
    assert_eq!((led.status, led.header("location")), (307, Some("ui")));
}
