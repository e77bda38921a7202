//! Shared locks, semaphores and several locks at once.

use serde_json::json;
use tempfile::TempDir;

use crate::cli::run::{Ran, run};
use crate::harness::api::Api;
use crate::harness::cluster::Cluster;
use crate::harness::node::LOCKSTEAD;

/// Runs a command line whose words are separated by spaces. `lockstead` stands for the binary.
pub(crate) fn words(apis: &[Api], line: &str) -> Ran {
    run(apis, &line.split(' ').map(|word| if word == "lockstead" { LOCKSTEAD } else { word }).collect::<Vec<_>>())
}

#[track_caller]
pub(crate) fn must_contain(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} in {text}");
    }
}

#[test]
fn wrong_terms_are_usage_errors_before_any_node_is_asked() {
    let too_many: Vec<_> = (0..64).map(|number| format!("--also={number}")).collect();
    let home = TempDir::new().unwrap();
    let (directory, nobody) = (home.path().join("locks"), "--endpoints=127.0.0.1:1");
    let check = |line: &str, expected: &str| {
        let refused = words(&[], line).must_exit(2);
        assert!(refused.stdout.is_empty() && refused.stderr.contains(expected), "{line}: {refused:?}");
    };
    for (options, expected) in [
        ("--shared --limit 2", "cannot be used with"),
        ("--shared --permits 2", "cannot be used with"),
        ("--permits 2", "--limit"),
        ("--limit 0", "1 to 1000000"),
        ("--limit -1", "1 to 1000000"),
        ("--limit 2 --permits 3", "--permits 3 is more than --limit 2"),
        ("--also M --also L", "\"L\" is given twice"),
        ("--also=M --also=", "--also number 2 is empty"),
        (&format!("--also={}", "x".repeat(1_025)), "xx\"..., has 1025 bytes"),
        (&too_many.join(" "), "at most 64"),
    ] {
        check(&format!("acquire L {nobody} {options}"), expected);
        check(&format!("exec L {nobody} {options} -- echo ran"), expected);
    }
    for option in ["--shared", "--limit=2", "--permits=2"] {
        check(&format!("exec L {nobody} --keep 1h {option} -- echo ran"), "cannot be used with");
    }
    for option in ["--shared", "--limit=2", "--also=M"] {
        check(&format!("exec L --endpoints file://{} {option} -- echo ran", directory.display()), "needs a cluster");
    }
    assert!(!directory.exists());
}

#[test]
fn holders_are_shown_with_their_terms_and_broken_one_by_one() {
    let cluster = Cluster::start(1);
    let lockstead = |line: &str| words(&cluster.apis(), line);
    let first = lockstead("acquire gpu --also disk --limit 8 --permits 3 --ttl 1h --print fence").must_exit(0);
    must_contain(&first.stderr, &["granted \"gpu\", together with \"disk\": fence "]);
    lockstead("acquire gpu --limit 8 --permits 4 --ttl 1h").must_exit(0);
    let (summary, terms) = ("2 holders, 7 of 8 permits taken", "3 of 8 permits, together with \"disk\"");
    for line in ["get gpu", "list gpu"] {
        must_contain(&lockstead(line).must_exit(0).stdout, &[summary, terms, "4 of 8 permits"]);
    }
    for line in ["acquire free --also gpu --limit 8 --permits 2", "exec free --also gpu -- true"] {
        let refused = lockstead(line).must_exit(75);
        must_contain(&refused.stderr, &[&format!("\"gpu\" is not free: {summary}; the oldest: "), first.only_line()]);
    }
    lockstead("break gpu --reason stuck").must_exit(2);
    let broken = lockstead(&format!("break gpu --reason stuck --holder-is-dead --fence {}", first.only_line()));
    must_contain(&broken.must_exit(0).stderr, &["has lost \"gpu\", together with \"disk\". The other holders keep"]);
    must_contain(&lockstead("get gpu").stdout, &["1 holder, 4 of 8 permits taken"]);
    lockstead("get disk").must_exit(1);

    for _ in 0..102 {
        cluster.api(1).acquire(&json!({"name": "cfg", "mode": "shared", "ttl_ms": 3_600_000})).unwrap().must_be_ok();
    }
    for line in ["get cfg", "list cfg"] {
        must_contain(&lockstead(line).stdout, &["\n  shared by 102 holders\n", ", shared", "\n  and 2 more\n"]);
    }
}

#[test]
fn a_request_that_only_an_earlier_one_keeps_out_is_told_so() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire read --shared --ttl 1h").must_exit(0);
    let writer = json!({"names": ["free", "read"], "wait_ms": 60_000, "metadata": {"program": "writer"}});
    let _waiting = apis[0].start_acquire(&writer).unwrap();
    cluster.wait_until_waiting(1);
    for (name, other, refusal) in [("free", "read", "others wait"), ("read", "free", "an earlier request waits")] {
        let waiting = format!("waiting for \"{name}\", behind an earlier request by writer, together with \"{other}\"");
        let refused = words(&apis, &format!("exec {name} --shared --wait 1800ms -- true"));
        must_contain(&refused.must_exit(75).stderr, &[&waiting, refusal]);
    }
}

#[test]
fn a_nested_exec_is_refused_only_if_the_execs_around_it_leave_no_room() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire busy --ttl 1h").must_exit(0);
    words(&apis, "acquire pool --limit 2 --ttl 1h").must_exit(0);
    for (outer, inner, code, expected) in [
        ("L --shared", "L --shared", 0, ""),
        ("L --limit 2", "L --limit 2", 0, ""),
        // The other holder may end.
        ("pool --limit 2", "pool --limit 2", 75, "2 of 2 permits taken"),
        ("L --shared", "L", 2, "under the lock \"L\" already"),
        ("L --limit 3 --permits 2", "L --limit 3 --permits 2", 2, "under the lock \"L\" already"),
        ("L --also M", "M --shared", 2, "under the lock \"M\" already"),
        ("z", "busy --also z", 2, "under the lock \"z\" already"),
    ] {
        let ran = words(&apis, &format!("exec {outer} -- lockstead exec {inner} -- true"));
        assert!(ran.code == Some(code) && ran.stderr.contains(expected), "{inner} in {outer}: {ran:?}");
    }
}

#[test]
fn an_exec_that_loses_a_shared_lock_reports_its_own_loss() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire L --shared --ttl 1h").must_exit(0);
    let job = r#""$0" break L --fence "$LOCKSTEAD_FENCE" --reason stuck 2>/dev/null; exec sleep 60"#;
    let lost = run(&apis, &["exec", "L", "--shared", "--ttl=4s", "--delay=1m", "--", "sh", "-c", job, LOCKSTEAD]);
    must_contain(&lost.must_exit(76).stderr, &["\"L\" was broken: stuck"]);
}
