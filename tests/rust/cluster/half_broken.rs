//! Nodes that still answer heartbeats, but can't do their work.

use lockstead_chaos::cluster::disks::Disks;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::{insist, take, waiting_body};
use crate::harness::proxy::Mode;

/// Waits until a node shows exactly one member as not healthy, for this reason. Returns its view.
fn shows_unhealthy(api: Api, id: u64, reason: &str) -> Value {
    eventually(&format!("node {id} is shown as {reason}"), secs(30), || {
        let view = api.cluster().ok()?.body.clone();
        let [shown] = &view["unhealthy"].as_array()?[..] else { return None };
        (shown["id"] == id && shown["reason"] == reason).then(|| view.clone())
    })
}

/// Two nodes, as messages name them.
fn named(cluster: &Cluster, ids: [u64; 2]) -> String {
    let nodes = cluster.nodes().filter(|node| ids.contains(&node.id));
    nodes.map(|node| format!("node {} ({})", node.id, node.peer_address())).collect::<Vec<_>>().join(" and ")
}

fn until_all_healthy(cluster: &Cluster) {
    eventually("all are healthy", secs(30), || {
        cluster
            .apis()
            .iter()
            .all(|api| api.cluster().is_ok_and(|view| view.body["failures_tolerated"] == 1))
            .then_some(())
    });
}

#[test]
fn a_leader_with_a_wrong_mtu_gives_way_before_any_large_entry_and_is_no_spare() {
    let mut cluster = Setup::of(3).with_proxied_peers().start();
    let (old, others @ [_, _]) = cluster.leader_and_others();
    let set_links = |cluster: &Cluster, mode| {
        for other in others {
            cluster.link(other, old).set(mode);
            cluster.link(old, other).set(mode);
        }
    };
    // The others must find the fault by their own probes, because the old leader's findings end with its process.
    for other in others {
        cluster.link(other, old).set(Mode::Narrow);
    }
    cluster.leader_among(&others);
    let message = format!("it loses large packets to or from {}: check the MTU", named(&cluster, others));
    // The first verdict may name only one link.
    eventually("both links are named", secs(30), || {
        let view = shows_unhealthy(cluster.api(others[0]), old, "link");
        (view["unhealthy"][0]["message"] == message && view["failures_tolerated"] == 0).then_some(())
    });

    set_links(&cluster, Mode::Narrow);
    cluster.kill_and_restart(old);
    eventually("the new process knows its fault", secs(30), || {
        assert_eq!(cluster.api(others[0]).cluster().unwrap().body["failures_tolerated"], 0, "a restart hid it");
        (cluster.api(old).cluster().ok()?.body["unhealthy"][0]["message"] == message).then_some(())
    });
    set_links(&cluster, Mode::Pass);
    until_all_healthy(&cluster);
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_and_sends_its_waiters_elsewhere() {
    let home = TempDir::new().unwrap();
    let disks = Disks::make(home.path().to_owned()).unwrap();
    let mut cluster = Setup::of(3).with_disks(&disks).start();
    let (old, others @ [_, _]) = cluster.leader_and_others();
    let held = take(&cluster.api(old), "L", secs(120));
    let mut waiter = cluster.api(old).start_acquire(&waiting_body("L", secs(60), secs(60))).unwrap();
    eventually("it waits", secs(30), || cluster.api(old).waiting().filter(|waiting| *waiting == 1));
    disks.hang(old).unwrap();
    insist(&cluster.apis_without(old), secs(30), |api| api.renew("L", &held.token, 120_000)).must_be_ok();

    assert_eq!(waiter.answer(secs(20)).unwrap().status, 503);
    assert_eq!(shows_unhealthy(cluster.api(cluster.leader_among(&others)), old, "disk")["failures_tolerated"], 0);
    assert_eq!(cluster.api(old).reason_not_ready().as_deref(), Some("unhealthy"));
    disks.resume(old).unwrap();
    until_all_healthy(&cluster);
    let lines = ["not healthy: a write has waited", "slow disk: a sync of the log took", "healthy again"];
    let is_logged = |log: String| lines.iter().all(|line| log.contains(line)).then_some(());
    eventually("the fault and its end are logged", secs(30), || is_logged(cluster.node(old).output()));
}

#[test]
fn of_two_followers_that_cannot_call_each_other_one_is_no_spare_and_no_successor() {
    let cluster = Setup::steady(3).with_proxied_peers().start();
    let (leader, [first, second]) = cluster.leader_and_others();
    cluster.link(first, second).set(Mode::Cut);
    let api = cluster.api(leader);
    assert_eq!(shows_unhealthy(api, second, "link")["failures_tolerated"], 0);
    assert_eq!(api.metric("peer_healthy"), Some(2.0));
    eventually("it is not ready", secs(30), || cluster.api(second).reason_not_ready().filter(|why| why == "unhealthy"));
    for refused in [api.transfer(Some(second)).unwrap(), api.remove(leader).unwrap()] {
        assert!(refused.status >= 400 && refused.body.to_string().contains("can't call it"), "{refused:?}");
    }
    api.remove(first).unwrap().must_be_ok();
}

#[test]
fn a_voter_on_a_thin_link_catches_up_and_is_not_ready_before() {
    let mut cluster = Setup::steady(3).with_proxied_peers().start();
    let (leader, [far, _]) = cluster.leader_and_others();
    cluster.node(far).kill();
    // One entry takes longer than an append may go without progress.
    let labels: serde_json::Map<_, _> = (0..12).map(|key| (key.to_string(), json!("x".repeat(250)))).collect();
    let locks: Vec<_> = (0..16).map(|n| json!({"acquire": {"name": format!("L{n}"), "metadata": labels}})).collect();
    let api = cluster.api(leader);
    api.post("/v1/locks/batch", &json!({"operations": locks})).unwrap().must_be_ok();
    let goal = api.cluster().unwrap().body["committed"].as_u64().unwrap();
    cluster.link(leader, far).slow(Some(12_000));
    cluster.node(far).start();

    assert_eq!(shows_unhealthy(api, far, "catching_up")["failures_tolerated"], 0);
    eventually("the voter is ready", secs(60), || cluster.api(far).is_ready().then_some(()));
    assert!(cluster.api(far).cluster().unwrap().body["applied"].as_u64().unwrap() >= goal);
    until_all_healthy(&cluster);
}

#[test]
fn a_member_whose_address_answers_as_another_node_is_shown_with_the_refusal() {
    let mut cluster = Cluster::start(3);
    let (leader, [wiped, _]) = cluster.leader_and_others();
    cluster.node(wiped).kill();
    cluster.node(wiped).wipe();
    cluster.restart_as(wiped, &["--standby"]);
    let view = shows_unhealthy(cluster.api(leader), wiped, "refused");
    assert!(view["unhealthy"][0]["message"].as_str().unwrap().contains("with directory"), "{view}");
}
