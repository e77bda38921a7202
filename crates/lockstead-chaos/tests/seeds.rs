//! Runs as users do them, and runs against nodes that make mistakes on purpose.
//!
//! `LOCKSTEAD_TEST_SCALE` multiplies the seeds; `full` switches on every bug that runs can find, and any other scale only
//! those that are found at once.

#[expect(dead_code, reason = "shared with tests that count more things")]
#[path = "../../../tests/rust/harness/scale.rs"]
mod scale;

use std::path::PathBuf;
use std::sync::{Condvar, LazyLock, Mutex};
use std::thread;
use std::time::Duration;

use lockstead_chaos::binary;
use lockstead_chaos::clock::{now, secs};
use lockstead_chaos::cluster::{Cluster, Setup};
use lockstead_chaos::faults::Kind;
use lockstead_chaos::process::isolated;

const CHAOS: &str = env!("CARGO_BIN_EXE_lockstead-chaos");
/// A bug is found by then.
const FOUND_WITHIN: Duration = secs(300);
/// The most runs at once. Each takes most of a slow core, and starved nodes miss deadlines, which is a violation.
const RUNS_MAX: usize = 3;

/// A mistake that nodes make if told so, for how many seconds each run tries to find it, and how.
struct Bug {
    name: &'static str,
    seconds: u64,
    args: &'static str,
    /// The violation that it must be found by, if not any will do.
    found_as: &'static str,
}

const fn bug(name: &'static str, seconds: u64, args: &'static str) -> Bug {
    Bug { name, seconds, args, found_as: "" }
}

/// Reads show these bugs at once, but the checker must also see the harm: too many holders at the same time.
const fn overlap(name: &'static str) -> Bug {
    Bug { found_as: "clients overlap", ..bug(name, 10, "--faults none") }
}

const DOUBLE_SUCCESS: Bug = Bug {
    found_as: "double success",
    ..bug("double-success", 4, "--clients 1 --watchers 0 --sharers 0 --runners 9 --faults none")
};

const QUICK: [Bug; 2] = [overlap("permit-too-many"), overlap("half-of-set")];

const IN_ONE_RUN: [Bug; 2] = [bug("lease-restarts", 40, ""), bug("follower-expires", 40, "")];

const OTHERS: [Bug; 9] = [
    bug("break-frees", 30, "--faults none"),
    bug("keys-on-arrival", 30, "--secure --faults none"),
    bug("revocation-forgotten", 60, "--secure --faults kill-leader"),
    bug("dead-waiter-granted", 60, ""),
    bug("request-id-forgotten", 60, "--faults kill-leader,stop-leader,restart-leader-fast"),
    bug("ack-before-sync", 60, "--faults kill-all,kill-leader"),
    // The new leader must get requests before its first commit. That is common after a handover, and rare after a kill.
    bug("leads-too-early", 30, "--faults transfer"),
    // What is given up has to commit late while the term lasts. No watchers: a stalled read holds back all entries.
    bug("batch-given-up", 90, "--watchers 0 --faults hiccup"),
    // A deposed leader only answers from its table as long as it has written nothing since it was cut off.
    bug(
        "stale-denial",
        60,
        "--clients 2 --watchers 8 --sharers 0 --runners 0 --tick-ms 3000 \
         --faults cut-leader,cut-one-way,drop,stop-leader",
    ),
];

fn is_full_scale() -> bool {
    std::env::var("LOCKSTEAD_TEST_SCALE").is_ok_and(|scale| scale == "full")
}

static LOCKSTEAD: LazyLock<PathBuf> = LazyLock::new(|| binary::for_tests().expect("lockstead can be built"));

/// All kinds of faults but those that would fill most of a short run.
fn brief_faults() -> String {
    let brief = Kind::all().into_iter().map(Kind::row).filter(|row| *row.length_ms.end() <= 5_000);
    format!("--faults={}", brief.map(|row| row.name).collect::<Vec<_>>().join(","))
}

/// The exit code of a run, and what it said.
fn chaos(args: &[&str]) -> (Option<i32>, String) {
    static RUNNING: Mutex<usize> = Mutex::new(0);
    static ENDED: Condvar = Condvar::new();
    let mut command = isolated(CHAOS);
    // Otherwise it would build the program again with other features, while other tests run it.
    if !["check", "--endpoints"].contains(&args[0]) {
        command.arg("--bin").arg(&*LOCKSTEAD);
    }
    let running = RUNNING.lock().expect("nothing panics under it");
    *ENDED.wait_while(running, |running| *running == RUNS_MAX).expect("nothing panics under it") += 1;
    let output = command.args(args).output();
    *RUNNING.lock().expect("nothing panics under it") -= 1;
    ENDED.notify_one();
    let output = output.expect("the program runs");
    let said = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    (output.status.code(), said.concat())
}

/// What a run said that has found no violation. Only at full scale is the machine taken to be idle, and lateness judged.
fn clean_run(args: &[&str]) -> String {
    let busy: &[&str] = if is_full_scale() { &[] } else { &["--noise-ms", "3000"] };
    let (code, said) = chaos(&[args, busy].concat());
    assert_eq!(code, Some(0), "{args:?}: {said}");
    said
}

