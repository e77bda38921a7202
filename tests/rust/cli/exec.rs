//! `lockstead exec`: a command runs under a lock, and never without it.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};
use serde_json::json;
use tempfile::TempDir;

use crate::cli::run::{code_after, lockstead, run, run_with};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, noise, now, pause_until, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client, done};
use crate::harness::node::LOCKSTEAD;
use crate::harness::proxy::Mode;
use crate::harness::scale::scaled;

/// A command that runs under a lock: it says its process id, which is that of its group, and goes on.
struct Running {
    exec: Child,
    group: Pid,
}

impl Running {
    fn start(apis: &[Api], args: &[&str]) -> Self {
        Self::start_script(apis, args, "sleep 600 & echo $$; exec sleep 600")
    }

    fn start_script(apis: &[Api], args: &[&str], script: &str) -> Self {
        let mut command = lockstead(apis, &[&["exec"], args, &["--", "sh", "-c", script]].concat());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut exec = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(exec.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let Some(group) = line.trim().parse().ok().and_then(Pid::from_raw) else {
            panic!("no process id but {line:?}: {:?}", exec.wait_with_output());
        };
        Self { exec, group }
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.exec)
    }

    /// The process that renews the lock.
    fn holder(&self) -> Pid {
        let parent = format!("PPid:\t{}\n", self.exec.id());
        let is_holder = |pid: &i32| {
            let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
            read("status").contains(&parent) && read("cmdline").contains("exec-hold")
        };
        let names = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        names.filter_map(|name| name.parse().ok()).find(is_holder).and_then(Pid::from_raw).expect("a holder")
    }

    fn is_alive(&self) -> bool {
        group_runs(self.group)
    }

    /// When the last of the command's group was gone.
    fn until_gone(&self, within: Duration) -> Instant {
        eventually("the command is gone", within, || (!self.is_alive()).then(now))
    }

    /// Waits until the command's group is gone, and returns a moment at which it surely still ran, if it was seen to. A
    /// test that is kept from looking makes this earlier, and never later.
    fn last_seen_alive(&self, within: Duration) -> Option<Instant> {
        let mut last = None;
        eventually("the command is gone", within, || {
            let before = now();
            self.is_alive().then(|| last = Some(before)).is_none().then_some(())
        });
        last
    }

    /// The exit code and what was written to stderr.
    fn end(mut self) -> (Option<i32>, String) {
        let mut stderr = String::new();
        self.exec.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        (self.exec.wait().unwrap().code(), stderr)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // What a failed test left.
        let _gone = (kill_process_group(self.group, Signal::KILL), self.exec.kill(), self.exec.wait());
    }
}

/// What the kernel says of a process, if it runs. One that has ended may wait for the machine's first process for a while.
fn stat(process: Pid) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.as_raw_pid())).ok()?;
    (!stat.contains(") Z ")).then_some(stat)
}

/// Whether anything of a process group runs.
fn group_runs(group: Pid) -> bool {
    // Many tests that read all of /proc again and again would take the CPU from what they watch.
    if stat(group).is_some() {
        return true;
    }
    let names = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let processes = names.filter_map(|name| Pid::from_raw(name.parse().ok()?));
    // After the name: state, parent, group.
    let in_group =
        |stat: String| stat.rsplit(')').next().unwrap().split(' ').nth(3) == Some(&group.as_raw_pid().to_string());
    test_kill_process_group(group).is_ok() && processes.filter_map(stat).any(in_group)
}

/// Waits for a lock beside its holder, and returns the moment from which the next holder could work.
fn next_grant(api: Api, name: &str) -> Instant {
    api.acquire(&json!({"name": name, "wait_ms": 60_000})).unwrap().must_be_ok().received
}

