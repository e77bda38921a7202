use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::Arc;

use lockstead_core::{BatchEncoder, ClusterId, DropReason, Fence, LeaseTime, Record, Residue};
use openraft::EntryPayload;
use tokio::net::TcpListener;

use super::*;
use crate::host::Host;
use crate::storage::store::first_snapshot;
use crate::transport::peer::{
    fakes::{FakeNode, FakeRaft, card, dialer, lock_named, member_at, serve_raft, welcome, within},
    frame::append_frame,
    hello::{Hello, HelloAnswer, NodeCard},
    lock,
};
use crate::types::{BatchBytes, CommittedLeaderId, Entry, Membership};

pub(super) const HOME: ClusterId = ClusterId(7);
const TTL: Duration = Duration::from_secs(5);

pub(super) async fn network(member: &Member) -> PeerNetwork {
    PeerNetworkFactory::new(dialer(2, Some(HOME))).new_client(1, member).await
}

pub(super) fn option() -> RPCOption {
    RPCOption::new(TTL)
}

pub(super) fn vote() -> Vote {
    Vote::new(3, 2)
}

fn vote_request() -> VoteRequest<TypeConfig> {
    VoteRequest::new(vote(), None)
}

pub(super) fn log_id(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(3), index)
}

/// A batch of at least so many bytes.
fn batch_of(bytes: usize) -> BatchBytes {
    let mut encoder = BatchEncoder::at_level(lockstead_core::Level::FLOOR, 3, LeaseTime(0));
    let release = Record::Drop { lock: lock_named(&"x".repeat(1_000)), fence: Fence(1), reason: DropReason::Released };
    while encoder.len_bytes() < bytes {
        encoder.push(&release);
    }
    BatchBytes(encoder.into_bytes().into())
}

pub(super) fn append_of(batch_sizes: &[usize]) -> AppendEntriesRequest<TypeConfig> {
    let entry = |(index, size): (u64, &usize)| {
        let payload = EntryPayload::Normal(batch_of(*size));
        Entry { log_id: log_id(index), payload }
    };
    let entries = (1..).zip(batch_sizes).map(entry).collect();
    AppendEntriesRequest { vote: vote(), prev_log_id: Some(log_id(0)), entries, leader_commit: None }
}

fn snapshot() -> Snapshot {
    first_snapshot(Residue::default(), 2, Member::default())
}

#[tokio::test]
async fn each_kind_of_call_reaches_its_own_method() {
    let raft = FakeRaft::default();
    let node = serve_raft(FakeNode::new(1, Some(HOME)), raft.clone()).await;
    let mut network = network(&node.member).await;
    let transfer = TransferLeaderRequest::new(vote(), 1, None);
    assert!(network.vote(vote_request(), option()).await.unwrap().vote_granted);
    assert!(!network.pre_vote(vote_request(), option()).await.unwrap().vote_granted);
    assert_eq!(network.transfer_leader(transfer, option()).await.unwrap(), Ok(()));
    assert!(network.append_entries(append_of(&[10, 20]), option()).await.unwrap().is_ok());
    let never = std::future::pending();
    assert_eq!(network.full_snapshot(vote(), snapshot(), never, option()).await.unwrap().vote, vote());
    assert_eq!(*lock(&raft.votes_asked), ["vote", "pre-vote", "transfer"]);
    assert_eq!(*lock(&raft.appended), [Some(log_id(2))]);
    assert_eq!(*lock(&raft.installed), [snapshot().snapshot]);
}

#[tokio::test]
async fn a_node_that_may_not_vote_is_not_even_asked() {
    let raft = FakeRaft { no_votes: true, ..FakeRaft::default() };
    let node = serve_raft(FakeNode::new(1, Some(HOME)), raft.clone()).await;
    let mut network = network(&node.member).await;
    let transfer = TransferLeaderRequest::new(vote(), 1, None);
    let check = |error: RPCError<TypeConfig>| {
        assert!(matches!(&error, RPCError::Unreachable(_)) && error.to_string().contains("does not vote"), "{error}");
    };
    check(network.vote(vote_request(), option()).await.unwrap_err());
    check(network.pre_vote(vote_request(), option()).await.unwrap_err());
    check(network.transfer_leader(transfer, option()).await.unwrap_err());
    assert!(network.append_entries(append_of(&[10]), option()).await.unwrap().is_ok());
    assert!(lock(&raft.votes_asked).is_empty());
}

