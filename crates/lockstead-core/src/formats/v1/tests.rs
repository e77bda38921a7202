//! The forms of level 1 carry a value whole or refuse it, and `level()` says which.

use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::jobs::{Due, RunResult, Schedule};
use crate::name::{CronExpression, ZoneName};
use crate::{
    Acquire, Cooldown, Extent, Fence, HeldBy, HolderView, KeyName, Level, Limited, LockKey, LockName, LockView,
    Metadata, Mode, Op, Outcome, OwnerName, Release, RequestId, Share, TermsView, Token, Ttl, Unshown, Via, WaiterView,
    WallTime, encoding, v1,
};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldOp(#[serde(with = "v1::Op")] Op);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct OldOutcome(#[serde(with = "v1::Outcome")] Outcome);

/// Checks that a value is read back whole if `refused` is `None`, and otherwise fails to encode with that name in the
/// error. `level` has to agree.
fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(level: Level, value: &T, refused: Option<&str>) {
    let encoded = bincode::serde::encode_to_vec(value, bincode::config::standard());
    match (encoded, refused) {
        (Ok(bytes), None) => assert_eq!(encoding::decode::<T>(&bytes).as_ref(), Ok(value)),
        (Err(error), Some(name)) => assert!(error.to_string().contains(name), "{error}"),
        (encoded, _) => panic!("{value:?} gave {encoded:?}"),
    }
    assert_eq!(level == Level::ONE, refused.is_none(), "the level of {value:?}");
}

fn check_op(op: Op, refused: Option<&str>) {
    check(op.level(), &OldOp(op), refused);
}

fn check_outcome(outcome: Outcome, refused: Option<&str>) {
    check(outcome.level(), &OldOutcome(outcome), refused);
}

fn lock(name: &str) -> LockKey {
    LockKey::in_default(&LockName::parse(name).unwrap())
}

fn labels() -> Metadata {
    Metadata::parse(vec![("k".to_owned(), "v".to_owned())]).unwrap()
}

fn acquire() -> Acquire {
    Acquire {
        lock: lock("a"),
        ttl: Ttl::DEFAULT,
        wait_ms: 1,
        queued_ms: 2,
        owner: Some(OwnerName::parse("me").unwrap()),
        request_id: Some(RequestId::parse("0123456789abcdef").unwrap()),
        delay_ms: 3,
        metadata: labels(),
        unless_done: true,
        mode: Mode::Exclusive,
        extent: Extent::default(),
        due: None,
        continued: false,
        sequence: None,
        holds: None,
    }
}

fn release() -> Release {
    Release { lock: lock("a"), token: Some(Token([7; 16])), result: None }
}

fn holder() -> HolderView {
    HolderView {
        fence: Fence(1),
        owner: Some(OwnerName::parse("me").unwrap()),
        key: Some(KeyName::parse("ci").unwrap()),
        mode: Mode::Exclusive,
        acquired_at: WallTime(2),
        left_ms: 3,
        metadata: labels(),
        cooldown: Some(Cooldown::Expired),
        done: true,
        terms: TermsView::default(),
    }
}

fn waiter() -> WaiterView {
    let owner = Some(OwnerName::parse("you").unwrap());
    WaiterView { owner, waiting_ms: 4, metadata: labels(), terms: TermsView::default() }
}

fn held() -> HeldBy {
    HeldBy { holders: vec![holder()], queue_len: 5, hold_off_ms: 6, is_done: true, ..HeldBy::default() }
}

#[test]
fn values_of_level_1_are_read_back_whole() {
    check_op(Op::Acquire(acquire()), None);
    check_op(Op::Release(release()), None);
    check_outcome(Outcome::Held(held()), None);
    check_outcome(Outcome::Got(LockView { holders: vec![holder()], waiters: vec![waiter(), waiter()] }), None);
    for what in [Limited::Locks, Limited::Bytes, Limited::Fences, Limited::LocksOfKey] {
        check_outcome(Outcome::LimitExceeded { what, limit: 1, current: 2 }, None);
    }
}

#[test]
fn a_request_with_a_newer_field_fails_to_encode() {
    check_op(Op::Acquire(Acquire { mode: Mode::Shared, ..acquire() }), Some("`mode`"));
    let semaphore = Extent::new(Share::semaphore(1, 2).unwrap(), Vec::new());
    for extent in [semaphore, Extent::new(Share::EXCLUSIVE, vec![lock("b")]), Extent::via(Via::Terraform)] {
        check_op(Op::Acquire(Acquire { extent, ..acquire() }), Some("`extent`"));
    }
    let schedule =
        Schedule { expression: CronExpression::parse("* * * * *").unwrap(), zone: ZoneName::parse("UTC").unwrap() };
    let due = Due { schedule, at: WallTime(1), period: WallTime(1), agreeing_zones: Vec::new() };
    check_op(Op::Acquire(Acquire { due: Some(Box::new(due)), ..acquire() }), Some("`due`"));
    check_op(Op::Release(Release { result: Some(RunResult::Done), ..release() }), Some("`result`"));
}

#[test]
fn an_outcome_with_a_newer_field_fails_to_encode() {
    check_outcome(Outcome::Held(HeldBy { lock: Some(lock("b")), ..held() }), Some("`lock`"));
    check_outcome(Outcome::Held(HeldBy { running_period: Some(WallTime(1)), ..held() }), Some("`running_period`"));
    let terms = TermsView { share: Share::SHARED, ..TermsView::default() };
    let holders = vec![holder(), HolderView { terms: terms.clone(), ..holder() }];
    check_outcome(Outcome::Held(HeldBy { holders: holders.clone(), ..held() }), Some("`terms`"));
    check_outcome(Outcome::Got(LockView { holders, waiters: Vec::new() }), Some("`terms`"));
    let waiters = vec![waiter(), WaiterView { terms, ..waiter() }];
    check_outcome(Outcome::Got(LockView { holders: Vec::new(), waiters }), Some("`terms`"));
    check_outcome(Outcome::Held(HeldBy { unshown: Unshown { holders: 1, permits: 1 }, ..held() }), Some("`unshown`"));
}

#[test]
fn a_newer_variant_fails_to_encode() {
    check_outcome(Outcome::NeedsUpgrade, Some("NeedsUpgrade"));
    check_outcome(Outcome::LimitExceeded { what: Limited::Jobs, limit: 1, current: 1 }, Some("Jobs"));
    check_outcome(Outcome::LimitExceeded { what: Limited::JobBytes, limit: 1, current: 1 }, Some("JobBytes"));
    check_outcome(Outcome::LimitExceeded { what: Limited::JobsOfKey, limit: 1, current: 1 }, Some("JobsOfKey"));
}