#[test]
fn a_command_has_the_lock_while_it_runs_and_its_end_counts() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let script = format!(r#"cat; echo "$LOCKSTEAD_NAME $LOCKSTEAD_FENCE $LOCKSTEAD_TOKEN"; {LOCKSTEAD} get L; exit 7"#);
    let ran = run_with(lockstead(&apis, &["exec", "L", "--", "sh", "-c", &script]), "stdin\n").must_exit(7);
    let lines: Vec<&str> = ran.stdout.lines().collect();
    let fence = lines[1].trim_start_matches("L ").trim_end();
    assert!(lines[0] == "stdin" && lines[2] == "\"L\"" && lines[3].contains(&format!("fence {fence},")), "{ran:?}");
    assert!(lines[3].contains("held by sh on ") && ran.stderr.is_empty(), "{ran:?}");
    apis[0].get("L").unwrap().must_be(404, "not_held");
    for (command, code, stderr) in [
        (&["sh", "-c", "kill -KILL $$"][..], 137, ""),
        (&["no-such-command"], 127, "no-such-command"),
        (&["/etc/passwd"], 126, "/etc/passwd"),
    ] {
        let ran = run(&apis, &[&["exec", "L", "--"], command].concat()).must_exit(code);
        assert!(ran.stderr.contains(stderr), "{ran:?}");
        apis[0].get("L").unwrap().must_be(404, "not_held");
    }
    assert_eq!(run(&apis, &["exec", "L", "echo", "--ttl"]).must_exit(0).stdout, "--ttl\n", "dashes are not needed");
    let nested = ["exec", "L", "--", LOCKSTEAD, "exec", "L", "--wait", "forever", "--", "true"];
    assert!(run(&apis, &nested).must_exit(2).stderr.contains("would wait for itself"));
    run(&apis, &["exec", "L", "--ttl", "6s", "--grace", "2s", "--", "true"]).must_exit(2);
    run(&apis, &["exec", "L", "--ttl", "1ms", "--", "true"]).must_exit(2);
}

#[test]
fn somebody_else_has_it_is_75_or_no_fault_if_told_so() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let running = Running::start(&apis, &["L", "--label", "why=report", "--drain", "0"]);
    let busy = run(&apis, &["exec", "L", "--", "echo", "ran"]).must_exit(75);
    assert!(
        busy.stdout.is_empty() && busy.stderr.contains("sh on ") && busy.stderr.contains("why=\"report\""),
        "{busy:?}"
    );
    let skipped = run(&apis, &["exec", "L", "--skip-ok", "--quiet", "--", "echo", "ran"]).must_exit(0);
    assert!(skipped.stdout.is_empty() && skipped.stderr.is_empty(), "{skipped:?}");
    let next = {
        let apis = apis.clone();
        client(move || run(&apis, &["exec", "L", "--wait", "1m", "--", "echo", "ran"]).must_exit(0).stdout)
    };
    cluster.wait_until_waiting(1);
    kill_process(running.group, Signal::TERM).unwrap();
    assert_eq!(done(next), "ran\n");
    assert_eq!(running.end().0, Some(143));
}

/// A shell lets what it starts in the background ignore SIGINT and SIGQUIT.
#[test]
fn a_signal_to_exec_ends_the_command_with_all_that_it_started_before_the_lock_is_free() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let script = "ulimit -c 0; sleep 600 & echo $$; wait";
    let started = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM].map(|signal| {
        (signal, Running::start_script(&apis, &[&signal.as_raw().to_string(), "--drain", "100ms"], script))
    });
    for (signal, running) in started {
        kill_process(running.pid(), signal).unwrap();
        let (group, number) = (running.group, signal.as_raw());
        assert_eq!(running.end().0, code_after(signal));
        assert!(!group_runs(group), "something outlives signal {number}");
        apis[0].get(&number.to_string()).unwrap().must_be(404, "not_held");
    }
}

#[test]
fn the_group_of_a_killed_exec_is_gone_before_the_lock_is_free() {
    let cluster = Cluster::start(1);
    let script = "trap '' TERM; sleep 600 & echo $$; wait";
    let running = Running::start_script(&cluster.apis(), &["L", "--ttl", "10m", "--grace", "1s"], script);
    kill_process(running.pid(), Signal::KILL).unwrap();
    next_grant(cluster.api(1), "L");
    assert!(!running.is_alive());
}

/// As `timeout`, `su` and `setsid` do it.
const LEAVES_ITS_GROUP: &str = "setsid sh -c \"trap '' TERM; echo \\$\\$; while :; do sleep 1; done\" & echo $$; wait";

/// Starts a command that starts another one, which leaves its process group and ignores SIGTERM; both.
fn start_deserter(apis: &[Api], args: &[&str]) -> (Running, Pid) {
    let home = TempDir::new().unwrap();
    let file = home.path().join("pid");
    let script = LEAVES_ITS_GROUP.replace("echo \\$\\$;", &format!("echo \\$\\$ >{};", file.display()));
    let running = Running::start_script(apis, args, &script);
    let deserter = eventually("it runs", secs(10), || fs::read_to_string(&file).ok()?.trim().parse().ok());
    (running, Pid::from_raw(deserter).unwrap())
}

