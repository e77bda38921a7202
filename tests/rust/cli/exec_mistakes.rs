//! Lines of `exec` that run, but probably not as they were meant.

use crate::cli::terms::words;
use crate::harness::cluster::Cluster;

#[test]
fn only_options_that_decide_whether_a_job_runs_get_a_warning_after_the_command() {
    let cluster = Cluster::start(1);
    for (command, warned) in [
        ("true --schedule @daily --skip-ok", &["--schedule", "--skip-ok"][..]),
        ("true --sequence=7 -- file", &["--sequence"]),
        ("-- true --schedule @daily", &[]),
        ("true --quiet --wait --scheduler", &[]),
        ("env lockstead exec M --skip-ok true", &[]),
    ] {
        let said = words(&cluster.apis(), &format!("exec L --quiet {command}")).must_exit(0).stderr;
        let named: Vec<_> = said.lines().map(|line| line.split(' ').find(|it| it.starts_with("--")).unwrap()).collect();
        assert_eq!(named, warned, "{command}: {said}");
    }
}

#[test]
fn a_name_that_ends_in_a_line_break_gets_one_warning() {
    let cluster = Cluster::start(1);
    for line in ["exec L\r --quiet true", "exec M --also L\n --quiet true", "acquire L\r\n"] {
        let said = words(&cluster.apis(), line).must_exit(0).stderr;
        assert_eq!(said.matches("a different lock from \"L\"").count(), 1, "{said}");
    }
}
