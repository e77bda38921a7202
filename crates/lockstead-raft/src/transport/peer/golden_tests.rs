//! The bytes of each frame are what a node of another version gets. A change of them is a new version of frames, or of
//! the protocol.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Arc;

use lockstead_api::{AddressKind, MemberAnswer, MemberChange, MemberRefusal, MemberRequest, MembershipId, ToGo};
use lockstead_core::insight::{
    CallerHolds, Figures, Link, LinkExtra, QueueReport, QueueSummary, QueuesAsk, Top, TopAsk,
};
use lockstead_core::swap::{Change, Found, Standing, Step, Swap};
use lockstead_core::{
    Acquire, Break, BreakReason, Broken, Caller, Cancel, ClusterId, Cooldown, Extent, Fence, Get, GiveBack, Grant,
    HeldBy, HolderView, Incarnation, KeyAction, KeyChange, KeyHash, KeyName, Level, Limited, LockKey, LockName,
    LockView, Metadata, Mode, Op, Outcome, OwnerName, Proof, Readable, Release, Renew, Renewal, RequestId, Share,
    TermsView, Token, Ttl, Unshown, Via, WaitedFor, WaiterView, WallTime,
};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::call_server::{LinkAnswer, LinkCall};
use super::calls::{EligibilityReport, NoDecision, PeerAnswer, PeerCall, Restated, SentCall};
use super::frame::{append_frame, decode};
use super::hello::{Advertised, Hello, HelloAnswer, NodeCard, Purpose, RefusedWhy, Welcome};
use super::starts::Position;
use super::wire::{AppendAnswer, RaftAnswer, RaftCall, SnapshotCall};
use crate::mutations::check_mutations;
use crate::storage::store::first_snapshot;
use crate::types::{BatchBytes, Entry, LogId, Member, Vote};

/// Of [`vote`]: openraft writes the node as an option.
const VOTE: &str = "03 0102 01";
/// Of [`log_id`].
const LOG_ID: &str = "03 fb0201";
const MEMBERSHIP: &str = "05 332d323538";
const CARD: &str = "02 09 05 fb2c01 04 01 03 fb0201";
/// Peer and api address, incarnation, version, starts, process.
const MEMBER: &str = "03703a32 03613a31 09 05312e322e33 05 fb2c01";
/// Namespace, zero, name.
const LOCK: &str = "09 64656661756c74 00 61";
const TOKEN: &str = "abababababababababababababababab";
const TEXT: &str = "02 6e6f";

/// The content of a frame, and the decoder of its kind.
type Checked = (Vec<u8>, fn(&[u8]));

