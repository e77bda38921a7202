//! Calls that are made at the same time.

use futures::future::join_all;
use futures::poll;
use lockstead_client::{Acquire, AcquireError, Claim, Client, ReleaseOutcome, Renew, Wait};
use serde_json::{Value, json};

use crate::fake::{Asked, FakeNode, Step, error, say, until};
use crate::{GRANT, HELD, PLAIN, acquire, client};

pub(crate) const BATCH: &str = "/v1/locks/batch";
pub(crate) const RELEASED: &str = r#"{"name":"l"}"#;

pub(crate) fn answers(each: &[(u16, &str)]) -> String {
    let answer = |(status, body): &(u16, &str)| format!(r#"{{"status":{status},"body":{body}}}"#);
    format!(r#"{{"answers":[{}]}}"#, each.iter().map(answer).collect::<Vec<_>>().join(","))
}

fn targets(node: &FakeNode) -> Vec<String> {
    node.asked().iter().map(|asked| asked.target.replace("/v1/locks/", "")).collect()
}

pub(crate) fn operations(asked: &Asked) -> &[Value] {
    asked.body["operations"].as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn renewal(name: &str) -> Renew {
    Renew { name: name.into(), claim: Claim::Token("0".into()), ttl: None, done: false }
}

/// Runs `work` while a release is under way that the node does not answer. So its calls are not alone.
async fn in_company<T>(client: &Client, node: &FakeNode, work: impl Future<Output = T>) -> T {
    node.hang_at("/v1/locks/release");
    let mut company = Box::pin(client.release("company", "0"));
    tokio::select! {
        _ = &mut company => panic!("it was answered"),
        () = until(|| node.hanging() == 1) => node.hang_at(""),
    }
    // Not polled any more, so it is not repeated.
    work.await
}

#[tokio::test]
async fn calls_at_the_same_time_share_a_request_and_each_gets_its_own_answer() {
    let node = FakeNode::start(vec![say(200, &answers(&[(409, HELD), (200, GRANT), (200, RELEASED)]))]).await;
    let (client, request) = (client(&[&node.endpoint]), acquire(Wait::No));
    let calls = async {
        tokio::join!(biased; client.acquire_with(&request, &PLAIN), client.acquire_with(&request, &PLAIN), client.release("l", "0"))
    };
    let (held, granted, released) = in_company(&client, &node, calls).await;
    assert!(matches!(held.unwrap().outcome, Err(AcquireError::Held(_))));
    assert_eq!(granted.unwrap().body, GRANT);
    assert_eq!(released.unwrap().outcome, ReleaseOutcome::Released);
    assert_eq!(targets(&node), ["release", "batch"]);
    assert_eq!(operations(&node.asked()[1])[2], json!({"release": {"name": "l", "token": "0"}}));
}

#[tokio::test]
async fn batches_keep_their_limits_and_their_kinds_apart() {
    let node = FakeNode::start_hanging().await;
    let client = client(&[&node.endpoint]);
    let renewals = (0..40).map(|_| renewal(&"\0".repeat(1_024))).collect::<Vec<_>>();
    let (owner, request_id) = (Some("ann".to_owned()), Some("0123456789abcdef".to_owned()));
    let alone = [Acquire { owner, ..acquire(Wait::No) }, Acquire { request_id, ..acquire(Wait::No) }];
    let calls = async {
        tokio::join!(
            join_all((0..600).map(|_| client.release("l", "0"))),
            join_all(renewals.iter().map(|renewal| client.renew(renewal))),
            join_all(alone.iter().map(|request| client.acquire_with(request, &PLAIN))),
        )
    };
    let sent = || node.asked().iter().map(|asked| operations(asked).len().max(1)).sum::<usize>();
    tokio::select! {
        _ = calls => panic!("they were answered"),
        () = until(|| sent() >= 642) => {}
    }
    let batches = node.asked().into_iter().filter(|asked| asked.target == BATCH).collect::<Vec<_>>();
    assert!((8..=20).contains(&batches.len()), "{}", batches.len());
    for batch in &batches {
        assert!(operations(batch).len() <= 256 && batch.body.to_string().len() <= 65_536);
        let are_all = |call| operations(batch).iter().all(|operation| operation.get(call).is_some());
        assert!(are_all("renew") || are_all("release"));
    }
}

#[tokio::test]
async fn after_a_batch_that_fails_as_a_whole_the_calls_go_alone() {
    let failures = [
        error(404, "not_found"),
        Step::Stranger(413, "too large".to_owned()),
        Step::Stranger(502, "bad gateway".to_owned()),
        say(200, &answers(&[(200, RELEASED)])),
        Step::HangUp,
    ];
    for failure in failures {
        let node = FakeNode::start([failure].into_iter().chain((0..4).map(|_| say(200, RELEASED))).collect()).await;
        let client = client(&[&node.endpoint]);
        let twice_two = async {
            for _ in 0..2 {
                for released in join_all((0..2).map(|_| client.release("l", "0"))).await {
                    assert_eq!(released.unwrap().outcome, ReleaseOutcome::Released);
                }
                until(|| node.hanging() == 1).await;
            }
        };
        in_company(&client, &node, twice_two).await;
        assert_eq!(targets(&node), ["release", "batch", "release", "release", "release", "release"]);
    }
}

#[tokio::test]
async fn an_operation_goes_alone_if_its_answer_has_no_room_or_its_key_is_refused() {
    for (status, code) in [(413, "too_large"), (401, "unauthenticated")] {
        let refusal = json!({"error": {"code": code, "message": "m"}}).to_string();
        let node = FakeNode::start(vec![say(200, &answers(&[(409, HELD), (status, &refusal)])), say(409, HELD)]).await;
        let (client, request) = (client(&[&node.endpoint]), acquire(Wait::No));
        for reply in in_company(&client, &node, join_all((0..2).map(|_| client.acquire_with(&request, &PLAIN)))).await {
            assert!(matches!(reply.unwrap().outcome, Err(AcquireError::Held(_))));
        }
        assert_eq!(targets(&node), ["release", "batch", "acquire"]);
    }
}

#[tokio::test]
async fn after_a_silent_batch_of_renewals_the_next_node_gets_single_calls() {
    let (silent, next) =
        (FakeNode::start_hanging().await, FakeNode::start((0..4).map(|_| error(409, "not_holder")).collect()).await);
    let (client, renewal) = (client(&[&silent.endpoint, &next.endpoint]), renewal("l"));
    assert!(join_all((0..4).map(|_| client.renew(&renewal))).await.iter().all(Result::is_ok));
    assert!(targets(&silent).contains(&"batch".to_owned()));
    assert_eq!(targets(&next), ["renew"; 4]);
}

#[tokio::test]
async fn a_batch_is_closed_when_its_last_caller_leaves() {
    let node = FakeNode::start(vec![Step::Hang]).await;
    let client = client(&[&node.endpoint]);
    let leaving = async {
        tokio::select! {
            _ = join_all((0..2).map(|_| client.release("l", "0"))) => panic!("they were answered"),
            () = until(|| targets(&node).len() == 2) => {}
        }
        node.until_given_up(1).await;
    };
    in_company(&client, &node, leaving).await;
}

#[tokio::test]
async fn the_acquire_of_a_caller_that_has_left_its_batch_is_cancelled() {
    let node = FakeNode::start(vec![Step::Hang]).await;
    let (client, request) = (client(&[&node.endpoint]), acquire(Wait::No));
    let calls = async {
        let (mut leaving, mut staying) =
            (Box::pin(client.acquire_with(&request, &PLAIN)), Box::pin(client.acquire_with(&request, &PLAIN)));
        assert!(poll!(&mut leaving).is_pending() && poll!(&mut staying).is_pending());
        until(|| targets(&node).len() == 2).await;
        drop(leaving);
        until(|| !node.cancels().is_empty()).await;
    };
    in_company(&client, &node, calls).await;
    assert_eq!(node.cancels()[0]["request_id"], operations(&node.asked()[1])[0]["acquire"]["request_id"]);
}