#[test]
#[cfg(not(posix_form))]
fn nothing_that_the_command_started_outlives_the_lock_however_exec_ends() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let ends = [Signal::TERM, Signal::KILL].map(|signal| {
        client(move || {
            let name = format!("L{}", signal.as_raw());
            let (running, deserter) = start_deserter(&[api], &[&name, "--ttl", "1m", "--grace", "1s", "--drain", "1s"]);
            let next = client(move || next_grant(api, &name));
            let asked = now();
            kill_process(running.pid(), signal).unwrap();
            done(next);
            assert!(!running.is_alive() && stat(deserter).is_none(), "something outlives {signal:?}");
            assert!(asked.elapsed() < secs(15) + noise(), "its TTL of a minute was waited for");
        })
    });
    all(ends.into());
}

#[test]
fn an_exec_that_was_stopped_while_it_waited_starts_nothing_without_the_lock() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let first = Running::start(&[api], &["L"]);
    let mut waits = lockstead(&[api], &["exec", "L", "--wait", "1m", "--ttl", "2s", "--", "echo", "ran"]);
    let waits = waits.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    cluster.wait_until_waiting(1);
    kill_process(Pid::from_child(&waits), Signal::STOP).unwrap();
    kill_process(first.pid(), Signal::TERM).unwrap();
    assert_eq!(first.end().0, Some(143));
    // Who could start the command is stopped, so the lock is given on.
    let third = Running::start(&[api], &["L", "--wait", "1m"]);
    kill_process(Pid::from_child(&waits), Signal::CONT).unwrap();
    cluster.wait_until_waiting(1);
    kill_process(third.pid(), Signal::TERM).unwrap();
    assert_eq!(waits.wait_with_output().unwrap().stdout, b"ran\n");
}

#[test]
fn a_signal_while_it_waits_ends_exec_and_the_command_never_starts() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let _holds = Running::start(&apis, &["L"]);
    for signal in [Signal::INT, Signal::TERM] {
        let mut command = lockstead(&apis, &["exec", "L", "--wait", "forever", "--", "echo", "ran"]);
        let waits = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        cluster.wait_until_waiting(1);
        let asked = now();
        kill_process(Pid::from_child(&waits), signal).unwrap();
        let output = waits.wait_with_output().unwrap();
        assert!(asked.elapsed() <= secs(1) + noise(), "{:?}", asked.elapsed());
        assert_eq!((output.status.code(), output.stdout), (code_after(signal), Vec::new()));
        cluster.wait_until_waiting(0);
    }
}

/// The signal comes at any moment around the grant.
#[test]
fn a_signal_at_the_grant_leaves_neither_command_nor_lock() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for round in 0..scaled(12, 200) {
        let mut exec = lockstead(&[api], &["exec", "L", "--ttl", "10m", "--", "sleep", "600"]);
        let mut exec = exec.stdin(Stdio::null()).spawn().unwrap();
        pause_until(now() + ms(3 * (round % 12)));
        kill_process(Pid::from_child(&exec), Signal::TERM).unwrap();
        assert_eq!(exec.wait().unwrap().code().unwrap_or(143), 143);
        eventually("the lock is free", secs(5), || (api.get("L").ok()?.status == 404).then_some(()));
    }
}

/// Each is at another point between two renewals when the cluster is out of reach. Half of them need SIGKILL.
#[test]
fn a_command_that_is_cut_off_is_dead_before_anybody_else_has_the_lock() {
    let cluster = Setup::of(3).through_proxies().start();
    let apis = cluster.apis();
    let started = (0..scaled(10, 50)).map(|number| {
        let (name, trap) = (format!("L{number}"), if number % 2 == 0 { "" } else { "trap '' TERM;" });
        let script = format!("{trap} sleep 600 & echo $$; exec sleep 600");
        let running = Running::start_script(&apis, &[&name, "--ttl", "6s"], &script);
        let node = cluster.nodes().next().unwrap().api();
        (running, client(move || next_grant(node, &name)))
    });
    let started: Vec<_> = started.collect();
    cluster.wait_until_waiting(started.len());
    cluster.client_links().for_each(|link| link.set(Mode::Stall));
    let ends = started.into_iter().map(|(running, next)| {
        client(move || {
            let alive = running.last_seen_alive(secs(20));
            (alive, done(next), running.end())
        })
    });
    for (alive, granted, (code, stderr)) in all(ends.collect()) {
        assert_eq!(alive.and_then(|alive| alive.checked_duration_since(granted)), None, "it outlived its lock");
        assert!(code == Some(76) && stderr.contains("was lost"), "{code:?} {stderr}");
    }
}

