//! The order in which waiters of `lockstead exec` get a file lock.

use std::fs::{self, File};
use std::path::Path;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::cli::job_end::Line;
use crate::harness::clock::{eventually, secs};
use crate::harness::gather::{all, client};

/// A directory of locks. Each job adds its label to the file `log` there.
struct Locks(TempDir);

impl Locks {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Holds a lock as `flock(1)` does.
    fn hold(&self, name: &str) -> File {
        let file = File::create(self.path().join(format!("{name}.lock"))).unwrap();
        file.lock().unwrap();
        file
    }

    fn start(&self, options: &str, label: usize) -> Line {
        let home = self.path().display();
        Line::start(
            &format!("file://{home}"),
            &format!("lockstead exec {options} -- sh -c 'echo {label} >>{home}/log'"),
        )
    }

    /// Starts a job, and returns when it is the last of `length` waiters for the lock `a`.
    fn enqueue(&self, options: &str, length: usize) -> Line {
        let job = self.start(&format!("{options} --wait 1m"), length);
        self.wait_until_waiting(length);
        job
    }

    fn wait_until_waiting(&self, length: usize) {
        // A ticket is in force once it has its first heartbeat.
        let is_in_force = |ticket: &fs::DirEntry| ticket.metadata().is_ok_and(|ticket| ticket.len() > 0);
        let count =
            || Some(fs::read_dir(self.path().join(".a.lock.queue")).ok()?.flatten().filter(is_in_force).count());
        eventually("the queue has this length", secs(30), || count().filter(|count| *count == length));
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path().join("log")).unwrap().replace('\n', "")
    }
}

fn must_succeed(jobs: &mut [Line]) {
    for job in jobs {
        assert_eq!(job.exit_code(), Some(0));
    }
}

#[test]
fn six_waiters_run_in_the_order_of_their_arrival_20_times_of_20() {
    let round = || {
        let locks = Locks::new();
        let held = locks.hold("a");
        // Every other one waits for a pool, whose second lock stays held.
        let _busy = locks.hold("b");
        let options = |place| if place % 2 == 0 { "--any-of b,a" } else { "a" };
        let mut jobs: Vec<_> = (1..=6).map(|place| locks.enqueue(options(place), place)).collect();
        held.unlock().unwrap();
        must_succeed(&mut jobs);
        assert!(!locks.path().join(".a.lock.queue").exists() && !locks.path().join(".b.lock.queue").exists());
        locks.log()
    };
    let logs = all((0..4).map(|_| client(move || [(); 5].map(|()| round()))).collect());
    assert_eq!(logs.concat(), ["123456"; 20]);
}

#[test]
fn killed_and_stopped_waiters_are_passed_over_and_a_continued_one_has_its_old_place() {
    let locks = Locks::new();
    let held = locks.hold("a");
    let mut jobs: Vec<_> = (1..=5).map(|place| locks.enqueue("a", place)).collect();
    jobs[0].send(Signal::KILL);
    jobs[1].send(Signal::STOP);
    jobs[2].send(Signal::STOP);
    locks.wait_until_waiting(2);
    jobs[2].send(Signal::CONT);
    locks.wait_until_waiting(3);
    held.unlock().unwrap();
    must_succeed(&mut jobs[2..]);
    jobs[1].send(Signal::CONT);
    must_succeed(&mut jobs[1..2]);
    assert_eq!(locks.log(), "3452");
}

#[test]
fn a_stopped_waiter_does_not_cost_a_newcomer_without_a_wait_the_free_lock() {
    let locks = Locks::new();
    let held = locks.hold("a");
    let stopped = locks.enqueue("a", 1);
    stopped.send(Signal::STOP);
    assert_eq!(locks.start("a", 2).exit_code(), Some(75));
    held.unlock().unwrap();
    must_succeed(&mut [locks.start("a", 3)]);
    assert_eq!(locks.log(), "3");
}

#[test]
fn a_waiter_that_cannot_join_the_queue_warns_and_is_served() {
    let locks = Locks::new();
    let held = locks.hold("a");
    fs::write(locks.path().join(".a.lock.queue"), "in the way").unwrap();
    let mut job = locks.start("a --wait 1m", 1);
    job.says("waiting for \"a\"");
    job.says("warning: later waiters may get \"a\" first");
    held.unlock().unwrap();
    must_succeed(&mut [job]);
}
