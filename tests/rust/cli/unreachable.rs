//! Nobody there, nobody who decides, and a leader that dies.

use lockstead_chaos::process::isolated;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use crate::cli::run::{Ran, lockstead, run};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, noise, now, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{all, client, done};
use crate::harness::node::Node;
use crate::harness::ports::free_address;
use crate::harness::proxy::{Mode, Proxy};

#[test]
fn a_cluster_that_is_not_there_is_exit_code_69_in_time() {
    let nobody = [Api::at(free_address()), Api::at(free_address())];
    for args in [
        &["get", "L"][..],
        &["acquire", "L"],
        &["renew", "L", "--token", "t"],
        &["release", "L", "--token", "t"],
        &["status"],
        &["member", "remove", "2"],
        &["bench", "--seconds", "1"],
        &["bench", "hand-over", "--seconds", "1"],
    ] {
        let begin = now();
        let args = [args, &["--timeout", "2s"]].concat();
        let ran = run(&nobody, &args).must_exit(69);
        assert!(ran.stdout.is_empty() && (1..=5).contains(&ran.stderr.lines().count()), "{ran:?}");
        assert!(begin.elapsed() <= secs(6), "{args:?} took {:?}", begin.elapsed());
    }
}

/// After a second a command says what it waits for.
#[test]
fn a_command_that_cannot_write_to_stderr_ends_as_ever() {
    let mut command = lockstead(&[Api::at(free_address())], &["acquire", "L", "--timeout", "2s"]);
    command.stdin(Stdio::null()).stderr(File::options().write(true).open("/dev/full").unwrap());
    assert_eq!(command.status().unwrap().code(), Some(69));
}

#[test]
fn a_cluster_without_a_quorum_is_exit_code_69() {
    let mut cluster = Cluster::start(3);
    let apis = cluster.apis();
    let token = run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0).only_line().to_owned();
    let logged = cluster.node(3).output().len();
    cluster.node(1).kill();
    cluster.node(2).kill();
    let alive = [cluster.api(3)];
    run(&alive, &["acquire", "M", "--timeout", "3s"]).must_exit(69);
    run(&apis, &["get", "L", "--timeout", "3s"]).must_exit(69);
    run(&apis, &["renew", "L", "--token", &token, "--timeout", "3s"]).must_exit(69);
    // All are asked, and each line fits on a terminal.
    let shown = run(&apis, &["status"]).must_exit(69).stdout;
    assert!(shown.contains("NO MAJORITY: no locks are granted until one more node is back"), "{shown}");
    assert_eq!(shown.matches("not for ").count(), 2, "{shown}");
    assert_eq!(shown.matches("no answer from http://").count(), 2, "{shown}");
    assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
    let answer = run(&alive, &["status", "--json"]).must_exit(69);
    assert!(serde_json::from_str::<serde_json::Value>(answer.only_line()).unwrap()["leader"].is_null());
    let unready = run(&alive, &["status", "--ready"]).must_exit(69);
    assert!(unready.stderr.contains("not ready: this node has not heard from a leader"), "{unready:?}");
    run(&[cluster.api(1)], &["status", "--ready"]).must_exit(69);
    // The node that is left has said it once, though it has lasted for a while.
    let log = cluster.node(3).output().split_off(logged);
    for line in ["lost contact with node 1", "lost contact with node 2", "until one more node is back"] {
        assert_eq!(log.matches(line).count(), 1, "{line}: {log}");
    }
    cluster.node(1).start();
    cluster.when_led_again(&[1, 3]);
    eventually("the log says who is back", secs(10), || {
        let log = cluster.node(3).output();
        (log.contains("node 1 is back after ") && log.contains("majority is back after ")).then_some(())
    });
    eventually("a node that is ready says so", secs(20), || {
        (run(&alive, &["status", "--ready"]).code == Some(0)).then_some(())
    });
    run(&apis, &["status", "--ready"]).must_exit(2);
    // The nodes that are dead are passed over.
    run(&[cluster.api(2), cluster.api(1), cluster.api(3)], &["renew", "L", "--token", &token]).must_exit(0);
    run(&[cluster.api(2), cluster.api(3)], &["release", "L", "--token", &token]).must_exit(0);
}

