//! `--sequence`, `sequence`, `pause` and `resume`.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::run::{lockstead, run, run_with};
use crate::cli::terms::{must_contain, words};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::client;

#[test]
fn the_numbers_of_thirty_pipelines_never_fall_through_failures_retries_and_a_leader_kill() {
    let (mut cluster, home) = (Cluster::start(3), TempDir::new().unwrap());
    let (apis, (started, starts)) = (cluster.apis(), mpsc::channel());
    // Every third pipeline fails once. A deployment works until it reads a line.
    let script =
        r#"echo "$0" >>ran; echo; read -r _ <"$1"; [ $(($0 % 3)) != 0 ] || [ -e "failed-$0" ] || ! touch "failed-$0""#;
    let gate = home.path().join("gate");
    nix::unistd::mkfifo(&gate, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut gate_end = fs::OpenOptions::new().read(true).write(true).open(&gate).unwrap();
    let blocker = words(&apis, "acquire deploy --ttl 5m").must_exit(0);
    // They arrive roughly in order, as builds do.
    let numbers =
        [2, 1, 3, 6, 4, 5, 9, 8, 7, 12, 10, 13, 11, 15, 18, 14, 16, 17, 21, 19, 22, 20, 24, 27, 23, 26, 25, 30, 28, 29];
    let mut pipelines = Vec::new();
    for (before, number) in numbers.into_iter().enumerate() {
        let (number, started) = (number.to_string(), started.clone());
        let options = ["exec", "deploy", "--sequence", &number, "--wait=5m", "--ttl=5m", "--retries=1", "--timeout=1m"];
        let mut exec = lockstead(&apis, &options);
        exec.args(["--", "sh", "-c", script, &number]).arg(&gate).current_dir(&home);
        let mut pipeline = exec.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let lines = BufReader::new(pipeline.stdout.take().unwrap()).lines();
        client(move || lines.for_each(|_| started.send(()).unwrap()));
        pipelines.push(pipeline);
        cluster.wait_until_waiting(before + 1);
    }
    drop(started);
    run(&apis, &["release", "deploy", "--token", blocker.only_line()]).must_exit(0);
    for (earlier, ()) in starts.iter().enumerate() {
        let leader = (earlier == 5).then(|| cluster.leader());
        std::io::Write::write_all(&mut gate_end, b"\n").unwrap();
        if let Some(leader) = leader {
            cluster.node(leader).kill();
        }
    }
    let ran: Vec<u32> =
        fs::read_to_string(home.path().join("ran")).unwrap().lines().map(|it| it.parse().unwrap()).collect();
    assert!(ran.is_sorted() && ran.starts_with(&[2, 3]) && ran.ends_with(&[30, 30]), "{ran:?}");
    for (number, mut pipeline) in numbers.into_iter().zip(pipelines) {
        let code = match ran.iter().filter(|it| **it == number).count() {
            0 => 75,
            runs => i32::from(number % 3 == 0 && runs == 1),
        };
        assert_eq!(pipeline.wait().unwrap().code(), Some(code), "pipeline {number} among {ran:?}");
    }
}

#[test]
fn none_of_ten_jobs_that_wait_for_a_pool_starts_on_a_device_after_its_pause() {
    let cluster = Cluster::start(1);
    let (apis, (started, starts)) = (cluster.apis(), mpsc::channel());
    for _ in 0..14 {
        let script = r#"echo "$LOCKSTEAD_NAME"; read -r _; true"#;
        let mut exec =
            lockstead(&apis, &["exec", "--any-of=a,b,c,d", "--wait=5m", "--quiet", "--", "sh", "-c", script]);
        let (mut job, started) = (exec.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap(), started.clone());
        client(move || {
            let device = BufReader::new(job.stdout.take().unwrap()).lines().next().unwrap().unwrap();
            started.send((device, job)).unwrap();
        });
    }
    let next_start = || starts.recv_timeout(secs(60)).expect("a device stays idle while jobs wait");
    let mut running: Vec<_> = (0..4).map(|_| next_start()).collect();
    cluster.wait_until_waiting(10);
    must_contain(
        &words(&apis, "pause a --reason battery").must_exit(0).stderr,
        &["It is still in use: held by sh on "],
    );
    running.sort_by(|one, other| one.0.cmp(&other.0));
    for ended in 0..14 {
        let (device, mut job) = running.remove(0);
        drop(job.stdin.take());
        assert_eq!(job.wait().unwrap().code(), Some(0));
        if ended == 10 {
            words(&apis, "resume a").must_exit(0);
            running.push(next_start());
            assert_eq!(running[running.len() - 1].0, "a");
        } else if (1..10).contains(&ended) {
            running.push(next_start());
            assert_eq!(running[running.len() - 1].0, device);
        }
        if ended == 9 {
            // The last waiter has to get the lock that is resumed.
            words(&apis, &format!("pause {} --reason screen", running[0].0)).must_exit(0);
        }
    }
}

#[test]
fn a_refused_number_names_the_newer_deployment_and_can_be_listed_and_reset() {
    let cluster = Setup::of(1).with_args(&["--jobs-max", "3"]).start();
    let apis = cluster.apis();
    words(&apis, "exec shop --also db --sequence 42 --label why=v2 -- false").must_exit(1);
    words(&apis, "exec shop --sequence 42 --label why=v2 -- true").must_exit(0);
    let said = ["sequence 41 of \"shop\" is superseded: sequence 42 was granted to true on ", "why=\"v2\") at 20"];
    must_contain(&words(&apis, "exec shop --sequence 41 --wait 5m -- echo").must_exit(75).stderr, &said);
    must_contain(&words(&apis, "acquire shop --sequence 41").must_exit(75).stderr, &said);
    let skipped = words(&apis, "exec db --sequence 21 --skip-ok --quiet -- echo").must_exit(0);
    assert_eq!(skipped.stdout + &skipped.stderr, "");
    for options in ["--skip-ok --quiet", "--wait 1m"] {
        let restarted = words(&apis, &format!("exec db --sequence 20 {options} -- false")).must_exit(75);
        assert_eq!(restarted.stderr.matches("`lockstead sequence reset`").count(), 1, "{restarted:?}");
    }
    let token = words(&apis, "acquire shop --ttl 5m").must_exit(0).only_line().to_owned();
    must_contain(&words(&apis, "exec shop --sequence 43 --skip-ok --quiet -- echo").must_exit(75).stderr, &["held by"]);
    apis[0].release("shop", &token).unwrap().must_be_ok();
    must_contain(&words(&apis, "get shop").must_exit(1).stderr, &["is not held", "sequence 42 was granted"]);
    assert_eq!(words(&apis, "list").only_line(), "no lock is held");
    assert_eq!(words(&apis, "job list").only_line(), "no scheduled job has run yet");

    words(&apis, "exec review/1 --sequence 1 -- true").must_exit(0);
    must_contain(&words(&apis, "exec review/2 --sequence 1 -- true").must_exit(77).stderr, &["sequence reset"]);
    let listed = words(&apis, "sequence list").must_exit(0).stdout;
    let rows: Vec<_> = listed.lines().map(|row| row.split_whitespace().step_by(2).collect::<Vec<_>>()).collect();
    assert_eq!(rows, [["sequence", "lock"], ["42", "db"], ["1", "review/1"], ["42", "shop"]]);
    let page = apis[0].list("has=sequence&limit=1&after=db").unwrap().must_be_ok().body.clone();
    assert_eq!((&page["locks"][0]["sequence"]["number"], &page["next"]), (&json!(1), &json!("review/1")));
    let late = json!({"name": "shop", "fence": 1});
    apis[0].post("/v1/admin/locks/reset-sequence", &late).unwrap().must_be(409, "superseded");
    words(&apis, "sequence reset --prefix review/").must_exit(0);
    words(&apis, "exec review/2 --sequence 1 -- true").must_exit(0);
    words(&apis, "sequence reset shop").must_exit(0);
    must_contain(&words(&apis, "sequence reset shop").must_exit(1).stderr, &["has no sequence number"]);
    words(&apis, "exec shop --sequence 1 -- true").must_exit(0);
}

#[test]
fn a_wrong_sequence_or_pause_is_an_error_that_names_the_option() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let nine = format!("--sequence=1{}", (1..9).map(|it| format!(" --also {it}")).collect::<Vec<_>>().concat());
    let wrong =
        ["--sequence=", "--sequence -1", "--sequence 1.5", "--sequence v1", "--sequence 9007199254740992", &nine];
    let beside = ["--shared", "--limit 2", "--schedule @daily", "--endpoints file:///nowhere"]
        .map(|it| format!("--sequence 1 {it}"));
    let lines = wrong.into_iter().chain(beside.iter().map(String::as_str)).map(|it| format!("exec L {it} -- true"));
    for line in lines.chain(["acquire --any-of a,b --sequence 1".to_owned()]) {
        must_contain(&words(&apis, &line).must_exit(2).stderr, &["--sequence"]);
    }
    for more in [
        json!({"sequence": -1}),
        json!({"sequence": "1"}),
        json!({"sequence": 1_u64 << 53}),
        json!({"mode": "shared"}),
        json!({"limit": 2}),
        json!({"schedule": "@daily"}),
        json!({"name": null, "any_of": ["a"]}),
        json!({"name": null, "names": (0..9).map(|it| it.to_string()).collect::<Vec<_>>()}),
    ] {
        let mut body = json!({"name": "L", "sequence": 1});
        body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        assert_eq!(apis[0].acquire(&body).unwrap().must_be(400, "invalid_field").body["error"]["field"], "sequence");
    }
    must_contain(&words(&apis, "pause L --reason x --for 0").must_exit(2).stderr, &["--for"]);
    must_contain(&words(&apis, "pause L --reason=").must_exit(2).stderr, &["reason must be"]);
    apis[0].list("has=holder").unwrap().must_be(400, "invalid_field");
}

