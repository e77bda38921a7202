//! The identity, the vote and the turn in elections of a voter.

use std::time::Duration;

use lockstead_raft::sim::Probe;
use lockstead_raft::{JoinAs, JoinError};

use super::cluster::{Cluster, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_directory_under_the_id_of_a_member_is_refused() {
    let cluster = Cluster::start(2).await;
    let stranger = Cluster::start_empty(2).await;
    let address = cluster.node(1).view().peer;
    let refused = stranger.node(2).join(&[address], JoinAs::Voter).await;
    assert!(matches!(&refused, Err(JoinError::Refused(text)) if text.contains("member with")), "{refused:?}");
    assert!(cluster.node(1).found(1).await.is_err(), "a member founds nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_round_trips_of_a_lost_voter_delay_no_election() {
    let mut cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    let [lost, ref rest @ ..] = cluster.others(leader)[..] else { panic!("four followers") };
    cluster.stop(lost).await;
    for node in rest.iter().map(|id| cluster.node(*id)) {
        until("the voter is lost", || Probe(node).has_lost(lost)).await;
        (0..5).for_each(|_| Probe(node).add_round_trip(lost, Duration::from_hours(1)));
    }
    let rest = rest.to_vec();
    cluster.stop(leader).await;
    until("another node leads", || rest.iter().any(|id| cluster.node(*id).view().leader == Some(*id))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_is_ready_only_once_it_may_vote() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let others = cluster.others(leader);
    let (restarted, unheard) = (others[0], others[1]);
    // It asks all others whether it may vote, and this one lets it wait.
    cluster.silence(restarted, unheard);
    cluster.restart(restarted).await;
    let node = cluster.node(restarted);
    until("it is ready", || node.readiness().is_ok()).await;
    assert!(Probe(node).may_vote(), "whoever rolls the others now counts on its vote");
}
