//! acquire, release, renew, get, status.

use serde_json::{Value, json};

use crate::cli::run::{lockstead, run, run_with};
use crate::harness::clock::{noise, now, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{client, done};
use crate::harness::names::{longest, tricky};

fn is_token(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
}

#[test]
fn the_round_of_a_lock_ends_in_the_right_exit_codes() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    run(&apis, &["get", "L"]).must_exit(1);
    let acquired = run(&apis, &["acquire", "L", "--ttl", "1m"]).must_exit(0);
    let token = acquired.only_line().to_owned();
    assert!(is_token(&token), "the token alone: {acquired:?}");
    assert!(!acquired.stderr.trim().is_empty() && !acquired.stderr.contains(&token), "{acquired:?}");

    let shown = run(&apis, &["get", "L"]).must_exit(0);
    assert!(shown.stdout.contains('L') && !shown.stdout.contains(&token), "{shown:?}");
    let busy = run(&apis, &["acquire", "L"]).must_exit(75);
    assert!(busy.stdout.is_empty() && !busy.stderr.contains(&token), "{busy:?}");
    run(&apis, &["renew", "L", "--token", "00000000000000000000000000000000"]).must_exit(76);
    run(&apis, &["renew", "L", "--ttl", "2m", "--token", &token]).must_exit(0);
    run(&apis, &["release", "L", "--token", "not even a token"]).must_exit(76);
    run(&apis, &["release", "L", "--token", &token]).must_exit(0);
    run(&apis, &["release", "L", "--token", &token]).must_exit(76);
    run(&apis, &["get", "L"]).must_exit(1);
}

#[test]
fn a_token_comes_from_the_flag_the_environment_or_stdin() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let token = run(&apis, &["acquire", "L"]).must_exit(0).only_line().to_owned();
    run_with(lockstead(&apis, &["renew", "L"]), &token).must_exit(0);
    run_with(lockstead(&apis, &["renew", "L"]), &format!("{token}\n")).must_exit(0);
    let mut by_environment = lockstead(&apis, &["renew", "L"]);
    by_environment.env("LOCKSTEAD_TOKEN", &token);
    run_with(by_environment, "another").must_exit(0);
    let mut by_flag = lockstead(&apis, &["renew", "L", "--token", &token]);
    by_flag.env("LOCKSTEAD_TOKEN", "another");
    run_with(by_flag, "another").must_exit(0);
    run_with(lockstead(&apis, &["renew", "L"]), "").must_exit(2);
    run_with(lockstead(&apis, &["release", "L"]), &format!("{token}\n")).must_exit(0);
}

#[test]
fn a_hold_is_renewed_from_outside_by_its_owner() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    let token = run(&apis, &["acquire", "L", "--owner", "worker", "--ttl", "10s", "--print", "token"]).must_exit(0);
    let again = run(&apis, &["acquire", "L", "--owner", "worker", "--ttl", "10s", "--print", "token"]).must_exit(0);
    assert_eq!(token.only_line(), again.only_line(), "it renews what it holds");
    let renewed = run(&apis, &["renew", "L", "--owner", "worker", "--ttl", "50s", "--json"]).must_exit(0);
    let answer: serde_json::Value = serde_json::from_str(renewed.only_line()).unwrap();
    assert_eq!(answer["ttl_ms"], 50_000, "{answer}");
    assert!(!renewed.stdout.contains(token.only_line()), "{renewed:?}");
    run(&apis, &["renew", "L", "--owner", "another"]).must_exit(76);
    run(&apis, &["acquire", "L", "--owner", "another"]).must_exit(75);
}

#[test]
fn the_answer_of_the_interface_is_printed_when_asked_for() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let json = |args: &[&str], code| {
        let ran = run(&apis, args).must_exit(code);
        serde_json::from_str::<serde_json::Value>(ran.only_line()).unwrap()
    };
    assert_eq!(json(&["get", "L", "--json"], 1)["error"]["code"], "not_held");
    let acquired = json(&["acquire", "L", "--ttl", "1m", "--print", "json"], 0);
    assert_eq!((&acquired["name"], &acquired["ttl_ms"]), (&"L".into(), &60_000.into()));
    let token = acquired["token"].as_str().unwrap();
    let refused = json(&["acquire", "L", "--print", "json"], 75);
    assert_eq!(refused["error"]["code"], "held");
    assert_eq!(refused["error"]["holders"][0]["fence"], acquired["fence"]);
    assert_eq!(json(&["get", "L", "--json"], 0)["holders"][0]["fence"], acquired["fence"]);
    let next = run(&apis, &["acquire", "M", "--print", "fence"]).must_exit(0);
    assert_eq!(next.only_line().parse().ok(), acquired["fence"].as_u64().map(|fence| fence + 1));
    assert_eq!(json(&["renew", "L", "--token", token, "--json"], 0)["ttl_ms"], 60_000);
    assert_eq!(json(&["release", "L", "--token", token, "--json"], 0)["name"], "L");
    assert_eq!(json(&["release", "L", "--token", token, "--json"], 76)["error"]["code"], "not_holder");
    assert_eq!(json(&["status", "--json"], 0)["node_id"], 1);
}

