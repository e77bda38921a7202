//! The output of commands on a terminal.

use serde_json::json;
use tempfile::TempDir;

use crate::cli::pty::{RED, Terminal};
use crate::cli::run::run;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};

const LONG: &str = "tenants/7f3a9c1e-5b2d-4e8f-a6c0-1d2e3f4a5b6c/imports/2026-01";
const WIDE: &str = "請求書/夜間バッチ/東京データセンター";

/// The first word of each line.
fn first_words(shown: &str) -> Vec<&str> {
    shown.lines().filter_map(|line| line.split(' ').next()).collect()
}

#[test]
fn locks_take_one_row_each_and_trouble_comes_first_in_colour() {
    let cluster = Cluster::start(1);
    let (api, terminal) = (cluster.api(1), Terminal::at(&cluster.apis()));
    let labels = json!({"program": "a-rather-long-program\u{1b}[2J", "host": "web-3.production.eu-central.example"});
    for name in ["old", LONG, WIDE, "wanted"] {
        api.acquire(&json!({"name": name, "ttl_ms": 600_000, "metadata": labels})).unwrap().must_be_ok();
    }
    let fence = run(&[api], &["acquire", "stuck", "--ttl=5m", "--print=fence"]).must_exit(0).only_line().to_owned();
    terminal.fits(&format!("break stuck --fence {fence} --reason 'it hangs'"), 0);
    let _waiter = api.start_acquire(&json!({"name": "wanted", "wait_ms": 60_000})).unwrap();
    cluster.wait_until_waiting(1);

    let shown = terminal.fits("list", 0);
    assert_eq!(first_words(&shown)[..3], ["lock", "wanted", "stuck"], "{shown}");
    for name in [LONG, WIDE] {
        assert!(shown.lines().any(|row| row.starts_with(name) && row.contains("held")), "{shown}");
    }
    assert!(shown.contains("5 locks, 1 waited for, 1 broken or expired") && !shown.contains('\x1b'), "{shown}");
    let wide = Terminal::at(&[api]).of_width(220).fits("list", 0);
    assert!(wide.contains(&fence) && wide.contains(" s ago") && wide.contains("eu-central.example"), "{wide}");
    for line in ["list --long", "waiting", "get wanted", "get stuck", &format!("get {LONG}")] {
        assert!(!terminal.fits(line, 0).contains('\x1b'), "{line}");
    }
    terminal.fits("acquire wanted", 75);
    terminal.fits("exec stuck -- true", 75);

    let coloured = Terminal::at(&[api]).with("NO_COLOR", "");
    assert!(coloured.shows("list", 0).contains(&format!("{RED}broken")));
    assert!(!coloured.with("TERM", "dumb").shows("list", 0).contains('\x1b'));
    assert!(run(&[api], &["list"]).stdout.starts_with("5 locks, the one held longest first\n\n"));
}

#[test]
fn a_run_of_terraform_is_described_in_words() {
    let cluster = Cluster::start(1);
    let info = json!({"ID": "3f1c9b52-7f0e", "Operation": "OperationTypeApply", "Who": "builder@runner-7"});
    let body = info.to_string();
    let locked = cluster.api(1).call("LOCK", "/v1/terraform?name=tf", Some(body.as_bytes()), secs(0));
    assert_eq!(locked.unwrap().status, 200);
    let terminal = Terminal::at(&cluster.apis());
    for (line, code) in [("get tf", 0), ("list", 0), ("acquire tf", 75)] {
        let shown = terminal.fits(line, code);
        assert!(shown.contains("builder") && shown.contains("runner-7") && !shown.contains('{'), "{shown}");
    }
    let shown = terminal.fits("get tf", 0);
    assert!(shown.contains("expires in 23 h 59 min") && shown.contains("apply, lock ID 3f1c9b52-7f0e"), "{shown}");
}

