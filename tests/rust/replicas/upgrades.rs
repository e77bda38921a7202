//! The switch from level 1 to the newest level, step by step.

use std::time::Duration;

use lockstead_api::MemberError;
use lockstead_core::{ClusterId, Grant, HoldOff, Level, NodeId, Outcome, Residue, WallTime};
use lockstead_raft::sim::{Probe, inside};
use lockstead_raft::{Backup, JoinAs, NewLineage};
use tokio::time::timeout;

use super::cluster::{Cluster, acquire, lock, renew, until};

/// Three nodes, of which `voters` form a cluster of level 1 that holds the lock `L`.
async fn at_level_one(voters: u64) -> (Cluster, Grant) {
    let cluster = Cluster::start_empty(3).await;
    let (cluster_id, taken_at, residue) = (ClusterId(1), WallTime(0), Residue::default());
    let backup = Backup { cluster_id, taken_at, index: 0, term: 0, built_at: 0, residue, members: Vec::new() };
    let lineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };
    cluster.node(1).restore(&backup, lineage).await.unwrap();
    for id in 2..=voters {
        cluster.join(id, JoinAs::Voter).await.unwrap();
    }
    let grant = cluster.grant(1, acquire("L").ttl_ms(600_000).op()).await;
    (cluster, grant)
}

/// The level of a node's table, and the mark of its directory.
fn levels(cluster: &Cluster, id: NodeId) -> (Level, Level) {
    (inside(cluster.node(id), |state| state.table.level()), Probe(cluster.node(id)).marked())
}

/// Repeats the call while there is no leader, as a client does.
async fn finish(cluster: &Cluster, through: NodeId) {
    let finishing = async {
        while let Err(why) = cluster.node(through).finish_upgrade().await {
            assert!(!matches!(why, MemberError::Refused(_)), "{why}");
        }
    };
    timeout(Duration::from_secs(30), finishing).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_starts_at_the_newest_level() {
    let cluster = Cluster::start_empty(1).await;
    let node = cluster.node(1);
    assert!(!node.is_bootstrapping());
    node.announce_bootstrap();
    assert!(node.is_bootstrapping());
    node.bootstrap().await.unwrap();
    until("it knows its cluster", || !node.is_bootstrapping()).await;
    assert_eq!(levels(&cluster, 1), (Level::NEWEST, Level::NEWEST));
    assert!(!node.finish_upgrade().await.unwrap().changed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_the_leader_cannot_reach_is_named_and_nobody_is_marked() {
    let (cluster, _) = at_level_one(1).await;
    for id in [2, 3] {
        cluster.join(id, JoinAs::Learner).await.unwrap();
    }
    cluster.silence(1, 3);
    let refused = cluster.node(2).finish_upgrade().await.unwrap_err().to_string();
    assert!(refused.contains("node 3 does not answer"), "{refused}");
    assert_eq!([1, 2, 3].map(|id| levels(&cluster, id)), [(Level::ONE, Level::ONE); 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_finishes_however_many_nodes_were_marked() {
    for marked in 1..=3 {
        let (mut cluster, grant) = at_level_one(3).await;
        let leader = cluster.leader().await;
        let others = cluster.others(leader);
        for id in [leader].iter().chain(&others).take(marked) {
            Probe(cluster.node(*id)).mark(Level::NEWEST).await;
        }
        cluster.stop(leader).await;
        let next = cluster.leader_of(&others).await;
        cluster.grant(next, acquire("meanwhile").op()).await;
        assert_eq!(levels(&cluster, next).0, Level::ONE);
        cluster.start_again(leader).await;
        assert_eq!(levels(&cluster, leader), (Level::ONE, Level::NEWEST));
        finish(&cluster, leader).await;
        until("all are at the newest level", || {
            (1..=3).all(|id| levels(&cluster, id) == (Level::NEWEST, Level::NEWEST))
        })
        .await;
        let renewed = cluster.submit(leader, renew("L", grant.token, 600_000)).await.unwrap();
        assert!(matches!(renewed.outcome, Outcome::Renewed(_)), "{renewed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_labelled_before_the_switch_keeps_the_level_and_the_older_holds() {
    let (mut cluster, grant) = at_level_one(1).await;
    let before = inside(cluster.node(1), |state| state.applied).unwrap();
    finish(&cluster, 1).await;
    // Node 2 gets the switch as a batch, node 3 in a snapshot.
    cluster.join(2, JoinAs::Learner).await.unwrap();
    Probe(cluster.node(1)).trigger_snapshot().await;
    let label = |cluster: &Cluster, id| cluster.node(id).view().snapshot.map_or(0, |snapshot| snapshot.index);
    until("the snapshot is built", || label(&cluster, 1) > 0).await;
    cluster.join(3, JoinAs::Learner).await.unwrap();
    until("node 3 has installed it", || (1..before).contains(&label(&cluster, 3))).await;
    cluster.restart(1).await;
    for id in 1..=3 {
        until("it is at the newest level and knows the hold", || {
            let held = cluster.node(id).read_stale(&lock("L")).ok().flatten();
            levels(&cluster, id) == (Level::NEWEST, Level::NEWEST)
                && held.is_some_and(|held| held.holders[0].fence == grant.fence)
        })
        .await;
    }
}