#[test]
fn what_is_wrong_is_exit_code_2_and_says_what_is_needed() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    for (args, expected) in [
        (&["acquire"][..], "NAME"),
        (&["acquire", "L", "--ttl", "30"], "unit"),
        (&["acquire", "L", "--ttl", "1ms"], "100"),
        (&["acquire", "L", "--ttl", "2days"], "between 100 ms and 1 d"),
        (&["acquire", "L", "--wait", "soon"], "forever"),
        (&["acquire", "L", "--no-such-flag"], "--no-such-flag"),
        (&["acquire", "L", "--endpoints", "ftp"], "port"),
        (&["acquire", ""], "1024"),
        (&["renew", "L", "--owner", "o", "--token", "t"], "--token"),
        (&["no-such-command"], "no-such-command"),
    ] {
        let ran = run(&apis, args).must_exit(2);
        assert!(ran.stdout.is_empty() && ran.stderr.contains(expected), "{args:?}: {ran:?}");
    }
    run(&apis, &["get", "L"]).must_exit(1);
}

#[test]
fn a_wait_ends_in_the_lock_or_in_exit_code_75() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    let token = run(&apis, &["acquire", "L", "--ttl", "1m"]).must_exit(0).only_line().to_owned();
    let begin = now();
    run(&apis, &["acquire", "L", "--wait", "1s"]).must_exit(75);
    let took = begin.elapsed();
    assert!(took >= secs(1) && took <= secs(1) + noise(), "{took:?}");
    let forever = {
        let apis = apis.clone();
        client(move || run(&apis, &["acquire", "L", "--wait", "forever"]))
    };
    cluster.wait_until_waiting(1);
    run(&apis, &["release", "L", "--token", &token]).must_exit(0);
    let waited = done(forever).must_exit(0);
    assert!(is_token(waited.only_line()) && waited.only_line() != token, "{waited:?}");
}

#[test]
fn a_name_survives_the_command_line_byte_for_byte() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    // An argument of a process cannot hold a NUL.
    let names: Vec<String> = tricky().into_iter().filter(|name| !name.contains('\0')).collect();
    let tokens: Vec<String> = names
        .iter()
        .map(|name| run(&apis, &["acquire", "--ttl=5m", "--exact", "--", name]).must_exit(0).only_line().to_owned())
        .collect();
    for (name, token) in names.iter().zip(&tokens) {
        let shown = run(&apis, &["get", "--json", "--", name]).must_exit(0);
        let answer: serde_json::Value = serde_json::from_str(shown.only_line()).unwrap();
        assert_eq!(answer["name"].as_str(), Some(name.as_str()));
        let seen = apis[0].get(name).unwrap().must_be_ok();
        assert_eq!(seen.holder_fences(), [answer["holders"][0]["fence"].as_u64().unwrap()]);
        run(&apis, &["release", "--token", token, "--", name]).must_exit(0);
    }
    for name in ["", &(longest() + "x")] {
        run(&apis, &["acquire", "--", name]).must_exit(2);
        run(&apis, &["get", "--", name]).must_exit(2);
    }
}

#[test]
fn a_name_cannot_steer_the_terminal() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let name = "\u{1b}[2J\u{202e}evil\n";
    let acquired = run(&apis, &["acquire", "--exact", name]).must_exit(0);
    let shown = run(&apis, &["get", name]).must_exit(0);
    let busy = run(&apis, &["acquire", "--exact", name]).must_exit(75);
    for text in [&acquired.stderr, &shown.stdout, &busy.stderr] {
        assert!(!text.contains('\u{1b}') && !text.contains('\u{202e}'), "{text:?}");
    }
}

#[test]
fn status_shows_every_node_and_the_leader() {
    let cluster = Setup::steady(3).start();
    let shown = run(&cluster.apis(), &["status"]).must_exit(0);
    for api in cluster.apis() {
        assert!(shown.stdout.contains(&api.address.to_string()), "{shown:?}");
    }
    assert!(shown.stdout.contains("leader") && shown.stdout.contains("follower"), "{shown:?}");
    let listed = run(&cluster.apis(), &["member", "list"]).must_exit(0).stdout;
    let membership = listed.strip_prefix("membership ").and_then(|rest| rest.split(',').next()).unwrap();
    assert!(shown.stdout.contains(&format!("membership  {membership}\n")), "{shown:?}");
}

