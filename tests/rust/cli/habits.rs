//! What all commands have in common: prefixes, the place of connection options, and the names in errors.

use crate::cli::run::{lockstead, run, run_with};
use crate::harness::cluster::Cluster;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn every_list_takes_a_prefix_alike_and_a_pattern_gets_a_hint() {
    let cluster = Cluster::start(1);
    let run = |line: &str, code| run(&cluster.apis(), &words(line)).must_exit(code);
    run("exec jobs/a --schedule @yearly --zone UTC -- true", 0);
    run("acquire jobs/a --ttl 5m", 0);
    for command in ["list", "job list", "history"] {
        assert!(run(&format!("{command} --prefix jobs/"), 0).stdout.contains("jobs/a"), "{command}");
        for pattern in ["jobs/*", "--prefix=jobs/*"] {
            let ran = run(&format!("{command} {pattern}"), 0);
            assert!(ran.stderr.contains("--prefix jobs/") && !ran.stdout.contains("jobs/a"), "{ran:?}");
        }
    }
    for line in ["get jobs/*", "get jobs/", "job show jobs/*", "job resume jobs/*", "job forget --prefix jobs/*"] {
        assert!(run(line, 1).stderr.contains("--prefix jobs/"), "{line}");
    }
    run("acquire jobs/* --ttl 5m", 0);
    assert_eq!(run("list jobs/*", 0).stderr, "");
}

#[test]
fn connection_options_may_stand_before_the_command() {
    let cluster = Cluster::start(1);
    let node = cluster.api(1).address;
    for (line, code) in [
        (format!("--endpoints {node} --timeout=5s list"), 0),
        (format!("--endpoints={node} job --timeout 5s list --json"), 0),
        (format!("--ca exec --endpoints {node} exec L --ttl 1m -- false --timeout"), 1),
        (format!("--endpoints {node} completion bash"), 2),
    ] {
        let mut command = lockstead(&[], &words(&line));
        command.env("LOCKSTEAD_ENDPOINTS", "not an address");
        run_with(command, "").must_exit(code);
    }
}

#[test]
fn an_error_names_the_option_and_not_the_field_of_the_api() {
    let cluster = Cluster::start(1);
    for (line, expected) in [
        ("acquire L --ttl 50ms", "--ttl must be between 100 ms and 1 d"),
        ("renew L --owner o --ttl 2d", "--ttl must be between 100 ms and 1 d"),
        ("exec L --ttl 2d -- true", "--ttl must be between 100 ms and 1 d"),
        ("acquire L --request-id short", "--request-id must be 16 to 128 bytes"),
        (
            &format!("acquire L{}", (0..20).fold(String::new(), |all, n| format!("{all} --label {n}={n:0256}"))),
            "--label: ",
        ),
        ("key new k --allow read:* --expires 0", "--expires must be between 1 ms and "),
        ("key new k --allow read:* --locks-max 0", "--locks-max must be "),
        ("acquire L --ttl 30", "a duration needs a unit"),
        ("history L --limit 0", "allowed: 1 to 100000"),
    ] {
        let said = run(&cluster.apis(), &words(line)).must_exit(2).stderr;
        assert!(said.contains(expected) && !said.contains("_ms"), "{said}");
    }
}
