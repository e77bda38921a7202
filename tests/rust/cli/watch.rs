//! `watch` and `history`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::cli::run::{lockstead, run};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::follower::Follower;

const NAME: &str = "é\n\u{1b}[2J";
const SHOWN: &str = r#""é\n\u{1b}[2J""#;

#[test]
fn a_watch_prints_a_line_for_each_change_and_the_history_has_the_hold() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    assert!(run(&apis, &["history", NAME]).must_exit(0).only_line().starts_with(&format!("no hold of {SHOWN}")));
    let mut watching = lockstead(&apis, &["watch", NAME]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watching.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().ends_with("Z state    nothing is held"));
    run(&apis, &["exec", NAME, "--", "true"]).must_exit(0);
    for expected in [["held     ", SHOWN, ": held by true on "], ["ended    ", SHOWN, ": released; was held by true"]] {
        let line = lines.next().unwrap();
        assert!(expected.iter().all(|part| line.contains(part)), "{line}");
    }
    drop(lines);
    assert_eq!(eventually("it ends once nobody reads", secs(30), || watching.try_wait().unwrap()).code(), Some(141));

    run(&apis, &["exec", NAME, "--label", "why=second", "--", "true"]).must_exit(0);
    let history = run(&apis, &["history", NAME, "--limit", "1"]).must_exit(0).stdout;
    let lines: Vec<_> = history.lines().collect();
    assert!(lines.len() == 3 && lines[1].contains(" released ") && lines[1].contains("why=\"second\""), "{history}");
    assert!(lines[2].contains("raise --limit"), "{history}");
}

#[test]
fn a_second_watch_goes_on_after_an_id() {
    let cluster = Cluster::start(1);
    let state = Follower::at(&cluster.apis(), &["L"]).next();
    run(&cluster.apis(), &["acquire", "L"]).must_exit(0);
    let resumed = Follower::at(&cluster.apis(), &["L", "--after", state["id"].as_str().unwrap()]).next();
    let of_another_cluster = Follower::at(&cluster.apis(), &["L", "--after", &format!("{:032}.1.end", 7)]).next();
    assert_eq!([&resumed["event"], &of_another_cluster["event"]], ["held", "state"]);
    assert!(run(&cluster.apis(), &["watch", "L", "--after", "7"]).must_exit(2).stderr.contains("the id of an event"));
}

#[test]
fn a_watch_needs_a_name_or_a_prefix_and_a_node() {
    let nobody = "--endpoints=127.0.0.1:1";
    run(&[], &["watch", nobody]).must_exit(2);
    run(&[], &["watch", "L", "--prefix", "L", nobody]).must_exit(2);
    assert!(run(&[], &["watch", "L", "--timeout=200ms", nobody]).must_exit(69).stderr.contains("127.0.0.1:1"));
}

#[test]
fn a_watch_says_when_it_reaches_no_node_and_when_it_is_back() {
    let mut cluster = Cluster::start(1);
    let mut watching = lockstead(&cluster.apis(), &["watch", "L", "--outages"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watching.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().ends_with("nothing is held"));
    cluster.node(1).kill();
    let outage = lines.next().unwrap();
    assert!(outage.contains("Z disconnected ") && outage.contains("127.0.0.1"), "{outage}");
    cluster.node(1).start();
    assert!(lines.next().unwrap().ends_with("Z reconnected"));
    run(&cluster.apis(), &["acquire", "L"]).must_exit(0);
    assert!(lines.take(2).any(|line| line.contains("held by ")));
    watching.wait().unwrap();
}
