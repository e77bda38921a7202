//! `--any-of`: any one lock of a pool.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::run::{lockstead, run};
use crate::cli::terms::{must_contain, words};
use crate::harness::clock::secs;
use crate::harness::cluster::Cluster;
use crate::harness::gather::client;

#[test]
fn twenty_jobs_keep_a_pool_of_four_busy_through_a_leader_kill_and_never_share_a_member() {
    let (mut cluster, home) = (Cluster::start(3), TempDir::new().unwrap());
    let (started, starts) = mpsc::channel();
    // A job fails if its member is in use. It says which it has got, and works until its stdin is closed.
    let script = r#"mkdir "$LOCKSTEAD_NAME" || exit 9; echo "$LOCKSTEAD_NAME"; read -r _; rmdir "$LOCKSTEAD_NAME""#;
    for _ in 0..20 {
        let mut exec = lockstead(
            &cluster.apis(),
            &["exec", "--any-of=a,b,c,d", "--wait=5m", "--ttl=5m", "--", "sh", "-c", script],
        );
        let mut job = exec.current_dir(&home).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let started = started.clone();
        client(move || {
            let mut member = String::new();
            BufReader::new(job.stdout.take().unwrap()).read_line(&mut member).unwrap();
            started.send((member, job)).unwrap();
        });
    }
    let next_start = || starts.recv_timeout(secs(60)).expect("a member stays idle while jobs wait");
    let mut running: Vec<_> = (0..4).map(|_| next_start()).collect();
    cluster.wait_until_waiting(16);
    for ended in 0..20 {
        let (member, mut job) = running.remove(ended * 7 % running.len());
        let leader = (ended == 6).then(|| cluster.leader());
        drop(job.stdin.take());
        if let Some(leader) = leader {
            cluster.node(leader).kill();
        }
        assert_eq!(job.wait().unwrap().code(), Some(0), "the job on {member:?}");
        if ended < 16 {
            running.push(next_start());
            assert_eq!(running[3].0, member);
        }
    }
}

#[test]
fn the_commands_name_the_lock_that_was_granted_and_show_a_waiter_once() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "acquire b --ttl 1h").must_exit(0);
    assert_eq!(words(&apis, "exec --any-of b,c,a -- printenv LOCKSTEAD_NAME").must_exit(0).only_line(), "c");
    let stopped = words(&apis, "exec --any-of b --any-of c --max-time 100ms -- sleep 600").must_exit(124);
    must_contain(&stopped.stderr, &["\"c\" has run for"]);
    let granted = words(&apis, "acquire --any-of b,a --ttl 1h --print json").must_exit(0);
    must_contain(&granted.stderr, &["granted \"a\": fence"]);
    assert_eq!(serde_json::from_str::<Value>(&granted.stdout).unwrap()["name"], "a");
    for line in ["acquire --any-of b,a", "exec --any-of b,a -- true"] {
        must_contain(&words(&apis, line).must_exit(75).stderr, &["no lock of the pool is free; \"b\" is not free"]);
    }
    let _waiting = apis[0].start_acquire(&json!({"any_of": ["b", "a"], "wait_ms": 300_000})).unwrap();
    cluster.wait_until_waiting(1);
    must_contain(&words(&apis, "get a").stdout, &["waiting 1: ", ", or else \"b\"\n"]);
    let rows = words(&apis, "waiting").must_exit(0).stdout;
    assert!(rows.lines().count() == 2 && rows.ends_with(" b\n"), "{rows}");
}

#[test]
fn a_nested_exec_gets_another_lock_of_the_pool_until_none_is_left() {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    for endpoints in [cluster.api(1).address.to_string(), format!("file://{}", home.path().join("locks").display())] {
        let exec = format!("exec --endpoints={endpoints} --any-of=b,a --wait=1m --");
        assert_eq!(
            words(&[], &format!("{exec} lockstead {exec} printenv LOCKSTEAD_NAME")).must_exit(0).only_line(),
            "a"
        );
        let third = words(&[], &format!("{exec} lockstead {exec} lockstead {exec} true")).must_exit(2);
        must_contain(&third.stderr, &["would wait for itself"]);
    }
}

#[test]
fn a_wrong_pool_is_a_usage_error_before_any_node_is_asked() {
    let check = |line: &[&str], expected: &str| {
        let refused = run(&[], &[&line[..1], &["--endpoints=127.0.0.1:1"], &line[1..]].concat()).must_exit(2);
        assert!(refused.stdout.is_empty() && refused.stderr.contains(expected), "{line:?}: {refused:?}");
    };
    let too_many = (0..65).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    for (pool, expected) in [
        ("", "--any-of number 1 is empty"),
        ("a,,b", "--any-of number 2 is empty"),
        ("a,b,a", "\"a\" is given twice"),
        ("a, b", "\" b\" begins or ends with a space"),
        ("a\nb", "by commas, not by newlines"),
        (&too_many, "at most 64"),
    ] {
        check(&["acquire", "--any-of", pool], expected);
        check(&["exec", "--any-of", pool, "--", "echo", "ran"], expected);
    }
    for option in ["L", "--also=c", "--owner=me"] {
        check(&["acquire", "--any-of=a,b", option], "cannot be used with");
    }
    for option in ["--also=c", "--keep=1h", "--schedule=@daily", "--overdue-after=1h"] {
        check(&["exec", "--any-of=a,b", option, "--", "echo", "ran"], "cannot be used with");
    }
    for rest in [&["echo", "--", "echo", "ran"][..], &["echo", "ran"], &["--"], &[]] {
        check(&[&["exec", "--any-of=a,b"], rest].concat(), "give no NAME, and put the command after `--`");
    }
}
