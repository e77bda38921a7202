//! `lockstead exec --keep`: a job that runs on several machines, and succeeds once per period.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cli::run::{lockstead, run};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, now, pause_until, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{all, client};
use crate::harness::scale::scaled;

#[test]
fn a_lock_is_kept_after_a_success_and_free_after_a_failure() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let exec = |name: &str, command: &[&str]| run(&apis, &[&["exec", name, "--keep", "20h", "--"], command].concat());
    exec("L", &["false"]).must_exit(1);
    exec("L", &["true"]).must_exit(0);
    let left_ms = apis[0].get("L").unwrap().must_be_ok().body["holders"][0]["expires_in_ms"].as_u64().unwrap();
    let twenty_hours_ms = 20 * 3_600_000;
    assert!((twenty_hours_ms - 60_000..=twenty_hours_ms).contains(&left_ms), "{left_ms}");
    let busy = exec("L", &["true"]).must_exit(75);
    for part in ["\"L\" is not free: done by true on ", "; free in 19 h 59 min"] {
        assert!(busy.stderr.contains(part), "{part} in {busy:?}");
    }
    // A job that took longer than its period is due again.
    run(&apis, &["exec", "M", "--keep", "200ms", "--", "sleep", "0.2"]).must_exit(0);
    apis[0].get("M").unwrap().must_be(404, "not_held");
}

#[test]
fn a_host_that_waits_to_take_over_ends_once_another_has_done_the_job() {
    let cluster = Cluster::start(1);
    let (api, begun) = (cluster.api(1), now());
    let args = ["exec", "L", "--keep", "20h", "--wait", "30m", "--", "sleep", "2"];
    let hosts = [0, 1].map(|_| client(move || run(&[api], &args)));
    let mut ran = all(hosts.into());
    ran.sort_unstable_by_key(|ran| ran.code);
    assert_eq!([ran[0].code, ran[1].code], [Some(0), Some(75)], "{ran:?}");
    assert!(ran[1].stderr.contains("done by sleep on "), "{ran:?}");
    assert!(begun.elapsed() < secs(30), "{:?}", begun.elapsed());
}

#[test]
fn a_period_that_can_t_work_is_refused_before_the_command_runs() {
    let cluster = Cluster::start(1);
    for (args, expected) in [
        (&["--keep", "1d 1s"][..], "--ttl-max-ms"),
        (&["--keep", "1h", "--wait", "1h"], "--wait must be shorter than --keep"),
        (&["--keep", "1h", "--wait", "forever"], "--wait must be shorter than --keep"),
        (&["--keep", "1h", "--repeat"], "--repeat"),
    ] {
        let refused = run(&cluster.apis(), &[&["exec", "L"], args, &["--", "echo", "ran"]].concat()).must_exit(2);
        assert!(refused.stdout.is_empty() && refused.stderr.contains(expected), "{refused:?}");
    }
}

/// A host that begins the job of a period.
fn begin(apis: &[Api], name: &str, done: &Path) -> Child {
    let script = format!("echo $$ >{0}.$PPID; sleep 0.5; echo done >>{0}", done.display());
    let args = ["exec", name, "--keep", "12s", "--wait", "9s", "--ttl", "5s", "--quiet", "--", "sh", "-c", &script];
    lockstead(apis, &args).stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
}

/// As if the host had lost its power: the command, and both that watch over it.
fn kill_host(mut exec: Child, done: &Path) {
    let started = done.with_extension(exec.id().to_string());
    let command = eventually("the job runs", secs(10), || fs::read_to_string(&started).ok()?.trim().parse().ok());
    for pid in [holder_of(exec.id()), Pid::from_child(&exec), Pid::from_raw(command).unwrap()] {
        let _gone_already = kill_process(pid, Signal::KILL);
    }
    exec.wait().unwrap();
}

fn holder_of(exec: u32) -> Pid {
    let children = fs::read_to_string(format!("/proc/{exec}/task/{exec}/children")).unwrap();
    let is_holder = |pid: &&str| {
        fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|cmdline| cmdline.contains("exec-hold"))
    };
    children.split_whitespace().find(is_holder).and_then(|pid| Pid::from_raw(pid.parse().ok()?)).expect("a holder")
}

/// Three hosts whose clocks differ by a second each. The first one dies while it runs the job, and in each second period
/// the leader does too.
#[test]
fn a_job_succeeds_once_per_period_whatever_dies() {
    const JOBS: usize = 4;
    let mut cluster = Cluster::start(3);
    let home = TempDir::new().unwrap();
    let files: Vec<_> = (0..JOBS).map(|job| home.path().join(format!("job-{job}"))).collect();
    for period in 1..=scaled(2, 5) {
        let begun = now();
        let apis = cluster.apis();
        let jobs = files.iter().enumerate().map(|(job, done)| {
            let (apis, done) = (apis.clone(), done.clone());
            client(move || {
                let name = format!("job-{job}");
                let first = begin(&apis, &name, &done);
                kill_host(first, &done);
                let others: Vec<_> = (1..=2)
                    .map(|late_s| {
                        pause_until(begun + secs(late_s));
                        begin(&apis, &name, &done)
                    })
                    .collect();
                others.into_iter().map(|host| host.wait_with_output().unwrap()).collect::<Vec<_>>()
            })
        });
        let jobs: Vec<_> = jobs.collect();
        if period % 2 == 0 {
            pause_until(begun + ms(1_500));
            let leader = cluster.leader();
            cluster.kill_and_restart(leader);
        }
        for hosts in all(jobs) {
            let mut codes: Vec<_> = hosts.iter().map(|host| host.status.code()).collect();
            codes.sort_unstable();
            assert_eq!(codes, [Some(0), Some(75)], "{hosts:?}");
        }
        for done in &files {
            assert_eq!(fs::read_to_string(done).unwrap(), "done\n".repeat(usize::try_from(period).unwrap()));
        }
        let is_free = |job: usize| cluster.api(1).get(&format!("job-{job}")).is_ok_and(|answer| answer.status == 404);
        eventually("the next period begins", secs(20), || (0..JOBS).all(is_free).then_some(()));
    }
}
