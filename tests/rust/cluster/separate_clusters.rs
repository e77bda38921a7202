//! Endpoints that lead to separate clusters, or to none.

use lockstead_chaos::process::isolated;
use serde_json::Value;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::locker::take;
use crate::harness::node::LOCKSTEAD;

/// Runs the program, and returns its stdout and stderr.
#[track_caller]
fn run(args: &[&str], endpoints: &str, code: i32) -> (String, String) {
    let output = isolated(LOCKSTEAD).args(args).args(["--endpoints", endpoints]).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn separate_clusters_are_reported_while_they_last_and_stop_no_node() {
    let home = tempfile::tempdir().unwrap();
    let (mut ours, mut theirs) = (Cluster::start(1), Cluster::start(1));
    let (api, other) = (ours.api(1), theirs.api(1).address.to_string());
    let other_id = theirs.api(1).cluster().unwrap().string("cluster_id").to_owned();
    let (own, both) = (api.address.to_string(), format!("{},{other}", api.address));
    let file = home.path().join("backup");
    let save = ["backup", "save", file.to_str().unwrap()];

    assert!(run(&["status"], &both, 69).0.contains("health      SEPARATE CLUSTERS"));
    let (json, said) = run(&["status", "--json"], &both, 69);
    assert!(serde_json::from_str::<Value>(&json).is_ok() && said.contains(&other_id), "{json} {said}");
    assert!(run(&["member", "list"], &both, 69).1.contains("separate clusters"));
    assert!(run(&save, &both, 2).1.contains(&other_id) && !file.exists());

    // The other cluster comes up only after this node's start.
    theirs.node(1).kill();
    ours.node(1).kill();
    ours.node(1).add_args(&["--join".to_owned(), both]);
    ours.node(1).start();
    ours.wait_until_ready();
    theirs.node(1).start();
    let wait_for = |count: f64| {
        eventually("the metric changes", secs(30), || {
            (api.metric("lockstead_other_clusters") == Some(count)).then_some(())
        });
    };
    wait_for(1.0);
    let line = format!("but {other} to cluster {other_id}");
    eventually("the log has the error", secs(10), || {
        ours.node(1).output().lines().any(|logged| logged.contains("ERROR") && logged.contains(&line)).then_some(())
    });
    assert!(run(&["status"], &own, 69).0.contains(&line));
    assert!(run(&save, &own, 0).1.contains("separate clusters"));
    run(&["status", "--ready"], &own, 0);
    take(&api, "L", secs(60));

    theirs.node(1).kill();
    wait_for(0.0);
    run(&["status"], &own, 0);
}

#[test]
fn status_promises_no_spare_node_that_its_endpoints_lack() {
    let cluster = Cluster::start(3);
    let [one, two, three] = [1, 2, 3].map(|id| cluster.api(id).address);
    let peers: Vec<_> = cluster.nodes().map(|node| node.peer_address().to_owned()).collect();
    let wrong = format!("{one},{},{}", peers[1], peers[2]);
    let shown = run(&["status"], &wrong, 0).0;
    assert!(shown.contains("health      2 OF 3 ENDPOINTS CAN'T BE USED, no more can be lost\n"), "{shown}");
    assert!(run(&["status", "--json"], &wrong, 0).1.contains("2 OF 3 ENDPOINTS"));
    for right in [one.to_string(), format!("{one},{two},{three}")] {
        eventually("all is well", secs(20), || {
            run(&["status"], &right, 0).0.contains("all nodes answer, 1 more can be lost").then_some(())
        });
    }
}
