//! Logs that cannot be written cost lines and nothing else, and no line tells a secret.

use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, now, pause_until, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{client, done};
use crate::harness::locker::{insist, take};

/// Lines that a node could not write yet, or never will.
fn has_unwritten(api: Api) -> bool {
    ["log_lines_lost_total", "log_lines_waiting_bytes"]
        .iter()
        .any(|name| api.metric(name).is_some_and(|count| count > 0.0))
}

#[track_caller]
fn must_live(cluster: &Cluster) {
    for api in cluster.apis() {
        api.patient_for(secs(5)).call("GET", "/livez", None, ms(0)).unwrap().must_be_ok();
    }
}

#[test]
fn full_and_unread_logs_and_hangups_cost_no_node_over_twelve_changes_of_leader() {
    let mut cluster = Setup::of(3).with_piped_logs().start();
    let (full, unread) = ([1, 2], 3);
    cluster.each(&full, |node| node.log_pipe().cut());
    cluster.node(unread).log_pipe().stall().unwrap();
    cluster.each(&[1, 2, 3], |node| node.signal(Signal::HUP));
    let terms = |cluster: &Cluster| cluster.apis().iter().filter_map(|api| api.metric("terms_led_total")).sum::<f64>();
    let before = terms(&cluster);
    for _ in 0..12 {
        insist(&cluster.apis(), secs(20), |api| api.transfer(None)).must_be_ok();
        must_live(&cluster);
    }
    // A transfer is answered when the new leader is seen, which may be before that has counted its term.
    eventually("twelve terms", secs(10), || (terms(&cluster) >= before + 12.0).then_some(()));
    assert!(cluster.apis().into_iter().all(has_unwritten));
    cluster.must_work();

    cluster.each(&[1, 2, 3], |node| node.log_pipe().mend().unwrap());
    cluster.each(&[1, 2, 3], |node| node.signal(Signal::HUP));
    let mut says = |id, text: &str| {
        eventually(text, secs(10), || cluster.node(id).output().contains(text).then_some(cluster.node(id).output()))
    };
    for id in full {
        says(id, "log lines were dropped");
    }
    let late = says(unread, "SIGHUP is ignored");
    assert!(!late.contains("log lines were dropped"), "they had room to wait: {late}");
}

#[test]
fn a_node_that_stops_waits_for_a_late_reader_of_its_log_but_not_for_ever() {
    let mut cluster = Setup::of(1).with_piped_logs().with_args(&["--log-locks", "*"]).start();
    let node = cluster.node(1);
    node.log_pipe().stall().unwrap();
    take(&node.api(), "last", secs(60));
    node.signal(Signal::TERM);
    eventually("it stops", secs(20), || TcpStream::connect(node.api_address).err());
    let lateness = ms(400);
    pause_until(now() + lateness);
    node.log_pipe().mend().unwrap();
    assert!(node.wait_for_exit(secs(20)).success());
    eventually("the grant is logged", secs(10), || node.output().contains(r#"granted lock="last""#).then_some(()));

    node.start();
    cluster.wait_until_ready();
    let node = cluster.node(1);
    node.log_pipe().stall().unwrap();
    node.signal(Signal::TERM);
    assert!(node.wait_for_exit(secs(20)).success());
}

/// How a log might show bytes: as text, as a list.
fn shapes(secret: &[u8]) -> [String; 2] {
    let list = format!("{secret:?}").trim_matches(['[', ']']).to_owned();
    [String::from_utf8_lossy(secret).into_owned(), list]
}

fn bytes_of_token(token: &str) -> Vec<u8> {
    (0..token.len()).step_by(2).map(|at| u8::from_str_radix(&token[at..at + 2], 16).unwrap()).collect()
}

/// The levels are asked for by name, too: no filter lets sled's lines through, which show keys and values.
#[test]
fn no_level_of_the_log_shows_a_token_a_request_id_an_owner_or_a_name() {
    let mut cluster = Setup::of(3).with_args(&["--log-level", "trace,sled=trace,sled::pagecache=trace"]).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (at_leader, at_follower) = (cluster.api(leader), cluster.api(follower));
    let ask = |name: &str, number: u32| {
        json!({"name": name, "ttl_ms": 60_000, "wait_ms": 20_000, "owner": format!("hidden-owner-{number}"),
            "request_id": format!("hidden-request-{number}"), "metadata": {"hidden-key": "hidden-value"}})
    };
    let first = at_follower.acquire(&ask("hidden-name", 1)).unwrap().must_be_ok();
    let waiting = ask("hidden-name", 2);
    let waiter = client(move || at_leader.acquire(&waiting).unwrap().must_be_ok());
    cluster.wait_until_waiting(1);
    at_follower.renew("hidden-name", first.string("token"), 50_000).unwrap().must_be_ok();
    at_leader.acquire(&json!({"name": "hidden-name"})).unwrap().must_be(409, "held");
    at_leader.release("hidden-name", first.string("token")).unwrap().must_be_ok();
    let second = done(waiter);
    cluster.apis().iter().for_each(|api| drop(api.snapshot().unwrap().must_be_ok()));
    cluster.kill_all();

    let mut secrets = vec!["hidden-".as_bytes().to_owned()];
    secrets.extend([&first, &second].iter().flat_map(|held| {
        let token = held.string("token");
        [token.as_bytes().to_owned(), bytes_of_token(token)]
    }));
    for node in cluster.nodes() {
        let log = node.output();
        assert!(log.contains("TRACE"), "node {} logs everything", node.id);
        for shape in secrets.iter().flat_map(|secret| shapes(secret)) {
            let line = log.lines().find(|line| line.contains(&shape));
            assert!(line.is_none(), "node {}: {shape} in {line:?}", node.id);
        }
    }
}
