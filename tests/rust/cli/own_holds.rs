//! An `exec` whose caller holds a lock already.

use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::cli::run::script;
use crate::cli::terms::words;
use crate::harness::cluster::Cluster;

#[test]
fn a_step_that_its_own_token_keeps_out_is_no_skip() {
    let cluster = Cluster::start(1);
    let home = TempDir::new().unwrap();
    words(&cluster.apis(), "acquire other --ttl 1h").must_exit(0);
    for (own, step, code) in [
        ("a", "a", 75),
        ("b --also c", "free --also c", 75),
        ("d --shared", "d", 75),
        ("e", "other", 0),
        ("f --shared", "f --also other --shared", 0),
    ] {
        let line = format!(
            "export LOCKSTEAD_TOKEN=$(lockstead acquire {own} --ttl 1h); lockstead exec {step} --skip-ok --quiet echo"
        );
        let ran = script(home.path(), &cluster.api(1).address.to_string(), &line).must_exit(code);
        assert_eq!(ran.stdout, "");
        assert_eq!(ran.stderr.contains("your own LOCKSTEAD_TOKEN"), code == 75, "{ran:?}");
    }
}

#[test]
fn top_counts_a_nested_exec_only_if_it_is_refused() {
    let cluster = Cluster::start(1);
    let token = words(&cluster.apis(), "acquire inner --ttl 1h").must_exit(0);
    words(&cluster.apis(), "exec outer lockstead exec inner true").must_exit(75);
    let line = "lockstead exec outer lockstead exec inner --wait 5m true";
    let mut job = Line::start(&cluster.api(1).address.to_string(), line);
    cluster.wait_until_waiting(1);
    cluster.api(1).release("inner", token.only_line()).unwrap().must_be_ok();
    assert_eq!(job.exit_code(), Some(0));
    let top: serde_json::Value = serde_json::from_str(&words(&cluster.apis(), "top --json").stdout).unwrap();
    let refusals = top["locks"].as_array().unwrap().iter().map(|lock| lock["refusals"].as_u64().unwrap());
    assert_eq!(refusals.sum::<u64>(), 1, "{top}");
}

#[test]
fn a_nested_wait_rides_out_an_outage_and_still_finds_that_it_waits_for_itself() {
    let mut cluster = Cluster::start(1);
    let inner = "lockstead exec L --wait 5m --timeout 100ms true";
    let line = format!("lockstead exec L --ttl 1h -- sh -c 'echo; read a; {inner}'");
    let mut job = Line::start(&cluster.api(1).address.to_string(), &line);
    job.prints();
    cluster.kill_all();
    job.go_on();
    job.says("WARN");
    cluster.start_all();
    assert_eq!(job.exit_code(), Some(2));
    assert!(job.rest_of_stderr().contains("would wait for itself"));
}
