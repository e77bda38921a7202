//! `lockstead exec --schedule --repeat`, over many periods.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cli::run::lockstead;
use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, now, pause_until, secs};
use crate::harness::cluster::Cluster;
use crate::harness::scale::scaled;

/// Logs its period, its host and its real start. The host whose clock is ahead fails in some periods.
const JOB: &str = r#"started=$(env -u LD_PRELOAD date +%s%3N); sleep 0.2
case "$0 $LOCKSTEAD_PERIOD" in "ahead "*[04].000Z) exit 3;; esac
echo "$LOCKSTEAD_PERIOD $0 $started" >>successes"#;

/// An exec that runs a job in each period. It is killed when this is dropped.
struct Host {
    exec: Child,
    log: PathBuf,
}

impl Host {
    fn command(apis: &[Api], period_s: u64, script: &str, name: &str) -> Command {
        let schedule = format!("--schedule=*/{period_s} * * * * *");
        lockstead(apis, &["exec", "J", &schedule, "--zone=UTC", "--repeat", "--", "sh", "-c", script, name])
    }

    fn start(mut command: Command, home: &Path, name: &str) -> Self {
        let log = home.join(name);
        Self { exec: command.current_dir(home).stderr(File::create(&log).unwrap()).spawn().unwrap(), log }
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn stop(&mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.exec), Signal::TERM).unwrap();
        eventually("exec ends", secs(20), || self.exec.try_wait().unwrap()).code()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ended_already = (self.exec.kill(), self.exec.wait());
    }
}

/// Debian's libfaketime.
fn faketime() -> PathBuf {
    let directories = fs::read_dir("/usr/lib").unwrap().flatten().map(|entry| entry.path());
    let mut libraries = directories.map(|directory| directory.join("faketime/libfaketime.so.1"));
    libraries.find(|library| library.exists()).expect("needs libfaketime: install the package faketime")
}

fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap()
}

/// For each period, by its start in seconds since 1970: the hosts that succeeded, and when each began.
fn successes(home: &Path) -> BTreeMap<u64, Vec<(String, Duration)>> {
    let mut periods = BTreeMap::<_, Vec<_>>::new();
    for line in fs::read_to_string(home.join("successes")).unwrap_or_default().lines() {
        let [begin, host, started_ms] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let begin_s = since_1970(humantime::parse_rfc3339(begin).unwrap()).as_secs();
        periods.entry(begin_s).or_default().push((host.to_owned(), ms(started_ms.parse().unwrap())));
    }
    periods
}

