//! The commands that say why a program waits, and why it has lost its lock.

use serde_json::{Value, json};

use crate::cli::job_end::Line;
use crate::cli::pty::Terminal;
use crate::cli::run::run;
use crate::cli::terms::{must_contain, words};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::node::{LOCKSTEAD, Node};

fn start(api: Api, line: &str) -> Line {
    Line::start(&api.address.to_string(), line)
}

/// The labels of the first of a lock's `holders` or `waiters`.
fn labels(api: Api, name: &str, role: &str) -> Value {
    api.get(name).unwrap().body[role][0]["metadata"].clone()
}

#[test]
fn a_deadlock_of_nested_commands_is_named_once_and_a_pipe_keeps_its_lines() {
    let cluster = Cluster::start(1);
    let (api, terminal) = (cluster.api(1), Terminal::at(&cluster.apis()));
    let mut jobs = [("a", "exec b --wait 5m -- true"), ("b", "acquire a --wait 5m")].map(|(name, inner)| {
        let mut job = start(api, &format!("lockstead exec {name} -- sh -c 'echo; read _; exec lockstead {inner}'"));
        job.prints();
        job
    });
    assert_ne!(labels(api, "a", "holders")["exec"], labels(api, "b", "holders")["exec"]);
    jobs.iter_mut().for_each(Line::go_on);
    jobs[1].says("waiting for \"a\", held by sh on ");

    let waiting = eventually("the deadlock is named", secs(60), || {
        Some(words(&[api], "waiting")).filter(|ran| ran.stderr.contains("is a deadlock"))
    });
    assert_eq!(waiting.stdout.lines().count(), 3, "{waiting:?}");
    for shown in [waiting.stderr, terminal.fits("waiting", 0)] {
        assert_eq!(shown.matches("is a deadlock").count(), 1, "{shown}");
        must_contain(&shown, &["holds \"a\"", "holds \"b\"", "(pid ", "lockstead break --fence "]);
    }
    eventually("get names it too", secs(20), || {
        terminal.fits("get b", 0).starts_with("This is a deadlock").then_some(())
    });
    for line in ["get a", "list --long", "acquire a", "acquire a"] {
        let ran = words(&[api], line);
        assert!(!(ran.stdout + &ran.stderr).contains("exec="), "{line}");
    }

    let top = words(&[api], "top --sort refusals --limit 1").must_exit(0);
    assert!(top.stdout.lines().count() == 2 && top.stdout.ends_with("  a\n"), "{top:?}");
    must_contain(&terminal.fits("top --since 1h", 0), &["refusals", "Counted since "]);
    must_contain(&words(&[api], "top --since 61m").must_exit(2).stderr, &["at most 1h"]);
}

#[test]
fn a_chain_names_the_script_of_an_interpreter_and_ends_at_a_pause() {
    let cluster = Cluster::start(3);
    let (_, [follower, _]) = cluster.leader_and_others();
    let api = cluster.api(follower);
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("deploy.sh");
    std::fs::write(&script, "lockstead acquire db --wait 5m; true").unwrap();
    words(&[api], "pause db --reason freeze").must_exit(0);
    let _job = start(api, &format!("lockstead exec deploy -- sh {}", script.display()));
    cluster.wait_until_waiting(1);
    let _waiter = start(api, "lockstead acquire deploy --wait 5m");
    let get = eventually("get has the chain", secs(30), || {
        Some(words(&[api], "get deploy")).filter(|ran| ran.stderr.contains("What blocks"))
    });
    must_contain(&get.stderr, &["held by sh deploy.sh on ", "waits for \"db\", which is paused"]);
    assert!(!get.stdout.contains("deploy.sh"), "a pipe keeps its lines: {get:?}");
    must_contain(&Terminal::at(&[api]).fits("get db", 1), &["1. sh deploy.sh on ", "(pid "]);
}

