//! The end of a job under `lockstead exec`: what outlives its command, signals, and the loss of its lock.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdout, Stdio};

use lockstead_chaos::process::isolated;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;

use crate::cli::jobs::must_have_namespaces;
use crate::cli::run::{code_after, run};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::node::LOCKSTEAD;

/// A shell line, with `lockstead` on its path and its stdin also on descriptor 3, where background steps can read it.
pub(crate) struct Line {
    child: Child,
    stdout: BufReader<ChildStdout>,
    stderr: BufReader<ChildStderr>,
}

impl Line {
    pub(crate) fn start(place: &str, line: &str) -> Self {
        let mut sh = isolated("env");
        sh.args(["--default-signal", "setsid", "sh", "-c", &format!("PATH=$0:$PATH; exec 3<&0; exec {line}")]);
        sh.arg(Path::new(LOCKSTEAD).parent().unwrap()).env("LOCKSTEAD_ENDPOINTS", place);
        let mut child = sh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (stdout, stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
        Self { child, stdout: BufReader::new(stdout), stderr: BufReader::new(stderr) }
    }

    fn at(api: Api, line: &str) -> Self {
        Self::start(&api.address.to_string(), line)
    }

    pub(crate) fn prints(&mut self) -> String {
        (&mut self.stdout).lines().next().expect("a line on stdout").unwrap()
    }

    #[track_caller]
    pub(crate) fn says(&mut self, text: &str) {
        let line = (&mut self.stderr).lines().next().expect("a line on stderr").unwrap();
        assert!(line.contains(text), "{text:?} in {line:?}");
    }

    pub(crate) fn rest_of_stderr(&mut self) -> String {
        std::io::read_to_string(&mut self.stderr).unwrap()
    }

    pub(crate) fn send(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub(crate) fn go_on(&mut self) {
        writeln!(self.child.stdin.as_ref().unwrap()).unwrap();
    }

    pub(crate) fn close_stdin(&mut self) {
        self.child.stdin = None;
    }

    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        eventually("exec ends", secs(30), || self.child.try_wait().unwrap()).code()
    }

    /// The exit code, and the rest of stdout once no process has it open.
    pub(crate) fn end(&mut self) -> (Option<i32>, String) {
        let (code, mut rest) = (self.exit_code(), String::new());
        self.close_stdin();
        self.stdout.read_to_string(&mut rest).unwrap();
        (code, rest)
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let _gone = (self.child.kill(), self.child.wait());
    }
}

/// How a message names what is left of a job. The POSIX form knows no names.
fn named(process: &str) -> &str {
    if cfg!(posix_form) { "processes in the command's group" } else { process }
}

fn break_lock(api: Api, name: &str) {
    let fence = api.get(name).unwrap().must_be_ok().holder_fences()[0];
    api.break_lock(name, fence, false).unwrap().must_be_ok();
}

#[test]
fn what_the_command_started_finishes_under_the_lock() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let mut job = Line::at(api, "lockstead exec L --keep 1h --drain forever -- sh -c 'head -n 1 <&3 &'");
    job.says(&format!("waiting for {}", named("head (pid ")));
    assert!(run(&[api], &["get", "L"]).must_exit(0).stdout.contains("held by"));
    job.go_on();
    assert_eq!(job.end(), (Some(0), "\n".into()));
    assert!(run(&[api], &["get", "L"]).must_exit(0).stdout.contains("done by"));
}

#[test]
fn what_is_left_after_the_drain_is_stopped_and_named() {
    let cluster = Cluster::start(1);
    let line = "lockstead exec L --quiet --drain 100ms -- sh -c '(read a <&3; echo alive) & echo $!'";
    let mut job = Line::at(cluster.api(1), line);
    let left = job.prints();
    job.says(&format!("stopping what the command left running: {}", named(&format!("sh (pid {left})"))));
    assert_eq!(job.end(), (Some(0), String::new()));
}

