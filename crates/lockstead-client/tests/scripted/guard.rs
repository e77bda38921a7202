//! Guards against nodes that answer by script.

use std::time::Duration;

use lockstead_client::{AcquireError, Client, LostReason, ReleaseError, RunError, blocking};
use serde_json::json;

use crate::fake::{FakeNode, Step, error, say, until};
use crate::{HELD, client};

const GRANT: &str = r#"{"name":"l","token":"000102030405060708090a0b0c0d0e0f","fence":7,"ttl_ms":4000,"expires_in_ms":4000,"waited_ms":0,"renewed":false}"#;
const RENEWAL: &str = r#"{"name":"l","fence":7,"ttl_ms":4000,"expires_in_ms":4000}"#;
const RELEASED: &str = r#"{"name":"l"}"#;
const TOO_LONG: &str = r#"{"error":{"code":"invalid_ttl","message":"m","min":100,"max":60000}}"#;

/// A node that grants, answers the steps after that, and releases.
async fn granting(steps: Vec<Step>) -> FakeNode {
    let steps = [vec![say(200, GRANT)], steps, vec![say(200, RELEASED)]];
    FakeNode::start(steps.into_iter().flatten().collect()).await
}

fn calls(node: &FakeNode) -> Vec<String> {
    node.asked().iter().map(|asked| asked.target.trim_start_matches("/v1/locks/").to_owned()).collect()
}

#[tokio::test]
async fn a_guard_renews_until_it_is_released_and_never_after() {
    let node = granting(vec![say(200, RENEWAL), say(200, RENEWAL)]).await;
    let guard = client(&[&node.endpoint]).lock("l").acquire().await.unwrap();
    assert!(guard.is_held() && guard.fence() == 7);
    while calls(&node).len() < 3 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    guard.release().await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    assert_eq!(calls(&node), ["acquire", "renew", "renew", "release"]);
    let asked = node.asked();
    assert_eq!(asked[1].body["token"], "000102030405060708090a0b0c0d0e0f");
    assert_eq!(asked[1].body["ttl_ms"], 4_000);
}

#[tokio::test]
async fn a_dropped_guard_releases_by_itself() {
    let node = granting(Vec::new()).await;
    drop(client(&[&node.endpoint]).lock("l").acquire().await.unwrap());
    while calls(&node).len() < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(calls(&node), ["acquire", "release"]);
}

#[tokio::test]
async fn a_lock_that_is_over_is_lost_at_once_and_for_good() {
    let node = granting(vec![error(409, "not_holder"), error(409, "not_holder")]).await;
    let guard = client(&[&node.endpoint]).lock("l").acquire().await.unwrap();
    let left = guard.lease();
    guard.lost().await;
    assert!(!left.valid_for().is_zero(), "it was lost before its time");
    assert_eq!((guard.is_held(), guard.lost_reason()), (false, Some(LostReason::NotHolder)));
    assert_eq!(guard.release().await, Err(ReleaseError::NotHolder));
}

#[tokio::test]
async fn a_guard_and_an_unconfirmed_success_say_how_the_hold_has_ended() {
    let ended = json!({
        "name": "l", "fence": 7, "owner": null, "mode": "exclusive", "metadata": {}, "names": ["l"], "permits": 1,
        "limit": 1, "acquired_at": "", "ended_at": "", "held_ms": 1, "waited_ms": 0, "why": "broken", "reason": "stuck",
        "holder_is_dead": false,
    });
    let refusal = json!({"error": {"code": "not_holder", "message": "it was\nbroken", "ended": ended}}).to_string();
    let node = FakeNode::start(
        [GRANT, &refusal, &refusal, GRANT, &refusal]
            .map(|body| say(if body == GRANT { 200 } else { 409 }, body))
            .into(),
    )
    .await;
    let lock = client(&[&node.endpoint]).lock("l");
    let guard = lock.acquire().await.unwrap();
    guard.lost().await;
    assert_eq!(guard.ended().unwrap().reason.as_deref(), Some("stuck"));
    assert_eq!(guard.release().await, Err(ReleaseError::NotHolder));
    let unconfirmed = lock.acquire().await.unwrap().done().await.unwrap_err().to_string();
    assert!(unconfirmed.ends_with(" (it was broken)"), "{unconfirmed}");
}