fn check_refused<T: Debug>(answer: Result<T, impl Display>, expected: &str) {
    let error = answer.unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

#[tokio::test]
async fn a_node_that_calls_in_the_name_of_another_is_refused() {
    let raft = FakeRaft::default();
    let node = serve_raft(FakeNode::new(1, Some(HOME)).with_member(2).with_member(3), raft.clone()).await;
    let mut network = network(&node.member).await;
    let expected = "node 2 calls in the name of node 3";
    let theirs = Vote::new(9, 3);
    check_refused(network.vote(VoteRequest::new(theirs, None), option()).await, expected);
    check_refused(network.pre_vote(VoteRequest::new(theirs, None), option()).await, expected);
    check_refused(network.transfer_leader(TransferLeaderRequest::new(theirs, 1, None), option()).await, expected);
    let append = AppendEntriesRequest { vote: theirs, ..append_of(&[]) };
    check_refused(network.append_entries(append, option()).await, expected);
    check_refused(network.full_snapshot(theirs, snapshot(), std::future::pending(), option()).await, expected);
    assert!(lock(&raft.votes_asked).is_empty() && lock(&raft.appended).is_empty() && lock(&raft.installed).is_empty());
}

#[tokio::test]
async fn who_the_own_membership_does_not_list_yet_is_heard() {
    let raft = FakeRaft::default();
    let node = serve_raft(FakeNode::new(1, Some(HOME)).with_member(1).with_member(3), raft.clone()).await;
    let mut network = network(&node.member).await;
    assert!(network.append_entries(append_of(&[10]), option()).await.unwrap().is_ok());
    assert!(network.vote(vote_request(), option()).await.unwrap().vote_granted);
    assert_eq!((&lock(&raft.appended)[..], &lock(&raft.votes_asked)[..]), (&[Some(log_id(1))][..], &["vote"][..]));
}

#[tokio::test]
async fn what_could_not_be_applied_is_refused_before_it_is_appended() {
    let raft = FakeRaft::default();
    let node = serve_raft(FakeNode::new(1, Some(HOME)), raft.clone()).await;
    let mut network = network(&node.member).await;
    let append = |index, payload| {
        let entries = vec![Entry { log_id: log_id(index), payload }];
        AppendEntriesRequest { entries, ..append_of(&[]) }
    };
    let newer = EntryPayload::Normal(BatchBytes(Arc::from([200; 20])));
    check_refused(network.append_entries(append(1, newer), option()).await, "batch version 200 is unknown");
    let nobody = EntryPayload::Membership(Membership::default());
    check_refused(network.append_entries(append(1, nobody), option()).await, "has no voters");
    check_refused(network.append_entries(append(2, EntryPayload::Blank), option()).await, "entry 1 is missing");
    let unreadable = Snapshot { snapshot: vec![1, 2, 3], ..snapshot() };
    check_refused(network.full_snapshot(vote(), unreadable, std::future::pending(), option()).await, "a snapshot: ");
    assert!(lock(&raft.appended).is_empty() && lock(&raft.installed).is_empty());
    assert!(network.append_entries(append_of(&[10]), option()).await.unwrap().is_ok(), "it goes on");
}

#[tokio::test]
async fn who_cannot_be_dialed_is_unreachable() {
    let nobody = Member { peer: "127.0.0.1:1".to_owned(), ..Member::default() };
    let refused = network(&nobody).await.vote(vote_request(), option()).await;
    assert!(matches!(refused, Err(RPCError::Unreachable(_))));
    let stranger = serve_raft(FakeNode::new(1, Some(ClusterId(8))), FakeRaft::default()).await;
    let refused = network(&stranger.member).await.vote(vote_request(), option()).await;
    assert!(matches!(refused, Err(RPCError::Unreachable(_))));
}

/// An acceptor that the test plays frame by frame.
pub(super) async fn accept(listener: &TcpListener) -> Connection {
    let mut connection = Connection::new(within(listener.accept()).await.unwrap().0);
    connection.receive::<Hello>().await.unwrap();
    connection.send(&HelloAnswer::Welcome(welcome(Some(HOME), card(1)))).await.unwrap();
    connection.trust();
    connection
}

async fn answer_next(connection: &mut Connection, shift: u64) {
    let (number, call): (u64, RaftCall) = within(connection.receive()).await.unwrap();
    assert!(matches!(call, RaftCall::Vote(_)));
    let answer: Result<_, String> = Ok(RaftAnswer::Vote(VoteResponse::new(vote(), None, true)));
    connection.send(&(number - shift, answer)).await.unwrap();
}

#[tokio::test]
async fn a_late_answer_is_never_taken_for_a_later_calls() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut network = network(&member_at(1, listener.local_addr().unwrap())).await;
    // Dropped before its answer: the connection goes with it.
    let dropped = network.vote(vote_request(), option());
    let mut first = tokio::select! {
        _ = dropped => panic!("an answer from nowhere"),
        connection = async {
            let mut connection = accept(&listener).await;
            let (_, call): (u64, RaftCall) = connection.receive().await.unwrap();
            assert!(matches!(call, RaftCall::Vote(_)));
            connection
        } => connection,
    };
    assert_eq!(within(first.receive::<()>()).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    let (answered, mut second) = tokio::join!(network.vote(vote_request(), option()), async {
        let mut connection = accept(&listener).await;
        answer_next(&mut connection, 0).await;
        connection
    });
    assert!(answered.unwrap().vote_granted);
    // An answer under another number is an error, and ends the connection.
    let (answered, ()) = tokio::join!(network.vote(vote_request(), option()), answer_next(&mut second, 1));
    assert!(matches!(answered, Err(RPCError::Network(_))));
    assert!(network.connection.is_none() && lock(&network.factory.left).is_empty());
}

/// As the one heartbeat after the other, where links are slow.
#[tokio::test]
async fn a_call_that_ends_before_the_hello_leaves_the_dialing_to_the_next_one() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut network = network(&member_at(1, listener.local_addr().unwrap())).await;
    let short = RPCOption::new(Duration::from_millis(20));
    let too_early = within(network.vote(vote_request(), short)).await;
    assert!(matches!(too_early, Err(RPCError::Network(_) | RPCError::Unreachable(_))), "{too_early:?}");
    let (answered, ()) = tokio::join!(within(network.vote(vote_request(), option())), async {
        let mut first = accept(&listener).await;
        answer_next(&mut first, 0).await;
    });
    assert!(answered.unwrap().vote_granted, "the first connection serves");
}

