//! File locks on an exact path, their last holder, and paths that are wrong.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::run::{Ran, script};

/// Runs a script in a folder that has the directory `meta`. No node answers at its endpoint.
fn run_in(home: &TempDir, lines: &str) -> Ran {
    fs::create_dir_all(home.path().join("meta")).unwrap();
    script(home.path(), "127.0.0.1:1", lines)
}

#[test]
fn a_relative_path_is_locked_as_flock_1_locks_it() {
    let home = TempDir::new().unwrap();
    let run = |lines: &str| run_in(&home, lines);
    run("lockstead exec --file meta/lock -- flock -n -E 9 meta/lock true").must_exit(9);
    run("flock meta/lock lockstead exec --file meta/lock -- true").must_exit(75);
    run("cd meta; lockstead exec --file lock -- lockstead exec --file ../meta/lock --wait 1m -- true").must_exit(2);
    run("lockstead exec --file meta/lock -- sh -c 'lockstead check --file $LOCKSTEAD_NAME $LOCKSTEAD_FENCE'")
        .must_exit(0);
    let shown = run("flock meta/lock lockstead get --file meta/lock").must_exit(0).stdout;
    assert!(shown.ends_with(", fence 0\n"), "an earlier hold is not shown for this one: {shown}");
    let refused = run("flock -s meta/lock lockstead exec --file meta/lock -- true").must_exit(75).stderr;
    assert!(refused.contains("by an unknown process"), "nor for a shared one: {refused}");
    let pool = run("flock meta/lock lockstead exec --file --any-of meta/lock,other -- printenv LOCKSTEAD_NAME");
    assert_eq!(pool.must_exit(0).only_line(), "other");
}

#[test]
fn the_contents_of_the_file_are_left_alone_and_gate_nothing() {
    for contents in ["", "fence=18446744073709551615\n", "{\"pid\": 7}\n"] {
        let home = TempDir::new().unwrap();
        let path = home.path().join("lock");
        fs::write(&path, contents).unwrap();
        let modified = path.metadata().unwrap().modified().unwrap();
        let fence = || run_in(&home, "lockstead exec --file lock -- printenv LOCKSTEAD_FENCE").must_exit(0);
        let [first, second] = [fence(), fence()].map(|ran| ran.only_line().parse::<u64>().unwrap());
        assert!(first < second);
        assert_eq!(fs::read_to_string(&path).unwrap(), contents);
        assert_eq!(path.metadata().unwrap().modified().unwrap(), modified);
    }
}

#[test]
fn a_file_of_others_with_the_name_of_the_metadata_is_left_alone() {
    let home = TempDir::new().unwrap();
    let contents = || fs::read_to_string(home.path().join("model.meta.json")).unwrap();
    run_in(&home, "lockstead exec --file model -- sh -c 'echo [1] >model.meta.json'").must_exit(0);
    assert_eq!(contents(), "[1]\n");
    let shown = run_in(&home, "lockstead exec --file model --label owner_id=a7 -- lockstead get --file model");
    assert!(shown.must_exit(0).stdout.contains("a7"));
    assert!(run_in(&home, "lockstead get --file model").must_exit(1).stderr.contains("a7"));
    assert_eq!(contents(), "[1]\n");
}

#[test]
fn get_shows_the_owner_while_it_holds_the_lock_and_afterwards() {
    let home = TempDir::new().unwrap();
    let run = |lines: &str| run_in(&home, lines);
    let exec = r"lockstead exec --file lock --label owner_id=a7 --label owner_kind=agent --label op_id=$'sync\e'";
    let held = run(&format!("{exec} -- lockstead get --file lock")).must_exit(0).stdout;
    let free = run("lockstead get --file lock").must_exit(1);
    assert_eq!(free.stdout, "");
    for shown in [held, free.stderr] {
        assert!(shown.contains("(agent a7)") && shown.contains(r#"operation "sync\u{1b}""#), "{shown}");
    }
    let free: Value = serde_json::from_str(&run("lockstead get --file lock --json").must_exit(1).stdout).unwrap();
    let last = &free["last_holder"]["metadata"];
    assert_eq!(
        json!([free["error"]["code"], last["owner_id"], last["owner_kind"], last["op_id"]]),
        json!(["not_held", "a7", "agent", "sync\u{1b}"])
    );
    // In a directory of locks these are labels like any other.
    let named =
        "export LOCKSTEAD_ENDPOINTS=file://$PWD/meta; lockstead exec a --label op_id=7 -- true; lockstead get a";
    let said = run(named).must_exit(1).stderr;
    assert!(said.contains("last held through Lockstead by pid ") && said.contains(" op_id=7 "), "{said}");
}

#[test]
fn a_missing_lock_directory_has_no_held_lock_and_gets_one_warning() {
    let home = TempDir::new().unwrap();
    for (line, code, stdout) in [
        ("get a", 1, ""),
        ("get a --json", 1, r#"{"error":{"code":"not_held","message":"\"a\" is not held"}}"#),
        ("list", 0, "no lock is held"),
        ("list --json", 0, r#"{"locks":[],"next":null}"#),
        ("check a 1", 76, ""),
        ("check a 1 --json", 76, r#"{"current":false}"#),
    ] {
        let ran = run_in(&home, &format!("lockstead {line} --endpoints file://$PWD/run/app")).must_exit(code);
        assert_eq!(ran.stdout.trim_end(), stdout, "{line}");
        assert_eq!(ran.stderr.matches("run/app does not exist").count(), 1, "{line}: {ran:?}");
    }
    assert!(!home.path().join("run").exists());
    let first = "export LOCKSTEAD_ENDPOINTS=file://$PWD/run/app; lockstead exec a -- true && lockstead list";
    assert_eq!(run_in(&home, first).must_exit(0).stderr, "");
}

#[test]
fn a_wrong_path_is_an_error_that_names_its_cause_and_creates_nothing() {
    let home = TempDir::new().unwrap();
    std::os::unix::fs::symlink("elsewhere", home.path().join("link")).unwrap();
    for (line, expected) in [
        ("get --file typo/lock", "typo of --file does not exist"),
        (r"exec --file $'ty\epo/lock' true", r"ty\u{1b}po of --file does not exist"),
        ("get --file link", "it is a symlink"),
        ("exec --file meta true", "it is a directory"),
        ("exec --file lock/ true", "it names no file"),
        ("exec --file '' true", "a path of 1 to 1024 bytes"),
        ("--endpoints 127.0.0.1:1 exec --file lock true", "can't be used with --endpoints"),
        ("exec --file lock --label owner_id=a --label why=b true", "\"why\" can't be used with owner_id"),
        ("exec --file lock --label op_id=$(printf %257s | tr ' ' x) true", "op_id has 257 bytes"),
    ] {
        let said = run_in(&home, &format!("lockstead {line}")).must_exit(2).stderr;
        assert!(said.contains(expected), "{line}: {said}");
    }
    assert!(run_in(&home, "lockstead get --file meta/lcok").must_exit(1).stderr.contains("there is no such file"));
    assert_eq!(run_in(&home, "ls -A . meta").stdout, ".:\nlink\nmeta\n\nmeta:\n");
}
