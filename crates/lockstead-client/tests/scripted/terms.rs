//! Shared locks, semaphores and several locks at once.

use std::time::Duration;

use lockstead_client::api::NewerCode;
use lockstead_client::{AcquireError, CallError, NotAcquired};

use crate::fake::{FakeNode, error, say};
use crate::{GRANT, HELD, client};

#[tokio::test]
async fn terms_that_do_not_go_together_are_never_sent() {
    let node = FakeNode::start(Vec::new()).await;
    let lock = || client(&[&node.endpoint]).lock("l");
    let hour = Duration::from_hours(1);
    for wrong in [lock().shared().limit(2), lock().permits(2), lock().limit(2).will_keep(hour)] {
        assert!(matches!(wrong.acquire().await, Err(AcquireError::Call(CallError::BadRequest(_)))), "{wrong:?}");
        assert!(matches!(wrong.try_acquire().await, Err(AcquireError::Call(CallError::BadRequest(_)))), "{wrong:?}");
    }
    assert!(node.asked().is_empty());
}

#[tokio::test]
async fn a_shared_lock_is_released_instead_of_kept() {
    let node = FakeNode::start(vec![say(200, GRANT), say(200, r#"{"name":"l"}"#)]).await;
    let guard = client(&[&node.endpoint]).lock("l").shared().acquire().await.unwrap();
    let refused = guard.keep(Duration::from_hours(1)).await.unwrap_err();
    assert!(refused.to_string().contains("need an exclusive lock"), "{refused}");
    assert!(node.asked()[1].body.get("done").is_none());
}

#[tokio::test]
async fn a_refusal_names_the_lock_in_the_way_and_counts_its_holders() {
    let full = r#"{"error":{"code":"held","message":"m","name":"b","holder_count":150,"permits_taken":199,"queue_len":2,
        "holders":[{"fence":6,"mode":"shared","acquired_at":"","expires_in_ms":1,"metadata":{},"permits":2,"limit":200}]}}"#;
    let node = FakeNode::start(vec![say(409, full), say(409, HELD)]).await;
    let lock = client(&[&node.endpoint]).lock("a");
    let refused = lock.clone().also("b").acquire_explained().await.unwrap_err();
    let expected =
        r#""b" is not free: 150 holding, 199 of 200 permits taken, 2 waiting; the oldest holder has fence 6"#;
    assert_eq!(refused.to_string(), expected);
    // An older node names no lock.
    assert!(matches!(lock.acquire_explained().await, Err(NotAcquired::Held(lock)) if lock.name == "a"));
}

#[tokio::test]
async fn a_refusal_has_its_code() {
    let node = FakeNode::start(vec![error(409, "needs_upgrade")]).await;
    let lock = client(&[&node.endpoint]).lock("l").shared();
    let Err(AcquireError::Call(CallError::BadRequest(refusal))) = lock.acquire().await else { panic!("no refusal") };
    assert_eq!(refusal.newer_code(), Some(NewerCode::NeedsUpgrade));
    assert!(refusal.message().ends_with("(needs_upgrade)"), "{refusal:?}");
}
