use lockstead_api::{MemberChange, MemberRequest};
use lockstead_core::ClusterId;
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::transport::peer::{
    fakes::{
        Asked, FakeNode, Served, acquire, dialer, give_back, granted, lock_named, next, serve, socket_pair, within,
    },
    hello::Purpose,
};

const HOME: ClusterId = ClusterId(7);

/// A node, what it is asked, and a link for calls to it that the test plays frame by frame.
async fn linked() -> (Served, mpsc::UnboundedReceiver<Asked>, Connection) {
    let node = serve(FakeNode::new(1, Some(HOME))).await;
    let from = dialer(2, Some(HOME));
    let dialed = from.dial(1, &node.member, Purpose::Calls, from.dial_time_max()).await;
    let asked = node.service.asked();
    (node, asked, dialed.unwrap())
}

fn submit(number: u64, name: &str) -> LinkCall<'static> {
    LinkCall::Ask { number, call: SentCall::Owned(acquire(name)), time_left_ms: 5_000 }
}

async fn decided(asked: &mut mpsc::UnboundedReceiver<Asked>) -> oneshot::Sender<PeerAnswer> {
    match next(asked).await {
        Asked::Decide { answer, .. } => answer,
        other => panic!("{other:?}"),
    }
}

async fn receive(connection: &mut Connection) -> LinkAnswer {
    within(connection.receive()).await.unwrap()
}

fn server() -> (Arc<CallServer<FakeNode>>, mpsc::UnboundedReceiver<Asked>) {
    let service = FakeNode::new(1, Some(HOME));
    let asked = service.asked();
    (Arc::new(CallServer { service, state: Mutex::default(), wake: Notify::new(), room: Notify::new() }), asked)
}

#[tokio::test]
async fn each_call_gets_its_answer() {
    let (_node, mut asked, mut connection) = linked().await;
    connection.send(&submit(4, "a")).await.unwrap();
    connection.send(&LinkCall::Ping).await.unwrap();
    assert_eq!(receive(&mut connection).await, LinkAnswer::Pong);
    decided(&mut asked).await.send(granted(1, true)).unwrap();
    assert_eq!(receive(&mut connection).await, LinkAnswer::Answered { number: 4, answer: granted(1, true) });
}

#[tokio::test]
async fn a_cancel_withdraws_the_request_and_says_so() {
    let (_node, mut asked, mut connection) = linked().await;
    connection.send(&submit(4, "a")).await.unwrap();
    let _answer = decided(&mut asked).await;
    connection.send(&LinkCall::Cancel { number: 4 }).await.unwrap();
    assert!(matches!(next(&mut asked).await, Asked::Withdrawn(lock) if lock == lock_named("a")));
    assert_eq!(receive(&mut connection).await, LinkAnswer::Withdrawn { number: 4 });
    // Too late or unknown: nothing is said, and the link goes on.
    connection.send(&LinkCall::Cancel { number: 4 }).await.unwrap();
    connection.send(&LinkCall::Ping).await.unwrap();
    assert_eq!(receive(&mut connection).await, LinkAnswer::Pong);
}

#[tokio::test]
async fn a_call_that_arrives_with_its_cancel_is_not_begun() {
    let (near, far) = socket_pair().await;
    let service = FakeNode::new(1, Some(HOME));
    let mut asked = service.asked();
    let mut dialer = Connection::new(near);
    for message in [submit(1, "a"), submit(2, "b"), LinkCall::Cancel { number: 1 }] {
        dialer.send(&message).await.unwrap();
    }
    tokio::spawn(serve_calls(Connection::new(far), service, TaskTracker::new(), LinkTiming::default()));
    assert_eq!(receive(&mut dialer).await, LinkAnswer::Withdrawn { number: 1 });
    assert!(matches!(next(&mut asked).await, Asked::Decide { lock, .. } if lock == lock_named("b")));
}