/// As the pre-vote, the vote, and what a new leader sends first.
#[tokio::test]
async fn a_network_goes_on_with_the_connection_of_the_one_before() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let member = member_at(1, listener.local_addr().unwrap());
    let mut factory = PeerNetworkFactory::new(dialer(2, Some(HOME)));
    let mut before = factory.new_client(1, &member).await;
    let (answered, mut connection) = tokio::join!(within(before.vote(vote_request(), option())), async {
        let mut connection = accept(&listener).await;
        answer_next(&mut connection, 0).await;
        connection
    });
    assert!(answered.unwrap().vote_granted);
    // The network before is still there.
    let mut next = factory.new_client(1, &member).await;
    let (answered, ()) = tokio::join!(within(next.vote(vote_request(), option())), answer_next(&mut connection, 0));
    assert!(answered.unwrap().vote_granted, "over the connection of the network before");
}

#[tokio::test]
async fn a_call_ends_by_its_time_and_a_cancel_ends_a_snapshot() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut network = network(&member_at(1, listener.local_addr().unwrap())).await;
    let short = RPCOption::new(Duration::from_millis(100));
    let (answered, _open) = tokio::join!(within(network.vote(vote_request(), short)), accept(&listener));
    assert!(matches!(answered, Err(RPCError::Network(_))));
    let cancel = std::future::ready(ReplicationClosed::new("over"));
    let cancelled = within(network.full_snapshot(vote(), snapshot(), cancel, option())).await;
    assert!(matches!(cancelled, Err(StreamingError::Closed(_))));
}

#[test]
fn an_append_has_these_bytes() {
    let mut bytes = Vec::new();
    let payload = EntryPayload::Normal(BatchBytes(Arc::from([5, 5])));
    let entries = vec![Entry { log_id: log_id(1), payload }];
    let append = AppendEntriesRequest { vote: vote(), prev_log_id: None, entries, leader_commit: None };
    append_frame(&mut bytes, &(8_u64, RaftCall::Append(append))).unwrap();
    let expected = [
        0, 0, 0, 16, 1, /* number */ 8, /* append */ 0, /* vote */ 3, 1, 2, 0, /* prev */ 0,
        /* entries */ 1, /* log id */ 3, 1, /* normal */ 1, /* batch */ 2, 5, 5,
        /* commit */ 0,
    ];
    assert_eq!(bytes, expected);
}

