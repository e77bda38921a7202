//! Agents, and the daemons of `--leave`: neither is the work of a job.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cli::run::script;
use crate::harness::cluster::Cluster;

/// Longer than the kernel's name of a process.
const DAEMON: &str = "a-shared-device-server";

/// Runs `job` under exec. `$D` is a shell named `name` that writes its id to `pid` and waits for ever. Returns the exit code,
/// and whether that process has outlived the lock.
fn outcome(place: Option<&Cluster>, name: &str, options: &str, job: &str) -> (i32, bool) {
    let home = TempDir::new().unwrap();
    symlink("/bin/sh", home.path().join(name)).unwrap();
    fs::write(home.path().join("serve"), "exec >/dev/null 2>&1; echo $$ >pid; read line <never").unwrap();
    let place = place.map_or(format!("file://{}/locks", home.path().display()), |it| it.api(1).address.to_string());
    let line = format!(
        "mkfifo never; D='./{name} serve' lockstead exec L {options} -- sh -c '{job}
        until test -s pid; do sleep 0.01; done'; echo $?; touch ended; lockstead exec L --wait 30s true"
    );
    let ran = script(home.path(), &place, &line);
    let pid: i32 = fs::read_to_string(home.path().join("pid")).unwrap().trim().parse().unwrap();
    let is_alive = fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|words| words.ends_with(b"serve\0"));
    if is_alive {
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    }
    (ran.must_exit(0).only_line().parse().unwrap(), is_alive)
}

#[test]
fn an_agent_is_not_awaited_and_is_no_failure() {
    for (agent, is_shared) in [("gpg-agent", true), ("ssh-agent", false)] {
        let options = "--schedule @yearly --drain forever";
        assert_eq!(outcome(Some(&Cluster::start(1)), agent, options, "setsid -f $D"), (0, is_shared));
        assert_eq!(outcome(None, agent, "--drain forever", "setsid -f $D"), (0, true));
    }
}

#[test]
fn a_shared_daemon_outlives_a_job_however_that_ends() {
    let cluster = Cluster::start(1);
    let master = r#"setsid -f bash -c "exec -a \"ssh: /run/cp [mux]\" $D""#;
    for place in [Some(&cluster), None] {
        for (name, start) in [("ssh", master), ("dirmngr", "setsid -f $D")] {
            for (end, code) in [("exit 3", 3), ("kill $PPID; sleep 600", 143), ("kill -9 $PPID; sleep 600", 137)] {
                let job = format!("{start}; until test -s pid; do sleep 0.01; done; {end}");
                assert_eq!(outcome(place, name, "--drain 100ms", &job), (code, true), "{job}");
            }
        }
    }
    let options = "--schedule @yearly --drain 100ms";
    assert_eq!(outcome(Some(&cluster), "ssh", options, "setsid -f $D"), (143, false), "as after `ssh -f`");
}

#[test]
fn a_step_that_still_has_the_name_of_an_agent_is_work() {
    let options = "--schedule @yearly --drain 100ms";
    assert_eq!(outcome(Some(&Cluster::start(1)), "ssh-agent", options, "$D &"), (143, false));
}

#[test]
fn a_daemon_that_is_left_lives_on_without_the_lock() {
    let (cluster, leave) = (Cluster::start(1), format!("--leave other --leave {DAEMON} --drain forever"));
    for place in [Some(&cluster), None] {
        for job in ["setsid -f $D", "$D &"] {
            assert_eq!(outcome(place, DAEMON, &leave, job), (0, true), "{job}");
        }
    }
    assert_eq!(outcome(None, DAEMON, &format!("{leave} --max-time 3s"), "setsid -f $D; sleep 600"), (124, true));
}

#[test]
fn a_file_lock_is_free_once_only_a_daemon_lingers() {
    // Unless it is root, the holder can't read the environment of the real agent either.
    let unmarked = "setsid -f env -i $D; until test -e ended; do sleep 0.01; done &";
    assert_eq!(outcome(None, "ssh-agent", "", unmarked), (0, true));
    let job = "setsid -f $D; until test -e ended; do sleep 0.01; done &";
    assert_eq!(outcome(None, DAEMON, &format!("--leave {DAEMON}"), job), (0, true));
}

#[test]
fn a_step_that_only_has_the_name_of_a_daemon_is_stopped() {
    let options = format!("--leave {DAEMON} --max-time 3s --grace 100ms");
    assert_eq!(outcome(None, DAEMON, &options, "timeout 600 env --ignore-signal=TERM $D"), (124, false));
    let (options, job) =
        (format!("--leave {DAEMON} --drain 100ms"), "$D & until test -s pid; do sleep 0.01; done; kill $$");
    assert_eq!(outcome(Some(&Cluster::start(1)), DAEMON, &options, job), (143, false));
}

#[test]
fn the_message_about_a_session_leader_has_the_option_that_leaves_it() {
    let cluster = Cluster::start(1);
    let place = cluster.api(1).address.to_string();
    for name in ["java", "tmux: server", "node /srv/app.js", "it's $HOME", "-bash", "worker-process 1"] {
        let home = TempDir::new().unwrap();
        fs::write(home.path().join("name"), name).unwrap();
        let daemon = r#"printf %s "$(cat name)" >/proc/self/comm; echo $$ >pid; read line <never"#;
        fs::write(home.path().join("daemon"), daemon).unwrap();
        let job = "sh -c 'rm -f pid; setsid -f sh daemon >/dev/null 2>&1; until test -s pid; do sleep 0.01; done'";
        let said = script(home.path(), &place, &format!("mkfifo never; lockstead exec L --drain 0 {job}")).stderr;
        let option = said.split('`').nth(1).expect(&said);
        let line = format!("lockstead exec L --drain 0 {option} {job} && kill $(cat pid)");
        assert_eq!(script(home.path(), &place, &line).must_exit(0).stderr, "", "{option}");
    }
}