#[tokio::test]
async fn calls_that_arrive_with_the_end_of_their_connection_are_not_begun() {
    let (near, far) = socket_pair().await;
    let service = FakeNode::new(1, Some(HOME));
    let (mut asked, tracker) = (service.asked(), TaskTracker::new());
    let serving = tokio::spawn(serve_calls(Connection::new(far), service, tracker, LinkTiming::default()));
    let mut dialer = Connection::new(near);
    dialer.send(&LinkCall::Ping).await.unwrap();
    assert_eq!(receive(&mut dialer).await, LinkAnswer::Pong);
    // The node shares this thread: it reads none of them before the end.
    for call in 1..=3 {
        dialer.send(&submit(call, "a")).await.unwrap();
    }
    drop(dialer);
    assert_eq!(within(serving).await.unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    assert!(asked.try_recv().is_err());
}

#[tokio::test]
async fn a_lost_connection_withdraws_all_its_requests() {
    let (_node, mut asked, mut connection) = linked().await;
    let mut answers = Vec::new();
    for call in 0..3 {
        connection.send(&submit(call, &format!("l{call}"))).await.unwrap();
        answers.push(decided(&mut asked).await);
    }
    drop(connection);
    let mut withdrawn = Vec::new();
    for _ in 0..3 {
        match next(&mut asked).await {
            Asked::Withdrawn(lock) => withdrawn.push(lock.name().to_owned()),
            other => panic!("{other:?}"),
        }
    }
    withdrawn.sort();
    assert_eq!(withdrawn, ["l0", "l1", "l2"]);
}

#[tokio::test]
async fn a_give_back_reaches_the_node() {
    let (_node, mut asked, mut connection) = linked().await;
    connection.send(&LinkCall::GiveBack(give_back("a", 5))).await.unwrap();
    assert!(matches!(next(&mut asked).await, Asked::GiveBack(back) if back == give_back("a", 5)));
}

#[tokio::test]
async fn a_call_number_in_use_ends_the_connection() {
    let (_node, mut asked, mut connection) = linked().await;
    connection.send(&submit(4, "a")).await.unwrap();
    let _answer = decided(&mut asked).await;
    connection.send(&submit(4, "b")).await.unwrap();
    assert_eq!(within(connection.receive::<LinkAnswer>()).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    assert!(matches!(next(&mut asked).await, Asked::Withdrawn(lock) if lock == lock_named("a")));
}

#[tokio::test]
async fn a_fresh_grant_that_was_not_handed_to_the_socket_is_given_back() {
    let (server, mut asked) = server();
    let tracker = TaskTracker::new();
    for (call, fresh) in [(1, true), (2, false), (3, true)] {
        server.start(&tracker, call, acquire("a"), Duration::from_secs(5)).unwrap();
        let answer = decided(&mut asked).await;
        answer.send(granted(call, fresh)).unwrap();
    }
    tracker.close();
    within(tracker.wait()).await;
    server.close();
    assert!(matches!(next(&mut asked).await, Asked::GiveBack(back) if back == give_back("a", 1)));
    assert!(matches!(next(&mut asked).await, Asked::GiveBack(back) if back == give_back("a", 3)));
    assert!(asked.try_recv().is_err());
}

#[tokio::test]
async fn what_was_handed_to_the_socket_is_the_dialers_to_give_back() {
    let (server, mut asked) = server();
    let tracker = TaskTracker::new();
    server.start(&tracker, 1, acquire("a"), Duration::from_secs(5)).unwrap();
    decided(&mut asked).await.send(granted(1, true)).unwrap();
    tracker.close();
    within(tracker.wait()).await;
    let mut buffer = Vec::new();
    server.take_unsent(&mut buffer);
    assert!(!buffer.is_empty());
    server.close();
    assert!(asked.try_recv().is_err());
}

#[tokio::test]
async fn a_grant_decided_as_its_call_is_cancelled_is_given_back() {
    let (server, mut asked) = server();
    let tracker = TaskTracker::new();
    server.start(&tracker, 1, acquire("a"), Duration::from_secs(5)).unwrap();
    let _undecided = decided(&mut asked).await;
    server.cancel(1).unwrap();
    // The future had its answer in hand when the cancel came.
    server.answer(1, &vec![Some(lock_named("a"))], granted(1, true));
    assert!(matches!(next(&mut asked).await, Asked::GiveBack(back) if back == give_back("a", 1)));
    let mut expected = Vec::new();
    append_frame(&mut expected, &LinkAnswer::Withdrawn { number: 1 }).unwrap();
    assert_eq!(lock(&server.state).unsent, expected);
}

#[tokio::test]
async fn a_silent_dialer_is_dropped_with_its_requests() {
    let (near, far) = socket_pair().await;
    let service = FakeNode::new(1, Some(HOME));
    let (mut asked, tracker) = (service.asked(), TaskTracker::new());
    let timing = LinkTiming { silence_max: Duration::from_secs(1), ..LinkTiming::default() };
    let serving = tokio::spawn(serve_calls(Connection::new(far), service, tracker, timing));
    let mut dialer = Connection::new(near);
    dialer.send(&submit(1, "a")).await.unwrap();
    let _answer = decided(&mut asked).await;
    assert_eq!(within(serving).await.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert!(matches!(next(&mut asked).await, Asked::Withdrawn(lock) if lock == lock_named("a")));
}

#[tokio::test]
async fn a_change_that_its_caller_has_given_up_is_not_gone_on_with() {
    let (_node, mut asked, mut connection) = linked().await;
    let request = MemberRequest { change: MemberChange::Remove { id: 3 }, if_match: None, wait_ms: 0, force: None };
    let call = SentCall::Owned(PeerCall::Change(request));
    connection.send(&LinkCall::Ask { number: 1, call, time_left_ms: 5_000 }).await.unwrap();
    assert!(matches!(next(&mut asked).await, Asked::Change));
    connection.send(&LinkCall::Cancel { number: 1 }).await.unwrap();
    assert!(matches!(next(&mut asked).await, Asked::ChangeGivenUp));
}
