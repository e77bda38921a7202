//! Nodes that take requests and do not answer.

use std::time::Duration;

use lockstead_client::{
    Acquire, AcquireError, CallError, Claim, Freshness, Granted, ReleaseOutcome, Renew, RenewOutcome, Wait,
};
use tokio::time::Instant;

use crate::fake::{FakeNode, Step, error, error_after, error_body, nobody, say, until};
use crate::{GRANT, HELD, PLAIN, acquire, client, client_with, promotion};

/// A call that does not wait for the end of the silence, 6 s. It waits for 1 s of it.
const NOT_HEARD_OUT: Duration = Duration::from_secs(4);
const RENEWED: &str = r#"{"name":"l","fence":7,"ttl_ms":5000,"expires_in_ms":5000}"#;
const CHANGED: &str = r#"{"membership":"1-5","changed":true,"leader":1}"#;

#[tokio::test]
async fn after_a_second_of_silence_the_next_node_is_asked_too_and_its_answer_counts() {
    let begin = Instant::now();
    let (get, renewed, released, granted) = tokio::join!(
        async {
            let (silent, node) = pair(error(404, "not_held")).await;
            let client = client(&[&silent.endpoint, &node.endpoint]);
            let got = client.lock_state("l", Freshness::Linearizable).await.unwrap();
            silent.until_given_up(1).await;
            got.outcome
        },
        async {
            let (silent, node) = pair(say(200, RENEWED)).await;
            let renew = Renew { name: "l".into(), claim: Claim::Token("t".into()), ttl: None, done: false };
            let renewed = client(&[&silent.endpoint, &node.endpoint]).renew(&renew).await.unwrap();
            matches!(renewed.outcome, RenewOutcome::Renewed(_))
        },
        async {
            let (silent, node) = pair(error(409, "not_holder")).await;
            client(&[&silent.endpoint, &node.endpoint]).release("l", "t").await.unwrap().outcome
        },
        async {
            let (silent, node) = pair(say(200, GRANT)).await;
            let granted =
                client(&[&silent.endpoint, &node.endpoint]).acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
            assert!(granted.outcome.is_ok(), "{granted:?}");
            silent.until_given_up(1).await;
            [silent.asked(), node.asked()].map(|asked| asked[0].body["request_id"].clone())
        },
    );
    assert!(begin.elapsed() < NOT_HEARD_OUT, "{:?}", begin.elapsed());
    assert_eq!(get, None);
    assert!(renewed);
    assert_eq!(released, ReleaseOutcome::Released, "the silent node may have done it");
    assert_eq!(granted[0], granted[1], "both copies get one grant");
}

async fn pair(step: Step) -> (FakeNode, FakeNode) {
    (FakeNode::start_hanging().await, FakeNode::start(vec![step]).await)
}

#[tokio::test]
async fn a_node_that_was_silent_is_not_asked_first_by_the_next_call() {
    let silent = FakeNode::start_hanging().await;
    let node = FakeNode::start(vec![say(409, HELD), say(409, HELD), say(409, HELD)]).await;
    let client = client(&[&silent.endpoint, &node.endpoint]);
    for _ in 0..2 {
        client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    }
    assert_eq!(silent.asked().len(), 1);
}

#[tokio::test]
async fn a_lock_that_a_closed_copy_may_have_got_is_cancelled() {
    let silent = FakeNode::start_hanging().await;
    let node = FakeNode::start(vec![say(409, HELD)]).await;
    let reply = client(&[&silent.endpoint, &node.endpoint]).acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert!(matches!(reply.outcome, Err(AcquireError::Held(_))), "{reply:?}");
    until(|| !node.cancels().is_empty()).await;
    assert_eq!(node.cancels()[0]["request_id"], silent.asked()[0].body["request_id"]);
}

#[tokio::test]
async fn a_wait_is_closed_at_a_node_that_stops_answering_and_keeps_its_place_at_the_next() {
    let frozen = FakeNode::start_in("one", vec![Step::Freeze]).await;
    let node = FakeNode::start_in("one", vec![say(200, GRANT)]).await;
    let wait = acquire(Wait::UpTo(Duration::from_secs(1)));
    client(&[&frozen.endpoint, &node.endpoint]).acquire_with(&wait, &PLAIN).await.unwrap();
    frozen.until_given_up(1).await;
    let (before, after) = (&frozen.asked()[0].body, &node.asked()[0].body);
    assert_eq!(before["request_id"], after["request_id"]);
    let queued_ms = after["queued_ms"].as_u64().unwrap();
    assert!((2_000..20_000).contains(&queued_ms), "{queued_ms}");
}

#[tokio::test]
async fn a_wait_stays_at_a_node_that_answers() {
    let busy = FakeNode::start_in("one", vec![Step::SayAfter(Duration::from_secs(4), 200, GRANT.to_owned())]).await;
    let other = FakeNode::start_in("one", Vec::new()).await;
    let client = client(&[&busy.endpoint, &other.endpoint]);
    tokio::spawn(async move { client.acquire_with(&acquire(Wait::Forever), &PLAIN).await }).await.unwrap().unwrap();
    assert_eq!((busy.asked().len(), other.asked().len()), (1, 0));
    assert_eq!(busy.asked_who(), 1, "a poll needs no probes");
}

