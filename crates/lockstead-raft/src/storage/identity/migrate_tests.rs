use std::fs;

use lockstead_core::{ClusterId, Incarnation};
use tempfile::{TempDir, tempdir};

use super::*;
use crate::storage::identity::{Identity, has_node};

const IDENTITY: &str = r#"{"version":1,"cluster_id":"0000000000000000000000000000001f","node_id":3,
    "incarnation":"000000000000002e","starts":5,"home":"lineage-1f","founder":true,"joining":false,"has_log":true}"#;
const DATA: [&str; 4] = ["log/db", "snapshots/1.snap", "lineage-1f/log/db", "lineage-1f/snapshots/2.snap"];

/// Adds the files of a recovered node of the first release. Each holds its own name.
fn with_old_node(dir: TempDir) -> TempDir {
    for name in DATA {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    fs::write(dir.path().join(FILE), IDENTITY).unwrap();
    dir
}

fn with_empty_node() -> TempDir {
    let dir = tempdir().unwrap();
    let empty = Identity::open(dir.path(), Some(9)).unwrap();
    fs::write(empty.log_dir().join("conf"), "of the empty node").unwrap();
    dir
}

#[track_caller]
fn must_hold_data(dir: &Path) {
    assert_eq!(DATA.map(|name| fs::read_to_string(dir.join(name)).unwrap()), DATA);
}

#[track_caller]
fn must_be_untouched(dir: &Path) {
    must_hold_data(dir);
    assert_eq!(fs::read_to_string(dir.join(FILE)).unwrap(), IDENTITY);
}

#[test]
fn a_kill_after_any_step_loses_nothing() {
    let count = steps(with_old_node(tempdir().unwrap()).path()).unwrap().len();
    for done in 0..=count {
        for dir in [tempdir().unwrap(), with_empty_node()].map(with_old_node) {
            let dir = dir.path();
            let own_dir = LocalFiles::default().make_private_dir(dir, OWN_DIR).unwrap();
            let marked = Stored { version: Level::TWO, ..pending(dir).unwrap().unwrap() };
            for step in &steps(dir).unwrap()[..done] {
                step.perform(dir, &marked).unwrap();
            }
            for dir in [dir, &own_dir] {
                fs::write(dir.join("identity.json.tmp"), "half written").unwrap();
            }
            // As a start script might.
            fs::create_dir_all(dir.join(LOG_DIR)).unwrap();
            fs::write(dir.join("log/stdout.txt"), "starting").unwrap();
            assert!(has_node(dir));
            for starts in [6, 7] {
                let node = Identity::open(dir, None).unwrap();
                assert_eq!((node.node_id(), node.starts(), node.marked()), (3, starts, Level::TWO), "step {done}");
                assert_eq!((node.cluster_id(), node.incarnation()), (Some(ClusterId(0x1f)), Incarnation(0x2e)));
                assert_eq!((node.log_dir(), node.has_log()), (own_dir.join("lineage-1f/log"), true));
            }
            must_hold_data(&own_dir);
            assert!(!own_dir.join("log/conf").exists());
            assert_eq!(fs::read(dir.join(FILE)).unwrap(), TOMBSTONE);
        }
    }
}

#[test]
fn nothing_moves_under_a_running_node_for_another_node_or_for_a_look() {
    let dir = with_old_node(tempdir().unwrap());
    assert!(matches!(Identity::open(dir.path(), Some(4)), Err(OpenError::OtherNode { found: 3, .. })));
    let running = Identity::reopen(dir.path()).unwrap().unwrap();
    assert!(matches!(Identity::open(dir.path(), Some(3)), Err(OpenError::InUse { .. })));
    must_be_untouched(dir.path());
    running.migrated(dir.path()).unwrap().unwrap();
    must_hold_data(&dir.path().join(OWN_DIR));
}

#[test]
fn a_member_in_the_new_place_is_never_replaced() {
    let dir = with_empty_node();
    Identity::open(dir.path(), None).unwrap().set_cluster(ClusterId(7)).unwrap();
    let dir = with_old_node(dir);
    assert_eq!(Identity::open(dir.path(), None).unwrap().cluster_id(), Some(ClusterId(7)));
    fs::remove_file(dir.path().join(OWN_DIR).join(FILE)).unwrap();
    assert!(matches!(Identity::open(dir.path(), None), Err(OpenError::Damaged { .. })));
    must_be_untouched(dir.path());
}

#[test]
fn a_copy_put_back_beside_the_migrated_node_is_refused() {
    let dir = with_old_node(tempdir().unwrap());
    Identity::open(dir.path(), None).unwrap();
    let dir = with_old_node(dir);
    assert!(matches!(Identity::open(dir.path(), None), Err(OpenError::Unsafe { .. })));
    must_be_untouched(dir.path());
}

#[test]
fn a_directory_with_any_file_of_a_node_is_not_empty() {
    for name in DATA.into_iter().chain([FILE, "log/syslog"]) {
        let dir = tempdir().unwrap();
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, TOMBSTONE).unwrap();
        match Identity::open(dir.path(), None) {
            Ok(_) => assert_eq!(name, "log/syslog"),
            Err(why) => assert!(name != "log/syslog" && matches!(why, OpenError::Damaged { .. }), "{name}: {why}"),
        }
    }
}

#[test]
fn a_link_that_would_break_is_refused() {
    let dir = with_old_node(tempdir().unwrap());
    fs::rename(dir.path().join(LOG_DIR), dir.path().join("disk")).unwrap();
    std::os::unix::fs::symlink("disk", dir.path().join(LOG_DIR)).unwrap();
    assert!(matches!(Identity::open(dir.path(), None), Err(OpenError::Unsafe { .. })));
    must_be_untouched(dir.path());
}
