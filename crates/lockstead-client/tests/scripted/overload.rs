//! Many callers on one client, and nodes that can't keep up.
#![expect(clippy::unwrap_used, reason = "a helper that fails ends its test")]

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use futures::poll;
use lockstead_client::{Acquire, CallError, Client, Wait};
use serde_json::{Value, json};
use tokio::task::{JoinSet, spawn_blocking};

use crate::batches::{BATCH, RELEASED, answers, operations, renewal};
use crate::fake::{Asked, FakeNode, Step, error, error_after, say, until};
use crate::{GRANT, HELD, PLAIN, acquire, client_with};

const FIRST_LIMIT: usize = 64;
/// Eight, and the probe.
const REQUESTS_MAX: usize = 9;
const LONG: Duration = Duration::from_mins(1);

/// The calls in a request, each with its name.
fn calls(asked: &Asked) -> Vec<(String, Value)> {
    if asked.target != BATCH {
        return vec![(asked.target.replace("/v1/locks/", ""), asked.body.clone())];
    }
    operations(asked).iter().flat_map(|operation| operation.as_object().unwrap().clone()).collect()
}

/// The bodies of all calls of this kind that a node has got.
fn bodies(node: &FakeNode, kind: &str) -> Vec<Value> {
    node.asked().iter().flat_map(calls).filter(|(name, _)| name == kind).map(|(_, body)| body).collect()
}

fn names_asked_for(node: &FakeNode) -> HashSet<String> {
    bodies(node, "acquire").iter().map(|body| body["name"].to_string()).collect()
}

/// The response of a node that releases anything, and grants every lock but "held".
fn response(asked: &Asked) -> (u16, String) {
    let answer = |(name, body): &(String, Value)| match name.as_str() {
        "acquire" if body["name"] == "held" => (409, HELD),
        "acquire" => (200, GRANT),
        _ => (200, RELEASED),
    };
    let each: Vec<_> = calls(asked).iter().map(answer).collect();
    if asked.target == BATCH { (200, answers(&each)) } else { (each[0].0, each[0].1.to_owned()) }
}

fn serve(asked: &Asked) -> Step {
    let (status, body) = response(asked);
    say(status, &body)
}

fn serve_once_resumed(asked: &Asked) -> Step {
    let (status, body) = response(asked);
    Step::SayOnceResumed(status, body)
}

fn numbered(number: usize) -> Acquire {
    Acquire { name: number.to_string(), ..acquire(Wait::No) }
}

/// Starts a task for each request, which returns whether it got its lock.
fn burst(client: &Client, requests: impl Iterator<Item = Acquire>) -> JoinSet<Result<bool, CallError>> {
    let call = |request| {
        let client = client.clone();
        async move { Ok(client.acquire_with(&request, &PLAIN).await?.outcome.is_ok()) }
    };
    requests.map(call).collect()
}

async fn all_are_granted(callers: JoinSet<Result<bool, CallError>>) {
    for result in callers.join_all().await {
        assert_eq!(result, Ok(true));
    }
}

#[tokio::test]
async fn a_paused_node_gets_few_callers_and_their_copies_in_batches() {
    let node = FakeNode::start_with_rule(serve_once_resumed).await;
    let callers = burst(&client_with(&[&node.endpoint], LONG), (0..500).map(numbered));
    until(|| bodies(&node, "acquire").len() >= 2 * FIRST_LIMIT).await;
    assert_eq!(names_asked_for(&node).len(), FIRST_LIMIT);
    assert!(node.hanging() <= REQUESTS_MAX, "{}", node.hanging());
    node.resume();
    all_are_granted(callers).await;
}