fn later_start(node_id: NodeId) -> NodeCard {
    NodeCard { starts: 2, process: 99, ..card(node_id) }
}

#[tokio::test]
async fn a_later_start_cuts_off_the_process_before_it() {
    let node = serve_raft(FakeNode::new(1, Some(HOME)), FakeRaft::default()).await;
    let dial = async |card: NodeCard| {
        let dialer = Dialer::new(Host::real(), card, || Some(HOME), BTreeMap::new(), |_, _| (), Duration::ZERO, None);
        dialer.dial(1, &node.member, Purpose::Raft, TTL).await.unwrap()
    };
    let mut first = dial(card(2)).await;
    let _second = dial(later_start(2)).await;
    assert_eq!(within(first.receive::<()>()).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn what_an_overtaken_process_answers_does_not_count() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let member = member_at(1, listener.local_addr().unwrap());
    let dialer = dialer(2, Some(HOME));
    let mut network = PeerNetworkFactory::new(dialer.clone()).new_client(1, &member).await;
    let (answered, _open) = tokio::join!(within(network.vote(vote_request(), option())), async {
        let mut connection = accept(&listener).await;
        let (number, call): (u64, RaftCall) = connection.receive().await.unwrap();
        assert!(matches!(call, RaftCall::Vote(_)));
        dialer.seen_starts().accept(later_start(1)).unwrap();
        let granted: Result<_, String> = Ok(RaftAnswer::Vote(VoteResponse::new(vote(), None, true)));
        connection.send(&(number, granted)).await.unwrap();
        connection
    });
    assert!(matches!(&answered, Err(RPCError::Network(_))), "{answered:?}");
    assert!(network.connection.is_none() && lock(&network.factory.left).is_empty());
}

#[tokio::test]
async fn what_was_acknowledged_is_remembered_against_a_later_start() {
    let node = serve_raft(FakeNode::new(1, Some(HOME)), FakeRaft::default()).await;
    let dialer = dialer(2, Some(HOME));
    let mut network = PeerNetworkFactory::new(dialer.clone()).new_client(1, &node.member).await;
    let judge = |opened| dialer.seen_starts().judge(NodeCard { opened, ..later_start(1) }, None).is_ok();
    let empty = Position::default();
    network.pre_vote(vote_request(), option()).await.unwrap();
    assert!(judge(empty), "a pre-vote promises nothing");
    network.vote(vote_request(), option()).await.unwrap();
    assert!(!judge(empty) && judge(Position::new(Some(&vote()), None)));
    network.append_entries(append_of(&[10, 20]), option()).await.unwrap().unwrap();
    assert!(!judge(Position::new(Some(&vote()), Some(&log_id(1)))));
    assert!(judge(Position::new(Some(&vote()), Some(&log_id(2)))));
}

#[tokio::test]
async fn a_member_that_has_moved_is_not_called_over_its_old_connection() {
    let (old, new) = (FakeRaft::default(), FakeRaft::default());
    let before = serve_raft(FakeNode::new(1, Some(HOME)), old.clone()).await;
    let after = serve_raft(FakeNode::new(1, Some(HOME)), new.clone()).await;
    let mut factory = PeerNetworkFactory::new(dialer(2, Some(HOME)));
    factory.new_client(1, &before.member).await.vote(vote_request(), option()).await.unwrap();
    factory.new_client(1, &after.member).await.pre_vote(vote_request(), option()).await.unwrap();
    assert_eq!((&lock(&old.votes_asked)[..], &lock(&new.votes_asked)[..]), (&["vote"][..], &["pre-vote"][..]));
}

#[tokio::test]
async fn a_route_goes_before_the_membership_in_force() {
    let node = serve_raft(FakeNode::new(1, Some(HOME)), FakeRaft::default()).await;
    let routes = BTreeMap::from([(1, node.address())]);
    let mut factory = PeerNetworkFactory::new(Dialer::new(
        Host::real(),
        card(2),
        || Some(HOME),
        routes,
        |_, _| (),
        Duration::ZERO,
        None,
    ));
    let nobody = Member { peer: "127.0.0.1:1".to_owned(), ..node.member.clone() };
    assert!(factory.new_client(1, &nobody).await.vote(vote_request(), option()).await.unwrap().vote_granted);
}
