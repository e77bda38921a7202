//! `lockstead exec --schedule` and `lockstead job`.

use serde_json::{Value, json};

use crate::cli::pty::Terminal;
use crate::cli::run::{Ran, run};
use crate::cli::terms::words;
use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::node::LOCKSTEAD;

const YEARLY: &str = "--schedule=@yearly";

/// Runs a shell script as a job in UTC. `$0` is the binary.
fn exec(apis: &[Api], options: &[&str], script: &str) -> Ran {
    let zone = if options.iter().any(|option| option.starts_with("--zone")) { &[][..] } else { &["--zone=UTC"] };
    run(apis, &[&["exec"], options, zone, &["--", "sh", "-c", script, LOCKSTEAD]].concat())
}

fn record(apis: &[Api], name: &str) -> Value {
    serde_json::from_str(&run(apis, &["job", "show", name, "--json"]).must_exit(0).stdout).unwrap()
}

/// Starts a run of 2020 by hand, and returns its token.
fn start_old_run(api: Api, name: &str) -> Value {
    let old = json!({"name": name, "schedule": "@yearly", "at": "2020-06-01T00:00:00Z", "ttl_ms": 600_000});
    api.acquire(&old).unwrap().must_be_ok().body["token"].clone()
}

#[track_caller]
fn must_say(ran: Ran, code: i32, part: &str) {
    let ran = ran.must_exit(code);
    assert!(ran.stderr.contains(part), "{part:?} in {ran:?}");
}

#[test]
fn a_wrong_schedule_is_a_usage_error_before_any_node_is_asked() {
    for (options, expected) in [
        (&["--schedule=0 3 * *"][..], "4 fields"),
        (&["--schedule=0 0 30 2 *", "--repeat"], "never matches"),
        (&[YEARLY, "--zone=Mars/Olympus"], "\"Mars/Olympus\" is unknown"),
        (&[YEARLY, "--keep=1h"], "cannot be used with"),
        (&[YEARLY, "--shared"], "cannot be used with"),
        (&[YEARLY, "--limit=2"], "cannot be used with"),
        (&[YEARLY, "--also=M"], "cannot be used with"),
        (&["--catch-up"], "--schedule"),
    ] {
        must_say(exec(&[], &[&["L", "--endpoints=127.0.0.1:1"], options].concat(), "true"), 2, expected);
    }
    must_say(exec(&[], &["L", YEARLY, "--repeat", "--endpoints=file:///nowhere"], "true"), 2, "needs a cluster");
}