#[test]
fn each_waiter_is_shown_with_its_owner_but_only_on_a_terminal() {
    let cluster = Cluster::start(1);
    let (api, terminal) = (cluster.api(1), Terminal::at(&cluster.apis()));
    api.acquire(&json!({"name": "L", "ttl_ms": 600_000})).unwrap().must_be_ok();
    let labels = json!({"program": "bash", "host": "vm", "pid": "7"});
    let waiters = [(json!("run\u{1b}[2J"), &labels), (json!("plain"), &json!({})), (json!(null), &labels)];
    let mut waiting = Vec::new();
    for (owner, labels) in waiters {
        let request = json!({"name": "L", "wait_ms": 60_000, "owner": owner, "metadata": labels});
        waiting.push(api.start_acquire(&request).unwrap());
        cluster.wait_until_waiting(waiting.len());
    }
    let shown = terminal.fits("get L", 0);
    for line in
        [r#"1. bash on vm (pid 7, owner "run\u{1b}[2J"), for"#, r#"2. "plain", for"#, "3. bash on vm (pid 7), for"]
    {
        assert!(shown.contains(line), "{shown}");
    }
    let piped = run(&[api], &["get", "L"]).must_exit(0).stdout;
    assert!(piped.contains("waiting 1: bash on vm for "), "{piped}");
}

#[test]
fn failed_jobs_come_first_and_their_runs_say_how_long_ago_they_ended() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::at(&cluster.apis());
    for (name, command, code) in [("a/fine", "true", 0), ("z/bad", "false", 1)] {
        terminal.fits(&format!("exec {name} --schedule @yearly --zone UTC --catch-up -- {command}"), code);
    }
    assert_eq!(first_words(&terminal.fits("job list --overdue-after 3650d", 0))[..3], ["job", "z/bad", "a/fine"]);
    for line in ["job show z/bad", "history z/bad", "history --since 1h"] {
        let shown = terminal.fits(line, 0);
        assert!(shown.contains(" s ago") && shown.contains("failed (exit 1)"), "{shown}");
    }
    for line in ["job next @daily --zone UTC", "job pause z/bad --reason r", "job resume z/bad", "job reset a/fine"] {
        terminal.fits(line, 0);
    }
    terminal.fits("job forget a/fine", 0);
}

#[test]
fn a_backup_is_described_in_plain_words_but_only_on_a_terminal() {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let file = home.path().join("backup").display().to_string();
    let piped = run(&cluster.apis(), &["backup", "save", &file]).must_exit(0).stdout;
    let shown = Terminal::at(&cluster.apis()).fits(&format!("backup inspect {file}"), 0);
    for (released, plain) in
        [("built at", "applied up to"), ("lease time", "cluster uptime"), ("retired", "removed nodes")]
    {
        assert!(piped.contains(released), "{piped}");
        assert!(shown.contains(plain) && !shown.contains(released), "{shown}");
    }
}

#[test]
fn the_commands_of_an_operator_fit() {
    let (mut cluster, home) = (Setup::of(3).start(), TempDir::new().unwrap());
    let (terminal, home) = (Terminal::at(&cluster.apis()), home.path().display());
    let (leader, [_, dead]) = cluster.leader_and_others();
    for line in [
        "whoami",
        "key new some-service --allow 'acquire:some-service/locks/*' --allow 'read:another-service/*' --expires 1d",
        "key new gitlab.4711 --no-secret --allow 'acquire:deploy/shop'",
        "key set some-service --allow 'acquire:some-service/locks/*' --locks-max 10",
        "key list",
        "key rotate some-service",
        "key revoke some-service",
        "upgrade status",
        "upgrade finish",
        &format!("member transfer {leader}"),
        &format!("backup save {home}/backup"),
        &format!("backup inspect {home}/backup"),
        &format!("cert new {home}/certs --node lockstead-0.lockstead.default.svc.cluster.local,10.0.0.1"),
        &format!("cert renew {home}/certs"),
        &format!("cert show {home}/certs/admin.pem"),
    ] {
        terminal.fits(line, 0);
    }
    cluster.node(dead).kill();
    eventually("the dead node is noticed", secs(20), || {
        run(&cluster.apis(), &["status"]).stdout.contains("DOES NOT ANSWER").then_some(())
    });
    assert!(terminal.fits("status", 0).starts_with(&format!("health      node {dead} ")));
    assert_eq!(first_words(&terminal.fits("member list", 0))[3], dead.to_string());
}