#[test]
fn a_lock_that_hangs_is_found_and_broken() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    run(&apis, &["acquire", "jobs/L", "--ttl", "1h"]).must_exit(0);
    run(&apis, &["acquire", "other", "--ttl", "1h"]).must_exit(0);
    let waiting = {
        let apis = apis.clone();
        client(move || run(&apis, &["acquire", "jobs/L", "--wait", "forever"]))
    };
    cluster.wait_until_waiting(1);
    let listed = run(&apis, &["list", "jobs/"]).must_exit(0).stdout;
    assert!(listed.starts_with("1 lock\n\njobs/L\n  held for ") && listed.ends_with(", 1 waiting\n"), "{listed}");
    let fence = listed.split("fence ").nth(1).unwrap().split(',').next().unwrap();
    let waits = run(&apis, &["waiting"]).must_exit(0).stdout;
    assert!(waits.starts_with("waiting  longest") && waits.ends_with("  jobs/L\n"), "{waits}");
    let broken = |more: &[&str]| run(&apis, &[&["break", "jobs/L", "--reason", "it hangs"], more].concat());
    broken(&["--fence", "1"]).must_exit(76);
    let said = broken(&["--fence", fence]).must_exit(0).stderr;
    assert!(said.contains("others can get it in 59 min"), "{said}");
    let shown = run(&apis, &["get", "jobs/L"]).must_exit(0).stdout;
    assert!(shown.contains("broken (\"it hangs\")"), "{shown}");
    broken(&["--fence", fence, "--holder-is-dead"]).must_exit(0);
    done(waiting).must_exit(0);
    let all: Value = serde_json::from_str(run(&apis, &["list", "--json"]).must_exit(0).only_line()).unwrap();
    assert_eq!(all["locks"].as_array().map(Vec::len), Some(2), "{all}");
}

#[test]
fn the_json_of_a_list_or_a_history_of_several_pages_is_one_object() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let names: Vec<_> = (1_000..2_200).map(|number| format!("L/{number}")).collect();
    let grants = names.chunks(16).map(|names| apis[0].acquire(&json!({"names": names, "ttl_ms": 600_000})));
    let grants: Vec<_> = grants.map(|granted| granted.unwrap().must_be_ok()).collect();
    let printed = |words: &[&str]| serde_json::from_str::<Value>(run(&apis, words).must_exit(0).only_line()).unwrap();
    let names_in = |list: &Value| list.as_array().unwrap().iter().map(|it| it["name"].clone()).collect::<Vec<_>>();

    let list = printed(&["list", "--json"]);
    assert!(names_in(&list["locks"]) == names && list.get("next") == Some(&Value::Null), "{list}");
    for granted in grants {
        apis[0].release(granted.string("name"), granted.string("token")).unwrap().must_be_ok();
    }
    for (limit, has_more) in [(1_100, true), (1_200, false)] {
        let history = printed(&["history", "--prefix=L/", &format!("--limit={limit}"), "--json"]);
        assert!(names_in(&history["holds"]).iter().eq(names.iter().rev().take(limit)), "{history}");
        assert_eq!((&history["name"], &history["has_more"]), (&json!("L/"), &json!(has_more)));
        assert_eq!(history["next"].is_string(), has_more);
    }
}

#[test]
fn shells_and_man_learn_every_command() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&[], &["completion", shell]).must_exit(0).stdout;
        assert!(script.contains("hold-off") && script.contains("skip-ok") && !script.contains("exec-hold"), "{shell}");
    }
    let dir = tempfile::TempDir::new().unwrap();
    let pages = dir.path().join("man1");
    run(&[], &["man", pages.to_str().unwrap()]).must_exit(0);
    let page = std::fs::read_to_string(pages.join("lockstead-exec.1")).unwrap();
    assert!(page.contains("skip\\-ok"), "{page}");
    run(&[], &["man", "/dev/null/no-such-directory"]).must_exit(2);
}

#[test]
fn bench_measures_each_workload_and_leaves_no_lock_behind() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    for workload in ["acquire", "hand-over", "renew", "refuse"] {
        let line = ["bench", workload, "--clients", "3", "--seconds", "1", "--json"];
        let measured: serde_json::Value = serde_json::from_str(run(&apis, &line).must_exit(0).only_line()).unwrap();
        assert_eq!((&measured["workload"], &measured["failed"]), (&workload.into(), &0.into()));
        assert!(measured["per_second"].as_f64().unwrap() > 1.0, "{measured}");
        let cluster: serde_json::Value =
            serde_json::from_str(run(&apis, &["status", "--json"]).must_exit(0).only_line()).unwrap();
        assert_eq!(cluster["live_records"], 0, "after {workload}");
    }
    let shown = run(&apis, &["bench", "--seconds", "1"]).must_exit(0).stdout;
    assert!(shown.contains("16 clients for 1 s\n") && shown.contains("per second") && shown.contains('█'), "{shown}");
}
