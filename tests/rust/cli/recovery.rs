//! The other nodes of a cluster, after one member was recovered.

use serde_json::json;

use crate::cli::run::run;
use crate::harness::api::Api;
use crate::harness::clock::{eventually, now, secs};
use crate::harness::cluster::Cluster;
use crate::harness::locker::{insist, take, take_from_any};

const REFUSAL: &str = "`recover` has replaced cluster";

/// Makes a stopped node a cluster of its own, and starts it at its old address.
fn recover(cluster: &mut Cluster, id: u64, cluster_id: &str) {
    let dir = cluster.node(id).dir.to_str().unwrap().to_owned();
    run(&[], &["recover", "--data-dir", &dir, "--confirm", cluster_id, "--holders-are-dead"]).must_exit(0);
    cluster.node(id).start();
    eventually("the recovered node is ready", secs(30), || cluster.api(id).is_ready().then_some(()));
}

fn id_of(api: Api) -> String {
    api.cluster().unwrap().string("cluster_id").to_owned()
}

fn wait_until_refused(cluster: &mut Cluster, id: u64) {
    eventually("the node says why it doesn't vote", secs(30), || {
        cluster.node(id).output().contains(REFUSAL).then_some(())
    });
}

#[test]
fn lost_nodes_that_return_grant_nothing() {
    for nodes in [3, 5] {
        let mut cluster = Cluster::start(nodes);
        let (old_id, lost) = (id_of(cluster.api(1)), cluster.others(1));
        cluster.kill_all();
        recover(&mut cluster, 1, &old_id);
        let held = take(&cluster.api(1), "L", secs(600));
        for id in &lost {
            cluster.node(*id).start();
        }
        for id in &lost {
            wait_until_refused(&mut cluster, *id);
        }
        let until = now() + secs(5);
        eventually("there was time for several elections", secs(60), || {
            for api in cluster.apis_without(1) {
                let answer = api.patient_for(secs(1)).acquire(&json!({"name": "L"}));
                assert!(!answer.as_ref().is_ok_and(|answer| answer.status != 503), "{answer:?}");
                assert!(!api.is_ready());
            }
            (now() > until).then_some(())
        });
        cluster.api(1).renew("L", &held.token, 60_000).unwrap().must_be_ok();
    }
}

#[test]
fn a_member_that_was_recovered_by_mistake_is_removed_while_a_leader_lives() {
    let mut cluster = Cluster::start(5);
    let (leader, [mistaken, a, b, c]) = cluster.leader_and_others();
    let held = take(&cluster.api(leader), "L", secs(600));
    cluster.node(mistaken).kill();
    let old_id = id_of(cluster.api(leader));
    recover(&mut cluster, mistaken, &old_id);
    wait_until_refused(&mut cluster, leader);

    cluster.node(mistaken).kill();
    run(&cluster.apis_without(mistaken), &["member", "remove", &mistaken.to_string()]).must_exit(0);
    let apis = [a, b, c].map(|id| cluster.api(id));
    eventually("the others are ready", secs(30), || apis.iter().all(Api::is_ready).then_some(()));
    cluster.node(leader).kill();
    insist(&apis, secs(30), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
}

#[test]
fn a_cluster_that_a_mistaken_recovery_has_left_without_a_leader_is_restarted() {
    let mut cluster = Cluster::start(3);
    let held = take_from_any(&cluster.apis(), "L", secs(600));
    let old_id = id_of(cluster.api(1));
    cluster.kill_all();
    recover(&mut cluster, 1, &old_id);
    for id in [2, 3] {
        cluster.node(id).start();
        wait_until_refused(&mut cluster, id);
    }

    cluster.node(1).kill();
    for id in [2, 3] {
        cluster.node(id).kill();
        cluster.node(id).start();
    }
    let apis = cluster.apis_without(1);
    insist(&apis, secs(30), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
    run(&apis, &["member", "remove", "1"]).must_exit(0);
}
