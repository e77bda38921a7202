//! Errors at addresses that are not a node's client port. They say what was seen, and never that there is no leader.

use std::net::TcpListener;

use tempfile::TempDir;

use crate::cli::run::run;
use crate::harness::cluster::Setup;
use crate::harness::gather::{all, client};
use crate::harness::ports::free_address;

/// Runs a read, a change, a watch and `status` at each endpoint, all at once.
fn check(cases: &[(String, &'static str)], options: &[&str]) {
    let runs =
        cases.iter().flat_map(|case| ["get L", "acquire L", "watch L", "status"].map(|line| (case.clone(), line)));
    let runs = runs.map(|((endpoint, expected), line)| {
        let line = format!("{line} --timeout 1s --endpoints {endpoint} {}", options.join(" "));
        client(move || {
            let said = run(&[], &line.split_whitespace().collect::<Vec<_>>()).must_exit(69).stderr;
            let last = said.lines().last().unwrap_or_default();
            assert!(last.contains(expected) && !said.contains("leader"), "{line}: {said}");
        })
    });
    all(runs.collect());
}

#[test]
fn the_other_ports_of_a_node_are_recognised() {
    let redis = free_address().to_string();
    let mut cluster = Setup::of(1).with_args(&["--redis-listen", &redis]).start();
    check(&[(cluster.node(1).peer_address().to_owned(), "peer port"), (redis, "the Redis protocol")], &[]);
}

#[test]
fn the_other_ports_of_a_node_with_tls_are_recognised() {
    let (home, redis) = (TempDir::new().unwrap(), free_address().to_string());
    let setup = Setup::of(1).with_tls(home.path()).with_args(&["--redis-listen", &redis]);
    let ca = setup.certs().dir().join("ca.pem");
    let mut cluster = setup.start();
    let cases = [
        (format!("https://{}", cluster.node(1).peer_address()), "peer port"),
        (format!("https://{redis}"), "Redis port"),
        (format!("http://{}", cluster.api(1).address), "try https://"),
    ];
    check(&cases, &["--ca", ca.to_str().unwrap()]);
}

/// A proxy that buffers a watch is as silent as this listener, which never accepts.
#[test]
fn silence_is_reported_as_silence() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = silent.local_addr().unwrap().to_string();
    for (command, expected) in [("watch", "turn off its response buffering"), ("get", "no answer within 200 ms")] {
        let said = run(&[], &[command, "L", "--timeout=200ms", "--endpoints", &endpoint]).must_exit(69).stderr;
        assert!(said.contains(expected) && !said.contains("leader"), "{said}");
    }
}
