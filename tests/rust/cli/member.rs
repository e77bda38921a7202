//! member list, add, promote, demote, remove, transfer.

use crate::cli::run::run;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::node::Node;

#[test]
fn a_cluster_is_grown_and_shrunk_by_the_command_line() {
    let mut cluster = Setup::steady(1).start();
    let apis = cluster.apis();
    let id = cluster.start_standby();
    let (name, api) = (id.to_string(), cluster.api(id).address.to_string());
    let peer = cluster.node(id).peer_address().to_owned();
    let add = ["member", "add", &name, "--peer", &peer, "--api", &api, "--wait", "20s"];
    let added = run(&apis, &add).must_exit(0);
    assert!(added.only_line().starts_with(&format!("node {id} is a learner; leader node 1, membership ")), "{added:?}");
    assert!(run(&apis, &add).must_exit(0).stdout.contains(" already"));
    let promoted = run(&apis, &["member", "promote", &name, "--wait", "20s"]).must_exit(0);
    assert!(promoted.stdout.contains("votes") && promoted.stderr.contains("2 voters"), "{promoted:?}");
    let again = run(&apis, &add).must_exit(0);
    assert!(again.only_line().starts_with(&format!("node {id} is a voter already")), "{again:?}");

    let listed = run(&apis, &["member", "list"]).must_exit(0);
    assert!(listed.stdout.contains(&api) && listed.stdout.contains("follower"), "{listed:?}");
    let json: serde_json::Value =
        serde_json::from_str(run(&apis, &["member", "list", "--json"]).must_exit(0).only_line()).unwrap();
    assert_eq!(json["members"].as_array().map(Vec::len), Some(2));

    let moved = run(&apis, &["member", "transfer", &name]).must_exit(0);
    assert!(moved.only_line().contains(&format!("leader node {id}")), "{moved:?}");
    run(&apis, &["member", "transfer", "1"]).must_exit(0);
    let stays = run(&apis, &["member", "transfer", "1"]).must_exit(0);
    assert!(stays.only_line().starts_with("node 1 leads already; leader node 1, membership "), "{stays:?}");
    let quoted = stays.only_line().split("membership ").nth(1).map(|membership| format!("\"{membership}\"")).unwrap();
    run(&apis, &["member", "transfer", "1", "--if-membership", &quoted]).must_exit(0);
    run(&apis, &["member", "demote", &name]).must_exit(0);
    run(&apis, &["member", "remove", &name]).must_exit(0);
    assert!(run(&apis, &["member", "remove", &name]).must_exit(0).stdout.contains(" already"));
}

#[test]
fn a_refusal_that_time_may_change_is_75_and_a_mistake_is_2() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    for (args, code, expected) in [
        (&["member", "remove", "1"][..], 75, "would_lose_quorum"),
        (
            &["member", "add", "2", "--peer", "127.0.0.1:1", "--api", "127.0.0.1:2", "--wait", "0s"],
            75,
            "node_unreachable",
        ),
        (&["member", "transfer"], 75, "there is no other voter"),
        (&["member", "promote", "9"], 2, "unknown_node"),
        (&["member", "demote", "1", "--if-membership", "latest"], 2, "TERM-INDEX"),
        (&["member", "demote", "1", "--if-membership", "1-1000"], 75, "would_lose_quorum"),
        (&["member", "remove", "9", "--force", "not an id"], 2, "force"),
        (&["member", "promote", "0"], 2, "1 to 9007199254740991"),
        (&["member", "add", "2"], 2, "--peer"),
        (&["member", "add", "2", "--peer", "localhost:1", "--api", "http://localhost:2/locks"], 2, "has no path"),
    ] {
        let ran = run(&apis, args).must_exit(code);
        assert!(ran.stdout.is_empty() && ran.stderr.contains(expected), "{args:?}: {ran:?}");
    }
}