thread_local! {
    /// What [`check`] has seen on this thread.
    static CHECKED: RefCell<Vec<Checked>> = const { RefCell::new(Vec::new()) };
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

/// The message in its frame: four bytes of length, the version, and `body`. Read back, it is the same.
fn check<T: Serialize + DeserializeOwned>(message: &T, body: &str) {
    let mut frame = Vec::new();
    append_frame(&mut frame, message).unwrap();
    let body = body.replace(' ', "");
    assert_eq!(hex(&frame), format!("{:08x}01{body}", body.len() / 2 + 1));
    let read: T = decode(&frame[4..]).unwrap();
    let mut again = Vec::new();
    append_frame(&mut again, &read).unwrap();
    assert_eq!(again, frame);
    CHECKED.with_borrow_mut(|checked| checked.push((frame.split_off(4), encode_again::<T>)));
}

fn encode_again<T: Serialize + DeserializeOwned>(content: &[u8]) {
    if let Ok(message) = decode::<T>(content) {
        let mut frame = Vec::new();
        append_frame(&mut frame, &message).unwrap();
        decode::<T>(&frame[4..]).unwrap();
    }
}

fn decided(outcome: Outcome) -> PeerAnswer {
    PeerAnswer::of_all(vec![Ok((outcome, 5))])
}

/// Checks a request without extras.
fn check_request(op: Op, body: &str) {
    check_equal(&PeerCall::decide(Caller::Trusted, op), &format!("0d 00 {body} 00"));
}

/// As of [`check`], and what is read back is equal.
fn check_equal<T: Serialize + DeserializeOwned + PartialEq + Debug>(message: &T, body: &str) {
    check(message, body);
    let mut frame = Vec::new();
    append_frame(&mut frame, message).unwrap();
    assert_eq!(decode::<T>(&frame[4..]).unwrap(), *message);
}

fn vote() -> Vote {
    Vote::new_committed(3, 2)
}

fn log_id() -> LogId {
    LogId::new_term_index(3, 258)
}

fn card() -> NodeCard {
    let opened = Position::new(Some(&Vote::new(4, 1)), Some(&log_id()));
    NodeCard { node_id: 2, incarnation: Incarnation(9), starts: 5, process: 300, opened }
}

fn member() -> Member {
    let (peer, api, version) = ("p:2".to_owned(), "a:1".to_owned(), "1.2.3".to_owned());
    Member { peer, api, incarnation: Incarnation(9), version, starts: 5, process: 300 }
}

fn lock() -> LockKey {
    LockKey::in_default(&LockName::parse("a").unwrap())
}

fn no() -> String {
    "no".to_owned()
}

#[test]
fn the_hello_lies_in_these_bytes() {
    let hello = |purpose| Hello {
        protocol: 1,
        cluster: Some(ClusterId(7)),
        from: card(),
        to: Some((1, Incarnation(8))),
        purpose,
        version: "1.2.3".to_owned(),
    };
    let purposes = [Purpose::Raft, Purpose::Calls, Purpose::Join, Purpose::Probe];
    for (number, purpose) in purposes.into_iter().enumerate() {
        check_equal(&hello(purpose), &format!("01 0107 {CARD} 010108 0{number} 05312e322e33"));
    }
    let first = Hello { cluster: None, to: None, ..hello(Purpose::Join) };
    check_equal(&first, &format!("01 00 {CARD} 00 02 05312e322e33"));
}

#[test]
fn the_answer_to_a_hello_lies_in_these_bytes() {
    let welcome = |known| Welcome { cluster: Some(ClusterId(7)), card: card(), known, version: "1.2.3".to_owned() };
    check_equal(&HelloAnswer::Welcome(welcome(Some(member()))), &format!("00 0107 {CARD} 01 {MEMBER} 05312e322e33"));
    check_equal(&Advertised { peer: "p:2".to_owned(), api: "a:1".to_owned() }, "03703a32 03613a31");
    check_equal(&HelloAnswer::Welcome(welcome(None)), &format!("00 0107 {CARD} 00 05312e322e33"));
    let reasons = [
        RefusedWhy::Protocol,
        RefusedWhy::WrongNode,
        RefusedWhy::WrongCluster,
        RefusedWhy::WrongIncarnation,
        RefusedWhy::OldStart,
        RefusedWhy::SecondProcess,
        RefusedWhy::Removed,
        RefusedWhy::Itself,
        RefusedWhy::Storage,
    ];
    for (number, why) in reasons.into_iter().enumerate() {
        check_equal(&HelloAnswer::Refused { why, text: no() }, &format!("01 0{number} {TEXT}"));
    }
}

#[test]
fn calls_of_raft_lie_in_these_bytes() {
    let batch = Entry { log_id: log_id(), payload: EntryPayload::Normal(BatchBytes(Arc::from(&b"facts"[..]))) };
    let blank = Entry { log_id: log_id(), payload: EntryPayload::Blank };
    let (prev_log_id, leader_commit) = (Some(log_id()), Some(log_id()));
    let append = AppendEntriesRequest { vote: vote(), prev_log_id, entries: vec![blank, batch], leader_commit };
    let entries = format!("02 {LOG_ID} 00 {LOG_ID} 01 05 6661637473");
    check(&(7_u64, RaftCall::Append(append)), &format!("07 00 {VOTE} 01 {LOG_ID} {entries} 01 {LOG_ID}"));
    let asked = || VoteRequest::new(Vote::new(3, 2), Some(log_id()));
    check(&(7_u64, RaftCall::Vote(asked().into())), &format!("07 01 03 0102 00 01 {LOG_ID} 00"));
    check(&(7_u64, RaftCall::PreVote(asked().into())), &format!("07 02 03 0102 00 01 {LOG_ID} 00"));
    let handed_over = VoteRequest { leadership_transfer_from: Some(Vote::new_committed(2, 1)), ..asked() };
    check(&(7_u64, RaftCall::Vote(handed_over.into())), &format!("07 01 03 0102 00 01 {LOG_ID} 01"));
    let snapshot = first_snapshot(lockstead_core::Residue::default(), 2, member());
    let call = SnapshotCall { vote: vote(), meta: snapshot.meta, data: b"data".to_vec() };
    // The label and the membership's log id, its one set of one voter, its one node; a text that openraft leaves empty.
    let meta = format!("01 00 00 01 00 00 01 01 02 01 02 {MEMBER} 00");
    check(&(7_u64, RaftCall::Snapshot(call)), &format!("07 03 {VOTE} {meta} 04 64617461"));
    let transfer = TransferLeaderRequest::new(vote(), 5, Some(log_id()));
    check(&(7_u64, RaftCall::Transfer(transfer)), &format!("07 04 {VOTE} 05 01 {LOG_ID}"));
}

#[test]
fn answers_of_raft_lie_in_these_bytes() {
    let check = |answer: RaftAnswer, body: &str| {
        check_equal(&(7_u64, Ok::<_, String>(answer)), &format!("07 00 {body}"));
    };
    check(RaftAnswer::Append(AppendAnswer::Success), "00 00");
    check(RaftAnswer::Append(AppendAnswer::PartialSuccess(Some(log_id()))), &format!("00 01 01 {LOG_ID}"));
    check(RaftAnswer::Append(AppendAnswer::Conflict), "00 02");
    check(RaftAnswer::Append(AppendAnswer::HigherVote(vote())), &format!("00 03 {VOTE}"));
    let voted = || VoteResponse::new(vote(), Some(log_id()), true);
    check(RaftAnswer::Vote(voted()), &format!("01 {VOTE} 01 01 {LOG_ID}"));
    check(RaftAnswer::PreVote(voted()), &format!("02 {VOTE} 01 01 {LOG_ID}"));
    check(RaftAnswer::Snapshot(SnapshotResponse::new(vote())), &format!("03 {VOTE}"));
    check(RaftAnswer::Transfer(Ok(())), "04 00");
    let changed = TransferLeaderError::VoteChanged { expected: vote(), actual: vote() };
    check(RaftAnswer::Transfer(Err(changed)), &format!("04 01 00 {VOTE} {VOTE}"));
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(log_id()), actual: None };
    check(RaftAnswer::Transfer(Err(behind)), &format!("04 01 01 01 {LOG_ID} 00"));
    check_equal(&super::wire::PROGRESS, "00 00 05");
    check_equal(&(7_u64, Err::<RaftAnswer, _>(no())), &format!("07 01 {TEXT}"));
}

