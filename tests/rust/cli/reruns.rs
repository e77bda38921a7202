//! Further runs under `--retries` and `--repeat`: nothing of one run reaches the next.

use rustix::process::Signal;
use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::cli::run::{Ran, run, script};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client};

const EACH_SECOND: &str = "lockstead exec J --schedule '* * * * * *' --repeat --quiet";

fn on_a_cluster(line: &str) -> Ran {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    script(home.path(), &cluster.api(1).address.to_string(), line)
}

fn on_files(line: &str) -> Ran {
    let home = TempDir::new().unwrap();
    script(home.path(), &format!("file://{}/locks", home.path().display()), line)
}

/// Checks a line's exit code, its stdout and a part of its stderr, with both kinds of lock.
fn check(line: &'static str, code: i32, stdout: &str, said: &str) {
    for ran in all([on_a_cluster, on_files].map(|run| client(move || run(line))).into()) {
        assert!(ran.code == Some(code) && ran.stdout == stdout && ran.stderr.contains(said), "{line}: {ran:?}");
    }
}

#[test]
fn a_file_on_stdin_returns_to_where_exec_found_it() {
    check("seq 3 >in; { read first; lockstead exec L --retries 1 -- sh -c 'cat; exit 9'; } <in", 9, "2\n3\n2\n3\n", "");
    let twice = "sh -c 'cat; mkdir once || exit 127'";
    assert_eq!(on_a_cluster(&format!("echo a >in; lockstead exec L --repeat -- {twice} <in")).stdout, "a\na\n");
}

#[test]
#[cfg(not(posix_form))]
fn an_inherited_file_is_rewound_for_the_command_and_not_for_the_caller() {
    let once = "seq 3 >in; { lockstead exec L --retries 1 -- sh -c 'mkdir once && read first && exit 9'; cat; } <in";
    check(once, 0, "2\n3\n", "");
    check("echo a >in; lockstead exec L --retries 1 -- sh -c 'cat <&7; exit 9' 7<in", 9, "a\na\n", "");
    check("echo a >in; lockstead exec L --retries 1 -- sh -c 'cat; echo b >&0 && exit 9' <>in", 9, "a\na\nb\n", "");
}

#[test]
fn a_run_that_has_read_from_a_pipe_is_not_retried() {
    check(
        "echo 'echo ran; exit 9' | lockstead exec L --retries 1 -- sh -s",
        9,
        "ran\n",
        "not retried: the pipe on stdin",
    );
    check(
        "yes | lockstead exec L --retries 1 -- sh -c 'head -n 1; exit 9'",
        9,
        "y\n",
        "not retried: the pipe on stdin",
    );
    check(
        "lockstead exec L --retries 1 -- sh <(echo 'echo ran; exit 9')",
        9,
        "ran\n",
        "not retried: the pipe on descriptor",
    );
}

#[test]
#[cfg(not(posix_form))]
fn data_that_came_and_went_during_the_run_counts_as_read() {
    let line = "mkfifo in; lockstead exec L --retries 1 -- sh -c 'echo ran >in; head -n 1; exit 9' <>in";
    check(line, 9, "ran\n", "not retried: the pipe on stdin");
}

#[test]
fn a_pipe_that_exec_may_not_watch_gives_no_false_success_either() {
    // The first run takes the data unseen, and the second one finds the end. Root could watch the pipe whatever its mode.
    let line = "mkfifo in data end; cat data end >in & exec <in; chmod 0 in
        test $UID = 0 && unprivileged='setpriv --bounding-set=-dac_override,-dac_read_search'
        $unprivileged lockstead exec L --retries 1 -- \
            sh -c 'if mkdir once; then echo ran >data; head -n 1; exit 9; fi; : >end; cat'";
    check(line, 2, "ran\n", "may have read a part of stdin");
}

#[test]
fn a_pipe_that_is_idle_empty_or_left_alone_is_no_obstacle() {
    check("mkfifo in; lockstead exec L --retries 1 -- sh -c 'echo ran; exit 9' <>in", 9, "ran\nran\n", "");
    check("cat; lockstead exec L --retries 1 -- sh -c 'cat; echo ran; exit 9'", 9, "ran\nran\n", "");
    let line = "exec < <(echo kept); wait $!; lockstead exec L --retries 1 -- sh -c 'echo ran; exit 9'; cat";
    check(line, 0, "ran\nran\nkept\n", "");
}

