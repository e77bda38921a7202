//! Ordinary jobs, each run bare, under a cluster lock and under a file lock. All three must agree.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::process::Stdio;

use lockstead_chaos::process::isolated;
use tempfile::TempDir;

use crate::harness::cluster::Cluster;
use crate::harness::node::LOCKSTEAD;

/// A name, a bash script in which `"$@"` is nothing or `lockstead exec L --`, and what it prints.
type Job = (&'static str, &'static str, &'static str);

/// `job` starts one in the background and waits for its first line; `finish` prints the rest and its exit code.
const PRELUDE: &str = r#"
job() { mkfifo out; env --default-signal "$@" >out & pid=$!; exec 9<out; rm out; read -r <&9; }
finish() { cat <&9; wait $pid; echo "code $?"; }
typing() {
    mkfifo screen; local keys=$1; shift; printf '%q ' exec "$@" >.line
    { read -r; printf "$keys"; tr -d '\r' >&3; } 3>&4 <screen | SHELL=bash script -qec '. ./.line' /dev/null >screen
    echo "code $?"; rm screen .line
} 4>&1
"#;

const JOBS: &[Job] = &[
    ("exit code", r#""$@" sh -c 'echo out; echo err >&2; exit 7'; echo $?"#, "out\n7\n"),
    ("killed", r#"{ "$@" sh -c 'kill -KILL $$'; } 2>/dev/null; echo $?"#, "137\n"),
    ("pipeline inside", r#""$@" sh -c 'seq 1000 | sort -rn | tee sorted | tail -n 1'"#, "1\n"),
    ("pipeline around", r#"seq 3 | "$@" tac | paste -s"#, "3\t2\t1\n"),
    ("reader leaves", r#""$@" yes | head -n 1; echo ${PIPESTATUS[0]}"#, "y\n141\n"),
    (
        "process substitution",
        r#""$@" bash -c 'seq 300000 | tee >(gzip -9n >dump.gz) | cksum >sum' 2>&1 | cat; zcat dump.gz | tail -n 1"#,
        "300000\n",
    ),
    ("inherited descriptors", r#""$@" sh -c 'cat "$0" >&5' <(echo passed) 5>&1"#, "passed\n"),
    ("background steps", r#""$@" sh -c 'echo a >a & echo b >b & wait; cat a b'"#, "a\nb\n"),
    ("step outlives", r#""$@" sh -c '(tail -s .05 --pid $$ -f /dev/null; echo late) &'"#, "late\n"),
    ("daemon outlives", r#""$@" sh -c 'setsid -f sh -c "tail -s .05 --pid $$ -f /dev/null; echo late"'"#, "late\n"),
    ("exit trap", r#""$@" sh -ec 'trap "echo clean >log" EXIT; false'; echo $?; cat log"#, "1\nclean\n"),
    (
        "term trap",
        r#"mkfifo f; job "$@" bash -c 'trap "echo clean; exit 3" TERM; echo; while :; do read -t .1 <>f; done'; kill $pid; finish"#,
        "clean\ncode 3\n",
    ),
    ("cancelled", r#"job "$@" perl -e '$|=1; print "\n"; sleep 600'; kill -INT $pid; finish"#, "code 130\n"),
    (
        "reload spares workers",
        r#"for signal in HUP USR1 USR2; do
            job "$@" sh -c 'sleep 600 & trap "kill -9 $!; wait $!; exit \$?" $0; echo; wait' $signal 2>/dev/null
            kill -$signal $pid; finish; done"#,
        "code 137\ncode 137\ncode 137\n",
    ),
    ("nohup", r#"nohup "$@" sh -c 'kill -HUP $$; echo alive'"#, "alive\n"),
    (
        "blocked signals",
        r#"env --block-signal=CHLD,TERM "$@" grep SigBlk /proc/self/status"#,
        "SigBlk:\t0000000000014000\n",
    ),
    ("ignored SIGCHLD", r#"env --ignore-signal=CHLD "$@" sh -c 'exit 5'; echo $?"#, "5\n"),
    (
        "odd names",
        r#"for name in tagesbericht_münchen.sh 'a) Z (b' $'\xff\n'; do
            printf '#!/bin/sh\necho ran' >"$name"; chmod +x "$name"; "$@" "./$name"; done"#,
        "ran\nran\nran\n",
    ),
    ("odd bytes", r#"V=$'\xfe' "$@" sh -c 'printf %s "$V$0$1$2"' $'\xff' '' -- | od -An -tx1"#, " fe ff 2d 2d\n"),
    ("no shebang", r#"echo 'echo ran' >job; chmod +x job; "$@" ./job"#, "ran\n"),
    ("caller's logger", r#"exec > >(tee log); exec "$@" echo logged"#, "logged\n"),
    ("prompt", r#"typing 'yes\n' "$@" sh -c 'echo; read a; test -t 1 && echo "<$a>"'"#, "yes\n<yes>\ncode 0\n"),
    (
        "its own SIGINT",
        r#"typing '' sh -c 'echo; "$@" timeout -s INT .2 sleep 600; echo next $?' script "$@""#,
        "next 124\ncode 0\n",
    ),
    (
        "Ctrl-C in a script",
        r#"for shell in bash sh; do
            typing '\3' $shell -c '"$@" perl -le "print; sleep 600"; touch next' script "$@" | grep -o 'code.*'; done"#,
        "code 130\ncode 130\n",
    ),
];

const JOBS_IN_NAMESPACES: &[Job] = &[
    ("PID 1", r#"unshare -rpf --mount-proc "$@" sh -c '(echo orphan &) | cat; exit 4'; echo $?"#, "orphan\n4\n"),
    (
        "PID 1 is stopped",
        r#"job unshare -rpf --mount-proc "$@" perl -e '$|=1; $SIG{TERM}=sub{exit 3}; print "\n"; sleep 1 while 1'
        kill $(</proc/$pid/task/$pid/children); finish"#,
        "code 3\n",
    ),
    ("foreign /proc", r#"unshare -rpf "$@" echo ran"#, "ran\n"),
    ("no /proc", r#"unshare -rm sh -c 'mount -t tmpfs none /proc && exec "$@" echo ran' sh "$@""#, "ran\n"),
];

#[derive(Debug, PartialEq)]
struct Effects {
    code: Option<i32>,
    stdout: String,
    stderr: String,
    files: BTreeMap<OsString, Vec<u8>>,
}

/// Runs a script in an empty directory, until all its processes have closed their output.
fn effects(script: &str, prefix: &[&str]) -> Effects {
    let home = TempDir::new().unwrap();
    let mut bash = isolated("env");
    bash.args(["--default-signal", "setsid", "timeout", "60", "bash", "-c", &format!("{PRELUDE}{script}"), "job"]);
    let output = bash.args(prefix).current_dir(&home).stdin(Stdio::null()).output().unwrap();
    let files = fs::read_dir(&home).unwrap().map(Result::unwrap).filter(|file| file.path().is_file());
    Effects {
        code: output.status.code(),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        files: files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect(),
    }
}

fn check(jobs: &[Job]) {
    let (cluster, locks) = (Cluster::start(1), TempDir::new().unwrap());
    let places = [cluster.api(1).address.to_string(), format!("file://{}", locks.path().display())];
    for (name, script, expected) in jobs {
        let bare = effects(script, &[]);
        assert_eq!(bare.stdout, *expected, "{name}: {}", bare.stderr);
        for place in &places {
            let exec = [LOCKSTEAD, "exec", name, "--endpoints", place, "--wait", "1m", "--quiet", "--"];
            assert_eq!(effects(script, &exec), bare, "{name} at {place}");
        }
    }
}

#[track_caller]
pub(crate) fn must_have_namespaces() {
    let tried = isolated("unshare").args(["-rpf", "--mount-proc", "true"]).output();
    let works = tried.as_ref().is_ok_and(|tried| tried.status.success());
    assert!(works, "needs unshare, and root or user namespaces: {tried:?}");
}

#[test]
fn ordinary_jobs_behave_as_they_do_without_exec() {
    check(JOBS);
}

#[test]
#[ignore = "needs root or user namespaces"]
fn jobs_in_containers_behave_as_they_do_without_exec() {
    must_have_namespaces();
    check(JOBS_IN_NAMESPACES);
}