#[test]
fn calls_lie_in_these_bytes() {
    let check_call = |call: PeerCall, body: &str| {
        let ask = LinkCall::Ask { number: 6, call: SentCall::Owned(call), time_left_ms: 300 };
        check_equal(&ask, &format!("00 06 {body} fb2c01"));
    };
    check_equal(&LinkCall::Cancel { number: 6 }, "01 06");
    let give_back = GiveBack { lock: lock(), fence: Fence(300), term: 3 };
    check_equal(&LinkCall::GiveBack(give_back), &format!("02 {LOCK} fb2c01 03"));
    check_equal(&LinkCall::Ping, "03");
    let key = Caller::Key(KeyHash([0xcd; 32]));
    let hash = "cd".repeat(32);
    check_call(PeerCall::decide(key, Op::Get(Get { lock: lock() })), &format!("0d 01 {hash} 03 {LOCK} 00"));
    check_call(PeerCall::Record { node_id: 2, member: member() }, &format!("02 02 {MEMBER}"));
    check_call(PeerCall::Restate, "03");
    check_call(PeerCall::Eligibility, "04");
    check_call(PeerCall::ReadPoint, "05");
    check_call(PeerCall::Raise(Level::TWO), "07 02");
    check_call(PeerCall::Mark(Level::TWO), "08 02");
    check_call(PeerCall::Status, "09");
    check_call(PeerCall::Progress, "0b");
    check_call(PeerCall::History { upto: 1, offset: 2 }, "0c 01 02");
    check_call(PeerCall::Dial(2), "0e 02");
    check_call(PeerCall::Promote(2), "0f 02");
    check_call(PeerCall::Priority, "10");
    check_call(PeerCall::Script(crate::ScriptCall::Keep(vec![7])), "14 00 01 07");
    check_call(PeerCall::Script(crate::ScriptCall::Find(vec![7])), "14 01 01 07");
    check_call(PeerCall::Script(crate::ScriptCall::Flush), "14 02");
    check_call(
        PeerCall::Chains(QueuesAsk { lock: Some(lock()), ..QueuesAsk::of_all(9) }),
        &format!("15 00 01 {LOCK} 09"),
    );
    check_call(PeerCall::Chains(QueuesAsk::of_all(9)), "15 00 00 09");
    check_call(PeerCall::Refusals(vec![(lock(), 7)]), &format!("16 01 {LOCK} 07"));
    let ask = TopAsk { readable: Readable::default(), prefix: no(), window_ms: 5, count: 6 };
    check_call(PeerCall::Top(ask), &format!("13 00 {TEXT} 05 06"));
    let gets = vec![Op::Get(Get { lock: lock() }); 2];
    check_call(PeerCall::decide_all(Caller::Trusted, gets), &format!("11 00 02 03 {LOCK} 00 03 {LOCK} 00"));
}