#[test]
fn a_newer_build_is_not_skipped_for_an_older_one_that_keeps_the_lock() {
    let cluster = Cluster::start(1);
    let deploy = |number| words(&cluster.apis(), &format!("exec shop --sequence {number} --keep 1h --skip-ok -- true"));
    deploy(42).must_exit(0);
    deploy(43).must_exit(75);
}

#[test]
fn a_pause_is_shown_everywhere_hidden_by_no_option_and_ends_by_itself() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    words(&apis, "exec shop --schedule @yearly --catch-up -- false").must_exit(1);
    let token = words(&apis, "acquire shop --ttl 5m").must_exit(0).only_line().to_owned();
    run(&apis, &["pause", "shop", "--reason", "sale\u{1b}[2J"]).must_exit(0);
    let reason = r#""sale\u{1b}[2J""#;
    for options in ["", "--shared", "--also other", "--schedule @yearly", "--sequence 1", "--keep 1h"] {
        let refused = words(&apis, &format!("exec shop --skip-ok --quiet {options} -- true")).must_exit(75);
        must_contain(&refused.stderr, &["\"shop\" is not free: paused at 20", reason]);
    }
    let refusal = apis[0].acquire(&json!({"name": "shop"})).unwrap().must_be(409, "held").body["error"].clone();
    assert_eq!((&refusal["holders"], &refusal["queue_len"]), (&json!([]), &json!(0)));
    must_contain(refusal["message"].as_str().unwrap(), &[reason]);
    apis[0].renew("shop", &token, 300_000).unwrap().must_be_ok();
    must_contain(&words(&apis, "get shop").must_exit(0).stdout, &["held by", reason]);
    apis[0].release("shop", &token).unwrap().must_be_ok();
    for line in ["get shop", "get shop --stale"] {
        must_contain(&words(&apis, line).must_exit(1).stderr, &[reason]);
    }
    must_contain(&words(&apis, "list").stdout, &["no lock is held\n\n\"shop\" was paused at 20", reason]);
    let listed: Value = serde_json::from_str(&words(&apis, "list --json").stdout).unwrap();
    assert_eq!((&listed["locks"], &listed["paused"][0]["name"]), (&json!([]), &json!("shop")));
    assert!(!words(&apis, "job list").stdout.contains("paused"));
    for line in ["job list", "job show shop", "job resume shop", "job reset shop"] {
        must_contain(
            &words(&apis, line).must_exit(0).stderr,
            &["\"shop\" can't run, because its lock was paused", reason],
        );
    }
    must_contain(&words(&apis, "status").must_exit(0).stdout, &["1 lock is paused"]);
    assert_eq!(apis[0].metric("locks_paused"), Some(1.0));
    words(&apis, "job forget --prefix s").must_exit(0);

    let mut waiter = lockstead(&apis, &["exec", "shop", "--also=db", "--wait=5m", "--", "true"])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let said = BufReader::new(waiter.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    must_contain(&said, &["waiting for \"shop\", paused at 20", reason]);
    words(&apis, "exec db -- true").must_exit(0);
    must_contain(&words(&apis, "waiting").stderr, &["\"shop\" was paused at 20", reason]);
    must_contain(
        &words(&apis, "pause shop --reason soon --for 1s").must_exit(0).stderr,
        &["replaces an earlier", reason],
    );
    assert_eq!(waiter.wait().unwrap().code(), Some(0));
    must_contain(&words(&apis, "resume shop").must_exit(0).stderr, &["was not paused"]);
    for (name, is_mistyped) in [("db", false), ("bd", true)] {
        let said = words(&apis, &format!("pause {name} --reason x --for 100ms")).must_exit(0).stderr;
        assert_eq!(said.contains("check the name"), is_mistyped, "{said}");
    }
    eventually("it ends without a request", secs(60), || {
        (apis[0].list("has=pause&consistency=stale").unwrap().body["locks"] == json!([])).then_some(())
    });
}