#[test]
fn without_a_quorum_a_command_ends_in_what_the_node_says_and_not_in_doubt() {
    let mut cluster = Cluster::start(3);
    let (leader, [other, alone]) = cluster.leader_and_others();
    let token = run(&cluster.apis(), &["acquire", "L", "--ttl", "5m"]).must_exit(0).only_line().to_owned();
    cluster.each(&[leader, other], Node::kill);
    let begin = now();
    let (other, alone) = (other.to_string(), [cluster.api(alone)]);
    let commands = [
        &["get", "L"][..],
        &["acquire", "M"],
        &["renew", "L", "--token", &token],
        &["member", "demote", &other],
        &["member", "remove", &other],
        &["member", "transfer"],
        &["member", "promote", &other, "--wait", "2s"],
    ];
    let clients = commands.map(|args| {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        client(move || run(&alone, &args.iter().map(String::as_str).collect::<Vec<_>>()))
    });
    // One wait is a single poll, and the other one is a row of them.
    let waiters =
        ["1s", "6s"].map(|wait| client(move || run(&alone, &["acquire", wait, "--wait", wait, "--timeout", "6s"])));
    for ran in all(waiters.into()) {
        let ran = ran.must_exit(69);
        assert!(ran.stderr.contains("in time, and nothing was changed"), "{ran:?}");
    }
    for ran in all(clients.into()) {
        let ran = ran.must_exit(69);
        let last = ran.stderr.lines().last().unwrap_or_default();
        assert!(last.contains("no leader with a quorum") && last.contains("nothing was changed"), "{ran:?}");
        for doubt in ["may or may not", "no answer within", "still trying"] {
            assert!(!ran.stderr.contains(doubt), "{ran:?}");
        }
    }
    // 2 s of waiting, 10 s of tries, and the last one heard out.
    assert!(begin.elapsed() <= secs(18) + noise(), "{:?}", begin.elapsed());
}

/// The request id that an acquire with an unknown outcome has printed.
#[track_caller]
fn id_to_retry_with(ran: Ran) -> String {
    let ran = ran.must_exit(69);
    assert_eq!(ran.stdout, "");
    let (_, advice) = ran.stderr.split_once("run the same command with --request-id ").expect(&ran.stderr);
    advice.split(' ').next().unwrap().to_owned()
}

#[test]
fn after_an_unknown_outcome_the_printed_request_id_gets_the_grant() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let proxy = Proxy::to(api.address);
    let deaf = [Api::at(proxy.address())];
    // A cancel would still reach the node.
    proxy.set(Mode::StallAnswers);
    let commands: [(&str, &[&str]); 5] = [
        ("one", &["one"]),
        ("owned", &["owned", "--owner", "me"]),
        ("chosen", &["chosen", "--request-id", "0123456789abcdef"]),
        ("second", &["first", "--also", "second"]),
        ("pool/1", &["--any-of", "pool/1,pool/2"]),
    ];
    let clients = commands.map(|(name, locks)| {
        client(move || {
            let mut args = [&["acquire", "--ttl", "5m", "--print", "json"], locks].concat();
            let id = id_to_retry_with(run(&deaf, &[&args[..], &["--timeout", "1s"]].concat()));
            let fences = eventually("it is granted", secs(10), || api.get(name).ok().filter(|seen| seen.status == 200))
                .holder_fences();
            if !args.contains(&id.as_str()) {
                args.extend(["--request-id", &id]);
            }
            let grant: serde_json::Value = serde_json::from_str(run(&[api], &args).must_exit(0).only_line()).unwrap();
            assert_eq!(fences, [grant["fence"].as_u64().unwrap()], "{name}");
        })
    });
    all(clients.into());
}

#[test]
fn after_a_wait_with_an_unknown_outcome_the_printed_request_id_gets_the_grant() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let proxy = Proxy::to(apis[0].address);
    let through = [Api::at(proxy.address())];
    let token = run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0).only_line().to_owned();
    let waiter = client(move || run(&through, &["acquire", "L", "--ttl", "5m", "--wait", "4s", "--timeout", "1s"]));
    cluster.wait_until_waiting(1);
    proxy.set(Mode::StallAnswers);
    apis[0].release("L", &token).unwrap().must_be_ok();
    let id = id_to_retry_with(done(waiter));
    run(&apis, &["acquire", "L"]).must_exit(75);
    run(&apis, &["acquire", "L", "--ttl", "5m", "--request-id", &id]).must_exit(0);
}