#[test]
fn a_run_whose_work_is_stopped_by_default_fails_and_is_neither_kept_nor_retried() {
    let cluster = Cluster::start(1);
    run(&cluster.apis(), &["acquire", "step", "--owner", "ci", "--ttl", "5m"]).must_exit(0);
    let jobs = ["L --keep 1h --retries 1", "step --owner ci"].map(|options| {
        Line::at(cluster.api(1), &format!("lockstead exec {options} --quiet -- sh -c 'echo; cat <&3 &'"))
    });
    for mut job in jobs {
        job.says("stopping what the command left running");
        job.says("the run has failed");
        assert_eq!(job.end(), (Some(143), "\n".into()));
    }
    cluster.api(1).get("L").unwrap().must_be(404, "not_held");
}

#[test]
fn a_lock_that_is_found_broken_at_the_release_gives_76_and_no_retry() {
    let cluster = Cluster::start(1);
    for code in [0, 3] {
        // No renewal is due before the command ends.
        let line = format!("lockstead exec L{code} --ttl 1h --retries 1 -- sh -c 'echo; read a; exit {code}'");
        let mut job = Line::at(cluster.api(1), &line);
        job.prints();
        break_lock(cluster.api(1), &format!("L{code}"));
        job.go_on();
        assert_eq!(job.end(), (Some(76), String::new()));
        let said = job.rest_of_stderr();
        assert!(said.contains("broken") && said.contains("another may have run"), "{said}");
    }
}

#[test]
fn a_release_that_finds_another_cluster_gives_76() {
    let mut cluster = Cluster::start(1);
    let mut job = Line::at(cluster.api(1), "lockstead exec L --ttl 1h -- sh -c 'echo; read a'");
    job.prints();
    cluster.node(1).kill();
    cluster.node(1).wipe();
    cluster.node(1).start();
    cluster.wait_until_ready();
    job.go_on();
    assert_eq!(job.exit_code(), Some(76));
}

#[test]
fn an_interrupted_drain_is_no_success() {
    let cluster = Cluster::start(1);
    for signal in [Signal::INT, Signal::TERM] {
        let mut job = Line::at(cluster.api(1), "lockstead exec L --keep 1h -- sh -c 'cat <&3 &'");
        job.says("waiting up to 30s");
        job.send(signal);
        assert_eq!(job.exit_code(), code_after(signal));
        cluster.api(1).get("L").unwrap().must_be(404, "not_held");
    }
}

