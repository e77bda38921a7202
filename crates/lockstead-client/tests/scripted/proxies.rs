//! Nodes behind proxies and slow links.

use std::time::Duration;

use lockstead_client::{CallError, Client, Freshness, ReleaseOutcome, Wait};

use crate::fake::{FakeNode, Step, error, say, until};
use crate::{GRANT, HELD, PLAIN, acquire, client, client_with};

const SLOW: Duration = Duration::from_millis(1_300);

fn stranger(status: u16, body: &str) -> Step {
    Step::Stranger(status, body.to_owned())
}

/// Responses that decide nothing, for a client that has heard a node before.
fn no_answers() -> Vec<Step> {
    let cut = format!("HTTP/1.1 200 OK\r\nlockstead-cluster: one\r\ncontent-length: 999\r\n\r\n{GRANT}");
    vec![
        stranger(403, r#"{"error":{"code":"forbidden","message":"by the gateway"}}"#),
        stranger(429, r#"{"error":{"code":"limit_exceeded","message":"slow down"}}"#),
        stranger(503, r#"{"error":{"code":"overloaded","message":"no upstream"}}"#),
        stranger(302, ""),
        stranger(200, GRANT),
        say(200, r#"["l"]"#),
        Step::Raw(cut),
        Step::Raw("garbage\r\n\r\n".to_owned()),
    ]
}

#[tokio::test]
async fn what_is_not_a_whole_answer_of_a_node_is_retried_and_may_have_taken_effect() {
    for (at, (first, second)) in no_answers().into_iter().zip(no_answers()).enumerate() {
        let node =
            FakeNode::start(vec![say(409, HELD), first, say(200, GRANT), second, error(409, "not_holder")]).await;
        let client = client(&[&node.endpoint]);
        client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
        client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
        assert_eq!(node.asked()[1].body["request_id"], node.asked()[2].body["request_id"], "{at}");
        assert_eq!(client.release("l", "t").await.unwrap().outcome, ReleaseOutcome::Released, "{at}");
    }
}

#[tokio::test]
async fn strangers_end_a_long_wait_only_if_no_node_has_ever_answered() {
    let timeout = Duration::from_millis(100);
    let web = FakeNode::start_stranger(404, "<html>\x1b").await;
    let error = client_with(&[&web.endpoint], timeout).acquire_with(&acquire(Wait::Forever), &PLAIN).await.unwrap_err();
    assert!(matches!(&error, CallError::NotUnderstood { why, .. } if why.ends_with("<html>")), "{error}");

    let steps = (0..6).map(|_| stranger(404, "<html>")).chain([say(200, GRANT)]);
    let node = FakeNode::start(steps.collect()).await;
    client_with(&[&node.endpoint], timeout).acquire_with(&acquire(Wait::Forever), &PLAIN).await.unwrap();
}

#[tokio::test]
async fn a_silent_request_is_repeated_at_the_only_endpoint() {
    let node = FakeNode::start(vec![Step::Hang, say(200, GRANT)]).await;
    // The first try alone would use up this time.
    client_with(&[&node.endpoint], Duration::from_secs(5)).acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    node.until_given_up(1).await;
}

#[tokio::test]
async fn a_slow_link_is_no_dead_node() {
    let check = async |wait, status, body| {
        let node = FakeNode::start((0..20).map(|_| say(status, body)).collect()).await;
        node.slow_down(SLOW);
        let reply =
            client_with(&[&node.endpoint], Duration::from_mins(1)).acquire_with(&acquire(wait), &PLAIN).await.unwrap();
        assert!(node.asked().len() <= 9, "{}", node.asked().len());
        reply.outcome.is_ok()
    };
    let wait = Wait::UpTo(Duration::from_secs(5));
    let granted = tokio::join!(check(Wait::No, 200, GRANT), check(wait, 200, GRANT), check(Wait::No, 409, HELD));
    assert_eq!(granted, (true, true, false));
}

#[tokio::test]
async fn a_guard_renews_over_a_link_that_is_slower_than_its_repeats() {
    let renewal = r#"{"name":"l","fence":7,"ttl_ms":8000,"expires_in_ms":8000}"#;
    let steps = [say(200, &GRANT.replace("30000", "8000"))].into_iter().chain((0..20).map(|_| say(200, renewal)));
    let node = FakeNode::start(steps.collect()).await;
    let guard = client(&[&node.endpoint]).lock("l").acquire().await.unwrap();
    node.slow_down(Duration::from_millis(3_200));
    let granted = guard.lease();
    until(|| guard.lease() != granted || !guard.is_held()).await;
    assert!(guard.is_held());
}

/// A node that names `leader` in each answer.
async fn naming(leader: &FakeNode) -> (FakeNode, Client) {
    let step = |_| Step::Say(409, HELD.to_owned(), Some(leader.endpoint.to_string()));
    let node = FakeNode::start((0..10_000).map(step).collect()).await;
    let client = client(&[&node.endpoint]);
    (node, client)
}

#[tokio::test]
async fn a_leader_that_was_not_given_is_asked_once_it_has_shown_its_cluster() {
    let leader = FakeNode::start(vec![say(200, GRANT)]).await;
    let (_node, client) = naming(&leader).await;
    while leader.asked().is_empty() {
        client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    }
    assert!(leader.asked_who() >= 1);
}

#[tokio::test]
async fn no_request_goes_to_a_leaders_address_that_leads_to_something_else() {
    let web = FakeNode::start_stranger(200, "{}").await;
    for leader in [web, FakeNode::start_in("two", Vec::new()).await, FakeNode::start_hanging().await] {
        let (_node, client) = naming(&leader).await;
        let mut calls_after_check = 0;
        while calls_after_check < 5 {
            client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
            calls_after_check += leader.asked_who() + leader.asked().len();
        }
        assert!(leader.asked().is_empty());
    }
}

#[tokio::test]
async fn a_path_prefix_goes_before_every_path() {
    if crate::rerun::has_rerun_alone("proxies::a_path_prefix_goes_before_every_path") {
        return;
    }
    let node = FakeNode::start(vec![error(404, "not_held")]).await;
    let client = Client::connect(&format!(" HTTP://{}/locks/ ,", node.endpoint.authority())).unwrap();
    client.lock_state("l", Freshness::Stale).await.unwrap();
    assert_eq!(node.asked()[0].target, "/locks/v1/locks/get?name=l&consistency=stale");
}
