use futures::channel::mpsc;
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use tokio::net::TcpListener;

use super::super::tests::{HOME, accept, append_of, log_id, network, option};
use super::*;
use crate::transport::peer::PeerNetworkFactory;
use crate::transport::peer::fakes::{FakeNode, FakeRaft, dialer, member_at, serve_raft, within};
use crate::transport::peer::hello::Purpose;
use crate::transport::peer::lock;
use crate::transport::peer::wire::AppendAnswer;

/// An append of the blank entries after `prev` up to `last`.
fn append(prev: u64, last: u64) -> Append {
    let entries = (prev + 1..=last).map(|index| Entry { log_id: log_id(index), payload: EntryPayload::Blank });
    Append { prev_log_id: Some(log_id(prev)), entries: entries.collect(), ..append_of(&[]) }
}

/// A stream of appends, whose leader and follower the test plays.
struct Stream {
    appends: mpsc::UnboundedSender<Append>,
    /// The index of each success that the stream reports.
    successes: mpsc::UnboundedReceiver<u64>,
    listener: TcpListener,
}

impl Stream {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = member_at(1, listener.local_addr().unwrap());
        let mut network = PeerNetworkFactory::new(dialer(2, Some(HOME))).new_client(1, &member).await;
        let ((appends, input), (reported, successes)) = (mpsc::unbounded(), mpsc::unbounded());
        tokio::spawn(async move {
            let mut answers = network.stream_append(input, option()).await.unwrap();
            while let Some(Ok(Ok(Some(matching)))) = answers.next().await {
                reported.unbounded_send(matching.index()).unwrap();
            }
        });
        Self { appends, successes, listener }
    }

    fn offer(&self, prev: u64, last: u64) {
        self.appends.unbounded_send(append(prev, last)).unwrap();
    }

    async fn success(&mut self) -> Option<u64> {
        within(self.successes.next()).await
    }
}

/// The number of the next append, and how many entries it has.
async fn receive(follower: &mut Connection) -> (u64, usize) {
    match within(follower.receive()).await.unwrap() {
        (number, RaftCall::Append(append)) => (number, append.entries.len()),
        _ => panic!("no append"),
    }
}

async fn succeed(follower: &mut Connection, number: u64) {
    let frame: Frame = (number, Ok(RaftAnswer::Append(AppendAnswer::Success)));
    follower.send(&frame).await.unwrap();
}

#[tokio::test]
async fn an_append_does_not_wait_for_the_answer_to_the_one_before() {
    let mut stream = Stream::start().await;
    stream.offer(0, 1);
    stream.offer(1, 3);
    let mut follower = accept(&stream.listener).await;
    assert_eq!([receive(&mut follower).await, receive(&mut follower).await], [(1, 1), (2, 2)]);
    succeed(&mut follower, 1).await;
    succeed(&mut follower, 2).await;
    assert_eq!([stream.success().await, stream.success().await], [Some(1), Some(3)]);
}

#[tokio::test]
async fn an_append_without_entries_is_dropped_if_another_follows_at_once() {
    let stream = Stream::start().await;
    for (prev, last) in [(0, 0), (0, 0), (0, 2)] {
        stream.offer(prev, last);
    }
    assert_eq!(receive(&mut accept(&stream.listener).await).await, (1, 2));
}

#[tokio::test]
async fn a_heartbeat_without_an_answer_ends_at_its_timeout() {
    let (listener, time_max) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Duration::from_millis(1_125));
    let member = member_at(1, listener.local_addr().unwrap());
    let mut network = PeerNetworkFactory::new(dialer(2, Some(HOME))).new_heartbeat_client(1, &member).await;
    let mut answers = network.stream_append(stream::iter([append(0, 0)]), RPCOption::new(time_max)).await.unwrap();
    let silent_follower = async {
        let mut follower = accept(&listener).await;
        receive(&mut follower).await;
        tokio::time::pause();
        (follower, Instant::now())
    };
    let (answer, (_follower, since)) = tokio::join!(answers.next(), silent_follower);
    assert!(matches!(answer, Some(Err(_))), "{answer:?}");
    assert!(since.elapsed() <= time_max + Duration::from_millis(2), "{:?}", since.elapsed());
}

#[tokio::test]
async fn a_follower_merges_the_appends_that_have_arrived_and_continue_each_other() {
    let raft = FakeRaft::default();
    let node = serve_raft(FakeNode::new(1, Some(HOME)), raft.clone()).await;
    let dialer = dialer(2, Some(HOME));
    let mut leader = dialer.dial(1, &node.member, Purpose::Raft, Duration::from_secs(5)).await.unwrap();
    let appends = [append(0, 1), append(1, 1), append(1, 3), append(7, 8), append(8, 9)];
    leader.send_all((1_u64..).zip(appends.map(RaftCall::Append))).await.unwrap();
    for number in 1..=5 {
        let frame: Frame = within(leader.receive()).await.unwrap();
        assert_eq!(frame, (number, Ok(RaftAnswer::Append(AppendAnswer::Success))));
    }
    assert_eq!(*lock(&raft.appended), [Some(log_id(3)), Some(log_id(9))]);
}

#[tokio::test]
async fn entries_too_large_for_one_append_go_in_several() {
    let node = serve_raft(FakeNode::new(1, Some(HOME)), FakeRaft::default()).await;
    let (mut network, half) = (network(&node.member).await, Bounds::default().first_append_bytes / 2);
    let mut matching = async |appends: Vec<Append>| -> Vec<_> {
        let answers = network.stream_append(stream::iter(appends), option()).await.unwrap();
        answers.map(|answer| answer.unwrap().unwrap().unwrap().index()).collect().await
    };
    let large = || append_of(&[half, half / 2, half, 1]);
    assert_eq!(matching(vec![large(), append(4, 5)]).await, [2], "nothing may follow a gap");
    assert_eq!(matching(vec![large(), append(4, 5)]).await, [4, 5], "appends grow while they succeed");
}

#[test]
fn one_entry_is_always_sent_and_what_fits_is_not_cut() {
    let cut = |sizes: &[usize]| {
        let mut entries = append_of(sizes).entries;
        (cut_to_size(&mut entries, Bounds::default().append_bytes), entries.len())
    };
    assert_eq!(cut(&[]), (None, 0));
    assert_eq!(cut(&[1, 2, 3]), (None, 3));
    assert_eq!(cut(&[Bounds::default().append_bytes + 1]), (None, 1));
    assert_eq!(cut(&[Bounds::default().append_bytes + 1, 1]), (Some(log_id(1)), 1));
}