#[test]
fn without_the_process_that_renews_the_command_ends_in_time() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let ends = [Signal::STOP, Signal::KILL].map(|signal| {
        let name = format!("L{}", signal.as_raw());
        let running = Running::start(&[api], &[&name, "--ttl", "6s"]);
        let next = client(move || next_grant(api, &name));
        kill_process(running.holder(), signal).unwrap();
        client(move || {
            let alive = running.last_seen_alive(secs(20));
            (alive, done(next), running.end().0)
        })
    });
    for (alive, granted, code) in all(ends.into()) {
        assert_eq!(alive.and_then(|alive| alive.checked_duration_since(granted)), None, "it outlived its lock");
        assert_eq!(code, Some(76));
    }
}

/// As on a machine that was suspended: nothing could end the command in time, so it ends at once.
#[test]
fn a_command_that_wakes_up_without_its_lock_is_killed_at_once() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let running = Running::start(&[api], &["L", "--ttl", "1s"]);
    let fence = api.get("L").unwrap().must_be_ok().holder_fences()[0];
    // Exec goes last: once it runs, it reaps the others.
    let all = [running.group, running.holder(), running.pid()];
    let send_all = |signal| all.iter().for_each(|pid| kill_process(*pid, signal).unwrap());
    send_all(Signal::STOP);
    next_grant(api, "L");
    assert!(api.get("L").unwrap().must_be_ok().holder_fences()[0] > fence);
    send_all(Signal::CONT);
    let woken = now();
    let took = running.until_gone(secs(10)) - woken;
    assert!(took <= ms(100) + noise(), "{took:?}");
    let (code, stderr) = running.end();
    assert!(code == Some(76) && stderr.contains("\"L\" is held by an unnamed client since "), "{code:?} {stderr}");
}

/// With the defaults; the outage begins at different times after the last renewal.
#[test]
fn an_outage_of_fifteen_seconds_ends_no_command() {
    let cluster = Setup::of(3).through_proxies().start();
    let apis = cluster.apis();
    let begin = now();
    let running: Vec<Running> = (0..5)
        .map(|number| {
            pause_until(begin + secs(number));
            Running::start(&apis, &[&format!("L{number}")])
        })
        .collect();
    let cut = now();
    cluster.client_links().for_each(|link| link.set(Mode::Stall));
    pause_until(cut + secs(15));
    cluster.client_links().for_each(|link| link.set(Mode::Pass));
    pause_until(cut + secs(31));
    for running in running {
        assert!(running.is_alive(), "{:?}", running.end());
        kill_process(running.pid(), Signal::TERM).unwrap();
        assert_eq!(running.end().0, Some(143));
    }
}

#[test]
fn with_repeat_one_of_two_machines_runs_the_command_and_the_other_takes_over() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let home = TempDir::new().unwrap();
    let log = home.path().join("log");
    let script = format!("echo $LOCKSTEAD_FENCE $PPID $$ >> {}; exec sleep 600", log.display());
    let mut machines = [0, 1].map(|_| {
        let args = ["exec", "L", "--wait", "forever", "--repeat", "--", "sh", "-c", &script];
        lockstead(&[api], &args).stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    });
    let leader = |term: usize| {
        eventually("one leads", secs(20), || {
            let log = fs::read_to_string(&log).ok()?;
            let line: Vec<i64> = log.lines().nth(term)?.split(' ').map(|word| word.parse().unwrap()).collect();
            let pid = |at: usize| i32::try_from(line[at]).unwrap();
            Some((line[0], pid(1), pid(2)))
        })
    };
    let (first_fence, first, command) = leader(0);
    cluster.wait_until_waiting(1);
    kill_process(Pid::from_raw(command).unwrap(), Signal::TERM).unwrap();
    let (second_fence, second, _) = leader(1);
    assert!(second != first && second_fence > first_fence, "who waits is next");
    cluster.wait_until_waiting(1);
    // It is asked to end, and does not take part any more.
    kill_process(Pid::from_raw(second).unwrap(), Signal::TERM).unwrap();
    assert_eq!(leader(2).1, first);
    kill_process(Pid::from_raw(first).unwrap(), Signal::TERM).unwrap();
    for machine in &mut machines {
        assert_eq!(machine.wait().unwrap().code(), Some(143));
    }
}
