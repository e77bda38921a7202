//! Grants that cross a release of their token. Each test has a token of its own, because the check covers the process.

use std::time::Duration;

use lockstead_client::{AcquireError, CallError};

use crate::fake::{FakeNode, Step, say, until};
use crate::{GRANT, client, client_with};

const REQUEST_ID: &str = "0123456789abcdef";

/// A node that grants this token, and answers no release.
async fn granting(token: &str) -> FakeNode {
    let grant = GRANT.replace("000102030405060708090a0b0c0d0e0f", token);
    FakeNode::start_with_rule(
        move |asked| if asked.target.ends_with("release") { Step::Hang } else { say(200, &grant) },
    )
    .await
}

#[tokio::test]
async fn a_guard_asks_again_once_an_unanswered_release_is_over_and_then_holds_the_same_token() {
    let token = "c1".repeat(16);
    let node = granting(&token).await;
    let releasing = client(&[&node.endpoint]);
    let release = tokio::spawn(async move { releasing.release("l", token).await });
    until(|| node.hanging() > 0).await;

    let lock = client(&[&node.endpoint]).lock("l").request_id(REQUEST_ID);
    let acquire = tokio::spawn(async move { lock.acquire().await });
    let acquires = || node.asked().iter().filter(|asked| asked.body["new_use"] == true).count();
    until(|| acquires() > 0).await;
    release.abort();
    assert!(acquire.await.unwrap().unwrap().is_held());
    assert!(acquires() >= 2);
}

#[tokio::test]
async fn an_acquire_fails_if_the_release_that_it_has_crossed_outlasts_it() {
    let token = "c2".repeat(16);
    let node = granting(&token).await;
    let releasing = client_with(&[&node.endpoint], Duration::from_mins(10));
    let _release = tokio::spawn(async move { releasing.release("l", token).await });
    until(|| node.hanging() > 0).await;

    let acquired = client_with(&[&node.endpoint], Duration::from_secs(1)).lock("l").acquire_as("me").await;
    assert!(matches!(acquired, Err(AcquireError::Call(CallError::OutcomeUnknown { .. }))));
}

#[tokio::test]
async fn a_release_that_was_put_off_does_not_end_a_later_use_of_the_bare_token() {
    let grant = GRANT.replace("000102030405060708090a0b0c0d0e0f", &"c3".repeat(16));
    let node = FakeNode::start(vec![say(200, &grant), Step::Hang]).await;
    let lock = client(&[&node.endpoint]).lock("put-off").request_id(REQUEST_ID);
    let guard = lock.acquire().await.unwrap();
    let second = tokio::spawn(async move { lock.acquire().await });
    until(|| node.hanging() > 0).await;

    let other = FakeNode::start_with_rule(move |_| Step::SayOnceResumed(200, grant.clone())).await;
    let lock = client(&[&other.endpoint]).lock("put-off").request_id(REQUEST_ID);
    let release = async {
        until(|| !other.asked().is_empty()).await;
        guard.release().await.unwrap();
        other.resume();
    };
    tokio::join!(lock.try_acquire(), release).0.unwrap();
    second.abort();
    assert!(second.await.is_err());
    // A release in flight would cross this grant, which then waits for its end.
    lock.try_acquire().await.unwrap();
    assert!(node.asked().iter().all(|asked| asked.target.ends_with("acquire")), "{:?}", node.asked());
}