#[test]
fn a_spare_host_is_a_standby_unless_the_holder_runs_an_earlier_period() {
    let cluster = Cluster::start(1);
    let (api, terminal) = (cluster.api(1), Terminal::at(&cluster.apis()));
    api.acquire(&json!({"name": "hung", "schedule": "@yearly", "at": "2020-06-01T00:00:00Z", "ttl_ms": 600_000}))
        .unwrap()
        .must_be_ok();
    let [job, leader] = ["job --schedule @yearly --zone UTC --catch-up", "leader --repeat"]
        .map(|options| format!("lockstead exec {options} --wait 5m -- sh -c 'echo; read _'"));
    let mut holders = [start(api, &job), start(api, &leader)];
    assert!(holders.iter_mut().all(|holder| holder.prints().is_empty()));
    let _standbys = [start(api, &job), start(api, &leader)];
    cluster.wait_until_waiting(2);
    must_contain(&words(&[api], "status").stdout, &["2 waiting, only standbys"]);

    let _stuck = start(api, &job.replace("exec job", "exec hung"));
    eventually("it is no standby", secs(30), || {
        Some(labels(api, "hung", "waiters")).filter(|labels| labels.is_object() && labels["standby"].is_null())
    });
    let shown = terminal.fits("waiting", 0);
    assert!(shown.lines().nth(1).unwrap().starts_with("hung ") && shown.matches("1 standby").count() == 2, "{shown}");
    must_contain(&terminal.fits("list", 0), &["3 locks, 1 waited for"]);
    let inner =
        run(&[api], &["exec", "outer", "--", LOCKSTEAD, "exec", "inner", "--", LOCKSTEAD, "get", "inner", "--json"]);
    assert!(inner.stdout.contains("\"exec\"") && !inner.stdout.contains("standby"), "{inner:?}");
    let leader = words(&[api], "get leader").stdout;
    assert!(leader.ends_with(", standby\n") && !leader.contains("standby="), "{leader}");
}

#[test]
fn the_history_has_the_result_of_each_command_and_the_wait() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let token = words(&[api], "acquire L --ttl 1h").must_exit(0).only_line().to_owned();
    let mut waiter = start(api, "lockstead exec L --wait 5m -- sh -c 'exit 3'");
    waiter.says("waiting for \"L\"");
    words(&[api], &format!("release L --token {token}")).must_exit(0);
    assert_eq!(waiter.exit_code(), Some(3));
    words(&[api], "exec L -- true").must_exit(0);
    let history = words(&[api], "history L").stdout;
    assert_eq!(history.matches(" released ").count(), 3, "{history}");
    must_contain(&history, &["; result: done\n", "; waited: ", "; result: failed (exit 3)\n"]);
    must_contain(&Terminal::at(&[api]).fits("history L", 0), &["waited", "failed (exit 3)"]);
}

#[test]
fn a_lost_lock_is_explained_and_the_reason_stays_text() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let job = r#""$0" break L --fence "$LOCKSTEAD_FENCE" --reason "$1" --holder-is-dead 2>/dev/null"#;
    let ran = run(&apis, &["exec", "L", "--", "sh", "-c", job, LOCKSTEAD, "oops\x1b[2J"]).must_exit(76);
    must_contain(&ran.stderr, &[r#""L" was broken: oops\u{1b}[2J (at "#]);
    assert_eq!(ran.stderr.matches("oops").count(), 1, "the client must not log the loss too: {ran:?}");

    let grant = apis[0].acquire(&json!({"name": "M"})).unwrap().must_be_ok().body.clone();
    let (token, fence) = (grant["token"].as_str().unwrap(), &grant["fence"]);
    let breaking = format!("break M --fence {fence} --reason oops\x1b[2J --holder-is-dead");
    words(&apis, &breaking).must_exit(0);
    for line in [format!("release M --token {token}"), format!("renew M --token {token}"), breaking] {
        must_contain(&words(&apis, &line).must_exit(76).stderr, &["is not held with", "was broken at", r"oops\u{1b}"]);
    }
}

#[test]
fn a_list_is_filtered_by_labels_and_may_be_stale() {
    let mut cluster = Cluster::start(3);
    let apis = cluster.apis();
    for line in ["acquire a --label team=x&y --label k=1", "acquire b --label team=x&y"] {
        words(&apis, &format!("{line} --ttl 1h")).must_exit(0);
    }
    assert!(words(&apis, "list --label team=x&y --label k=1").stdout.starts_with("1 lock\n\na\n"));
    assert_eq!(words(&apis, "list --label team=x").stdout, "no lock is held with this label\n");
    must_contain(&words(&apis, "list --label k=1 --endpoints file:///nowhere").must_exit(2).stderr, &["a cluster"]);

    let (leader, others) = cluster.leader_and_others::<2>();
    cluster.each(&others, Node::kill);
    let stale = words(&[cluster.api(leader)], "list --stale").must_exit(0);
    assert!(stale.stdout.starts_with("2 locks") && stale.stderr.contains("out of date"), "{stale:?}");
}
