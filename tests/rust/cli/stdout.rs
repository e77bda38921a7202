//! A stdout that takes nothing: a token printed there is lost, and nobody could release its lock.

use std::io::{Write as _, pipe};
use std::process::{Output, Stdio};

use lockstead_chaos::process::isolated;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};

use crate::cli::run::{lockstead, run};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::node::LOCKSTEAD;

/// Runs a command whose stdout a shell redirects.
fn redirected(api: Api, redirection: &str, args: &[&str]) -> (Option<i32>, String) {
    let command = format!("exec \"$0\" \"$@\" {redirection}");
    let endpoint = api.address.to_string();
    let mut shell = isolated("sh");
    shell.args(["-c", &command, LOCKSTEAD]).args(args).args(["--endpoints", &endpoint]).stdin(Stdio::null());
    ended(&shell.output().unwrap())
}

fn ended(output: &Output) -> (Option<i32>, String) {
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_token_that_cannot_be_printed_costs_nobody_the_lock() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for (redirection, expected) in
        [(">&-", "stdout is closed"), ("1</dev/null", "for reading only"), (">/dev/full", "No space left")]
    {
        for args in [&["acquire", "L"][..], &["acquire", "L", "--print", "json"]] {
            let (code, stderr) = redirected(api, redirection, args);
            assert!(code == Some(2) && stderr.contains(expected), "{redirection}: {code:?} {stderr}");
            api.get("L").unwrap().must_be(404, "not_held");
        }
    }
    let (code, stderr) = redirected(api, ">/dev/null", &["acquire", "thrown away on purpose"]);
    assert_eq!(code, Some(0), "{stderr}");
}

/// Runs an acquire that has to wait, and whose stdout nobody reads any more when it gets the lock.
fn read_no_more(cluster: &Cluster, args: &[&str]) -> (Option<i32>, String) {
    let api = cluster.api(1);
    let token = run(&[api], &["acquire", "L"]).must_exit(0).only_line().to_owned();
    let (reader, writer) = pipe().unwrap();
    let mut command = lockstead(&[api], &[&["acquire", "L", "--wait", "1m"], args].concat());
    let waiter = command.stdin(Stdio::null()).stdout(writer).stderr(Stdio::piped()).spawn().unwrap();
    // It holds the other end of the pipe's writer.
    drop(command);
    cluster.wait_until_waiting(1);
    drop(reader);
    run(&[api], &["release", "L", "--token", &token]).must_exit(0);
    ended(&waiter.wait_with_output().unwrap())
}

#[test]
fn a_token_that_nobody_reads_any_more_is_released_unless_it_can_be_had_again() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let (code, stderr) = read_no_more(&cluster, &[]);
    assert!(code == Some(141) && stderr.contains("released again"), "{code:?} {stderr}");
    api.get("L").unwrap().must_be(404, "not_held");
    let as_before = ["--request-id", "0123456789abcdef"];
    let (code, stderr) = read_no_more(&cluster, &as_before);
    assert!(code == Some(141) && stderr.contains("to get its token"), "{code:?} {stderr}");
    run(&[api], &[&["acquire", "L"], &as_before[..]].concat()).must_exit(0);
}

#[test]
fn a_command_whose_answer_nobody_takes_ends_by_a_signal_and_leaves_no_lock() {
    let cluster = Cluster::start(1);
    let (_reader, mut writer) = pipe().unwrap();
    fcntl_setfl(&writer, OFlags::NONBLOCK).unwrap();
    while writer.write(&[0; 4_096]).is_ok() {}
    fcntl_setfl(&writer, OFlags::empty()).unwrap();
    let mut command = lockstead(&[cluster.api(1)], &["acquire", "L", "--ttl", "5m"]);
    let mut child = command.stdin(Stdio::null()).stdout(writer).stderr(Stdio::null()).spawn().unwrap();
    eventually("it has the lock", secs(10), || (cluster.api(1).get("L").ok()?.status == 200).then_some(()));
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let status = eventually("it ends", secs(10), || child.try_wait().unwrap());
    assert_eq!(status.code(), Some(143));
    cluster.api(1).get("L").unwrap().must_be(404, "not_held");
}

#[test]
fn an_answer_that_cannot_be_printed_is_a_failure_that_says_what_was_done() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let token = run(&[api], &["acquire", "L"]).must_exit(0).only_line().to_owned();
    for (args, expected) in [
        (&["get", "L"][..], "cannot be printed"),
        (&["status", "--json"], "cannot be printed"),
        (&["renew", "L", "--json", "--token", &token], "renewed"),
        (&["release", "L", "--json", "--token", &token], "released"),
    ] {
        let (code, stderr) = redirected(api, ">/dev/full", args);
        assert!(code == Some(70) && stderr.contains(expected), "{args:?}: {code:?} {stderr}");
    }
}

#[test]
fn a_reader_that_has_left_gets_no_message_unless_a_secret_is_lost() {
    let cluster = Cluster::start(1);
    for (args, expected) in
        [(&["status"][..], ""), (&["list", "--json"], ""), (&["key", "new", "k", "--allow=read:*"], "nobody reads")]
    {
        let (_, writer) = pipe().unwrap();
        let (code, stderr) = ended(&lockstead(&cluster.apis(), args).stdout(writer).output().unwrap());
        assert_eq!((code, stderr.is_empty()), (Some(141), expected.is_empty()), "{args:?}: {stderr}");
        assert!(stderr.contains(expected), "{args:?}: {stderr}");
    }
}
