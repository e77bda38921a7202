//! Several operations in one request.

use std::time::Duration;

use lockstead_core::{HeldBy, HolderView, Metadata, Outcome};
use lockstead_raft::SubmitError;
use serde_json::{Value, json};

use crate::fake_node::{Event, Script, answer, grant, holder};
use crate::wire::{Server, post};

const PATH: &str = "/v1/locks/batch";

fn batch(operations: impl IntoIterator<Item = Value>) -> String {
    json!({"operations": Vec::from_iter(operations)}).to_string()
}

fn acquires(count: usize) -> String {
    batch((0..count).map(|number| json!({"acquire": {"name": number.to_string()}})))
}

async fn answers(server: &Server, body: &str) -> Vec<Value> {
    let response = server.post(PATH, body).await;
    assert_eq!(response.status, 200, "{response:?}");
    serde_json::from_value(serde_json::from_str::<Value>(&response.body).unwrap()["answers"].take()).unwrap()
}

#[tokio::test]
async fn a_bad_operation_fails_alone_and_as_it_would_alone() {
    let bad = [
        ("acquire", json!({"name": ""})),
        ("acquire", json!({"name": "a", "ttl_ms": "long"})),
        ("acquire", json!({"name": "a", "colour": 1})),
        ("acquire", json!({"name": "a", "schedule": "daily"})),
        ("renew", json!({"name": "a"})),
        ("release", json!({"token": "a"})),
    ];
    let server = Server::start(vec![answer(Outcome::Released), Script::Answer(Err(SubmitError::NoLeader))]).await;
    let good = json!({"release": {"name": "ä\n", "token": "0"}});
    let operations = bad.iter().map(|(call, body)| json!({*call: body})).chain([good.clone(), good]);
    let answers = answers(&server, &batch(operations)).await;
    for ((call, body), answer) in bad.iter().zip(&answers) {
        let alone = server.post(&format!("/v1/locks/{call}"), &body.to_string()).await;
        assert_eq!(*answer, json!({"status": 400, "body": serde_json::from_str::<Value>(&alone.body).unwrap()}));
    }
    assert_eq!(answers[bad.len()], json!({"status": 200, "body": {"name": "ä\n"}}));
    assert_eq!(answers[bad.len() + 1]["body"]["error"]["code"], "no_leader");
    let counted = r#"lockstead_http_requests_total{route="/v1/locks/release",code="503"} 1"#;
    assert!(server.get("/metrics").await.body.contains(counted));
}

#[tokio::test]
async fn what_is_no_operation_or_would_wait_fails_alone() {
    let mut server = Server::start(Vec::new()).await;
    let body = json!({"name": "a", "token": "0"});
    let operations = [
        json!(7),
        json!({"acquire": ["a"]}),
        json!("renew"),
        json!({}),
        json!({"get": body}),
        json!({"renew": body, "release": body}),
    ];
    for answer in answers(&server, &batch(operations)).await {
        assert_eq!((&answer["status"], &answer["body"]["error"]["field"]), (&json!(400), &json!("operations")));
    }
    let waiting = answers(&server, &batch([json!({"acquire": {"name": "a", "wait_ms": 999_999_999}})])).await;
    assert_eq!(waiting[0]["body"]["error"]["message"], "wait_ms must be 0 in a batch");
    assert!(answers(&server, &batch([])).await.is_empty());
    assert!(server.events.try_recv().is_err());
}

#[tokio::test]
async fn a_batch_that_is_wrong_as_a_whole_changes_nothing() {
    let mut server = Server::start(Vec::new()).await;
    for (body, code) in [
        (acquires(257).as_str(), "too_large"),
        ("{}", "invalid_field"),
        (r#"{"operations":{}}"#, "invalid_field"),
        (r#"{"operations":[],"atomic":true}"#, "invalid_field"),
        (r#"{"operations":[{"acquire":{"name":"a"}},"#, "invalid_json"),
    ] {
        assert_eq!(server.post(PATH, body).await.code(), code, "{body}");
    }
    assert!(server.events.try_recv().is_err());
}

#[tokio::test]
async fn the_time_that_a_grant_waits_for_the_others_is_taken_off_it() {
    let slow = Script::After(Duration::from_millis(200), grant(30_000));
    let server = Server::start(vec![answer(grant(30_000)), answer(grant(100)), slow]).await;
    let answers = answers(&server, &acquires(3)).await;
    assert!(answers[0]["body"]["expires_in_ms"].as_u64().unwrap() <= 29_800, "{answers:?}");
    assert_eq!(answers[1]["body"]["error"]["code"], "outcome_unknown");
    assert_eq!((&answers[2]["body"]["name"], &answers[2]["body"]["waited_ms"]), (&json!("2"), &json!(200)));
}

#[tokio::test]
async fn a_client_that_leaves_withdraws_all_its_operations() {
    let mut server = Server::start(Vec::new()).await;
    let mut client = server.connect().await;
    client.send(&post(PATH, &acquires(256))).await;
    for _ in 0..256 {
        server.submitted().await;
    }
    drop(client);
    for _ in 0..256 {
        assert!(matches!(server.events.recv().await, Some(Event::Withdrawn)));
    }
}

#[tokio::test]
async fn long_lists_of_holders_do_not_make_a_response_grow_without_bounds() {
    let metadata = Metadata::parse(vec![("note".to_owned(), "x".repeat(4_000))]).unwrap();
    let held = HeldBy { holders: vec![HolderView { metadata, ..holder() }; 16], ..HeldBy::default() };
    let refusals = (0..255).map(|_| answer(Outcome::Held(held.clone())));
    let server = Server::start(refusals.chain([answer(grant(30_000))]).collect()).await;
    let answers = answers(&server, &acquires(256)).await;
    assert!(json!(answers).to_string().len() < 400_000);
    assert_eq!([0, 254, 255].map(|at| &answers[at]["status"]), [409, 413, 200]);
}

#[tokio::test]
async fn batches_beyond_the_room_of_a_node_wait_and_are_refused_in_the_end_but_renewals_pass() {
    let mut server = Server::start(Vec::new()).await;
    let mut clients = Vec::new();
    for _ in 0..16 {
        let mut client = server.connect().await;
        client.send(&post(PATH, &acquires(256))).await;
        clients.push(client);
    }
    for _ in 0..16 * 256 {
        server.submitted().await;
    }
    assert_eq!(server.post(PATH, &acquires(1)).await.code(), "overloaded");
    assert!(server.events.try_recv().is_err());
    let (mut holder, held) = (server.connect().await, json!({"name": "a", "token": "ab".repeat(16)}));
    holder.send(&post(PATH, &batch([json!({"renew": held}), json!({"release": held})]))).await;
    tokio::select! {
        _ = server.submitted() => {}
        answer = holder.answer() => panic!("{answer:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_between_the_searches_of_a_batch_of_schedules() {
    let mut server = Server::start(vec![]).await;
    let runs = (0..256).map(|number| json!({"acquire": {"name": number.to_string(), "schedule": "@daily"}}));
    let mut client = server.connect().await;
    client.send(&post(PATH, &batch(runs))).await;
    server.submitted().await;
    assert!(server.events.len() < 128, "{} searches without a pause", server.events.len());
    for _ in 1..256 {
        server.submitted().await;
    }
}
