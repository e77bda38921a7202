//! A node that hears of no leader is not ready and names none.

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::node::Node;

/// It says so, and goes on saying so.
fn must_know_no_leader(api: &Api) {
    eventually("a node without a leader is not ready", secs(10), || {
        (api.reason_not_ready().as_deref() == Some("no_leader")).then_some(())
    });
    for _ in 0..20 {
        assert_eq!(api.reason_not_ready().as_deref(), Some("no_leader"));
        let view = api.cluster().unwrap().must_be_ok();
        assert!(view.body["leader"].is_null(), "{view:?}");
        assert_eq!(api.metric("ready"), Some(0.0));
    }
}

#[test]
fn a_follower_whose_leader_calls_no_more_is_not_ready_also_after_a_restart() {
    let mut cluster = Cluster::start(3);
    let (leader, [left, other]) = cluster.leader_and_others();
    cluster.each(&[leader, other], Node::kill);
    must_know_no_leader(&cluster.api(left));
    cluster.kill_and_restart(left);
    must_know_no_leader(&cluster.api(left));
    cluster.each(&[leader, other], Node::start);
    cluster.wait_until_ready();
}