#[test]
fn notes_need_an_operator_who_is_logged_and_outlast_restarts_snapshots_and_restores() {
    let home = TempDir::new().unwrap();
    let setup = Setup::of(1).with_tls(home.path());
    let certs = setup.certs().dir().to_owned();
    let mut cluster = setup.start();
    let endpoint = format!("https://{}", cluster.node(1).api_address);
    let run_as = |variable: &str, value: &str, line: &str| {
        let mut command = lockstead(&[], &line.split(' ').collect::<Vec<_>>());
        command.env("LOCKSTEAD_ENDPOINTS", &endpoint).env("LOCKSTEAD_CA", certs.join("ca.pem")).env(variable, value);
        command.current_dir(&home);
        run_with(command, "")
    };
    let as_admin = |line: &str| run_as("LOCKSTEAD_CERT", certs.join("admin.pem").to_str().unwrap(), line);
    let [ci, ops] = ["ci --allow acquire:d/*", "ops --allow admin:d/*"]
        .map(|key| as_admin(&format!("key new {key}")).must_exit(0).only_line().to_owned());
    run_as("LOCKSTEAD_KEY", &ci, "exec d/shop --sequence 7 -- true").must_exit(0);
    for line in ["pause d/1 --reason x", "resume d/1", "sequence reset d/shop"] {
        run_as("LOCKSTEAD_KEY", &ci, line).must_exit(77);
    }
    run_as("LOCKSTEAD_KEY", &ops, "pause d/1 --reason battery").must_exit(0);
    as_admin("pause secret --reason x").must_exit(0);
    assert!(!run_as("LOCKSTEAD_KEY", &ci, "list").must_exit(0).stdout.contains("secret"));
    let is_audit =
        |line: &&str| ["locks/pause", "ops client=", "\"d/1\"", "battery"].iter().all(|part| line.contains(part));
    eventually("the audit line", secs(60), || cluster.node(1).output().lines().find(is_audit).map(drop));
    as_admin("backup save backup").must_exit(0);
    cluster.kill_all();
    cluster.start_all();
    must_contain(
        &run_as("LOCKSTEAD_KEY", &ci, "exec d/1 --timeout 1m -- true").must_exit(75).stderr,
        &["by ops: \"battery\""],
    );

    let file = home.path().join("backup");
    let mut restored = Setup::of(1)
        .with_founder_args(&["--restore", file.to_str().unwrap(), "--holders-are-dead", "--keys", "drop"])
        .start();
    restored.api(1).snapshot().unwrap().must_be_ok();
    restored.kill_all();
    restored.start_all();
    for (line, said) in [("exec d/1", "by ops: \"battery\""), ("exec d/shop --sequence 6", "sequence 7 was granted")] {
        must_contain(&words(&restored.apis(), &format!("{line} --timeout 1m -- true")).must_exit(75).stderr, &[said]);
    }
}