#[test]
fn a_period_is_tried_until_it_succeeds_and_again_after_a_reset() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    exec(&apis, &["J", YEARLY], "exit 3").must_exit(3);
    must_say(exec(&apis, &["J", YEARLY, "--drain=0"], "sleep 60 &"), 143, "the run has failed");
    let broken = r#""$0" break J --fence "$LOCKSTEAD_FENCE" --reason stuck --holder-is-dead"#;
    must_say(exec(&apis, &["J", YEARLY, "--ttl=10m"], broken), 76, "may run again");
    assert_eq!(record(&apis, "J")["last_success"], Value::Null);

    let done = exec(&apis, &["J", YEARLY], "echo $LOCKSTEAD_PERIOD").must_exit(0);
    assert_eq!(record(&apis, "J")["done_period"], done.only_line());
    must_say(exec(&apis, &["J", YEARLY], "exit 9"), 75, "is already done for the period");
    let skip = |more: &[&str]| exec(&apis, &[&["J", "--skip-ok", "--quiet"], more].concat(), "exit 9");
    assert_eq!(skip(&[YEARLY, "--catch-up"]).must_exit(0).stderr, "");
    must_say(skip(&["--schedule=0 0 29 2 *"]), 0, "into its period");
    must_say(skip(&["--schedule=0 0 1 1 *", "--catch-up"]), 0, "another schedule, \"@yearly\"");
    for repeat in [&[][..], &["--repeat", "--catch-up"]] {
        must_say(skip(&[&[YEARLY, "--zone=Asia/Tokyo"], repeat].concat()), 77, "job forget");
    }

    run(&apis, &["job", "reset", "J", "--fence=1"]).must_exit(76);
    run(&apis, &["job", "reset", "J"]).must_exit(0);
    must_say(exec(&apis, &["J", YEARLY], r#""$0" job forget J"#), 75, "is running");
    run(&apis, &["job", "forget", "J"]).must_exit(0);
    for verb in ["show", "reset", "forget"] {
        must_say(run(&apis, &["job", verb, "J"]), 1, "no scheduled job \"J\"");
    }
}

#[test]
fn skip_ok_hides_only_a_holder_that_runs_this_period() {
    let cluster = Setup::of(1).with_args(&["--jobs-max", "2"]).start();
    let apis = cluster.apis();
    let skip = |name: &str| exec(&apis, &[name, YEARLY, "--skip-ok", "--quiet"], "exit 9");
    start_old_run(apis[0], "hung");
    must_say(skip("hung"), 75, "still runs an earlier period, 2020-01-01");
    run(&apis, &["acquire", "plain"]).must_exit(0);
    must_say(skip("plain"), 75, "Nobody runs this period");
    apis[0].acquire(&json!({"name": "running", "schedule": "@yearly"})).unwrap().must_be_ok();
    assert_eq!(skip("running").must_exit(0).stderr, "");
    must_say(skip("one too many"), 77, "jobs");
}

#[test]
fn jobs_are_listed_and_an_overdue_one_is_exit_code_1() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    exec(&apis, &["fine", YEARLY], "true").must_exit(0);
    run(&apis, &["job", "list", "--overdue"]).must_exit(0);
    let name = "late\x1b[2J";
    let release = json!({"name": name, "token": start_old_run(apis[0], name), "result": "done"});
    apis[0].post("/v1/locks/release", &release).unwrap().must_be_ok();
    let all = run(&apis, &["job", "list"]).must_exit(0).stdout;
    assert!(all.contains(" ok       fine\n") && all.ends_with(" overdue  late\\u{1b}[2J\n"), "{all}");
    let overdue = run(&apis, &["job", "list", "--overdue", "--json"]).must_exit(1);
    assert_eq!(serde_json::from_str::<Value>(&overdue.stdout).unwrap()["jobs"], json!([record(&apis, name)]));
    run(&apis, &["job", "list", "f", "--overdue"]).must_exit(0);
    let shown = run(&apis, &["job", "show", name, "--overdue-after=1d"]).must_exit(0).stdout;
    assert!(shown.contains("overdue from  2021-01-02T00:00:00Z") && !shown.contains('\x1b'), "{shown}");
}

#[test]
fn failed_jobs_are_listed_by_the_rule_of_their_metric() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let check = |options: &str, expected: &[&str]| {
        let code = i32::from(!expected.is_empty());
        let listed = words(&apis, &format!("job list --json {options}")).must_exit(code);
        let listed: Value = serde_json::from_str(&listed.stdout).unwrap();
        assert_eq!(listed["jobs"].as_array().unwrap().iter().map(|job| &job["name"]).collect::<Vec<_>>(), expected);
    };
    let patient = "--overdue-after=3650d";
    for name in ["failed", "mended", "paused", "retried"] {
        exec(&apis, &[name, YEARLY, patient], "false").must_exit(1);
    }
    exec(&apis, &["mended", YEARLY], "true").must_exit(0);
    words(&apis, "job pause paused --reason r").must_exit(0);
    apis[0].acquire(&json!({"name": "retried", "schedule": "@yearly"})).unwrap().must_be_ok();
    let release = json!({"name": "late", "token": start_old_run(apis[0], "late"), "result": "done"});
    apis[0].post("/v1/locks/release", &release).unwrap().must_be_ok();

    check("--failed", &["failed", "retried"]);
    assert_eq!(apis[0].metric("lockstead_jobs_failed"), Some(2.0));
    check("--overdue", &["late"]);
    check("--overdue --failed", &["failed", "late", "retried"]);
    check("--overdue --failed --prefix m", &[]);
    assert_eq!(words(&apis, "job list --failed l").must_exit(0).stdout, "no job has failed\n");

    exec(&apis, &["both", YEARLY, "--overdue-after=0s"], "false").must_exit(1);
    check("--overdue --failed", &["both", "failed", "late", "retried"]);
    words(&apis, "pause mended --reason r").must_exit(0);
    let shown = Terminal::at(&apis).of_width(200).fits("job list", 0);
    for state in
        ["overdue, failed ", "failed, running ", "lock paused ", "2 overdue, 3 failed, 1 paused, 1 lock paused"]
    {
        assert!(shown.contains(state), "{shown}");
    }
}