#[test]
fn common_requests_lie_in_these_bytes() {
    let acquire = Acquire {
        lock: lock(),
        ttl: Ttl::DEFAULT,
        wait_ms: 8,
        queued_ms: 9,
        owner: Some(OwnerName::parse("me").unwrap()),
        request_id: Some(RequestId::parse("0123456789abcdef").unwrap()),
        delay_ms: 10,
        metadata: Metadata::parse(vec![("k".to_owned(), "v".to_owned())]).unwrap(),
        unless_done: true,
        extent: Extent::default(),
        mode: Mode::Exclusive,
        due: None,
        continued: false,
        new_use: false,
        sequence: None,
        holds: None,
    };
    let request_id = "01 10 30313233343536373839616263646566";
    check_request(
        Op::Acquire(acquire),
        &format!("00 {LOCK} fb3075 08 09 01026d65 {request_id} 0a 01 016b 0176 01 00 00 00"),
    );
    let token = Some(Token([0xab; 16]));
    let release = Release { lock: lock(), token, result: None, use_number: 0 };
    check_request(Op::Release(release), &format!("01 {LOCK} 01 {TOKEN} 00"));
    let renew = |proof| Op::Renew(Renew { lock: lock(), proof, ttl: Some(Ttl::DEFAULT), done: false });
    check_request(renew(Proof::Token(token)), &format!("02 {LOCK} 00 01 {TOKEN} 01 fb3075 00"));
    check_request(renew(Proof::Owner(OwnerName::parse("me").unwrap())), &format!("02 {LOCK} 01 026d65 01 fb3075 00"));
    check_request(Op::Get(Get { lock: lock() }), &format!("03 {LOCK}"));
    let give_back = GiveBack { lock: lock(), fence: Fence(300), term: 3 };
    check_request(Op::GiveBack(give_back), &format!("04 {LOCK} fb2c01 03"));
    let reason = BreakReason::parse("no").unwrap();
    let breaking = Break { lock: lock(), fence: Fence(300), reason, holder_is_dead: true };
    check_request(Op::Break(breaking), &format!("05 {LOCK} fb2c01 {TEXT} 01"));
    let revoke = KeyChange::new(KeyName::parse("me").unwrap(), KeyAction::Revoke);
    check_request(Op::Key(revoke), "06 026d65 07 6b657973006d65 02");
}

#[test]
fn requests_and_outcomes_with_terms_lie_in_these_bytes() {
    let acquire = Acquire {
        lock: lock(),
        ttl: Ttl::DEFAULT,
        wait_ms: 8,
        queued_ms: 9,
        owner: None,
        request_id: None,
        delay_ms: 10,
        metadata: Metadata::default(),
        unless_done: false,
        mode: Mode::Shared,
        extent: Extent::new(Share::semaphore(2, 8).unwrap(), Vec::new()),
        due: None,
        continued: false,
        new_use: false,
        sequence: None,
        holds: None,
    };
    let pool = Acquire { extent: Extent::of_pool(Share::SHARED, vec![lock()]), ..acquire.clone() };
    check_request(Op::Acquire(pool), &format!("00 {LOCK} fb3075 08 09 00 00 0a 00 00 01 03 00 01 {LOCK} 00"));
    check_request(Op::Acquire(acquire), &format!("00 {LOCK} fb3075 08 09 00 00 0a 00 00 01 01 010208 00 00"));
    let held = HeldBy { unshown: Unshown { holders: 3, permits: 4 }, lock: Some(lock()), ..HeldBy::default() };
    check_equal(&decided(Outcome::Held(held)), &format!("0e 01 00 00 00 00 0304 01 {LOCK} 00 05"));
    check_equal(&decided(Outcome::NeedsUpgrade), "0e 0e 05");
}