#[test]
fn a_stopped_node_that_stands_first_costs_a_second_and_no_lock() {
    let mut cluster = Cluster::start(3);
    let (leader, [stopped, other]) = cluster.leader_and_others();
    let apis = [stopped, leader, other].map(|id| cluster.api(id));
    let acquired = ["renewed", "released", "awaited"]
        .map(|name| run(&apis, &["acquire", name, "--ttl", "5m"]).must_exit(0).only_line().to_owned());
    let [renewed, released, awaited] = &acquired;
    let in_the_shell = |args: &[&str]| {
        let args: Vec<String> = args.iter().map(ToString::to_string).collect();
        client(move || run(&apis, &args.iter().map(String::as_str).collect::<Vec<_>>()))
    };
    let waiter = in_the_shell(&["acquire", "awaited", "--wait", "1m"]);
    cluster.wait_until_waiting(1);
    cluster.node(stopped).freeze();
    let begin = now();
    let commands = [
        &["get", "renewed"][..],
        &["renew", "renewed", "--token", renewed, "--ttl", "5s"],
        &["release", "released", "--token", released],
        &["acquire", "fresh", "--ttl", "5m"],
        &["member", "transfer", &leader.to_string()],
    ];
    let ran = all(commands.map(in_the_shell).into()).into_iter().map(|ran| ran.must_exit(0)).collect::<Vec<_>>();
    assert!(begin.elapsed() < secs(5), "{:?}", begin.elapsed());
    let others = [leader, other].map(|id| cluster.api(id));
    run(&others, &["release", "awaited", "--token", awaited]).must_exit(0);
    done(waiter).must_exit(0);
    run(&others, &["release", "fresh", "--token", ran[3].only_line()]).must_exit(0);
    // The copies that lay in the stopped node take nothing.
    cluster.node(stopped).thaw();
    eventually("the node goes on", secs(20), || cluster.api(stopped).is_ready().then_some(()));
    eventually("nobody holds what was released", secs(5), || {
        ["released", "fresh"].iter().all(|name| others[0].get(name).unwrap().status == 404).then_some(())
    });
}

#[test]
fn a_command_finds_the_new_leader_by_itself() {
    let mut cluster = Cluster::start(3);
    let apis = cluster.apis();
    let leader = cluster.leader();
    let token = run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0).only_line().to_owned();
    cluster.node(leader).kill();
    run(&apis, &["renew", "L", "--token", &token]).must_exit(0);
    run(&apis, &["acquire", "L"]).must_exit(75);
}

#[test]
fn a_wait_outlives_the_leader() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let apis = cluster.apis();
    let token = run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0).only_line().to_owned();
    let mut command = lockstead(&apis, &["acquire", "L", "--wait", "60s"]);
    let waiter = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    cluster.wait_until_waiting(1);
    cluster.node(leader).kill();
    cluster.wait_until_waiting(1);
    let survivors = cluster.apis_without(leader);
    run(&survivors, &["release", "L", "--token", &token]).must_exit(0);
    let output = waiter.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_waiting_command_that_is_interrupted_leaves_the_queue() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0);
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let mut command = lockstead(&apis, &["acquire", "L", "--wait", "forever"]);
        let mut waiter = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        cluster.wait_until_waiting(1);
        kill_process(Pid::from_child(&waiter), signal).unwrap();
        let status = eventually("it ends", secs(5), || waiter.try_wait().unwrap());
        assert_eq!(status.code(), Some(code));
        cluster.wait_until_waiting(0);
    }
}

/// After Ctrl-C, bash goes on with its script unless the command has died of the signal.
#[test]
fn a_wait_dies_of_an_interrupt_that_its_caller_has_not_sent() {
    let cluster = Cluster::start(1);
    run(&cluster.apis(), &["acquire", "L", "--ttl", "5m"]).must_exit(0);
    let mut command = lockstead(&cluster.apis(), &["acquire", "L", "--wait", "forever"]);
    let mut waiter = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    cluster.wait_until_waiting(1);
    isolated("sh").args(["-c", &format!("kill -INT {}", waiter.id())]).status().unwrap();
    assert_eq!(waiter.wait().unwrap().signal(), Some(Signal::INT.as_raw()));
    cluster.wait_until_waiting(0);
}
