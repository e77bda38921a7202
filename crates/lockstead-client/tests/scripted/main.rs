//! The client against nodes that answer by script.

mod batches;
mod crossings;
mod fake;
mod guard;
mod overload;
mod proxies;
mod renewals;
#[path = "../../../../tests/rust/harness/rerun.rs"]
mod rerun;
mod silent;
mod terms;

use std::sync::LazyLock;
use std::time::Duration;

use fake::{FakeNode, Step, error, error_after, nobody, say};
use lockstead_client::api::{MemberChange, MemberRequest};
use lockstead_client::{
    Acquire, AcquireError, AcquireTerms, CallError, Claim, Client, ClientConfig, Endpoint, Freshness, ReleaseOutcome,
    Renew, RenewOutcome, Wait,
};

const GRANT: &str = r#"{"name":"l","token":"000102030405060708090a0b0c0d0e0f","fence":7,"ttl_ms":30000,"expires_in_ms":30000,"waited_ms":0,"renewed":false}"#;
const HELD: &str = r#"{"error":{"code":"held","message":"m","queue_len":3,"name":"l","holders":[],"holder_count":0,"permits_taken":0}}"#;

/// The terms of one exclusive lock.
static PLAIN: LazyLock<AcquireTerms> = LazyLock::new(AcquireTerms::default);

fn client(endpoints: &[&Endpoint]) -> Client {
    client_with(endpoints, Duration::from_secs(10))
}

fn client_with(endpoints: &[&Endpoint], timeout: Duration) -> Client {
    let config = ClientConfig { timeout, ..ClientConfig::default() };
    Client::new(endpoints.iter().map(|endpoint| (*endpoint).clone()).collect(), config)
}

fn acquire(wait: Wait) -> Acquire {
    Acquire { name: "l".into(), wait, ..Acquire::default() }
}

fn promotion(wait_ms: u64) -> MemberRequest {
    MemberRequest { change: MemberChange::Promote { id: 2 }, if_match: None, wait_ms, force: None }
}

#[tokio::test]
async fn a_lost_answer_is_asked_for_again_with_the_same_request_id_and_the_time_waited() {
    let node = FakeNode::start(vec![Step::HangUp, error(503, "outcome_unknown"), say(200, GRANT)]).await;
    let wait = Wait::UpTo(Duration::from_secs(5));
    let reply = client(&[&node.endpoint]).acquire_with(&acquire(wait), &PLAIN).await.unwrap();
    let granted = reply.outcome.unwrap();
    assert_eq!(granted.answer.fence.0, 7);
    let asked = node.asked();
    assert_eq!(asked.len(), 3);
    for (at, asked_then) in asked.iter().enumerate() {
        assert_eq!(asked_then.body["request_id"], asked[0].body["request_id"]);
        // Even the first may go out a few milliseconds after the wait began.
        let queued_ms = asked_then.body["queued_ms"].as_u64().unwrap_or(0);
        assert!(at == 0 || queued_ms >= 10);
        // The wait is planned before the request has its connection, and `queued_ms` is read after that.
        let wait_ms = asked_then.body["wait_ms"].as_u64().unwrap();
        assert!(queued_ms + wait_ms >= 4_999 && (at == 0 || wait_ms <= 4_990), "{queued_ms} and {wait_ms}");
    }
    assert_eq!(granted.request_id.len(), 32);
    assert_ne!(asked[0].body["request_id"], *granted.request_id, "that one is cancelled");
}

#[tokio::test]
async fn two_acquires_have_two_request_ids_and_no_owner() {
    let node = FakeNode::start(vec![say(409, HELD), say(409, HELD)]).await;
    let client = client(&[&node.endpoint]);
    for _ in 0..2 {
        client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    }
    let asked = node.asked();
    assert_ne!(asked[0].body["request_id"], asked[1].body["request_id"]);
    assert!(asked.iter().all(|asked| asked.body.get("owner").is_none()));
}

