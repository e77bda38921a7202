//! What a request may count on, whichever node takes it.

use std::time::Duration;

use lockstead_core::{Caller, Outcome};

use super::cluster::{Cluster, acquire, get, release, renew, until};
use crate::{JoinAs, JoinError, NotReady, SubmitError};

const MULTI: &str = "the test runs nodes beside each other";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_takes_every_request() {
    let cluster = Cluster::start(3).await;
    let mut last_fence = None;
    for id in 1..=3 {
        let granted = cluster.grant(id, acquire("a").op()).await;
        assert!(Some(granted.fence) > last_fence, "{MULTI}");
        last_fence = Some(granted.fence);
        let elsewhere = id % 3 + 1;
        let held = cluster.submit(elsewhere, acquire("a").op()).await.unwrap();
        assert!(matches!(held.outcome, Outcome::Held(held) if held.holders[0].fence == granted.fence));
        let renewed = cluster.submit(elsewhere, renew("a", granted.token, 60_000)).await.unwrap();
        let Outcome::Renewed(renewal) = renewed.outcome else { panic!("not renewed") };
        assert_eq!(renewal.fence, granted.fence);
        assert!((30_001..=60_000).contains(&renewal.left_ms), "{renewal:?}");
        let got = cluster.submit(elsewhere, get("a")).await.unwrap();
        assert!(matches!(got.outcome, Outcome::Got(view) if view.holders[0].left_ms > 30_000));
        let released = cluster.submit(elsewhere, release("a", granted.token)).await.unwrap();
        assert_eq!(released.outcome, Outcome::Released);
        let again = cluster.submit(id, release("a", granted.token)).await.unwrap();
        assert_eq!(again.outcome, Outcome::NotHolder);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grant_is_given_back_unless_it_is_delivered() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for node in [leader, cluster.others(leader)[0]] {
        let (dropped, delivered) = (format!("dropped at {node}"), format!("delivered at {node}"));
        let submit = |name| {
            let op = acquire(name).ttl_ms(3_600_000).op();
            cluster.node(node).submit_undelivered(Caller::Trusted, op, Duration::from_secs(20))
        };
        let (to_drop, to_deliver) = (submit(&dropped).await.unwrap(), submit(&delivered).await.unwrap());
        assert!(matches!(to_deliver.deliver().unwrap().outcome, Outcome::Granted(_)));
        drop(to_drop);
        cluster.grant(node, acquire(&dropped).wait_ms(10_000).op()).await;
        assert!(matches!(cluster.submit(node, get(&delivered)).await.unwrap().outcome, Outcome::Got(_)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_gets_the_grant_it_already_has() {
    let cluster = Cluster::start(3).await;
    let request = || acquire("a").request_id("0123456789abcdef").op();
    let first = cluster.grant(1, request()).await;
    let second = cluster.grant(2, request()).await;
    assert_eq!((first.fence, first.token), (second.fence, second.token));
    assert!(!second.fresh, "nobody may give it back any more");
    let other = cluster.submit(3, acquire("a").owner("me").request_id("0123456789abcdef").op()).await.unwrap();
    assert_eq!(other.outcome, Outcome::RequestIdReused);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_passes_requests_on_and_is_not_ready() {
    let cluster = Cluster::start_empty(2).await;
    assert_eq!(cluster.node(2).readiness(), Err(NotReady::NotJoined));
    assert_eq!(cluster.node(2).cluster_id(), None);
    cluster.node(1).found(1).await.unwrap();
    cluster.join(2, JoinAs::Learner).await.unwrap();
    assert_eq!(cluster.node(2).readiness(), Err(NotReady::NotVoter));
    assert_eq!(cluster.node(2).cluster_id(), cluster.node(1).cluster_id());
    let granted = cluster.grant(2, acquire("a").op()).await;
    until("the learner's own table holds the lock", || {
        cluster.node(2).read_now(|table| !table.holds(&super::cluster::lock("a")).is_empty()) == Ok(true)
    })
    .await;
    cluster.submit(1, release("a", granted.token)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_directory_under_the_id_of_a_member_is_refused() {
    let cluster = Cluster::start(2).await;
    let stranger = Cluster::start_empty(2).await;
    let address = cluster.node(1).view().peer;
    let refused = stranger.node(2).join(&[address], JoinAs::Voter).await;
    assert!(matches!(&refused, Err(JoinError::Refused(text)) if text.contains("member with")), "{refused:?}");
    assert!(cluster.node(1).found(1).await.is_err(), "a member founds nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_cluster_nothing_is_granted() {
    let cluster = Cluster::start_empty(1).await;
    let submitted = cluster.node(1).submit(Caller::Trusted, acquire("a").op(), Duration::from_millis(200)).await;
    assert_eq!(submitted.unwrap_err(), SubmitError::NoLeader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_grants_nothing_before_more_than_half_of_the_founders_vote() {
    let cluster = Cluster::start_empty(3).await;
    cluster.node(1).found(3).await.unwrap();
    until("it leads", || cluster.node(1).leader().is_some()).await;
    let alone = cluster.node(1).submit(Caller::Trusted, acquire("a").op(), Duration::from_millis(700)).await;
    assert_eq!((alone.unwrap_err(), cluster.node(1).readiness()), (SubmitError::Founding, Err(NotReady::Founding)));
    cluster.join(2, JoinAs::Learner).await.unwrap();
    let still = cluster.node(2).submit(Caller::Trusted, acquire("a").op(), Duration::from_millis(700)).await;
    assert_eq!(still.unwrap_err(), SubmitError::Founding, "a learner is no voter");
    cluster.join(3, JoinAs::Voter).await.unwrap();
    cluster.grant(3, acquire("a").op()).await;
    assert_eq!(cluster.node(1).view().founders, 0);
}