#[test]
fn runs_of_30_s_end_without_a_violation() {
    for seed in 1..=scale::scaled(1, 10) {
        let said = clean_run(&["--nodes", "3", "--seconds", "30", "--seed", &seed.to_string(), &brief_faults()]);
        let was_asked = |terms| said.contains(&format!("acquire ({terms})"));
        assert!(["shared", "limit", "names", "job"].into_iter().all(was_asked), "seed {seed}: {said}");
        assert!(said.contains("release (done)") && said.contains("already done"), "seed {seed}: {said}");
        assert!(!said.contains("refused: invalid") && !said.contains("needs_upgrade"), "seed {seed}: {said}");
    }
}

#[test]
fn a_cluster_with_tls_grants_nothing_under_a_revoked_key() {
    clean_run(&["--nodes", "3", "--seconds", "30", "--seed", "6", "--secure", &brief_faults()]);
}

#[test]
fn a_run_on_a_cluster_that_runs_already_does_nothing_to_it() {
    let home = tempfile::tempdir().expect("a directory");
    let mut cluster = Setup::new(3, LOCKSTEAD.clone(), home.path().to_owned()).start().expect("nodes that start");
    assert!(cluster.wait_until_ready(secs(60)));
    let pids = |cluster: &Cluster| cluster.nodes().map(|node| node.pid().expect("a process")).collect::<Vec<_>>();
    let before = pids(&cluster);
    let endpoints: Vec<String> = cluster.nodes().map(|node| node.api_address.to_string()).collect();
    let said = clean_run(&["--endpoints", &endpoints.join(","), "--seconds", "5", "--seed", "1"]);
    assert!(said.contains("3 endpoints") && said.contains("faults (took effect / done): none"), "{said}");
    assert_eq!(pids(&cluster), before);
    assert!(cluster.ids().into_iter().all(|id| cluster.node_mut(id).is_running()));
}

/// Whether the report of a run counts this kind of fault as having done something.
fn took_effect(kind: &str, said: &str) -> bool {
    said.lines().any(|line| line.trim_start().starts_with(kind) && !line.contains(" 0 / "))
}

/// Runs with one seed after the other until the mistake is found.
fn must_be_found(bug: &Bug) {
    let (begin, brief) = (now(), brief_faults());
    for seed in 1.. {
        let (seed, seconds) = (seed.to_string(), bug.seconds.to_string());
        let mut args = vec!["--seconds", &seconds, "--seed", &seed, "--bug", bug.name];
        args.extend(if bug.args.is_empty() { &brief } else { bug.args }.split_whitespace());
        let (code, said) = chaos(&args);
        match code {
            Some(1) if said.contains(bug.found_as) => {
                return assert!(said.contains("--bug"), "the command that repeats it is named: {said}");
            }
            // Undecided is no finding, but none for the contrary either.
            Some(0 | 1 | 3) if said.contains("verdict") => {}
            other => panic!("{} with seed {seed}: {other:?}: {said}", bug.name),
        }
        assert!(begin.elapsed() < FOUND_WITHIN, "{} was not found: {said}", bug.name);
    }
}

fn must_all_be_found(bugs: &[Bug]) {
    thread::scope(|runs| {
        for bug in bugs {
            runs.spawn(|| must_be_found(bug));
        }
    });
}

#[test]
fn a_second_success_of_a_job_is_found() {
    must_be_found(&DOUBLE_SUCCESS);
}

#[test]
fn a_wrong_command_line_is_exit_code_2_and_a_missing_history_3() {
    assert_eq!(chaos(&["--faults", "kill-nobody"]).0, Some(2));
    assert_eq!(chaos(&["check", "no-such-file"]).0, Some(3));
    assert_eq!(chaos(&["--endpoints", "127.0.0.1:1"]).0, Some(3));
}

/// The long runs, and most searches for planted bugs. `.ci/full` runs them.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs a minute"]
    fn members_that_come_and_go_under_load_cost_no_lock() {
        let mut untried = vec!["add-node", "remove-node", "replace-wiped", "transfer"];
        // On a slow machine a run may end before each kind has had its turn. The next run takes those that are left.
        for seed in 4..8 {
            let kinds = format!("{},kill-leader", untried.join(","));
            let said = clean_run(&["--seconds", "30", "--seed", &seed.to_string(), "--faults", &kinds]);
            untried.retain(|kind| !took_effect(kind, &said));
            if untried.is_empty() {
                return;
            }
        }
        panic!("{untried:?} never took effect");
    }

    #[test]
    #[ignore = "needs a minute"]
    fn leaders_that_die_in_the_middle_of_changes_of_members_cost_no_lock() {
        let has_struck = (5..8).any(|seed| {
            let said = clean_run(&["--seconds", "40", "--seed", &seed.to_string(), "--faults", "kill-mid-change"]);
            took_effect("kill-mid-change", &said)
        });
        assert!(has_struck, "the leader was never killed in the middle of a change");
    }

    #[test]
    #[ignore = "needs half a minute"]
    fn bugs_that_need_no_fault_are_found() {
        must_all_be_found(&QUICK);
    }

    #[test]
    #[ignore = "needs a minute"]
    fn bugs_that_need_faults_or_time_are_found() {
        must_all_be_found(&IN_ONE_RUN);
        if is_full_scale() {
            OTHERS.iter().for_each(must_be_found);
        }
    }
}
