//! Any one lock of a pool, through all nodes.

use serde_json::json;

use crate::harness::api::fresh_request_id;
use crate::harness::clock::secs;
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::{insist, take};

#[test]
fn a_retry_at_a_new_leader_gets_the_same_lock_although_a_preferred_one_is_free() {
    let mut cluster = Cluster::start(3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    let api = cluster.api(follower);
    let repair = take(&api, "gpu/0", secs(600));
    let body = json!({"any_of": ["gpu/0", "gpu/2", "gpu/1"], "ttl_ms": 600_000, "request_id": fresh_request_id()});
    let grant = api.acquire(&body).unwrap().must_be_ok();
    assert_eq!((grant.string("name"), grant.body.get("names")), ("gpu/2", None));
    api.release("gpu/0", &repair.token).unwrap().must_be_ok();
    cluster.node(leader).kill();
    let again = insist(&[api], secs(30), |api| api.acquire(&body)).must_be_ok();
    assert_eq!((again.string("name"), again.string("token")), ("gpu/2", grant.string("token")));
    api.get("gpu/0").unwrap().must_be(404, "not_held");
    api.renew("gpu/2", grant.string("token"), 600_000).unwrap().must_be_ok();
    api.release("gpu/2", grant.string("token")).unwrap().must_be_ok();
}

#[test]
fn a_waiter_is_shown_with_its_pool_and_gets_an_ordinary_hold() {
    let cluster = Setup::steady(3).start();
    let (_, [follower, _]) = cluster.leader_and_others();
    let api = cluster.api(follower);
    let [_, second] = ["b", "a"].map(|name| take(&api, name, secs(600)));
    let body = json!({"any_of": ["b", "a"], "limit": 2, "wait_ms": 300_000, "metadata": {"host": "web-3"}});
    let mut waiting = api.start_acquire(&body).unwrap();
    cluster.wait_until_waiting(1);
    let waiters = api.get("a").unwrap().must_be_ok().body["waiters"].clone();
    assert_eq!(waiters.as_array().unwrap().len(), 1);
    assert_eq!((&waiters[0]["any_of"], &waiters[0]["names"]), (&json!(["b", "a"]), &json!(["a"])));
    let summary = api.read("/v1/locks/waiting").unwrap().must_be_ok();
    assert_eq!((summary.number("waiting"), summary.number("locks_waited_for")), (1, 1));
    api.release("a", &second.token).unwrap().must_be_ok();
    assert_eq!(waiting.answer(secs(30)).unwrap().must_be_ok().string("name"), "a");
    let holder = api.get("a").unwrap().must_be_ok().body["holders"][0].clone();
    assert_eq!(
        (&holder["names"], &holder["limit"], &holder["metadata"]),
        (&json!(["a"]), &json!(2), &body["metadata"])
    );
    assert_eq!(api.get("b").unwrap().must_be_ok().body["waiters"], json!([]));

    let batch = json!({"operations": [{"acquire": {"any_of": ["b", "c"]}}]});
    assert_eq!(api.post("/v1/locks/batch", &batch).unwrap().must_be_ok().body["answers"][0]["body"]["name"], "c");
}

#[test]
fn a_wrong_pool_is_refused_with_the_field() {
    let cluster = Cluster::start(1);
    let too_many: Vec<_> = (0..65).map(|number| number.to_string()).collect();
    let too_long: Vec<_> = (0..21).map(|number| format!("{number:01000}")).collect();
    for (body, status, code, expected) in [
        (json!({"any_of": []}), 400, "invalid_name", "1 to 64 different names"),
        (json!({"any_of": "a"}), 400, "invalid_name", "1 to 64 different names"),
        (json!({"any_of": ["a", ""]}), 400, "invalid_name", "1 to 64 different names"),
        (json!({"any_of": ["a", "b", "a"]}), 400, "invalid_name", "1 to 64 different names"),
        (json!({"any_of": too_many}), 400, "invalid_name", "1 to 64 different names"),
        (json!({"any_of": too_long}), 413, "too_large", "20480 bytes"),
        (json!({"any_of": ["a"], "name": "b"}), 400, "invalid_field", "without name"),
        (json!({"any_of": ["a"], "names": ["b", "c"]}), 400, "invalid_field", "without names"),
        (json!({"any_of": ["a"], "owner": "me"}), 400, "invalid_field", "without owner"),
        (json!({"any_of": ["a"], "schedule": "@daily"}), 400, "invalid_field", "without schedule"),
        (json!({"any_of": ["a"], "unless_done": true}), 400, "invalid_field", "without unless_done"),
    ] {
        let error = cluster.api(1).acquire(&body).unwrap().must_be(status, code).body["error"].clone();
        assert!(error["field"] == "any_of" && error["message"].as_str().unwrap().contains(expected), "{body}: {error}");
    }
    cluster.api(1).acquire(&json!({"any_of": too_many[..64]})).unwrap().must_be_ok();
}