#[test]
fn polls_and_cancels_lie_in_these_bytes() {
    let request_id = RequestId::parse("0000000000000000").unwrap();
    let id = format!("10 {}", "30".repeat(16));
    let acquire = Acquire {
        lock: lock(),
        ttl: Ttl::DEFAULT,
        wait_ms: 8,
        queued_ms: 9,
        owner: None,
        request_id: Some(request_id.clone()),
        delay_ms: 10,
        metadata: Metadata::default(),
        unless_done: false,
        mode: Mode::Exclusive,
        extent: Extent::default(),
        due: None,
        continued: true,
        new_use: false,
        sequence: None,
        holds: None,
    };
    let call = PeerCall::decide(Caller::Trusted, Op::Acquire(acquire.clone()));
    check_equal(&call, &format!("0d 00 00 {LOCK} fb3075 08 09 00 01 {id} 0a 00 00 00 00 00 01 00"));
    let call = PeerCall::decide(Caller::Trusted, Op::Acquire(Acquire { sequence: Some(11), ..acquire.clone() }));
    check_equal(&call, &format!("0d 00 00 {LOCK} fb3075 08 09 00 01 {id} 0a 00 00 00 00 00 02 00 01 0b"));
    let holds = Some(CallerHolds::parse(b"7, 8?, ?").into());
    let plain = Acquire { continued: false, ..acquire.clone() };
    let call = PeerCall::decide(Caller::Trusted, Op::Acquire(Acquire { holds, ..plain }));
    let bytes = format!("0d 00 00 {LOCK} fb3075 08 09 00 01 {id} 0a 00 00 00 00 00 01 02 02 0700 0801 01");
    check_equal(&call, &bytes);
    let without_extras = PeerCall::Lock4(Caller::Trusted, Op::Acquire(acquire), Vec::new());
    std::panic::catch_unwind(|| append_frame(&mut Vec::new(), &without_extras)).expect_err("the flag was dropped");
    let cancel = Cancel { lock: lock(), extent: Extent::default(), request_id, except_fence: Some(Fence(7)) };
    check_request(Op::Cancel(cancel), &format!("0a {LOCK} 00 {id} 01 07"));
    check_equal(&decided(Outcome::Cancelled), "0e 18 05");
    check_equal(&decided(Outcome::CancelNoted), "0e 19 05");
}

#[test]
fn changes_of_notes_and_their_outcomes_lie_in_these_bytes() {
    use lockstead_core::jobs::Pause;
    use lockstead_core::notes::{LockPause, NoteChange, Sequenced};
    let reason = BreakReason::parse("r").unwrap();
    for (change, bytes) in [
        (NoteChange::Pause(reason.clone(), Some(7)), "00 0172 0107"),
        (NoteChange::Resume, "01"),
        (NoteChange::ResetSequence(Fence(7)), "02 07"),
    ] {
        check_request(Op::Note(lock(), change), &format!("0b {LOCK} {bytes}"));
    }
    let pause = LockPause { pause: Pause { reason, at: WallTime(7), by: None }, until: Some(WallTime(8)) };
    let last = Sequenced { number: 6, fence: Fence(7), at: WallTime(8), key: None, labels: Metadata::default() };
    for (outcome, bytes) in [
        (Outcome::Paused(lock(), Box::new(pause)), format!("1a {LOCK} 0172 07 00 0108")),
        (Outcome::Superseded(lock(), Box::new(last)), format!("1b {LOCK} 06 07 08 00 00")),
        (Outcome::GotNoted(LockView::default(), Unshown::default(), Box::default()), "1c 0000 0000 00".to_owned()),
        (Outcome::LimitExceeded { what: Limited::SequencesOfKey, limit: 1, current: 2 }, "02 09 01 02".to_owned()),
        (Outcome::FailedCheck("w".to_owned()), "1d 0177".to_owned()),
    ] {
        check_equal(&decided(outcome), &format!("0e {bytes} 05"));
    }
}

#[test]
fn a_change_of_rights_and_its_refusal_lie_in_these_bytes() {
    use lockstead_core::{KeyRefusal, Scope};
    let set = KeyAction::Set { revision: 7, scopes: vec![Scope::parse("read:a").unwrap()], locks_max: Some(9) };
    let change = KeyChange::new(KeyName::parse("me").unwrap(), set);
    check_request(Op::Key(change), "06 026d65 07 6b657973006d65 03 07 01 06726561643a61 0109");
    check_equal(&decided(Outcome::KeyRefused(KeyRefusal::OtherRevision(8))), "0e 0d 04 08 05");
}

