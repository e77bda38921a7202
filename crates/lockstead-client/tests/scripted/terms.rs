//! Shared locks, semaphores and several locks at once.

use std::time::Duration;

use lockstead_client::api::ErrorCode;
use lockstead_client::{AcquireError, CallError};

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
        "holders":[{"fence":6,"mode":"shared","acquired_at":"","expires_in_ms":1,"metadata":{},"done":false,
        "names":["b"],"permits":2,"limit":200}]}}"#;
    let node = FakeNode::start(vec![say(409, full), say(409, full)]).await;
    let lock = client(&[&node.endpoint]).lock("a").also("b");
    let expected =
        r#""b" is not free: 150 holding, 199 of 200 permits taken, 2 waiting; the oldest holder has fence 6"#;
    for refused in [lock.acquire().await.unwrap_err(), lock.try_acquire().await.unwrap_err()] {
        assert_eq!(refused.to_string(), expected);
        assert!(matches!(refused, AcquireError::Held(lock) if lock.name == "b" && lock.held.holder_count == 150));
    }
}

#[tokio::test]
async fn a_refusal_says_that_the_lock_is_paused() {
    let paused = HELD.replace(r#""name""#, r#""paused":{"reason":"sale","at":"","by":null},"name""#);
    let node = FakeNode::start(vec![say(409, &paused)]).await;
    let Err(AcquireError::Held(lock)) = client(&[&node.endpoint]).lock("l").acquire().await else { panic!("not held") };
    assert_eq!(lock.paused.unwrap().reason, "sale");
}

#[tokio::test]
async fn a_refusal_without_its_name_or_counts_is_not_guessed_at() {
    for field in [r#""name":"l","#, r#""holder_count":0,"#, r#""queue_len":3,"#] {
        let node = FakeNode::start(vec![say(409, &HELD.replace(field, ""))]).await;
        let refused = client(&[&node.endpoint]).lock("l").acquire().await.unwrap_err();
        assert!(matches!(refused, AcquireError::Call(CallError::NotUnderstood { .. })), "{field} {refused:?}");
    }
}

#[tokio::test]
async fn a_refusal_has_its_code_unless_only_a_newer_node_knows_that() {
    let codes = [
        ("needs_upgrade", ErrorCode::NeedsUpgrade),
        ("already_done", ErrorCode::AlreadyDone),
        ("clock_ahead", ErrorCode::ClockAhead),
        ("job_ahead", ErrorCode::JobAhead),
        ("other_zone", ErrorCode::OtherZone),
        ("unknown_job", ErrorCode::UnknownJob),
        ("job_running", ErrorCode::JobRunning),
        ("job_started", ErrorCode::JobStarted),
        ("invalid_prefix", ErrorCode::InvalidPrefix),
        ("cancelled", ErrorCode::Cancelled),
        ("superseded", ErrorCode::Superseded),
        ("brand_new", ErrorCode::Unknown),
    ];
    let node = FakeNode::start(codes.iter().map(|(text, _)| error(409, text)).collect()).await;
    let client = client(&[&node.endpoint]);
    for (text, code) in codes {
        let refused = client.reset_job("j", 1).await.unwrap_err();
        assert_eq!(refused.code(), Some(code), "{text}");
        assert_eq!(refused.to_string(), format!("m ({code})"));
    }
}
