//! Levels on real processes. The tests of the rolling upgrade cover `upgrade finish`, which needs an older leader.

use lockstead_chaos::process::isolated;
use lockstead_core::{ClusterId, Level, Residue, WallTime};
use lockstead_raft::Backup;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::clock::secs;
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::{insist, take};
use crate::harness::node::LOCKSTEAD;

const NEWEST: u8 = Level::NEWEST.0;

fn at_level_one(home: &TempDir, nodes: u64) -> Cluster {
    let (cluster_id, taken_at, residue) = (ClusterId(1), WallTime(0), Residue::default());
    let backup = Backup { cluster_id, taken_at, index: 0, term: 0, built_at: 0, residue, members: Vec::new() };
    let file = home.path().join("first.backup");
    std::fs::write(&file, backup.encode()).unwrap();
    Setup::of(nodes).with_founder_args(&["--restore", file.to_str().unwrap(), "--holders-are-dead"]).start()
}

#[track_caller]
fn check(cluster: &Cluster, through: u64, args: &[&str], code: i32, expected: &str) {
    let endpoint = cluster.api(through).address.to_string();
    let output = isolated(LOCKSTEAD).args(args).env("LOCKSTEAD_ENDPOINTS", endpoint).output().unwrap();
    let said = String::from_utf8_lossy(if code == 0 { &output.stdout } else { &output.stderr });
    assert!(output.status.code() == Some(code) && said.contains(expected), "{output:?}");
}

/// The mark of each directory.
fn marks(cluster: &Cluster) -> Vec<Value> {
    let files = cluster.nodes().map(|node| std::fs::read(node.dir.join("node/identity.json")).unwrap());
    files.map(|text| serde_json::from_slice::<Value>(&text).unwrap()["version"].clone()).collect()
}

#[test]
fn a_cluster_from_a_backup_of_level_one_raises_itself_to_the_floor_and_has_steps() {
    let home = TempDir::new().unwrap();
    let cluster = at_level_one(&home, 3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    check(&cluster, follower, &["acquire", "--any-of", "a,b"], 0, "");
    assert_eq!(marks(&cluster), [Level::FLOOR.0; 3]);
    assert_eq!(cluster.api(leader).metric("upgrade_unfinished"), Some(0.0));

    check(&cluster, follower, &["acquire", "L", "--owner", "run", "--newest", "7"], 0, "");
    check(&cluster, follower, &["exec", "L", "--owner", "run", "--", "true"], 0, "");
    check(&cluster, follower, &["release", "L", "--owner", "run"], 0, "");
    check(&cluster, follower, &["upgrade", "finish"], 0, &format!("already at level {NEWEST}"));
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
