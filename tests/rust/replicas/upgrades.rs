//! The level of a new cluster, and of one that began at level 1.

use lockstead_core::{ClusterId, Grant, HoldOff, Level, NodeId, Residue, WallTime};
use lockstead_raft::sim::{Probe, inside};
use lockstead_raft::{Backup, JoinAs, NewLineage};

use super::cluster::{Cluster, acquire, lock, until};

/// Three nodes, of which the first has founded a cluster at level 1, raised it, and granted the lock `L`.
async fn from_level_one() -> (Cluster, Grant) {
    let cluster = Cluster::start_empty(3).await;
    let (cluster_id, taken_at, residue) = (ClusterId(1), WallTime(0), Residue::default());
    let backup = Backup { cluster_id, taken_at, index: 0, term: 0, built_at: 0, residue, members: Vec::new() };
    let lineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };
    cluster.node(1).restore(&backup, lineage).await.unwrap();
    let grant = cluster.grant(1, acquire("L").ttl_ms(600_000).op()).await;
    (cluster, grant)
}

/// The level of a node's table, and the mark of its directory.
fn levels(cluster: &Cluster, id: NodeId) -> (Level, Level) {
    (inside(cluster.node(id), |state| state.table.level()), Probe(cluster.node(id)).marked())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_starts_at_the_newest_level() {
    let cluster = Cluster::start_empty(1).await;
    let node = cluster.node(1);
    assert!(!node.is_bootstrapping());
    node.announce_bootstrap();
    assert!(node.is_bootstrapping());
    node.found(1).await.unwrap();
    until("it knows its cluster", || !node.is_bootstrapping()).await;
    assert_eq!(levels(&cluster, 1), (Level::NEWEST, Level::NEWEST));
    assert!(!node.finish_upgrade().await.unwrap().changed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_raise_reaches_a_node_as_an_entry_or_in_a_snapshot_and_outlasts_a_restart() {
    let (mut cluster, grant) = from_level_one().await;
    // Node 2 gets the raise as a batch, node 3 in a snapshot.
    cluster.join(2, JoinAs::Learner).await.unwrap();
    Probe(cluster.node(1)).trigger_snapshot().await;
    let label = |cluster: &Cluster, id| cluster.node(id).view().snapshot.map_or(0, |snapshot| snapshot.index);
    until("the snapshot is built", || label(&cluster, 1) > 0).await;
    cluster.join(3, JoinAs::Learner).await.unwrap();
    until("node 3 has installed it", || label(&cluster, 3) > 0).await;
    cluster.restart(1).await;
    for id in 1..=3 {
        until("it is at the floor and knows the hold", || {
            let held = cluster.node(id).read_now(|table| table.holds(&lock("L")).first().map(|hold| hold.fence));
            levels(&cluster, id) == (Level::FLOOR, Level::FLOOR) && held == Ok(Some(grant.fence))
        })
        .await;
    }
}
