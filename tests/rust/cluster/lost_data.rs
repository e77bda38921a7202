//! A node whose data directory is deleted or replaced while it runs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use lockstead_chaos::process::isolated;
use rustix::process::Signal;
use serde_json::json;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::locker::{insist, take};
use crate::harness::node::LOCKSTEAD;

const STORAGE: i32 = 11;

pub(crate) fn must_say_that_its_data_is_lost(api: Api, what: &str) {
    eventually("the node says why it is not ready", secs(20), || {
        let answer = api.read("/readyz").ok().filter(|answer| answer.status == 503)?;
        let why = answer.string("message");
        (why.contains("its data is lost") && why.contains(what)).then_some(())
    });
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|item| item.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { contents(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() })
        .collect()
}

#[test]
fn a_node_without_its_data_acknowledges_nothing_and_stays_for_a_backup() {
    let mut cluster = Cluster::start(1);
    let (api, saved) = (cluster.api(1), tempfile::tempdir().unwrap());
    let held = take(&api, "L", secs(60));
    fs::remove_dir_all(&cluster.node(1).dir).unwrap();
    let answer = api.acquire(&json!({"name": "after the loss"})).unwrap();
    assert_eq!(answer.status, 503, "{answer:?}");
    must_say_that_its_data_is_lost(api, "was deleted");

    let endpoint = format!("--endpoints=http://{}", api.address);
    let mut save = isolated(LOCKSTEAD);
    let output = save.args(["backup", "save", "--json", &endpoint]).arg(saved.path().join("backup")).output().unwrap();
    let backup: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert!(backup["last_fence"].as_u64() >= Some(held.fence), "{backup}");
    let status = isolated(LOCKSTEAD).args(["status", &endpoint]).output().unwrap();
    let said = String::from_utf8_lossy(&status.stdout);
    assert!(!status.status.success() && said.contains("its data is lost"), "{status:?}");

    cluster.node(1).signal(Signal::TERM);
    assert_eq!(cluster.node(1).wait_for_exit(secs(20)).code(), Some(STORAGE));
    assert!(!cluster.node(1).dir.exists(), "it has made its directory again");
}

#[test]
fn a_volume_that_is_mounted_late_is_left_as_it_is() {
    let mut cluster = Cluster::start(1);
    let (api, dir) = (cluster.api(1), cluster.node(1).dir.clone());
    let held = take(&api, "L", secs(600));
    cluster.node(1).kill();
    let (volume, covered) = (dir.with_extension("volume"), dir.with_extension("covered"));
    fs::rename(&dir, &volume).unwrap();
    cluster.node(1).start();
    cluster.wait_until_ready();
    take(&api, "in the second cluster", secs(600));

    fs::rename(&dir, covered).unwrap();
    fs::rename(&volume, &dir).unwrap();
    let before = contents(&dir);
    assert_eq!(api.snapshot().unwrap().status, 503);
    must_say_that_its_data_is_lost(api, "");
    cluster.node(1).signal(Signal::TERM);
    cluster.node(1).wait_for_exit(secs(20));
    assert!(contents(&dir) == before, "the node has written to the volume");

    cluster.node(1).start();
    insist(&[api], secs(20), |api| api.renew("L", &held.token, 600_000)).must_be_ok();
}

#[test]
fn a_node_notices_each_file_that_its_next_start_would_need() {
    for part in ["journal/2.seg", "log/conf"] {
        let mut cluster = Cluster::start(1);
        take(&cluster.api(1), "L", secs(60));
        cluster.api(1).snapshot().unwrap().must_be_ok();
        let files = contents(&cluster.node(1).dir).into_keys();
        fs::remove_file(files.filter(|path| path.to_string_lossy().ends_with(part)).max().unwrap()).unwrap();
        must_say_that_its_data_is_lost(cluster.api(1), part);
    }
}

/// Writes a snapshot that the next start needs, and returns its file.
fn take_snapshot(cluster: &mut Cluster) -> PathBuf {
    let api = cluster.api(1);
    let passing = take(&api, "passing", secs(60));
    api.release("passing", &passing.token).unwrap().must_be_ok();
    api.snapshot().unwrap().must_be_ok();
    let files = fs::read_dir(cluster.node(1).dir.join("node/snapshots")).unwrap().map(|item| item.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max().unwrap()
}

#[test]
fn a_node_writes_a_deleted_snapshot_again_and_keeps_its_locks() {
    let mut cluster = Cluster::start(1);
    let api = cluster.api(1);
    let snapshot = take_snapshot(&mut cluster);
    let held = take(&api, "L", secs(600));
    let folder = snapshot.parent().unwrap();
    let warnings = |cluster: &mut Cluster| cluster.node(1).output().matches("has written it again").count();

    fs::remove_file(&snapshot).unwrap();
    eventually("the node says so", secs(20), || (warnings(&mut cluster) == 1).then_some(()));
    fs::rename(folder, folder.with_extension("moved")).unwrap();
    eventually("it says so for the whole folder too", secs(20), || (warnings(&mut cluster) == 2).then_some(()));
    cluster.node(1).kill();
    cluster.node(1).start();
    insist(&[api], secs(20), |api| api.renew("L", &held.token, 600_000)).must_be_ok();

    // A node that is stopped right after the deletion has not noticed it yet.
    fs::remove_file(&snapshot).unwrap();
    cluster.node(1).signal(Signal::TERM);
    assert!(cluster.node(1).wait_for_exit(secs(20)).success());
    cluster.node(1).start();
    insist(&[api], secs(20), |api| api.renew("L", &held.token, 600_000)).must_be_ok();
}

#[test]
fn a_node_writes_no_snapshot_among_those_of_another_cluster() {
    let mut cluster = Cluster::start(1);
    let snapshot = take_snapshot(&mut cluster);
    let mut other = Cluster::start(1);
    take_snapshot(&mut other);
    let foreign = take_snapshot(&mut other);
    let folder = snapshot.parent().unwrap();
    let intruder = folder.join(foreign.file_name().unwrap());
    assert_ne!(intruder, snapshot);
    fs::copy(&foreign, intruder).unwrap();
    fs::remove_file(&snapshot).unwrap();
    must_say_that_its_data_is_lost(cluster.api(1), ".snap");
    assert!(!snapshot.exists());
}

#[test]
fn the_others_go_on_without_an_idle_leader_that_has_lost_a_part_of_its_data() {
    let mut cluster = Cluster::start(3);
    let (leader, others) = cluster.leader_and_others::<2>();
    fs::remove_file(cluster.node(leader).dir.join("node/identity.json")).unwrap();
    must_say_that_its_data_is_lost(cluster.api(leader), "identity.json");
    let next = cluster.api(cluster.leader_among(&others));
    take(&next, "L", secs(60));
    eventually("no further failure is tolerated", secs(20), || {
        next.cluster().ok().filter(|view| view.body["failures_tolerated"] == 0)
    });
    let endpoints = format!("--endpoints={},{}", next.address, cluster.api(leader).address);
    let status = isolated(LOCKSTEAD).args(["status", &endpoints]).output().unwrap();
    assert!(String::from_utf8_lossy(&status.stdout).contains("its data is lost"), "{status:?}");
    assert!(cluster.node(leader).is_running(), "{}", cluster.node(leader).output());
}