#[test]
fn steps_and_their_outcomes_lie_in_these_bytes() {
    use lockstead_core::{StepChange, StepId, StepReport};
    let (id, id_bytes) = (StepId(Token([0xab; 16])), "ab".repeat(16));
    let step = |change| Op::Step(lock(), OwnerName::parse("o").unwrap(), change);
    for (change, bytes) in [
        (StepChange::Find, "00".to_owned()),
        (StepChange::Begin(id, Some(Ttl::DEFAULT)), format!("01 {id_bytes} 01 fb3075")),
        (StepChange::Renew(id, None), format!("02 {id_bytes} 00")),
        (StepChange::End(id), format!("03 {id_bytes}")),
        (StepChange::Release(Fence(7), 2), "04 07 02".to_owned()),
    ] {
        check_equal(&PeerCall::decide(Caller::Trusted, step(change)), &format!("0d 00 0c {LOCK} 016f {bytes} 00"));
    }
    for (outcome, bytes) in [
        (Outcome::Steps(StepReport { fence: Fence(7), is_released: true, steps: 2 }), "1e 07 01 02"),
        (Outcome::OwnedWith(KeyName::parse("k").unwrap()), "1f 016b"),
        (Outcome::LimitExceeded { what: Limited::Steps, limit: 1, current: 2 }, "02 0a 01 02"),
    ] {
        check_equal(&decided(outcome), &format!("0e {bytes} 05"));
    }
    check_equal(&TermsView { is_released: true, ..TermsView::default() }, "0101 00 04");
}

#[test]
fn use_numbers_lie_in_these_bytes() {
    let call = |op| PeerCall::decide(Caller::Trusted, op);
    let release = |use_number| Op::Release(Release { lock: lock(), token: None, result: None, use_number });
    check_equal(&call(release(0)), &format!("0d 00 01 {LOCK} 00 00 00"));
    check_equal(&call(release(7)), &format!("0d 00 01 {LOCK} 00 00 01 04 07"));
    check_equal(&decided(Outcome::OtherUse(7)), "0e 20 07 05");

    let body = serde_json::json!({"name": "a", "new_use": true});
    let acquire = serde_json::from_value::<lockstead_api::AcquireRequest>(body).unwrap().check(60_000).unwrap();
    let acquire = Op::Acquire(Acquire { lock: lock(), ..acquire });
    check_equal(&call(acquire), &format!("0d 00 00 {LOCK} fb3075 00 00 00 00 00 00 00 00 00 00 01 03"));
}

#[test]
fn terms_and_grants_from_pools_lie_in_these_bytes() {
    let terms = TermsView { locks: vec![lock()], ..TermsView::default() };
    for (via, is_pool, kind) in [
        (Via::Native, false, "00"),
        (Via::Redis, false, "01"),
        (Via::Terraform, false, "02"),
        (Via::Native, true, "03"),
    ] {
        check_equal(&TermsView { via, is_pool, ..terms.clone() }, &format!("0101 01 {LOCK} {kind}"));
    }
    let (fence, token, ttl) = (Fence(9), Token([0xab; 16]), Ttl::DEFAULT);
    let grant = Grant { fence, token, ttl, left_ms: 7, renewed: false, term: 3, fresh: true };
    let answer = decided(Outcome::GrantedFromPool(grant, lock()));
    check_equal(&answer, &format!("0e 17 09 {TOKEN} fb3075 07 00 03 01 {LOCK} 05"));
}

#[test]
fn swaps_lie_in_these_bytes() {
    let request_id = RequestId::parse("0000000000000000").unwrap();
    let (id, open) =
        (format!("10 {}", "30".repeat(16)), Standing::Open { fence: Fence(7), request_id: request_id.clone() });
    let step = Step { lock: lock(), expected: open, change: Some(Change::Retime(Ttl::DEFAULT, Metadata::default())) };
    check_request(
        Op::Swap(Swap { request_id, steps: vec![step] }),
        &format!("08 {id} 01 {LOCK} 01 07 {id} 01 01 fb3075 00"),
    );
    check_equal(&decided(Outcome::Swapped), "0e 14 05");
    check_equal(&decided(Outcome::Seen(vec![Found::free()])), "0e 15 01 00 00 00 05");
    check_equal(&Extent::via(Via::Terraform), "02 02");
}