#[test]
fn a_short_list_of_jobs_in_trouble_fetches_no_others_and_a_long_one_is_whole() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    // They fill more than one page.
    let runs = (0..130).map(|number| json!({"acquire": {"name": format!("a/{number}"), "schedule": "@yearly"}}));
    apis[0].post("/v1/locks/batch", &json!({"operations": runs.collect::<Vec<_>>()})).unwrap().must_be_ok();
    exec(&apis, &["z", YEARLY], "false").must_exit(1);
    let listed = words(&apis, "job list --failed").must_exit(1).stdout;
    assert_eq!(listed.lines().count(), 2, "{listed}");
    let metrics = apis[0].read("/metrics").unwrap().text.clone();
    let requests =
        metrics.lines().find(|line| line.starts_with("lockstead_http_requests_total") && line.contains("\"/v1/jobs\""));
    assert!(requests.unwrap().ends_with(" 1"), "{requests:?}");

    let all_late = words(&apis, "job list --overdue --overdue-after=0s --json").must_exit(1).stdout;
    assert_eq!(serde_json::from_str::<Value>(&all_late).unwrap()["jobs"].as_array().unwrap().len(), 131);
    exec(&apis, &["z", YEARLY], "true").must_exit(0);
    let late = words(&apis, "job list --overdue --failed --overdue-after=0s").must_exit(1).stdout;
    assert!(late.lines().count() == 131 && !late.contains(" z\n"), "{late}");
}

#[test]
fn forgetting_a_prefix_spares_running_jobs_and_other_names() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    // They fill more than one page.
    let runs: Vec<_> =
        (0..130).map(|number| json!({"acquire": {"name": format!("old/{number}"), "schedule": "@yearly"}})).collect();
    let started = apis[0].post("/v1/locks/batch", &json!({"operations": runs})).unwrap().must_be_ok();
    let release =
        |answer: &Value| json!({"release": {"name": answer["body"]["name"], "token": answer["body"]["token"]}});
    let releases: Vec<_> = started.body["answers"].as_array().unwrap().iter().map(release).collect();
    apis[0].post("/v1/locks/batch", &json!({"operations": releases[1..]})).unwrap().must_be_ok();
    exec(&apis, &["older", YEARLY], "true").must_exit(0);
    let forget = |more: &[&str]| run(&apis, &[&["job", "forget"], more].concat());

    for wrong in [&["--prefix="][..], &["--prefix=old/", "older"], &["--prefix=old/", "--fence=1"], &[]] {
        forget(wrong).must_exit(2);
    }
    let partly = forget(&["--prefix=old/"]).must_exit(75).stderr;
    assert!(partly.contains("\"old/0\" was kept") && partly.contains("forgot 129 of 130 jobs"), "{partly}");
    apis[0].post("/v1/locks/release", &releases[0]["release"]).unwrap().must_be_ok();
    assert_eq!(forget(&["--prefix=old/", "--json"]).must_exit(0).only_line(), r#"{"name":"old/0"}"#);
    must_say(forget(&["--prefix=old/"]), 1, "no job whose name begins with \"old/\"");
    run(&apis, &["job", "show", "older"]).must_exit(0);
}

#[test]
fn a_job_that_takes_too_long_is_killed_under_its_lock_and_the_record_says_why() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    // The command outlives SIGTERM, and looks at its own lock meanwhile.
    let stubborn = r#"trap '"$0" get J >/dev/null && echo held' TERM; while :; do sleep 0.05; done"#;
    let ran = exec(&apis, &["J", YEARLY, "--max-time=1s", "--grace=3s"], stubborn).must_exit(124);
    assert!(ran.stdout == "held\n" && ran.stderr.contains("--max-time"), "{ran:?}");
    assert_eq!(record(&apis, "J")["last_failure"]["result"], "timed_out");
    exec(&apis, &["J", YEARLY, "--max-time=300ms", "--drain=forever"], "sleep 60 &").must_exit(124);
    must_say(exec(&apis, &["J", YEARLY, "--max-time=0"], "true"), 2, "above 0");
}

