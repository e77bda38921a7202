//! Retries beside a rollback, after a hangup, and in a pool that is busy.

use rustix::process::Signal;
use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::cli::terms::{must_contain, words};
use crate::harness::cluster::{Cluster, Setup};

#[test]
fn only_an_exclusive_grant_without_the_number_ends_the_retries_of_a_deployment() {
    let cluster = Cluster::start(1);
    let place = cluster.api(1).address.to_string();
    for (between, is_retried) in [("shop", false), ("db", false), ("shop --sequence 42", true), ("db --shared", true)] {
        let options = "--also db --sequence 42 --wait 5m --retries 1 --skip-ok --quiet";
        let mut build =
            Line::start(&place, &format!("lockstead exec shop {options} -- sh -c 'echo 42; read a; exit 3'"));
        build.prints();
        let mut other = Line::start(&place, &format!("lockstead exec {between} --wait 5m -- true"));
        cluster.wait_until_waiting(1);
        let shown = words(&cluster.apis(), "get shop").stdout;
        assert_eq!(shown.contains(", sequence 42\n"), between.contains("42"), "{shown}");
        build.close_stdin();
        assert_eq!(build.end(), (Some(3), "42\n".repeat(is_retried.into())), "{between}");
        let said = build.rest_of_stderr();
        assert!(said.contains("was granted without a number") != is_retried && !said.contains("warning"), "{said}");
        assert_eq!(other.exit_code(), Some(0));
        words(&cluster.apis(), "get shop").must_exit(1);
    }
    must_contain(&words(&cluster.apis(), "history shop").stdout, &["sequence=\"42\""]);
}

#[test]
fn without_a_history_a_deployment_is_retried_only_if_nothing_was_granted_meanwhile() {
    let cluster = Setup::of(1).with_args(&["--history-bytes", "0"]).start();
    for (work, runs) in [("true", 2), ("lockstead exec other true", 1)] {
        let line = format!("lockstead exec shop --sequence 1 --retries 1 --quiet -- sh -c 'echo; {work}; exit 3'");
        let mut build = Line::start(&cluster.api(1).address.to_string(), &line);
        assert_eq!(build.end(), (Some(3), "\n".repeat(runs)));
        assert_eq!(build.rest_of_stderr().contains("doesn't reach back"), runs == 1);
        words(&cluster.apis(), "get shop").must_exit(1);
    }
}

#[test]
fn a_retry_waits_a_while_for_a_busy_lock_of_its_pool_but_not_for_a_paused_one() {
    let cluster = Cluster::start(1);
    let home = TempDir::new().unwrap();
    let places = [cluster.api(1).address.to_string(), format!("file://{}", home.path().display())];
    let job = |place: &str, wait: &str| {
        let command = "sh -c 'echo $LOCKSTEAD_NAME; test $LOCKSTEAD_NAME = good'";
        Line::start(place, &format!("lockstead exec --any-of broken,good --wait {wait} --retries 1 -- {command}"))
    };
    for place in &places {
        let mut busy = Line::start(place, "lockstead exec good -- sh -c 'echo; read a'");
        busy.prints();
        let mut patient = job(place, "forever");
        assert_eq!(patient.prints(), "broken");
        // This takes longer than the pause before the patient job's retry.
        assert_eq!(job(place, "6s").end(), (Some(1), "broken\nbroken\n".into()));
        busy.go_on();
        assert_eq!(patient.end(), (Some(0), "good\n".into()));
    }
    words(&cluster.apis(), "pause good --reason repair").must_exit(0);
    assert_eq!(job(&places[0], "forever").end(), (Some(1), "broken\nbroken\n".into()));
}

#[test]
fn only_a_command_that_dies_of_a_hangup_sent_to_exec_is_not_retried() {
    let home = TempDir::new().unwrap();
    let place = format!("file://{}", home.path().display());
    let start = |job: &str| Line::start(&place, &format!("lockstead exec L --retries 1 -- sh -c '{job}'"));
    let mut cancelled = start("echo run; read a");
    cancelled.prints();
    cancelled.send(Signal::HUP);
    assert_eq!(cancelled.end(), (Some(129), String::new()));
    assert_eq!(start("echo run; kill -HUP $$").end(), (Some(129), "run\nrun\n".into()));
    let reloaded = r#"trap "echo run; exit 3" HUP; kill -HUP $PPID; while sleep 0.01; do :; done"#;
    assert_eq!(start(reloaded).end(), (Some(3), "run\nrun\n".into()));
}
