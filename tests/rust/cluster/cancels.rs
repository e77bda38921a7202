//! Cancels by request id, and waits in polls, over HTTP and through a follower.

use serde_json::{Value, json};

use crate::harness::api::fresh_request_id;
use crate::harness::clock::secs;
use crate::harness::cluster::{Cluster, Setup};

const CANCEL: &str = "/v1/locks/cancel";

fn with(body: &Value, field: &str, value: impl Into<Value>) -> Value {
    let mut body = body.clone();
    body[field] = value.into();
    body
}

#[test]
fn a_cancel_ends_a_hold_or_a_wait_and_refuses_the_late_copy() {
    let cluster = Setup::steady(3).start();
    let (_, [follower, other]) = cluster.leader_and_others();
    let (api, elsewhere) = (cluster.api(follower), cluster.api(other));
    for locks in [json!({"name": "a"}), json!({"names": ["b", "a"]}), json!({"any_of": ["a", "b"]})] {
        let [first, second] = [(); 2].map(|()| with(&locks, "request_id", fresh_request_id()));
        let fence = api.acquire(&first).unwrap().must_be_ok().number("fence");
        elsewhere.post(CANCEL, &with(&first, "except_fence", fence)).unwrap().must_be_ok();
        api.acquire(&first).unwrap().must_be(409, "cancelled");
        assert_eq!(api.check("a", fence).unwrap().body["current"], true);

        let waiter = json!({"name": "a", "request_id": second["request_id"], "wait_ms": 300_000});
        let mut waiting = api.start_acquire(&waiter).unwrap();
        cluster.wait_until_waiting(1);
        let batch = json!({"operations": [{"cancel": second}]});
        let answers = elsewhere.post("/v1/locks/batch", &batch).unwrap().must_be_ok().body["answers"].clone();
        assert_eq!(answers, json!([{"status": 200, "body": {}}]));
        waiting.answer(secs(30)).unwrap().must_be(409, "cancelled");

        assert_eq!(elsewhere.post(CANCEL, &first).unwrap().must_be_ok().body, json!({}));
        assert_eq!(api.list("").unwrap().must_be_ok().body["locks"], json!([]));
        let history = api.read("/v1/locks/history?name=a").unwrap().must_be_ok();
        assert!(history.text.contains("given_back"), "{}", history.text);
    }
}

#[test]
fn a_wrong_cancel_or_poll_is_refused_with_the_field() {
    let cluster = Cluster::start(1);
    let (api, right) = (cluster.api(1), json!({"name": "a", "request_id": fresh_request_id()}));
    for (body, field) in [
        (json!({"name": "a"}), "request_id"),
        (with(&right, "request_id", "short"), "request_id"),
        (with(&right, "name", Value::Null), "name"),
        (with(&right, "names", ["b", "c"]), "names"),
        (with(&right, "any_of", ["b"]), "any_of"),
        (with(&right, "except_fence", 0), "except_fence"),
        (with(&right, "except_fence", "1"), "except_fence"),
        (with(&right, "owner", "me"), "owner"),
    ] {
        let alone = api.post(CANCEL, &body).unwrap();
        assert_eq!((alone.status, &alone.body["error"]["field"]), (400, &json!(field)), "{body}");
        let batch = api.post("/v1/locks/batch", &json!({"operations": [{"cancel": body}]})).unwrap();
        assert_eq!(batch.body["answers"][0]["body"], alone.body);
    }
    for poll in [json!({"name": "a", "continued": true}), with(&right, "continued", 1)] {
        assert_eq!(api.acquire(&poll).unwrap().body["error"]["field"], "continued");
    }
    api.acquire(&right).unwrap().must_be_ok();
}

#[test]
fn the_end_of_a_poll_shows_one_holder_and_is_no_refusal_in_the_metrics() {
    let cluster = Setup::steady(3).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (api, metric) = (cluster.api(follower), |name| cluster.api(leader).metric(name).unwrap());
    for _ in 0..2 {
        api.acquire(&json!({"name": "a", "mode": "shared"})).unwrap().must_be_ok();
    }
    let last = json!({"name": "a", "request_id": fresh_request_id(), "wait_ms": 10});
    let refused = api.acquire(&with(&last, "continued", true)).unwrap();
    let error = &refused.body["error"];
    assert_eq!(
        (refused.code(), error["holders"].as_array().unwrap().len(), &error["holder_count"]),
        ("held", 1, &json!(2))
    );
    assert!(metric("refusals_total") < 1.0);
    assert_eq!(api.acquire(&last).unwrap().body["error"]["holders"].as_array().unwrap().len(), 2);
    assert!(metric("refusals_total") >= 1.0);

    api.acquire(&json!({"name": "c", "request_id": fresh_request_id(), "queued_ms": 3_600_000})).unwrap().must_be_ok();
    // The arrival is rounded up to the next millisecond.
    assert!(metric("lockstead_wait_seconds_sum") >= 3_599.99);
}