#[test]
fn outcomes_lie_in_these_bytes() {
    let check_outcome = |outcome, body: &str| check_equal(&decided(outcome), &format!("0e {body} 05"));
    let grant = Grant {
        fence: Fence(300),
        token: Token([0xab; 16]),
        ttl: Ttl::DEFAULT,
        left_ms: 7,
        renewed: false,
        term: 3,
        fresh: true,
    };
    check_outcome(Outcome::Granted(grant), &format!("00 fb2c01 {TOKEN} fb3075 07 00 03 01"));
    let holder = HolderView {
        fence: Fence(300),
        owner: Some(OwnerName::parse("me").unwrap()),
        key: None,
        mode: Mode::Shared,
        acquired_at: WallTime(300),
        left_ms: 7,
        metadata: Metadata::default(),
        cooldown: Some(Cooldown::Expired),
        done: false,
        terms: TermsView::default(),
    };
    let seen = "01 fb2c01 01026d65 00 01 fb2c01 07 00 01 00 00 0101 00 00";
    let held =
        HeldBy { holders: vec![holder.clone()], queue_len: 4, hold_off_ms: 6, is_done: true, ..HeldBy::default() };
    check_outcome(Outcome::Held(held), &format!("01 {seen} 04 06 01 0000 00 00"));
    check_outcome(Outcome::LimitExceeded { what: Limited::Bytes, limit: 9, current: 8 }, "02 01 09 08");
    check_outcome(Outcome::RequestIdReused, "03");
    check_outcome(Outcome::Released, "04");
    check_outcome(
        Outcome::Renewed(Renewal { fence: Fence(300), ttl: Ttl::DEFAULT, left_ms: 7 }),
        "05 fb2c01 fb3075 07",
    );
    check_outcome(Outcome::NotHolder, "06");
    let waiter = WaiterView { owner: None, waiting_ms: 2, metadata: Metadata::default(), terms: TermsView::default() };
    let view = LockView { holders: vec![holder], waiters: vec![waiter] };
    check_outcome(Outcome::Got(view), &format!("07 {seen} 01 00 02 00 0101 00 00"));
    check_outcome(Outcome::NotHeld, "08");
    check_outcome(Outcome::GaveBack, "09");
    check_outcome(Outcome::Broken(Broken { fence: Fence(300), left_ms: 7 }), "0a fb2c01 07");
}

#[test]
fn answers_lie_in_these_bytes() {
    let check = |answer: PeerAnswer, body: &str| {
        check_equal(&LinkAnswer::Answered { number: 6, answer }, &format!("00 06 {body}"));
    };
    check(PeerAnswer::HandedOver, "03");
    check(PeerAnswer::Restated(Restated { upto: 258, applied: 5 }), "04 fb0201 05");
    check(PeerAnswer::Eligibility(EligibilityReport { complete: true, votes: false }), "05 01 00");
    check(PeerAnswer::NotLeader, "06");
    check(PeerAnswer::NoQuorum, "07");
    check(PeerAnswer::OutcomeUnknown, "08");
    check(PeerAnswer::Founding, "09");
    check(PeerAnswer::ReadPoint { index: 258 }, "0a fb0201");
    let waited_for = WaitedFor { lock: lock(), waiting: 2, longest_wait_ms: 7 };
    let link =
        Link { lock: Some(lock()), waiting_ms: 3, hold: Some((Fence(4), 5)), is_in_cycle: true, ..Link::default() };
    let shown = vec![QueueSummary { waited_for, standbys: 6, chain: vec![link] }];
    let report = QueueReport { requests: 1, standbys: 2, locks: 3, longest_wait_ms: 4, cycles: 5, shown };
    let mut newer = report;
    newer.shown[0].chain[0].extras = vec![
        LinkExtra::Certain,
        LinkExtra::Kept,
        LinkExtra::Broken,
        LinkExtra::Expired,
        LinkExtra::WaitsForPaused(lock()),
    ];
    check(
        PeerAnswer::chains(newer.clone()),
        &format!("17 01 02 03 04 05 01 {LOCK} 02 07 06 01 01 {LOCK} 03 01 04 05 00 00 01 01 05 00 01 02 03 04 {LOCK}"),
    );
    assert_eq!(PeerAnswer::chains(newer.clone()).into_report(), Some(newer));
    check(PeerAnswer::Counted, "18");
    let locks = vec![(lock(), Figures { waited_ms: 1, held_ms: 2, refusals: 3, expiries: 4, holds: 5 })];
    let top = Top { since: WallTime(9), is_approximate: true, locks, prefixes: Vec::new() };
    check(PeerAnswer::Top(top), &format!("15 09 01 01 {LOCK} 01 02 03 04 05 00"));
    check(PeerAnswer::AtLevel, "0c");
    let vitals = super::StatusReport {
        wall: WallTime(5),
        median: Some(WallTime(6)),
        sync_us: Some(7),
        missed: Some([3].into()),
    };
    check(PeerAnswer::Status(vitals), "0d 05 01 06 01 07 01 01 03");
    let (lost, narrow, doubt) = ([(6, 7)].into(), [(8, 9)].into(), Some(no()));
    let signs = super::ProgressReport {
        up_ms: 1,
        unsynced_ms: 2,
        uncommitted_ms: 3,
        applied: 4,
        start_point: 5,
        lost,
        narrow,
        doubt,
    };
    check(PeerAnswer::Progress(signs), &format!("0f 01 02 03 04 05 01 06 07 01 08 09 01 {TEXT}"));
    check(PeerAnswer::History(Some(vec![7])), "10 01 01 07");
    check(PeerAnswer::Dialed { answers: true }, "11 01");
    check(PeerAnswer::Priority(super::PriorityReport { priority: 5, is_willing: true }), "12 05 01");
    check(PeerAnswer::Script(Some(vec![7])), "16 01 01 07");
    let undecided = [NoDecision::NotLeader, NoDecision::NoQuorum, NoDecision::OutcomeUnknown, NoDecision::Founding];
    let each = undecided.map(Err).into_iter().chain([Ok((Outcome::Released, 5))]).collect();
    check(PeerAnswer::of_all(each), "13 05 0100 0101 0102 0103 00 04 05");
    check_equal(&LinkAnswer::Withdrawn { number: 6 }, "01 06");
    check_equal(&LinkAnswer::Pong, "02");
}

