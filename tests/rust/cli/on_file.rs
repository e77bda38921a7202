//! `lockstead exec` with locks in files: the same commands on one machine, without a cluster.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::cli::run::{lockstead, run_with};
use crate::harness::clock::{eventually, ms, now, pause_until, secs};
use crate::harness::gather::divided;
use crate::harness::scale::scaled;

/// `exec` with the locks of a directory.
fn exec(home: &Path, args: &[&str]) -> Command {
    let mut command = lockstead(&[], &[&["exec"], args].concat());
    command.env("LOCKSTEAD_ENDPOINTS", format!("file://{}/locks", home.display()));
    command
}

#[test]
fn a_command_runs_under_a_lock_in_a_file_as_it_does_with_a_cluster() {
    let home = TempDir::new().unwrap();
    let run = |args: &[&str]| run_with(exec(home.path(), args), "stdin\n");
    let fences: Vec<u64> = (0..2)
        .map(|_| {
            let ran = run(&["a/b", "--", "sh", "-c", "cat >&2; echo $LOCKSTEAD_FENCE; exit 7"]).must_exit(7);
            assert_eq!(ran.stderr, "stdin\n");
            ran.only_line().parse().unwrap()
        })
        .collect();
    assert!(fences[0] < fences[1], "{fences:?}");
    run(&["L", "--", "no-such-command"]).must_exit(127);
    let busy = run(&[
        "L",
        "--label",
        "why=report",
        "--",
        "sh",
        "-c",
        &format!("{} exec L -- true", env!("CARGO_BIN_EXE_lockstead")),
    ]);
    assert!(busy.must_exit(2).stderr.contains("would wait for itself"));
    for option in [&["--keep", "1h"][..], &["--delay", "1s"], &["--repeat"]] {
        assert!(run(&[&["L"], option, &["--", "true"]].concat()).must_exit(2).stderr.contains("needs a cluster"));
    }
}

#[test]
#[cfg(not(posix_form))]
fn get_list_and_exec_name_the_process_that_keeps_the_lock_though_it_has_closed_the_files() {
    check_kept_by_a_daemon("");
    check_kept_by_a_daemon("--wait 1m");
}

fn check_kept_by_a_daemon(wait: &str) {
    let home = TempDir::new().unwrap();
    let place = format!("file://{}", home.path().display());
    let helper = r"perl -MPOSIX -le '$| = 1; POSIX::close $_ for 2..99; exit if fork; print $$; <STDIN>'";
    let mut job = Line::start(&place, &format!("lockstead exec Büro/a {wait} -- {helper} 9>&2"));
    let holder = format!("held by perl (pid {})", job.prints());
    assert_eq!(job.exit_code(), Some(0));
    assert_eq!(job.rest_of_stderr(), "", "nobody keeps the caller's pipe open");
    for look in ["lockstead get Büro/a", "lockstead list Bü"] {
        let (code, shown) = Line::start(&place, look).end();
        assert!(code == Some(0) && shown.contains("Büro/a") && shown.contains(&holder), "{shown}");
    }
    Line::start(&place, "lockstead exec Büro/a -- true").says(&holder);
    let mut skipped = Line::start(&place, "lockstead exec Büro/a --skip-ok --quiet -- false");
    skipped.says(&holder.replace("held by", "has ended, but left it to"));
    assert_eq!(skipped.exit_code(), Some(0));
    job.go_on();
    assert_eq!(Line::start(&place, "lockstead exec Büro/a --wait 20s -- true").exit_code(), Some(0));
    assert_eq!(Line::start(&place, "lockstead get Büro/a").exit_code(), Some(1));
}

#[test]
fn a_removed_lock_file_is_reported_and_a_lock_without_files_is_lost() {
    let home = TempDir::new().unwrap();
    let place = format!("file://{}", home.path().display());
    let mut job = Line::start(&place, "lockstead exec a -- sh -c 'echo; read a; echo alive'");
    job.prints();
    fs::remove_file(home.path().join("a.lock")).unwrap();
    job.says("was removed");
    assert_eq!(Line::start(&place, "lockstead exec a -- true").exit_code(), Some(75));
    fs::remove_file(home.path().join(".a.lock.guard")).unwrap();
    assert_eq!(job.end(), (Some(76), String::new()));
}

#[test]
fn the_lock_is_free_when_the_last_process_of_the_job_has_ended() {
    let home = TempDir::new().unwrap();
    let child = home.path().join("child");
    let script = format!("sleep 600 >/dev/null 2>&1 & echo $! >{}; exit 3", child.display());
    run_with(exec(home.path(), &["L", "--label", "why=report", "--", "sh", "-c", &script]), "").must_exit(3);
    let busy = run_with(exec(home.path(), &["L", "--", "echo", "ran"]), "").must_exit(75);
    assert!(busy.stdout.is_empty() && busy.stderr.contains("why=report"), "{busy:?}");
    let waits = exec(home.path(), &["L", "--wait", "1m", "--", "echo", "ran"]).stdout(Stdio::piped()).spawn().unwrap();
    let pid = fs::read_to_string(&child).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    assert_eq!(waits.wait_with_output().unwrap().stdout, b"ran\n");
}

#[test]
fn a_command_that_closes_files_which_it_does_not_know_keeps_the_lock() {
    let home = TempDir::new().unwrap();
    let started = home.path().join("started");
    let script = format!("exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-; touch {}; read line", started.display());
    let mut job = exec(home.path(), &["L", "--", "sh", "-c", &script]).stdin(Stdio::piped()).spawn().unwrap();
    eventually("it runs", secs(10), || started.exists().then_some(()));
    run_with(exec(home.path(), &["L", "--", "true"]), "").must_exit(75);
    drop(job.stdin.take());
    job.wait().unwrap();
    run_with(exec(home.path(), &["L", "--", "true"]), "").must_exit(0);
}

/// Each says when it began and ended, by a file that only one of them may have.
#[test]
fn of_many_processes_one_runs_at_a_time_though_some_are_killed() {
    let home = TempDir::new().unwrap();
    let (inside, log) = (home.path().join("inside"), home.path().join("log"));
    // A killed one leaves the directory behind, as it should: the next one knows by its process.
    let script = format!(
        "if [ -e {0} ] && grep -qs '^State:.[RSD]' /proc/$(cat {0})/status; then echo overlap >>{1}; fi; echo $$ >{0}; sleep 0.02; rm {0}; echo done >>{1}",
        inside.display(),
        log.display()
    );
    let (path, until) = (home.path().to_owned(), now() + secs(scaled(6, 60)));
    let done = divided(50, move |number| {
        let (mut done, mut is_first) = (0, true);
        // Each runs at least once, so that the count does not depend on the speed of the machine.
        while std::mem::take(&mut is_first) || now() < until {
            let mut job = exec(&path, &["L", "--wait", "1m", "--quiet", "--", "sh", "-c", &script])
                .stdin(Stdio::null())
                .spawn()
                .unwrap();
            if number == 0 {
                pause_until(now() + ms(100));
                let _gone_already = kill_process(Pid::from_child(&job), Signal::KILL);
            }
            done += u64::from(job.wait().unwrap().success());
        }
        done
    });
    let log = eventually("they have run", secs(1), || fs::read_to_string(&log).ok());
    assert!(!log.contains("overlap"), "two ran at once");
    assert!(done.iter().sum::<u64>() >= 20, "{done:?}");
}
