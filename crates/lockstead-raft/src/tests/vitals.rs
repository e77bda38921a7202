//! Wrong wall clocks, and the health that each node shows.

use std::sync::atomic::Ordering;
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

fn set_clock(node: &Replica, error_ms: i64) {
    node.node.vitals.clock_error_ms.store(error_ms, Ordering::SeqCst);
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
        set_clock(node, error_ms);
        assert_eq!((works(node, expired).await, works(node, valid).await), (false, true), "{error_ms}");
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
    set_clock(node, DAY_MS);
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