#[tokio::test]
async fn after_a_late_poll_no_idle_connection_is_used() {
    let node = FakeNode::start(vec![say(409, HELD), say(409, HELD), Step::Hang, say(200, GRANT)]).await;
    let (client, request) = (client(&[&node.endpoint]), acquire(Wait::UpTo(Duration::from_millis(50))));
    let alone = Acquire { owner: Some("me".to_owned()), ..acquire(Wait::No) };
    let (first, second) = tokio::join!(client.acquire_with(&alone, &PLAIN), client.acquire_with(&alone, &PLAIN));
    assert!(first.is_ok() && second.is_ok());
    client.acquire_with(&request, &PLAIN).await.unwrap();
    let connections: Vec<_> = node.asked().iter().map(|asked| asked.connection).collect();
    assert!(!connections[..3].contains(&connections[3]), "{connections:?}");
}

/// Makes a short wait at a node that is resumed once the call has gone on. After its `script` the node has no leader.
async fn with_a_late_poll(script: Vec<Step>) -> Result<Granted, AcquireError> {
    let node = FakeNode::start(script.into_iter().chain(no_leaders()).collect()).await;
    let client = client_with(&[&node.endpoint], Duration::from_secs(4));
    let request = acquire(Wait::UpTo(Duration::from_millis(500)));
    let (reply, ()) = tokio::join!(client.acquire_with(&request, &PLAIN), async {
        until(|| node.asked().len() > 1).await;
        node.resume();
    });
    reply?.outcome
}

fn no_leaders() -> impl Iterator<Item = Step> {
    (0..200).map(|_| error(503, "no_leader"))
}

#[tokio::test]
async fn a_late_poll_is_heard_out_while_its_call_goes_on() {
    let slow_grant = Step::SayAfter(Duration::from_millis(500), 200, GRANT.to_owned());
    let (refused, granted, silent, overtaken) = tokio::join!(
        with_a_late_poll(vec![Step::SayOnceResumed(503, error_body("no_leader"))]),
        with_a_late_poll(vec![Step::SayOnceResumed(200, GRANT.to_owned())]),
        with_a_late_poll(vec![Step::Hang]),
        with_a_late_poll(vec![Step::SayOnceResumed(409, HELD.to_owned()), slow_grant]),
    );
    assert!(overtaken.is_ok(), "a late refusal closes no try: {overtaken:?}");
    assert!(matches!(refused, Err(AcquireError::Call(CallError::NoQuorum { .. }))), "{refused:?}");
    assert!(granted.is_ok(), "{granted:?}");
    assert!(matches!(silent, Err(AcquireError::Call(CallError::OutcomeUnknown { .. }))), "{silent:?}");
}

#[tokio::test]
async fn a_copy_that_was_closed_for_an_earlier_answer_leaves_the_outcome_unknown() {
    let silent = FakeNode::start([Step::Hang].into_iter().chain(no_leaders()).collect()).await;
    let behind = FakeNode::start([error(409, "clock_ahead")].into_iter().chain(no_leaders()).collect()).await;
    let client = client_with(&[&silent.endpoint, &behind.endpoint], Duration::from_secs(3));
    let asked = client.acquire_with(&acquire(Wait::No), &PLAIN).await;
    assert!(matches!(asked, Err(CallError::OutcomeUnknown { .. })), "{asked:?}");
}

#[tokio::test]
async fn a_change_of_the_members_is_sent_again_only_if_it_surely_changed_nothing() {
    for refused in [error(503, "no_leader"), error(503, "catching_up")] {
        let first = FakeNode::start(vec![refused]).await;
        let second = FakeNode::start(vec![say(200, CHANGED)]).await;
        client(&[&first.endpoint, &second.endpoint]).change_members(&promotion(0)).await.unwrap();
    }
    for unknown in [Step::HangUp, error(503, "outcome_unknown"), say(502, "<html>")] {
        let first = FakeNode::start(vec![unknown]).await;
        let second = FakeNode::start(vec![say(200, CHANGED)]).await;
        let asked = client(&[&first.endpoint, &second.endpoint]).change_members(&promotion(0)).await;
        assert!(matches!(asked, Err(CallError::OutcomeUnknown { .. })), "{asked:?}");
        assert_eq!((first.asked().len(), second.asked().len()), (1, 0));
    }
    let silent = FakeNode::start_hanging().await;
    let second = FakeNode::start(vec![say(200, CHANGED)]).await;
    client(&[&silent.endpoint, &second.endpoint]).change_members(&promotion(0)).await.unwrap();
    assert_eq!(silent.asked().len(), 0, "a node that hangs is not sent it");
}

#[tokio::test]
async fn the_error_says_what_was_wrong_with_each_node() {
    let (silent, dead) = (FakeNode::start_hanging().await, nobody());
    let leaderless = FakeNode::start((0..50).map(|_| error_after(Duration::ZERO, 503, "no_leader")).collect()).await;
    let endpoints = [&silent.endpoint, &dead, &leaderless.endpoint];
    let asked = client_with(&endpoints, Duration::from_millis(1_500)).lock_state("l", Freshness::Linearizable).await;
    let said = asked.unwrap_err().to_string();
    for (endpoint, why) in endpoints.into_iter().zip(["no answer within", "refused", "no_leader"]) {
        let of_node = said.split("http://").find(|part| part.starts_with(endpoint.authority()));
        assert!(of_node.is_some_and(|said| said.contains(why)), "{endpoint}, {why}: {said}");
    }
}