#[test]
#[cfg(not(posix_form))]
fn one_sigterm_to_exec_is_one_for_each_process_and_its_clean_up_outlasts_the_grace() {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let tool = home.path().join("tool");
    fs::write(&tool, r#"$| = 1; $SIG{TERM} = sub { $n++ }; print "\n"; 1 until sysread STDIN, $_, 1; print $n"#)
        .unwrap();
    let mut jobs = Vec::new();
    for place in [cluster.api(1).address.to_string(), format!("file://{}", home.path().display())] {
        for wrapper in ["env", "setsid", "lockstead exec inner --"] {
            let script = format!("{wrapper} perl {}; true", tool.display());
            let mut job = Line::start(&place, &format!("lockstead exec '{wrapper}' --grace 10ms -- sh -c '{script}'"));
            job.prints();
            job.send(Signal::TERM);
            jobs.push((job, wrapper));
        }
    }
    for (mut job, wrapper) in jobs {
        job.says("perl (pid ");
        job.go_on();
        assert_eq!(job.end(), (Some(143), "1".into()), "{wrapper}");
    }
}

#[test]
#[cfg(not(posix_form))]
fn a_job_that_loses_its_lock_is_stopped_whatever_proc_shows() {
    check_lost_job_is_stopped("env");
}

#[test]
#[ignore = "needs root or user namespaces"]
#[cfg(not(posix_form))]
fn a_job_that_loses_its_lock_is_stopped_without_proc() {
    must_have_namespaces();
    check_lost_job_is_stopped(r#"unshare -rm sh -c 'mount -t tmpfs none /proc && exec "$@"' sh"#);
}

fn check_lost_job_is_stopped(around: &str) {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let shell = home.path().join("tagesbericht_münchen");
    std::os::unix::fs::symlink("/bin/sh", &shell).unwrap();
    let mut jobs = Vec::new();
    for wrapper in ["", "setsid -fw", "setsid -f"] {
        let name = format!("L{}", jobs.len());
        let command = format!(r#"{wrapper} {} -c 'trap "" TERM; echo; read a; echo alive'"#, shell.display());
        let line = format!("{around} lockstead exec {name} --ttl 4s --drain forever -- {command}");
        let mut job = Line::at(cluster.api(1), &line);
        job.prints();
        break_lock(cluster.api(1), &name);
        jobs.push((job, line));
    }
    for (mut job, line) in jobs {
        assert_eq!(job.end(), (Some(76), String::new()), "{line}");
    }
}

#[test]
fn a_signal_reaches_the_job_after_an_early_warning() {
    let cluster = Cluster::start(1);
    let script = r#"trap "echo cleaned; exit 3" TERM; cat <&3 & echo; wait"#;
    let line = format!("lockstead exec L --zone UTC --drain 0 --schedule '*/45 * * * *' -- sh -c '{script}'");
    let mut job = Line::at(cluster.api(1), &line);
    job.says("warning: ");
    job.prints();
    job.send(Signal::TERM);
    assert_eq!(job.end(), (Some(3), "cleaned\n".into()));
}

#[test]
fn reload_signals_do_not_end_a_standby() {
    let cluster = Cluster::start(1);
    cluster.api(1).acquire(&json!({"name": "L", "ttl_ms": 600_000})).unwrap().must_be_ok();
    let mut standby = Line::at(cluster.api(1), "env --block-signal lockstead exec L --wait forever --repeat -- true");
    cluster.wait_until_waiting(1);
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2, Signal::TERM] {
        standby.send(signal);
    }
    assert_eq!(standby.exit_code(), Some(143));
}

#[test]
fn skip_ok_does_not_hide_that_nobody_has_the_job() {
    let cluster = Setup::of(1).through_proxies().start();
    let api = cluster.api(1);
    api.acquire(&json!({"name": "broken", "ttl_ms": 600_000})).unwrap().must_be_ok();
    break_lock(api, "broken");
    let refused = run(&[api], &["exec", "broken", "--skip-ok", "--quiet", "--", "true"]).must_exit(75);
    assert!(refused.stderr.contains("is not free"), "{refused:?}");
    cluster.client_links().for_each(|link| link.delay(ms(300)));
    let late = run(&[api], &["exec", "L", "--ttl", "500ms", "--skip-ok", "--", "echo", "ran"]).must_exit(69);
    assert!(late.stdout.is_empty() && late.stderr.contains("the command never started"), "{late:?}");
}

#[test]
fn a_nested_exec_is_refused_only_for_a_lock_that_is_held_around_it() {
    let (cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let (nodes, files) = (cluster.api(1).address.to_string(), format!("file://{}", home.path().display()));
    for (place, other) in [(&nodes, &files), (&files, &nodes)] {
        let around = "lockstead exec a -- lockstead exec b -- lockstead exec a --wait forever";
        let mut same = Line::start(place, &format!("{around} --endpoints {place}/ -- true"));
        same.says("would wait for itself");
        assert_eq!(same.exit_code(), Some(2));
        assert_eq!(Line::start(place, &format!("{around} --endpoints {other} -- true")).exit_code(), Some(0));
    }
}

#[test]
fn a_negative_ttl_means_thirty_seconds() {
    let cluster = Cluster::start(1);
    for ttl in ["-1", "-5s"] {
        let call = |args: &[&str]| run(&cluster.apis(), &[args, &["--ttl", ttl]].concat()).must_exit(0).stderr;
        assert!(call(&["acquire", "L", "--owner", "o", "--print", "token"]).contains("ttl 30s"));
        assert!(call(&["renew", "L", "--owner", "o"]).contains("ttl 30s"));
        run(&cluster.apis(), &["exec", "M", "--ttl", ttl, "--grace", "5s", "--", "true"]).must_exit(0);
    }
}

#[test]
#[cfg(not(posix_form))] // The POSIX form fails earlier, with another message.
fn at_the_limit_of_processes_exec_says_why_it_fails() {
    // The limit does not bind root. The other user gets the program by a descriptor, because its folder may be private.
    let unprivileged = if rustix::process::getuid().is_root() { "setpriv --reuid 54399" } else { "" };
    let line = format!("{unprivileged} prlimit --nproc=1 /proc/self/fd/4 exec L -- true 4<\"$0/lockstead\"");
    let cluster = Cluster::start(1);
    let mut job = Line::at(cluster.api(1), &line);
    job.says("can't be started");
    assert_eq!(job.exit_code(), Some(70));
}