#[test]
fn each_retry_takes_the_lock_anew_for_the_same_period_and_is_on_record() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let third_works = r#"echo "$LOCKSTEAD_PERIOD"; [ "$("$0" history J | grep -c failed)" = 2 ] || exit 7"#;
    let ran = exec(&apis, &["J", "--schedule=* * * * * *", "--retries=5"], third_works).must_exit(0);
    let periods: Vec<_> = ran.stdout.lines().collect();
    assert!(periods == [periods[0]; 3] && ran.stderr.contains("retry 2 of 5 in 2s"), "{ran:?}");
    let history = run(&apis, &["history", "--prefix=J", "--since=1h"]).must_exit(0).stdout;
    assert!(history.matches(" failed (exit 7) ").count() == 2 && history.contains(" done "), "{history}");

    assert_eq!(exec(&apis, &["K", YEARLY, "--retries=1"], "echo ran; exit 7").must_exit(7).stdout, "ran\nran\n");
    let broken = r#"echo ran; "$0" break B --fence "$LOCKSTEAD_FENCE" --reason stop --holder-is-dead >&2; exit 7"#;
    assert_eq!(exec(&apis, &["B", YEARLY, "--retries=3"], broken).must_exit(76).stdout, "ran\n");
    let paused = r#"echo ran; "$0" job pause K --reason stop; exit 7"#;
    assert_eq!(exec(&apis, &["K", YEARLY, "--retries=3", "--skip-ok"], paused).must_exit(7).stdout, "ran\n");
}

#[test]
fn a_late_start_is_refused_aloud() {
    let cluster = Cluster::start(1);
    let late = exec(&cluster.apis(), &["J", "--schedule=0 0 29 2 *", "--start-within=1ms", "--skip-ok"], "exit 9");
    must_say(late, 75, "--start-within is 1ms");
    run(&cluster.apis(), &["job", "list", "--overdue", "--overdue-after=0"]).must_exit(1);
    exec(&cluster.apis(), &["K", YEARLY, "--start-within=400d"], "true").must_exit(0);
    exec(&cluster.apis(), &["K", YEARLY, "--start-within=1ms", "--skip-ok"], "exit 9").must_exit(0);
}

#[test]
fn a_paused_job_is_skipped_with_its_reason_until_it_is_resumed() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    must_say(run(&apis, &["job", "pause", "J", "--reason=moving"]), 1, "no scheduled job");
    exec(&apis, &["J", YEARLY, "--overdue-after=0"], "exit 3").must_exit(3);
    run(&apis, &["job", "list", "--overdue"]).must_exit(1);
    run(&apis, &["job", "pause", "J", "--reason=moving"]).must_exit(0);
    run(&apis, &["job", "list", "--overdue"]).must_exit(0);
    must_say(exec(&apis, &["J", YEARLY], "exit 9"), 75, "is paused since");
    assert_eq!(exec(&apis, &["J", YEARLY, "--skip-ok", "--quiet"], "exit 9").must_exit(0).stderr, "");
    let shown = run(&apis, &["job", "show", "J"]).must_exit(0).stdout;
    assert!(shown.contains("\"moving\"") && shown.contains("failed (exit 3)"), "{shown}");
    run(&apis, &["job", "resume", "J"]).must_exit(0);
    exec(&apis, &["J", YEARLY], "exit 9").must_exit(9);
}

#[test]
fn the_next_times_and_a_warning_need_no_cluster() {
    let ran = run(&[], &["job", "next", "*/90 3 1 1 *", "--zone=asia/tokyo", "--limit=2"]).must_exit(0);
    let lines: Vec<_> = ran.stdout.lines().collect();
    assert!(
        lines.len() == 3 && lines[0].starts_with("in Asia/Tokyo") && ran.stderr.contains("every 90 minutes"),
        "{ran:?}"
    );
    assert!(lines[1].contains("-01-01 03:00:00 +09:00") && lines[1].ends_with("-12-31T18:00:00Z"), "{ran:?}");
    must_say(run(&[], &["job", "next", "0 0 30 2 *", "--zone=UTC"]), 2, "never matches");
}
