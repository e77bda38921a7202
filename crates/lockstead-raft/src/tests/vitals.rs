//! Wrong wall clocks, and the health and readiness that each node shows.

use std::time::Duration;

use lockstead_api::MemberVitals;
use lockstead_core::{Caller, KeyAction, KeyChange, KeyHash, KeyName, NodeId, Op, Outcome, Scope};

use super::cluster::{Cluster, get, until};
use crate::{Replica, wall_time};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: i64 = 86_400_000;

fn shown(node: &Replica, id: NodeId) -> MemberVitals {
    node.vitals(&node.view()).into_iter().find(|member| member.id == id).unwrap()
}

async fn works(node: &Replica, key: KeyHash) -> bool {
    let reply = node.submit(Caller::Key(key), get("L"), Duration::from_secs(30)).await.unwrap();
    !matches!(reply.outcome, Outcome::Denied(_))
}

#[tokio::test(flavor = "multi_thread")]
async fn one_wrong_clock_is_shown_and_neither_revives_a_key_nor_ends_one() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (expired, valid) = (KeyHash([1; 32]), KeyHash([2; 32]));
    for (name, hash, length_ms) in [("expired", expired, 1), ("valid", valid, HOUR_MS)] {
        let scopes = vec![Scope::parse("read:*").unwrap()];
        let action = KeyAction::New { hash, scopes, expires_in_ms: Some(length_ms), locks_max: None };
        cluster.submit(leader, Op::Key(KeyChange::new(KeyName::parse(name).unwrap(), action))).await.unwrap();
    }
    let (made, node) = (wall_time(), cluster.node(leader));
    until("all clocks are read", || (1..=3).all(|id| cluster.node(id).own_vitals().median.is_some())).await;
    until("the key has expired by more than a reading can err", || wall_time().0 > made.0 + 1_000).await;
    for error_ms in [-DAY_MS, DAY_MS] {
        cluster.set_clock(leader, error_ms);
        assert_eq!((works(node, expired).await, works(node, valid).await), (false, true), "{error_ms}");
        assert!(node.back_up().unwrap().taken_at.0.abs_diff(wall_time().0) < HOUR_MS, "a backup has cluster time");
    }
    let blames_leader = |id| {
        let MemberVitals { round_trip_us, sync_us, clock_skew_ms, .. } = shown(cluster.node(id), leader);
        round_trip_us.and(sync_us).and(clock_skew_ms).is_some_and(|skew_ms| skew_ms.abs_diff(DAY_MS) < 1_000)
    };
    until("every node shows the wrong clock", || (1..=3).all(blames_leader)).await;

    // It starts again while a voter is down, so it can read only two clocks.
    cluster.stop(cluster.others(leader)[0]).await;
    cluster.restart(leader).await;
    let node = cluster.node(leader);
    cluster.set_clock(leader, DAY_MS);
    until("it learns the time", || node.cluster_time().0.abs_diff(wall_time().0) < HOUR_MS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gives_the_leaders_verdict_whomever_it_reaches_itself() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [follower, missed] = cluster.others(leader)[..] else { panic!("two followers") };
    cluster.silence(leader, missed);
    let node = cluster.node(follower);
    until("the follower counts the member that only the leader misses", || {
        let view = node.view();
        // A busy machine may elect another leader, which misses nobody.
        view.leader.is_some_and(|now| now != leader)
            || (view.failures_tolerated == 0 && shown(node, missed).answers_leader == Some(false))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wrong_clock_of_a_voter_that_is_down_is_still_shown() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let wrong = cluster.others(leader)[0];
    cluster.set_clock(wrong, DAY_MS);
    let is_blamed = |node| shown(node, wrong).clock_skew_ms.is_some_and(|skew_ms| skew_ms > DAY_MS * 3 / 4);
    until("the wrong clock is shown", || is_blamed(cluster.node(leader))).await;
    cluster.stop(wrong).await;
    let node = cluster.node(leader);
    until("the voter is lost", || shown(node, wrong).round_trip_us.is_none()).await;
    assert!(shown(node, wrong).clock_skew_ms.is_some_and(|skew_ms| skew_ms > DAY_MS * 3 / 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_round_trips_of_a_lost_voter_delay_no_election() {
    let mut cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    let [lost, ref rest @ ..] = cluster.others(leader)[..] else { panic!("four followers") };
    cluster.stop(lost).await;
    for node in rest.iter().map(|id| cluster.node(*id)) {
        until("the voter is lost", || node.node.contacts.is_lost(lost)).await;
        (0..5).for_each(|_| node.node.dialer.round_trip(lost).add(Duration::from_hours(1)));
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
    assert!(node.node.may_vote.votes(), "whoever rolls the others now counts on its vote");
}