#[tokio::test]
async fn held_and_limits_are_outcomes() {
    let limit = r#"{"error":{"code":"limit_exceeded","message":"m","what":"locks","limit":5,"current":5}}"#;
    let node = FakeNode::start(vec![say(409, HELD), say(429, limit)]).await;
    let client = client(&[&node.endpoint]);
    let held = client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert!(matches!(&held.outcome, Err(AcquireError::Held(held)) if held.queue_len == 3));
    assert_eq!(held.body, HELD.as_bytes());
    let limited = client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap().outcome;
    assert_eq!(limited, Err(AcquireError::LimitExceeded("m".to_owned())));
}

#[tokio::test]
async fn a_wait_longer_than_a_poll_goes_on_after_held() {
    let node = FakeNode::start(vec![say(409, HELD), say(200, GRANT)]).await;
    client(&[&node.endpoint]).acquire_with(&acquire(Wait::Forever), &PLAIN).await.unwrap();
    let asked = node.asked();
    assert_eq!(asked[0].body["wait_ms"], 5_000);
    assert_eq!(asked[0].body["request_id"], asked[1].body["request_id"]);
}

#[tokio::test]
async fn the_leader_named_by_an_answer_is_asked_next() {
    let leader = FakeNode::start(vec![say(200, GRANT)]).await;
    let named = Step::Say(200, GRANT.to_owned(), Some(leader.endpoint.to_string()));
    let follower = FakeNode::start(vec![named]).await;
    let client = client(&[&follower.endpoint, &leader.endpoint]);
    client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert_eq!((follower.asked().len(), leader.asked().len()), (1, 1));
}

#[tokio::test]
async fn a_dead_leader_is_left_for_the_other_endpoints() {
    let dead = nobody();
    let named = Step::Say(200, GRANT.to_owned(), Some(dead.to_string()));
    let node = FakeNode::start(vec![named, say(200, GRANT)]).await;
    let client = client(&[&node.endpoint]);
    client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert_eq!(node.asked().len(), 2);
}

#[tokio::test]
async fn without_a_quorum_the_next_endpoint_is_tried() {
    let first = FakeNode::start(vec![error(503, "no_leader")]).await;
    let second = FakeNode::start(vec![say(200, GRANT)]).await;
    client(&[&first.endpoint, &second.endpoint]).acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert_eq!((first.asked().len(), second.asked().len()), (1, 1));
}

#[tokio::test]
async fn a_release_after_an_unknown_outcome_takes_not_holder_as_done() {
    let node = FakeNode::start(vec![Step::HangUp, error(409, "not_holder")]).await;
    let reply = client(&[&node.endpoint]).release("l", "t").await.unwrap();
    assert_eq!(reply.outcome, ReleaseOutcome::Released);
}

#[tokio::test]
async fn a_release_that_surely_changed_nothing_before_does_not() {
    let node = FakeNode::start(vec![error(503, "no_leader"), error(409, "not_holder")]).await;
    let reply = client(&[&node.endpoint]).release("l", "t").await.unwrap();
    assert_eq!(reply.outcome, ReleaseOutcome::NotHolder);
}

#[tokio::test]
async fn a_renewal_is_repeated_until_a_node_decides() {
    let renewed = r#"{"name":"l","fence":7,"ttl_ms":10000,"expires_in_ms":10000}"#;
    let node = FakeNode::start(vec![Step::HangUp, error(503, "outcome_unknown"), say(200, renewed)]).await;
    let request =
        Renew { name: "l".into(), claim: Claim::Owner("o".into()), ttl: Some(Duration::from_secs(10)), done: false };
    let reply = client(&[&node.endpoint]).renew(&request).await.unwrap();
    let RenewOutcome::Renewed(renewed) = reply.outcome else { panic!("{reply:?}") };
    let valid_for = renewed.valid_for();
    assert!(valid_for <= Duration::from_millis(9_900) && valid_for > Duration::from_secs(1), "{valid_for:?}");
    let asked = node.asked();
    assert_eq!((&asked[2].body["owner"], &asked[2].body["ttl_ms"]), (&"o".into(), &10_000.into()));
    assert!(asked[2].body.get("token").is_none());
}