#[test]
fn changes_of_the_membership_lie_in_these_bytes() {
    let if_match = Some(MembershipId { term: 3, index: 258 });
    let (peer, api) = ("p:2".to_owned(), "a:1".to_owned());
    for (change, body) in [
        (MemberChange::Add { id: 4, peer: peer.clone(), api: api.clone() }, "00 04 03703a32 03613a31"),
        (MemberChange::Move { id: 4, peer, api }, "01 04 03703a32 03613a31"),
        (MemberChange::Remove { id: 4 }, "02 04"),
        (MemberChange::Promote { id: 4 }, "03 04"),
        (MemberChange::Demote { id: 4 }, "04 04"),
        (MemberChange::Lead { to: Some(4) }, "05 01 04"),
        (MemberChange::EndHoldOff, "06"),
    ] {
        let request = MemberRequest { change, if_match, wait_ms: 6, force: Some(ClusterId(7)) };
        check_equal(&PeerCall::Change(request), &format!("01 {body} 01 {MEMBERSHIP} 06 0107"));
    }
}

#[test]
fn answers_about_the_membership_lie_in_these_bytes() {
    let (membership, to_go) = (MembershipId { term: 3, index: 258 }, Some(ToGo::new(5, 6)));
    let mut reply = MemberAnswer::new(membership, 2);
    reply.to_go = to_go;
    reply.warning = Some(no());
    check_equal(&PeerAnswer::Changed(reply), &format!("01 {MEMBERSHIP} 01 02 01 05 06 01 {TEXT}"));
    let misaddressed = |kind| MemberRefusal::AddressDiffers { id: 4, kind, advertised: no() };
    for (refusal, body) in [
        (MemberRefusal::WouldLoseQuorum(no()), format!("00 {TEXT}")),
        (MemberRefusal::NotCaughtUp { text: no(), to_go }, format!("01 {TEXT} 01 05 06")),
        (MemberRefusal::ChangeInProgress, "02".to_owned()),
        (MemberRefusal::NodeIdReused(no()), format!("03 {TEXT}")),
        (MemberRefusal::AddressInUse(no()), format!("04 {TEXT}")),
        (MemberRefusal::NodeUnreachable(no()), format!("05 {TEXT}")),
        (MemberRefusal::MembershipChanged { now: membership }, format!("06 {MEMBERSHIP}")),
        (MemberRefusal::UnknownNode(4), "07 04".to_owned()),
        (MemberRefusal::WrongCluster(ClusterId(7)), "08 07".to_owned()),
        (misaddressed(AddressKind::Peer), format!("09 04 00 {TEXT}")),
        (misaddressed(AddressKind::Api), format!("09 04 01 {TEXT}")),
        (MemberRefusal::LocksHeld, "0a".to_owned()),
    ] {
        check_equal(&PeerAnswer::Refused(refusal), &format!("02 {body}"));
    }
}

#[test]
fn no_bytes_that_pass_for_a_frame_can_stop_a_node() {
    the_hello_lies_in_these_bytes();
    the_answer_to_a_hello_lies_in_these_bytes();
    calls_of_raft_lie_in_these_bytes();
    answers_of_raft_lie_in_these_bytes();
    calls_lie_in_these_bytes();
    common_requests_lie_in_these_bytes();
    answers_lie_in_these_bytes();
    changes_of_the_membership_lie_in_these_bytes();
    answers_about_the_membership_lie_in_these_bytes();
    let (contents, decoders): (Vec<_>, Vec<_>) = CHECKED.take().into_iter().unzip();
    check_mutations(&contents, |content| decoders.iter().for_each(|decode| decode(&content)));
}