#[test]
#[ignore = "needs libfaketime"]
fn three_hosts_whose_clocks_differ_succeed_once_per_period_while_leaders_are_killed() {
    let (period_s, count) = if scaled(1, 60) == 60 { (5, 60) } else { (2, scaled(3, 4)) };
    let (period, skew) = (secs(period_s), ms(period_s * 300));
    let (mut cluster, home) = (Cluster::start(3), TempDir::new().unwrap());
    let mut hosts = [("ahead", 1.0), ("right", 0.0), ("behind", -1.0)].map(|(name, sign)| {
        let mut command = Host::command(&cluster.apis(), period_s, JOB, name);
        command.env("LD_PRELOAD", faketime());
        command.env("FAKETIME", format!("{:+}", sign * skew.as_secs_f64()));
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_DISABLE_SHM", "1");
        Host::start(command, home.path(), name)
    });
    let (started, started_at) = (now(), since_1970(SystemTime::now()));
    let first_s = ((started_at + skew + ms(500)).as_secs() / period_s + 1) * period_s;
    let begin_of = |number: u64| started + secs(first_s + number * period_s).saturating_sub(started_at);

    // In two of three periods. The moment moves through the period, so that it meets acquires, runs and releases.
    let mut leaderless = Vec::<(Instant, Instant)>::new();
    for number in (0..count - 1).filter(|number| number % 3 != 1) {
        pause_until(begin_of(number).checked_sub(skew).unwrap() + ms(number * 370 % (period_s * 1_000)));
        let killed = cluster.kill_and_restart(cluster.leader());
        leaderless.push((killed, cluster.when_led_again(&cluster.ids())));
        cluster.wait_until_ready();
    }
    let last_s = first_s + (count - 1) * period_s;
    eventually("the last period is done", period * 4, || successes(home.path()).range(last_s..).next().map(drop));
    for host in &mut hosts {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", host.exec.id())).unwrap().count();
        assert!(descriptors < 20, "{descriptors} descriptors");
        // The signal may interrupt a run.
        assert!(matches!(host.stop(), Some(0 | 76 | 143)), "{}", host.said());
    }

    let (done, said) = (successes(home.path()), hosts.each_ref().map(Host::said));
    assert!(done.values().all(|runs| runs.len() == 1), "{done:?} {said:?}");
    for number in 0..count {
        let (begin, end) = (begin_of(number), begin_of(number + 1));
        let gaps = leaderless.iter().map(|(from, to)| (*to).min(end).saturating_duration_since((*from).max(begin)));
        let had_leader = period.saturating_sub(gaps.sum()) >= secs(2);
        assert!(!had_leader || done.contains_key(&(first_s + number * period_s)), "{number}: {done:?} {said:?}");
    }
    let runs: Vec<_> = done.range(first_s..=last_s).map(|(period_s, runs)| (secs(*period_s), &runs[0])).collect();
    let by = ["ahead", "right", "behind"].map(|name| (name, runs.iter().filter(|(_, run)| run.0 == name).count()));
    let early = runs.iter().filter(|(period, run)| run.1 < *period).count();
    let (kills, longest) = (leaderless.len(), leaderless.iter().map(|(from, to)| *to - *from).max());
    println!(
        "{} of {count} periods succeeded, {early} early, by {by:?}; {kills} kills, longest gap {longest:?}",
        runs.len()
    );
}

#[test]
fn a_repeat_goes_on_after_a_failure_and_an_outage_and_ends_well_on_sigterm() {
    let (mut cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let mut command = lockstead(&cluster.apis(), &["exec", "J", "--schedule=* * * * * *", "--zone=UTC", "--repeat"]);
    command.args(["--timeout=200ms", "--", "sh", "-c", "exit 127"]);
    cluster.kill_all();
    let mut host = Host::start(command, home.path(), "host");
    eventually("the outage is reported", secs(20), || host.said().contains("exit code 69: going on").then_some(()));
    cluster.start_all();
    eventually("two runs fail", secs(20), || {
        (host.said().matches("exit code 127: going on").count() > 1).then_some(())
    });
    drop(host);

    // This one sleeps until the next year, once it has tried the present one.
    let mut command = lockstead(&cluster.apis(), &["exec", "Y", "--schedule=@yearly", "--zone=UTC", "--repeat"]);
    command.args(["--catch-up", "--", "false"]);
    host = Host::start(command, home.path(), "host");
    eventually("the present period is tried", secs(20), || host.said().contains("exit code 1: going on").then_some(()));
    assert_eq!(host.stop(), Some(0));
}

#[test]
fn a_repeat_says_when_it_runs_first_and_declares_its_job_once_a_node_answers() {
    let (mut cluster, home) = (Cluster::start(1), TempDir::new().unwrap());
    let mut command = lockstead(&cluster.apis(), &["exec", "J", "--schedule=0 3 29 2 *", "--zone=UTC", "--repeat"]);
    command.args(["--timeout=200ms", "--", "true"]);
    cluster.kill_all();
    let mut host = Host::start(command, home.path(), "host");
    let address = cluster.api(1).address.to_string();
    eventually("the outage is reported", secs(20), || host.said().contains(&address).then_some(()));
    assert!(host.said().contains("-02-29 03:00:00 +00:00 (UTC), in "), "{}", host.said());
    cluster.start_all();
    eventually("it is declared", secs(30), || host.said().contains("knows the job").then_some(()));
    cluster.api(1).read("/v1/jobs/get?name=J").unwrap().must_be_ok();
    assert_eq!(host.stop(), Some(0));
}