#[tokio::test]
async fn work_is_stopped_when_the_lock_is_lost_and_not_begun_without_it() {
    let node =
        FakeNode::start(vec![say(409, HELD), say(200, GRANT), error(409, "not_holder"), say(200, RELEASED)]).await;
    let client = client(&[&node.endpoint]);
    let refused = client.lock("l").run(|_| async { panic!("it has begun") }).await;
    assert!(matches!(refused, Err(RunError::NotAcquired(AcquireError::Held(held))) if held.queue_len == 3));
    let lost = client.lock("l").run(|_| std::future::pending::<()>()).await;
    assert_eq!(lost, Err(RunError::Lost));
}

#[tokio::test]
async fn what_an_acquire_gets_is_what_a_renewal_and_a_release_take() {
    if crate::rerun::has_rerun_alone("guard::what_an_acquire_gets_is_what_a_renewal_and_a_release_take") {
        return;
    }
    // While this release is in flight, no other test's owner must get its token.
    let grant = GRANT.replace("0e0f", "0e0e");
    let node = FakeNode::start(vec![say(200, &grant), say(200, RENEWAL), say(200, RELEASED)]).await;
    let lock = Client::connect(&node.endpoint.to_string()).unwrap().lock("l");
    let granted = lock.acquire_as("me").await.unwrap();
    assert!(!lock.renew(granted.token()).await.unwrap().valid_for().is_zero());
    lock.release(granted.token()).await.unwrap();
    let asked = node.asked();
    assert_eq!((&asked[0].body["owner"], &asked[2].body["token"]), (&"me".into(), &asked[1].body["token"]));
}

