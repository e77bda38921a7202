//! `--newest`: an outdated build leaves the queue.

use serde_json::json;

use crate::cli::job_end::Line;
use crate::cli::terms::{must_contain, words};
use crate::harness::cluster::Cluster;

fn start(cluster: &Cluster, line: &str) -> Line {
    Line::start(&cluster.api(1).address.to_string(), &format!("lockstead {line}"))
}

#[test]
fn only_the_newest_build_waits_and_a_rollback_keeps_its_place() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire L --owner run-101 --newest 101 --ttl 1h").must_exit(0);
    let mut older = start(&cluster, "acquire L --owner run-102 --newest 102 --wait 5m");
    cluster.wait_until_waiting(1);
    let mut rollback = start(&cluster, "exec L --wait 5m -- sh -c 'echo $LOCKSTEAD_FENCE'");
    cluster.wait_until_waiting(2);
    let mut newest = start(&cluster, "exec L --newest 107 --wait 5m -- sh -c 'echo $LOCKSTEAD_FENCE'");
    assert_eq!(older.exit_code(), Some(79));
    must_contain(&older.rest_of_stderr(), &["build 102 is outdated: build 107 waits for \"L\""]);

    for (line, code) in [
        ("acquire L --owner run-103 --newest 103 --wait 5m", 79),
        ("acquire L --newest 103", 79),
        ("exec L --newest 104 --wait 5m echo", 79),
        ("exec L --newest 104 echo", 79),
        ("exec L --newest 105 --wait 5m --skip-ok echo", 0),
        ("exec L --newest 106 --wait 5m --repeat echo", 79),
        ("exec L --owner run-102 --newest 102 echo", 79),
        ("exec L --newest 108 --skip-ok echo", 75),
        ("exec L --sequence 104 --wait 2s echo", 75),
    ] {
        assert_eq!(words(&apis, line).must_exit(code).stdout, "", "{line}");
    }
    words(&apis, "exec L --owner run-101 --newest 101 true").must_exit(0);
    words(&apis, "release L --owner run-101").must_exit(0);
    let [of_rollback, of_newest] = [&mut rollback, &mut newest].map(|line| line.prints().parse::<u64>().unwrap());
    assert!(of_rollback < of_newest);
}

#[test]
fn an_old_rerun_is_outdated_but_numbers_that_have_started_again_and_a_lost_lock_are_failures() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "exec L --newest 107 true").must_exit(0);
    for (line, code) in [
        ("acquire L --owner run --newest 101", 79),
        ("exec L --newest 101 true", 79),
        ("exec L --newest 101 --skip-ok false", 0),
        ("exec L --owner run --newest 101 true", 79),
        ("exec L --sequence 101 true", 75),
        ("exec L --newest 107 true", 0),
        ("exec L --owner run --newest 107 true", 76),
    ] {
        words(&apis, line).must_exit(code);
    }
    for line in ["acquire L --newest 1", "exec L --newest 1 --skip-ok true", "exec L --owner run --newest 1 true"] {
        must_contain(&words(&apis, line).must_exit(75).stderr, &["sequence reset"]);
    }
}

#[test]
fn an_outdated_build_leaves_alone_an_earlier_hold_of_its_owner() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire L --owner host --newest 105 --ttl 1h").must_exit(0);
    let outdated = ["106", "105 --also M"]
        .map(|terms| start(&cluster, &format!("acquire L --owner host --newest {terms} --print token --wait 5m")));
    cluster.wait_until_waiting(2);
    let _newest = start(&cluster, "exec L --newest 107 --wait 5m true");
    assert_eq!(outdated.map(|mut line| line.exit_code()), [Some(79); 2]);
    words(&apis, "renew L --owner host").must_exit(0);
}

#[test]
fn a_build_that_has_lost_its_lock_fails_even_if_a_newer_one_has_followed() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire L --owner run --newest 105 --ttl 2s").must_exit(0);
    words(&apis, "exec L --newest 106 --wait 1m true").must_exit(0);
    // More holds than the first page of the history has.
    for _ in 0..120 {
        let granted = cluster.api(1).post("/v1/locks/acquire", &json!({"name": "L"})).unwrap();
        let release = json!({"name": "L", "token": granted.body["token"]});
        cluster.api(1).post("/v1/locks/release", &release).unwrap().must_be_ok();
    }
    must_contain(&words(&apis, "exec L --owner run --newest 105 true").must_exit(76).stderr, &["had expired"]);
}

#[test]
fn mistakes_name_the_option_that_was_given() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let also = (1..=8).flat_map(|it| ["--also".to_owned(), it.to_string()]).collect::<Vec<_>>().join(" ");
    for options in ["--file", "--sequence 1", "--shared", "--schedule @daily", &also] {
        must_contain(&words(&apis, &format!("exec L --newest 1 {options} -- true")).must_exit(2).stderr, &["--newest"]);
    }
    must_contain(&words(&apis, "exec L true --newest 1").must_exit(2).stderr, &["--newest"]);
}