#[test]
fn a_schedule_ends_when_its_pipe_is_used_up() {
    let ran = on_a_cluster(&format!("seq 2 | {EACH_SECOND} -- sh -c 'read line; echo got $line'")).must_exit(2);
    assert!(ran.stdout == "got 1\ngot 2\n" && ran.stderr.contains("to its end"), "{ran:?}");
    let failed = on_a_cluster(&format!("seq 2 | {EACH_SECOND} -- sh -c 'read line; echo $line; test $line = 2'"));
    assert_eq!(failed.must_exit(1).stdout, "1\n");
}

#[test]
#[cfg(not(posix_form))]
fn a_schedule_ends_when_a_fifo_is_used_up_whose_writer_had_left_before() {
    let line = format!("mkfifo in; echo a >in & exec 3<in; wait; {EACH_SECOND} -- sh -c 'echo got $(cat <&3)'");
    assert_eq!(on_a_cluster(&line).must_exit(2).stdout, "got a\n");
}

#[test]
#[cfg(not(posix_form))]
fn a_run_that_waited_for_more_data_and_got_the_end_is_no_success() {
    let cluster = Cluster::start(1);
    let line = format!("{EACH_SECOND} -- sh -c 'echo $LOCKSTEAD_FENCE; read line; true'");
    let mut service = Line::start(&cluster.api(1).address.to_string(), &line);
    service.go_on();
    let (first, _second) = (service.prints(), service.prints());
    service.close_stdin();
    assert_eq!(service.exit_code(), Some(2));
    assert_eq!(cluster.api(1).read("/v1/jobs/get?name=J").unwrap().body["last_success"]["fence"].to_string(), first);
}

#[test]
fn a_retry_meets_no_process_of_the_run_before() {
    let line = "lockstead exec L --retries 1 --drain 100ms -- \
                sh -c 'test -e pid && exec test ! -e /proc/$(cat pid); sleep 600 & echo $! >pid; exit 9'";
    check(line, 0, "", "stopping what the command left running");
}

#[test]
fn a_retry_does_not_meet_the_hold_that_an_outage_has_left() {
    let (mut cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let down = home.path().join("down");
    let job = "test -e $0 && exit; echo runs; until test -e $0; do sleep 0.02; done; exit 9";
    let line = format!("lockstead exec L --ttl 10m --timeout 1s --retries 5 -- sh -c '{job}' {} 2>&1", down.display());
    let mut exec = Line::start(&cluster.api(1).address.to_string(), &line);
    assert_eq!(exec.prints(), "runs");
    cluster.kill_all();
    std::fs::write(down, "").unwrap();
    while !exec.prints().contains("retry 1 of 5") {}
    cluster.start_all();
    assert_eq!(exec.end().0, Some(0));
}

#[test]
fn a_command_that_exited_with_0_is_not_retried() {
    for (options, code) in [("--schedule @yearly --drain 100ms", 143), ("--max-time 3s", 124)] {
        let ran = on_a_cluster(&format!("lockstead exec L --retries 1 {options} -- sh -c 'echo ran; sleep 600 &'"));
        assert_eq!(ran.must_exit(code).stdout, "ran\n");
    }
}

#[test]
fn retries_go_round_a_pool() {
    let line = "lockstead exec --any-of=-a,b --retries 2 -- sh -c 'printenv LOCKSTEAD_NAME; exit 9'";
    check(line, 9, "-a\nb\n-a\n", "");
}

#[test]
fn a_service_that_is_refused_ends_at_its_declaration() {
    let cluster = Setup::of(1).with_args(&["--jobs-max", "1"]).start();
    let place = cluster.api(1).address.to_string();
    run(&cluster.apis(), &["exec", "J", "--schedule=@yearly", "--zone=UTC", "true"]).must_exit(0);
    let service = |name| format!("lockstead exec {name} --schedule @yearly --zone Asia/Tokyo --repeat --quiet true");
    assert_eq!(Line::start(&place, &service("J")).exit_code(), Some(77));
    // A full cluster may have room by the time of the first run.
    let mut waiting = Line::start(&place, &service("K"));
    waiting.says("warning: ");
    waiting.send(Signal::TERM);
    assert_eq!(waiting.exit_code(), Some(0));
}
