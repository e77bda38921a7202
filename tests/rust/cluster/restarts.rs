//! Nodes that are stopped, and started again at once.

use rustix::process::Signal;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::{insist, take};
use crate::harness::proxy::Mode;
use crate::harness::scale::scaled_len;

#[test]
fn every_node_comes_back_by_the_command_that_started_it() {
    for nodes in [1, 3] {
        let mut cluster = Cluster::through_proxies(nodes);
        let cluster_id = cluster.api(1).cluster().unwrap().string("cluster_id").to_owned();
        let held = take(&cluster.api(1), "L", secs(60));
        for id in cluster.ids().repeat(scaled_len(1, 3)) {
            cluster.kill_and_restart(id);
            cluster.wait_until_ready();
            assert_eq!(cluster.api(id).cluster().unwrap().string("cluster_id"), cluster_id);
        }
        for _ in 0..2 {
            cluster.kill_all();
            cluster.start_all();
            cluster.wait_until_ready();
        }
        insist(&cluster.apis(), secs(5), |api| api.renew("L", &held.token, 1_000)).must_be_ok();
    }
}

#[test]
fn a_leader_that_stops_hands_over_to_a_node_that_may_vote() {
    let mut cluster = Setup::of(3).with_proxied_peers().start();
    let (leader, [votes, mute]) = cluster.leader_and_others();
    cluster.node(mute).kill();
    // It takes what the leader sends, but has no other voter accept its start.
    for other in [leader, votes] {
        cluster.link(mute, other).set(Mode::Cut);
    }
    cluster.node(mute).start();
    eventually("it has the whole log", secs(20), || {
        let view = cluster.api(leader).cluster().ok()?;
        let known = view.body["members"].as_array()?.iter().find(|member| member["id"] == mute)?;
        (known["reachable"] == true && known["lag"] == 0).then_some(())
    });
    cluster.node(leader).signal(Signal::TERM);
    cluster.node(leader).wait_for_exit(secs(20));
    assert_eq!(cluster.leader_among(&[votes, mute]), votes);
    take(&cluster.api(votes), "L", secs(1));
}

#[test]
fn the_counter_of_holds_leaves_out_what_a_node_replays_or_catches_up_with() {
    let mut cluster = Cluster::start(1);
    take(&cluster.api(1), "before", secs(600));
    assert_eq!(cluster.api(1).metric("holds_total"), Some(1.0));
    cluster.kill_and_restart(1);
    cluster.add_node();
    take(&cluster.api(1), "after", secs(600));
    for api in cluster.apis() {
        insist(&[api], secs(10), |api| api.read("/v1/locks/list")).must_be_ok();
        assert_eq!(api.metric("holds_total"), Some(1.0));
    }
}