#[test]
fn members_are_removed_by_address_and_those_that_are_down_go_first() {
    let mut cluster = Setup::steady(5).start();
    let (leader, [kept, also_kept, down, also_down]) = cluster.leader_and_others::<4>();
    let apis = [cluster.api(leader), cluster.api(kept), cluster.api(also_kept)];
    let by_api = |id| cluster.api(id).address.to_string();
    let (leader_api, down_api) = (by_api(leader), format!("http://{}", by_api(down)));
    let down_peer = cluster.node(also_down).peer_address().to_owned();
    cluster.each(&[down, also_down], Node::kill);
    eventually("the leader misses both", secs(30), || {
        let members = apis[0].cluster().ok()?.body["members"].as_array()?.clone();
        (members.iter().filter(|member| member["reachable"] == false).count() == 2).then_some(())
    });

    let mistake = run(&apis, &["member", "remove", &down_api, "localhost:1"]).must_exit(2);
    assert!(
        mistake.stdout.is_empty() && mistake.stderr.contains("no member has the address localhost:1"),
        "{mistake:?}"
    );
    let ids = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>();
    for (ids, code) in [(ids(&cluster.ids()), 2), (ids(&[down, kept, also_kept]), 75)] {
        let args: Vec<_> = ["member", "remove"].into_iter().chain(ids.iter().map(String::as_str)).collect();
        let refused = run(&apis[..1], &args).must_exit(code);
        assert!(refused.stdout.is_empty() && refused.stderr.contains("nothing was removed"), "{refused:?}");
    }
    // In the order given, the first removal would lose the quorum.
    let remove = ["member", "remove", "--missing-ok", &leader_api, &down_api, &down_peer, &down_api];
    let removed = run(&apis, &remove).must_exit(0);
    let ids: Vec<u64> = removed.stdout.lines().map(|line| line.split(' ').nth(1).unwrap().parse().unwrap()).collect();
    assert_eq!(ids, [down.min(also_down), down.max(also_down), leader], "{removed:?}");
    let again = run(&apis[1..], &remove).must_exit(0);
    assert!(again.stdout.is_empty() && again.stderr.contains(&leader_api), "{again:?}");
}

#[test]
fn a_removal_by_address_that_is_repeated_spares_the_successor_while_it_answers() {
    let mut cluster = Setup::steady(1).start();
    let apis = cluster.apis();
    let mut id = cluster.start_standby();
    let (api, peer) = (cluster.api(id).address.to_string(), cluster.node(id).peer_address().to_owned());
    let add = |id: u64| {
        run(&apis, &["member", "add", &id.to_string(), "--peer", &peer, "--api", &api, "--wait", "20s"]).must_exit(0)
    };
    let mut remove_and_replace = |cluster: &mut Cluster, more: &[&str]| {
        let removed = run(&apis, &[&["member", "remove", &api], more].concat()).must_exit(0);
        assert!(removed.only_line().starts_with(&format!("node {id} is removed;")), "{removed:?}");
        id += 1;
        let node = cluster.node(2);
        node.kill();
        node.wipe();
        node.set_option("--node-id", &id.to_string());
        node.start();
        add(id)
    };
    add(2);
    remove_and_replace(&mut cluster, &[]);

    // The removal is no longer in the log.
    apis[0].membership("POST", "/v1/admin/snapshot", &serde_json::json!({})).unwrap().must_be_ok();
    cluster.kill_and_restart(1);
    for (args, code) in [(&[&api[..]][..], 2), (&[&peer, "--missing-ok"], 0)] {
        let spared = run(&apis, &[&["member", "remove"], args].concat()).must_exit(code);
        assert!(spared.stdout.is_empty() && spared.stderr.contains("`lockstead member remove 3`"), "{spared:?}");
    }
    remove_and_replace(&mut cluster, &["--successor-ok"]);
    cluster.node(2).kill();
    let lost_too = run(&apis, &["member", "remove", &api, "--timeout", "30s"]).must_exit(0);
    assert!(lost_too.only_line().starts_with("node 4 is removed;"), "{lost_too:?}");
}
