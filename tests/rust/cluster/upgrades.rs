//! `lockstead upgrade` on real processes. A backup of level 1 gives a cluster of level 1 without an old binary.

use std::time::Duration;

use lockstead_chaos::process::isolated;
use lockstead_core::{ClusterId, Level, Residue, WallTime};
use lockstead_raft::Backup;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{client, done};
use crate::harness::locker::{insist, take};
use crate::harness::node::LOCKSTEAD;

const NEWEST: u8 = Level::NEWEST.0;

pub(crate) fn at_level_one(home: &TempDir, nodes: u64) -> Cluster {
    let (cluster_id, taken_at, residue) = (ClusterId(1), WallTime(0), Residue::default());
    let backup = Backup { cluster_id, taken_at, index: 0, term: 0, built_at: 0, residue, members: Vec::new() };
    let file = home.path().join("first.backup");
    std::fs::write(&file, backup.encode()).unwrap();
    Setup::of(nodes).with_founder_args(&["--restore", file.to_str().unwrap(), "--holders-are-dead"]).start()
}

#[track_caller]
fn check(cluster: &Cluster, through: u64, args: &[&str], code: i32, expected: &str) {
    let endpoint = cluster.api(through).address.to_string();
    let output = isolated(LOCKSTEAD).args(args).args(["--endpoints", &endpoint]).output().unwrap();
    let said = String::from_utf8_lossy(if code == 0 { &output.stdout } else { &output.stderr });
    assert!(output.status.code() == Some(code) && said.contains(expected), "{output:?}");
}

/// The mark of each directory.
fn marks(cluster: &Cluster) -> Vec<Value> {
    let files = cluster.nodes().map(|node| std::fs::read(node.dir.join("node/identity.json")).unwrap());
    files.map(|text| serde_json::from_slice::<Value>(&text).unwrap()["version"].clone()).collect()
}

#[test]
fn pauses_and_sequence_numbers_need_an_upgrade() {
    let home = TempDir::new().unwrap();
    let cluster = at_level_one(&home, 1);
    for args in [&["pause", "L", "--reason=x"][..], &["resume", "L"], &["acquire", "L", "--sequence=1"]] {
        check(&cluster, 1, args, 77, "sequence numbers need cluster level 4");
    }
}

#[test]
fn finish_names_a_member_that_is_down_and_succeeds_once_it_is_back() {
    let home = TempDir::new().unwrap();
    let mut cluster = at_level_one(&home, 3);
    let (leader, [asked, down]) = cluster.leader_and_others();
    cluster.node(down).kill();
    check(&cluster, asked, &["upgrade", "finish"], 75, &format!("node {down} does not answer"));
    check(&cluster, asked, &["upgrade", "status", "--json"], 0, r#""level":1"#);
    assert_eq!(marks(&cluster), [1, 1, 1]);
    check(&cluster, asked, &["acquire", "--any-of", "a,b"], 77, "pools need cluster level 3");
    let mut body = json!({"name": "a", "request_id": "0123456789abcdef"});
    cluster.api(asked).post("/v1/locks/cancel", &body).unwrap().must_be(409, "needs_upgrade");
    body["continued"] = true.into();
    assert!(cluster.api(asked).acquire(&body).unwrap().text.contains("continued waits need cluster level 4"));
    cluster.node(down).start();
    cluster.wait_until_ready();
    check(&cluster, asked, &["upgrade", "status"], 0, "Run `lockstead upgrade finish`");
    check(&cluster, asked, &["status", "--wait=1m"], 0, "WARNING: an upgrade is not finished");
    assert_eq!(cluster.api(leader).metric("upgrade_unfinished"), Some(1.0));
    check(&cluster, asked, &["upgrade", "finish"], 0, &format!("at level {NEWEST}"));
    check(&cluster, leader, &["upgrade", "status", "--json"], 0, &format!(r#""level":{NEWEST}"#));
    assert_eq!(cluster.api(leader).metric("upgrade_unfinished"), Some(0.0));
    assert_eq!(marks(&cluster), [NEWEST; 3]);
    cluster.node(down).kill();
    check(&cluster, leader, &["upgrade", "finish"], 0, &format!("already at level {NEWEST}"));
    let file = home.path().join("second.backup");
    check(&cluster, leader, &["backup", "save", file.to_str().unwrap()], 0, "");
    assert_eq!(Backup::decode(&std::fs::read(file).unwrap()).unwrap().residue.level.0, NEWEST);
}

#[test]
fn a_leader_killed_while_it_finishes_loses_no_lock() {
    let home = TempDir::new().unwrap();
    let mut cluster = at_level_one(&home, 3);
    let (leader, [asked, _]) = cluster.leader_and_others();
    let api = cluster.api(asked);
    let held = take(&api, "L", secs(600));
    let finishing = client(move || api.call("POST", "/v1/admin/upgrade/finish", Some(b"{}"), Duration::ZERO));
    eventually("a directory is marked", secs(20), || marks(&cluster).contains(&NEWEST.into()).then_some(()));
    cluster.kill_and_restart(leader);
    let _any_outcome = done(finishing);
    cluster.wait_until_ready();
    check(&cluster, asked, &["upgrade", "finish"], 0, &format!("at level {NEWEST}"));
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_ready();
    check(&cluster, leader, &["upgrade", "status"], 0, &format!("is at level {NEWEST}"));
    insist(&cluster.apis(), secs(15), |api| api.renew("L", &held.token, 1_000)).must_be_ok();
}

#[test]
fn a_directory_of_a_newer_level_is_refused_and_stays_whole() {
    let mut cluster = Cluster::start(1);
    let held = take(&cluster.api(1), "L", secs(600));
    let node = cluster.node(1);
    node.kill();
    let file = node.dir.join("node/identity.json");
    let ours = std::fs::read_to_string(&file).unwrap();
    let [mark, newer_mark] = [NEWEST, NEWEST + 1].map(|level| format!(r#""version": {level}"#));
    let newer = ours.replace(&mark, &newer_mark);
    std::fs::write(&file, &newer).unwrap();
    node.start();
    assert_eq!(node.wait_for_exit(secs(20)).code(), Some(2));
    let output = node.output();
    let said = output.lines().last().unwrap();
    assert!(said.contains("start that version again") && !said.contains("empty"), "{said}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), newer);
    std::fs::write(&file, ours).unwrap();
    node.start();
    insist(&cluster.apis(), secs(20), |api| api.renew("L", &held.token, 1_000)).must_be_ok();
}