#[tokio::test]
async fn a_lease_counts_from_the_try_that_was_answered() {
    let old = GRANT.replace(r#""waited_ms":0"#, r#""waited_ms":5000"#);
    let node = FakeNode::start(vec![Step::HangUp, say(200, &old)]).await;
    let reply = client(&[&node.endpoint]).acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    let granted = reply.outcome.unwrap();
    let valid_for = granted.valid_for();
    assert!(valid_for <= Duration::from_millis(35_000 - 300 - 5), "{valid_for:?}");
    assert!(valid_for > Duration::from_secs(30), "{valid_for:?}");
}

#[tokio::test]
async fn what_cannot_be_found_out_says_why() {
    let short = Duration::from_millis(200);
    let dead = nobody();
    let unreachable = client_with(&[&dead], short).acquire_with(&acquire(Wait::No), &PLAIN).await;
    assert!(matches!(unreachable, Err(CallError::Unreachable { .. })), "{unreachable:?}");

    let leaderless = FakeNode::start((0..50).map(|_| error(503, "no_leader")).collect()).await;
    let no_quorum = client_with(&[&leaderless.endpoint], short).acquire_with(&acquire(Wait::No), &PLAIN).await;
    assert!(matches!(no_quorum, Err(CallError::NoQuorum { .. })), "{no_quorum:?}");

    let silent = FakeNode::start(vec![Step::Hang]).await;
    let unknown = client_with(&[&silent.endpoint], short).acquire_with(&acquire(Wait::No), &PLAIN).await;
    let Err(CallError::OutcomeUnknown { request_id: Some(request_id), .. }) = unknown else { panic!("{unknown:?}") };
    assert_ne!(silent.asked()[0].body["request_id"], *request_id, "a cancel could end the hold of a retry");
}

#[tokio::test]
async fn the_last_try_is_heard_out_so_that_a_node_without_a_leader_can_say_that_nothing_was_changed() {
    let said = || error_after(Duration::from_secs(2), 503, "no_leader");
    let node = FakeNode::start(vec![said(), said(), said()]).await;
    let asked = client_with(&[&node.endpoint], Duration::from_secs(3)).acquire_with(&acquire(Wait::No), &PLAIN).await;
    assert!(matches!(asked, Err(CallError::NoQuorum { .. })), "{asked:?}");
    assert!(node.asked().len() <= 2, "none begins after the time is over");
}

#[tokio::test]
async fn a_change_that_is_asked_for_again_waits_for_what_is_left_of_its_wait() {
    let done = r#"{"membership":"1-5","changed":true,"leader":1}"#;
    let late = error_after(Duration::from_secs(1), 503, "no_leader");
    let node = FakeNode::start(vec![late, say(200, done)]).await;
    client(&[&node.endpoint]).change_members(&promotion(20_000)).await.unwrap();
    let waits: Vec<u64> = node.asked().iter().map(|asked| asked.body["wait_ms"].as_u64().unwrap()).collect();
    assert!(waits.len() == 2 && waits[0] <= 20_000 && waits[1] + 1_000 <= waits[0], "{waits:?}");
}

#[tokio::test]
async fn a_wrong_request_is_not_repeated() {
    let node = FakeNode::start(vec![error(400, "invalid_ttl")]).await;
    let refused = client(&[&node.endpoint]).acquire_with(&acquire(Wait::No), &PLAIN).await;
    assert!(matches!(&refused, Err(CallError::BadRequest(refusal)) if refusal.status == 400), "{refused:?}");
    assert_eq!(node.asked().len(), 1);
}

#[tokio::test]
async fn what_is_no_node_is_named() {
    let node = FakeNode::start_stranger(404, "<html>").await;
    let odd = client_with(&[&node.endpoint], Duration::from_millis(500)).lock_state("l", Freshness::Linearizable).await;
    assert!(matches!(odd, Err(CallError::NotUnderstood { .. })), "{odd:?}");
}

#[tokio::test]
async fn a_read_of_a_free_lock_is_an_outcome_and_its_name_arrives_whole() {
    let node = FakeNode::start(vec![error(404, "not_held")]).await;
    let reply = client(&[&node.endpoint]).lock_state("a/../b c\n", Freshness::Linearizable).await.unwrap();
    assert_eq!(reply.outcome, None);
    assert_eq!(node.asked()[0].target, "/v1/locks/get?name=a%2F..%2Fb%20c%0A&consistency=linearizable");
}

#[tokio::test]
async fn a_client_goes_on_with_no_other_cluster_than_the_first() {
    let home = FakeNode::start(vec![say(200, GRANT), Step::HangUp]).await;
    let away = FakeNode::start_in("two", vec![say(200, GRANT)]).await;
    let client = client(&[&home.endpoint, &away.endpoint]);
    client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    let refused = client.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap_err();
    let (expected, found) = ("one".to_owned(), "two".to_owned());
    assert_eq!(refused, CallError::OtherCluster { endpoint: away.endpoint.to_string(), expected, found });
    assert_eq!(home.asked()[0].cluster, None, "nothing is known before the first answer");
    assert_eq!(away.asked()[0].cluster.as_deref(), Some("one"), "a node of another cluster can refuse before it acts");
}

#[tokio::test]
async fn a_wait_that_was_cut_goes_on_with_no_other_cluster_than_the_one_it_began_in() {
    let home = FakeNode::start_in("one", vec![Step::HangUp]).await;
    let away = FakeNode::start_in("two", vec![say(200, GRANT)]).await;
    let wait = acquire(Wait::UpTo(Duration::from_secs(20)));
    let refused = client(&[&home.endpoint, &away.endpoint]).acquire_with(&wait, &PLAIN).await.unwrap_err();
    let (expected, found) = ("one".to_owned(), "two".to_owned());
    assert_eq!(refused, CallError::OtherCluster { endpoint: away.endpoint.to_string(), expected, found });
    assert_eq!(home.asked()[0].cluster.as_deref(), Some("one"));
    assert!(away.asked().iter().all(|asked| asked.cluster.as_deref() == Some("one")), "it can refuse before it acts");
}

#[tokio::test]
async fn only_what_may_wait_asks_for_the_cluster_first_and_only_once() {
    let node = FakeNode::start_in("one", vec![say(409, HELD), say(409, HELD), say(409, HELD)]).await;
    let at_once = client(&[&node.endpoint]);
    at_once.acquire_with(&acquire(Wait::No), &PLAIN).await.unwrap();
    assert_eq!((node.asked_who(), node.asked().len()), (0, 1), "one request to one node");
    let waits = client(&[&node.endpoint]);
    for _ in 0..2 {
        waits.acquire_with(&acquire(Wait::UpTo(Duration::from_secs(1))), &PLAIN).await.unwrap();
    }
    assert_eq!((node.asked_who(), node.asked().len()), (1, 3));
}

#[tokio::test]
async fn a_wait_does_not_begin_at_a_node_that_answers_nothing() {
    let silent = FakeNode::start_hanging().await;
    let node = FakeNode::start_in("one", vec![say(200, GRANT)]).await;
    let wait = acquire(Wait::UpTo(Duration::from_mins(1)));
    client(&[&silent.endpoint, &node.endpoint]).acquire_with(&wait, &PLAIN).await.unwrap();
    assert_eq!((silent.asked().len(), node.asked().len()), (0, 1));
}

#[tokio::test]
async fn what_is_no_node_is_passed_over() {
    for (status, body) in [(404, "<html>"), (200, "<html>"), (200, r#"{"ok":true}"#), (302, "")] {
        let odd = FakeNode::start_stranger(status, body).await;
        let node = FakeNode::start(vec![error(404, "not_held")]).await;
        let reply = client(&[&odd.endpoint, &node.endpoint]).lock_state("l", Freshness::Linearizable).await.unwrap();
        assert_eq!((reply.outcome, odd.asked().len()), (None, 1), "{status} {body}");
    }
}

#[tokio::test]
async fn what_is_no_node_is_named_even_if_nobody_answers_at_the_other_endpoints() {
    let odd = FakeNode::start_stranger(404, "<html>").await;
    let dead = nobody();
    let asked =
        client_with(&[&odd.endpoint, &dead], Duration::from_millis(200)).lock_state("l", Freshness::Stale).await;
    let Err(CallError::NotUnderstood { endpoint, .. }) = asked else { panic!("{asked:?}") };
    assert_eq!(endpoint, odd.endpoint.to_string());
}