#[tokio::test]
async fn it_works_without_async() {
    if crate::rerun::has_rerun_alone("guard::it_works_without_async") {
        return;
    }
    let node = granting(Vec::new()).await;
    let endpoint = node.endpoint.to_string();
    let without = move || {
        let guard = blocking::Client::connect(&endpoint)?.lock("l").acquire()?;
        let fence = guard.is_held().then(|| guard.fence());
        guard.release()?;
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(fence)
    };
    assert_eq!(tokio::task::spawn_blocking(without).await.unwrap().unwrap(), Some(7));
    assert_eq!(blocking::Client::connect("a:1,b").unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
}

#[tokio::test]
async fn a_lock_that_expires_names_the_last_trouble() {
    let steps = [say(200, &GRANT.replace("4000", "2000"))].into_iter().chain((0..99).map(|_| error(503, "no_leader")));
    let node = FakeNode::start(steps.collect()).await;
    let guard = client(&[&node.endpoint]).lock("l").acquire().await.unwrap();
    guard.lost().await;
    let reason = guard.lost_reason().unwrap();
    assert!(reason.as_str() == "expired" && reason.to_string().contains("no_leader"), "{reason}");
}

#[tokio::test]
async fn a_keep_is_checked_before_the_acquire_and_only_once() {
    let node =
        FakeNode::start(vec![say(400, TOO_LONG), error(409, "not_holder"), say(409, HELD), say(409, HELD)]).await;
    let lock = client(&[&node.endpoint]).lock("l");
    let refused = lock.clone().will_keep(Duration::from_hours(1)).acquire().await.unwrap_err().to_string();
    assert!(["keep", "1 min", "--ttl-max-ms"].iter().all(|part| refused.contains(part)), "{refused}");
    for seconds in [60, 30] {
        let held = lock.clone().will_keep(Duration::from_secs(seconds)).acquire().await;
        assert!(matches!(held, Err(AcquireError::Held(_))), "{held:?}");
    }
    assert_eq!(calls(&node), ["renew", "renew", "acquire", "acquire"]);
    assert_eq!(node.asked()[2].body["unless_done"], true);
}

#[tokio::test]
async fn a_keep_that_is_refused_after_the_work_lasts_as_long_as_the_cluster_allows() {
    let node = FakeNode::start(vec![say(200, crate::GRANT), say(400, TOO_LONG), say(200, RENEWAL)]).await;
    let guard = client(&[&node.endpoint]).lock("l").acquire().await.unwrap();
    let refused = guard.keep(Duration::from_hours(1)).await.unwrap_err();
    assert!(refused.to_string().contains("--ttl-max-ms"), "{refused}");
    let last = &node.asked()[2].body;
    assert_eq!((&last["ttl_ms"], &last["done"]), (&60_000.into(), &true.into()));
}

/// Drops a call once the node has its request.
async fn drop_when_sent<T>(node: &FakeNode, call: impl Future<Output = T>) {
    tokio::select! {
        biased;
        () = until(|| !node.asked().is_empty()) => {}
        _ = call => panic!("it was answered"),
    }
}

#[tokio::test]
async fn a_dropped_acquire_without_an_owner_is_cancelled() {
    for kind in ["acquire", "acquire_unless", "try_acquire"] {
        let node = FakeNode::start(vec![Step::Hang]).await;
        let lock = client(&[&node.endpoint]).lock("l");
        match kind {
            "acquire" => drop_when_sent(&node, lock.acquire()).await,
            "acquire_unless" => drop_when_sent(&node, lock.acquire_unless(std::future::pending())).await,
            _ => drop_when_sent(&node, lock.try_acquire()).await,
        }
        until(|| !node.cancels().is_empty()).await;
        assert_eq!(calls(&node), ["acquire"], "{kind}");
        assert_eq!(node.cancels()[0], json!({"name": "l", "request_id": node.asked()[0].body["request_id"]}), "{kind}");
    }
}

#[tokio::test]
async fn a_dropped_acquire_never_releases_the_lock_of_the_next_call() {
    let node = FakeNode::start(vec![Step::Hang, say(200, GRANT), say(200, RELEASED), say(200, GRANT)]).await;
    let lock = client(&[&node.endpoint]).lock("l");
    drop_when_sent(&node, lock.acquire_as("me")).await;
    until(|| !node.cancels().is_empty()).await;
    lock.acquire_as("me").await.unwrap();
    assert_eq!(calls(&node), ["acquire"; 2], "another program of this owner may have the grant");

    let node = FakeNode::start(vec![Step::Hang, say(200, GRANT), say(200, RELEASED), say(200, GRANT)]).await;
    let lock = client(&[&node.endpoint]).lock("l").request_id("0123456789abcdef");
    drop_when_sent(&node, lock.acquire()).await;
    let _guard = lock.acquire().await.unwrap();
    assert_eq!((calls(&node).len(), node.cancels().len()), (2, 0), "another program may share this request id");
}

#[tokio::test]
async fn a_grant_that_comes_too_late_is_cancelled_unless_the_caller_gets_its_token() {
    let late = GRANT.replace(r#""expires_in_ms":4000"#, r#""expires_in_ms":1"#);
    let node = FakeNode::start(vec![say(200, &late), say(200, &late)]).await;
    let lock = client(&[&node.endpoint]).lock("l");
    assert!(lock.try_acquire().await.unwrap().valid_for().is_zero());
    let guard = lock.acquire().await.unwrap();
    until(|| !node.cancels().is_empty()).await;
    assert!(!guard.is_held());
    assert_eq!(node.cancels()[0], json!({"name": "l", "request_id": node.asked()[1].body["request_id"]}));
}

#[tokio::test]
async fn an_acquire_that_is_dropped_while_it_cancels_its_other_copies_cancels_its_grant_too() {
    let node = FakeNode::start(vec![Step::HangUp, say(200, crate::GRANT)]).await;
    node.hang_at("/v1/locks/cancel");
    let lock = client(&[&node.endpoint]).lock("l");
    let mut acquire = Box::pin(lock.try_acquire());
    tokio::select! {
        biased;
        () = until(|| !node.cancels().is_empty()) => drop(acquire),
        // On a busy machine the call may have stopped waiting.
        _ = &mut acquire => return,
    }
    assert_eq!(node.cancels()[0]["except_fence"], 7);
    until(|| node.cancels().iter().any(|cancel| cancel.get("except_fence").is_none())).await;
}

#[tokio::test]
async fn many_guards_do_not_renew_all_at_once() {
    const GUARDS: usize = 200;
    // Each is due at once, and has a minute left.
    let due = GRANT.replace(r#""ttl_ms":4000"#, r#""ttl_ms":600000"#).replace("4000", "66000");
    let node = FakeNode::start((0..GUARDS).map(|_| say(200, &due)).collect()).await;
    node.hang_at("/v1/locks/renew");
    let (lock, mut guards) = (client(&[&node.endpoint]).lock("l").ttl(Duration::from_mins(10)), Vec::new());
    for _ in 0..GUARDS {
        guards.push(lock.acquire().await.unwrap());
    }
    let renewals = || calls(&node).len() - GUARDS;
    until(|| renewals() >= 32).await;
    // 32 renewals, each with at most 4 repeats.
    assert!(node.hanging() <= 32 * 5, "{}", node.hanging());
}