#[tokio::test]
async fn a_caller_that_is_turned_away_learns_that_nothing_was_sent_and_why() {
    let node = FakeNode::start_with_rule(|_| error(503, "no_leader")).await;
    let client = client_with(&[&node.endpoint], Duration::from_secs(1));
    let _endless =
        burst(&client, (0..2 * FIRST_LIMIT).map(|number| Acquire { wait: Wait::Forever, ..numbered(number) }));
    until(|| bodies(&node, "acquire").len() > 2 * FIRST_LIMIT && names_asked_for(&node).len() >= FIRST_LIMIT).await;
    let Err(CallError::NoQuorum { last }) = client.acquire_with(&acquire(Wait::No), &PLAIN).await else {
        panic!("another result")
    };
    assert!(last.contains("nothing was sent") && last.contains("no_leader"), "{last}");
    assert!(!names_asked_for(&node).contains(r#""l""#));
}

#[tokio::test]
async fn a_busy_client_tries_without_a_wait_first_and_its_waiters_need_no_place() {
    let waits = |asked: &Asked| asked.body["wait_ms"].as_u64() > Some(0);
    let node = FakeNode::start_with_rule(move |asked| if waits(asked) { Step::Hang } else { serve(asked) }).await;
    let (client, waiter) =
        (client_with(&[&node.endpoint], LONG), Acquire { name: "held".into(), ..acquire(Wait::Forever) });
    let _waiters = burst(&client, std::iter::repeat_n(waiter, 100));
    until(|| node.hanging() == 100).await;
    let ids = |wait_ms: u64| -> HashSet<_> {
        let with_this_wait = bodies(&node, "acquire").into_iter().filter(|body| body["wait_ms"] == wait_ms);
        with_this_wait.map(|body| body["request_id"].to_string()).collect()
    };
    assert_eq!((ids(0).len(), ids(5_000).len()), (92, 100));
    assert!(ids(0).is_subset(&ids(5_000)));
    all_are_granted(burst(&client, [acquire(Wait::Forever)].into_iter())).await;
}

#[tokio::test]
async fn callers_that_give_up_send_only_the_cancels_of_those_with_a_place() {
    let node = FakeNode::start_with_rule(serve_once_resumed).await;
    node.hang_at("/v1/locks/cancel");
    let client = client_with(&[&node.endpoint], LONG);
    let mut callers = burst(&client, (0..500).map(numbered));
    until(|| names_asked_for(&node).len() == FIRST_LIMIT).await;
    callers.shutdown().await;
    let later = burst(&client, (500..600).map(numbered));
    let cancels = || bodies(&node, "cancel").len();
    until(|| cancels() >= 2 * (FIRST_LIMIT - 1)).await;
    assert_eq!(names_asked_for(&node).len(), FIRST_LIMIT);
    assert!(node.hanging() <= REQUESTS_MAX, "{}", node.hanging());
    node.hang_at("");
    node.resume();
    all_are_granted(later).await;
}

#[tokio::test]
async fn a_full_lane_holds_up_no_renewal_drops_unneeded_tries_and_closes_silent_requests() {
    let rule = |asked: &Asked| match calls(asked).first() {
        Some((kind, _)) if kind == "renew" => error(409, "not_holder"),
        Some((_, body)) if body["name"] == "lost" => Step::Hang,
        _ => serve(asked),
    };
    let node = FakeNode::start_with_rule(rule).await;
    let client = client_with(&[&node.endpoint], LONG);
    // These are polled only once, so they are not repeated. They fill 7 batches, and one goes alone.
    let mut lost: Vec<_> = (0..=7 * 256).map(|_| Box::pin(client.release("lost", "0"))).collect();
    for (number, release) in lost.iter_mut().enumerate() {
        assert!(poll!(release).is_pending());
        if number == 10 {
            assert!(poll!(Box::pin(client.release("dropped", "0"))).is_pending());
        }
    }
    until(|| node.hanging() >= 7).await;
    client.renew(&renewal("l")).await.unwrap();
    until(|| node.hanging() <= 1).await;
    client.release("l", "0").await.unwrap();
    assert!(bodies(&node, "release").iter().all(|body| body["name"] != "dropped"));
}

#[tokio::test]
async fn no_more_than_eight_requests_are_open_at_a_node() {
    let node = FakeNode::start_hanging().await;
    let client = client_with(&[&node.endpoint], LONG);
    tokio::select! {
        _ = join_all((0..20 * 256).map(|_| client.release("l", "0"))) => panic!("they were answered"),
        () = until(|| node.hanging() >= REQUESTS_MAX) => assert_eq!(node.hanging(), REQUESTS_MAX),
    }
    assert_eq!(node.asked().iter().filter(|asked| asked.target != BATCH).count(), 2, "the first try, and the probe");
}

#[tokio::test]
async fn tries_that_have_queued_in_a_lane_are_heard_out_at_a_node_without_a_leader() {
    let node = FakeNode::start_with_rule(|_| error_after(Duration::from_secs(3), 503, "no_leader")).await;
    let client = client_with(&[&node.endpoint], Duration::from_secs(5));
    // 7 batches are sent at once, 7 after their answers, and the last one never.
    for released in join_all((0..15 * 256).map(|_| client.release("l", "0"))).await {
        assert!(matches!(released, Err(CallError::NoQuorum { .. })), "{released:?}");
    }
}

#[tokio::test]
async fn calls_survive_a_link_that_swallows_only_batches() {
    let node = FakeNode::start_with_rule(|asked| if asked.target == BATCH { Step::Hang } else { serve(asked) }).await;
    all_are_granted(burst(&client_with(&[&node.endpoint], Duration::from_secs(20)), (0..100).map(numbered))).await;
    assert!(node.asked().iter().any(|asked| asked.target == BATCH));
}

#[tokio::test]
async fn a_runtime_that_is_blocked_or_gone_holds_up_no_other() {
    let node = FakeNode::start_with_rule(|asked| match calls(asked).first() {
        Some((_, body)) if body["name"] == "l" => serve(asked),
        _ => Step::Hang,
    })
    .await;
    let client = client_with(&[&node.endpoint], Duration::from_secs(20));
    let its_client = client.clone();
    let blocked = spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            burst(&its_client, (0..500).map(numbered)).detach_all();
            for _ in 0..500 {
                tokio::task::yield_now().await;
            }
        });
        runtime
    });
    let blocked = blocked.await.unwrap();
    let while_blocked = client.acquire_with(&acquire(Wait::No), &PLAIN).await;
    spawn_blocking(move || drop(blocked)).await.unwrap();
    assert_eq!(while_blocked.unwrap().body, GRANT);
    all_are_granted(burst(&client, (0..100).map(|_| acquire(Wait::No)))).await;
}

#[tokio::test]
async fn only_acquires_leave_an_overloaded_node_alone_and_go_on_at_the_next() {
    let refusal = json!({"error": {"code": "overloaded", "message": "m", "retry_after_ms": 6_000}}).to_string();
    let overloaded = FakeNode::start(vec![say(503, &refusal), say(503, &refusal), say(200, RELEASED)]).await;
    let client = client_with(&[&overloaded.endpoint], Duration::from_secs(5));
    assert!(matches!(client.acquire_with(&acquire(Wait::No), &PLAIN).await, Err(CallError::NoQuorum { .. })));
    assert_eq!(overloaded.asked().len(), 1);
    client.release("l", "0").await.unwrap();

    let overloaded = FakeNode::start(vec![say(503, &refusal)]).await;
    let next = FakeNode::start(vec![error(503, "no_leader"), error(503, "no_leader"), say(200, GRANT)]).await;
    let client = client_with(&[&overloaded.endpoint, &next.endpoint], Duration::from_secs(5));
    assert_eq!(client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap().body, GRANT);
    assert_eq!(overloaded.asked().len(), 1);
}
