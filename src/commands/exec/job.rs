//! The job: the command and all processes that it has started. This is a job in the shell's sense, not a scheduled job.
//!
//! Invariants:
//! 1. The command's process group is signalled whatever `/proc` shows, as long as the job has work. `/proc` only adds
//!    the processes that have left the group, as `timeout`, `su` and `setsid` do.
//! 2. For exec, the job is gone once the group is empty and every orphan is reaped, or only
//!    [daemons](super::daemons) are left.
//! 3. When exec stops the job, it sends no second SIGTERM to any process: many tools abort their clean-up at that.

use std::collections::HashSet;
use std::future::pending;
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::Lease;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group, test_kill_process_group};
use tokio::time::{sleep, timeout};

use super::children::{Children, Started};
use super::daemons::{Sorted, is_detached_master};
use super::ssh_master;
use super::times::Times;
use crate::output::say;
use crate::system::mark::{self, HOLDER_NAME};
use crate::system::platform;
use crate::system::processes::{Process, descendants};

const POLL_MIN: Duration = Duration::from_millis(2);
const POLL_MAX: Duration = Duration::from_millis(100);
/// The longest sleep on one process, which may turn into a daemon instead of ending.
const WATCH_TIME_MAX: Duration = Duration::from_mins(1);
/// How long killed processes may take to be gone. One that waits for a broken disk may never be.
const KILL_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) struct Job<'a> {
    exec: Pid,
    fence: u64,
    /// The command's process group. It is `None` once the group was seen empty, because the kernel may reuse its id.
    group: Option<Pid>,
    /// Exec's children, and the command among them. This is `None` in the holder, which finds the job by its mark.
    family: Option<(&'a Children, Started)>,
    /// The processes that have had a SIGTERM, once the group has had one.
    terminated: Option<HashSet<Pid>>,
    /// The names in `--leave`.
    leave: &'a [String],
    is_command_finished: bool,
    has_stopped_agent: bool,
}

impl<'a> Job<'a> {
    pub(super) fn of_this_exec(children: &'a Children, command: Started, fence: u64, leave: &'a [String]) -> Self {
        Self {
            exec: getpid(),
            fence,
            group: Some(command.id),
            family: Some((children, command)),
            terminated: None,
            leave,
            is_command_finished: false,
            has_stopped_agent: false,
        }
    }

    pub(super) fn of_other_exec(exec: Pid, group: Option<Pid>, fence: u64, leave: &'a [String]) -> Self {
        Self {
            exec,
            fence,
            group,
            family: None,
            terminated: None,
            leave,
            is_command_finished: false,
            has_stopped_agent: false,
        }
    }

    pub(super) fn signal_group(&self, signal: Signal) {
        if self.group.is_some_and(|group| kill_process_group(group, signal) == Err(Errno::PERM)) {
            say("the command runs as another user and gets no signals from here: run `lockstead exec` as that user");
        }
    }

    /// Sends one SIGTERM to each process.
    pub(super) fn terminate(&mut self) {
        self.terminated = None;
        self.terminate_the_rest();
    }

    /// Sends SIGTERM, and SIGKILL to what is left after the grace or at the end of the lease.
    pub(super) async fn stop(&mut self, times: Times, lease: Option<Lease>) {
        self.terminate_the_rest();
        let lease_ends = async {
            match lease {
                Some(lease) => lease.until_left(times.reserve).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = lease_ends => {}
            () = sleep(times.grace) => {}
            () = self.until(Self::is_stopped) => return,
        }
        self.kill().await;
    }

    /// Sends SIGKILL. Processes of other users survive it.
    pub(super) async fn kill(&mut self) {
        if self.has_work_in_group() {
            self.signal_group(Signal::KILL);
        }
        let all_killed = async {
            while !self.is_stopped() {
                for process in self.processes().into_stoppable() {
                    let _gone = kill_process(process.id, Signal::KILL);
                }
                sleep(POLL_MIN).await;
            }
        };
        let _some_survive = timeout(KILL_TIME_MAX, all_killed).await;
    }

    /// Keeps later sessions away from the job's [SSH masters](ssh_master), if its agent was stopped.
    pub(super) async fn retire_ssh_masters(&self) {
        if self.has_stopped_agent {
            let daemons = self.processes().left;
            join_all(daemons.iter().filter(|it| is_detached_master(it)).map(ssh_master::stop_listening)).await;
        }
    }

    /// Whether the job's work has ended.
    pub(super) fn is_gone(&mut self) -> bool {
        let children = self.children();
        self.group = self.group.filter(|group| test_kill_process_group(*group) != Err(Errno::SRCH));
        if self.family.is_some() {
            return self.group.is_none() && children.is_empty() || self.has_only_daemons();
        }
        // Without exec, init reaps the job. In a container it may never do so, and zombies keep their group alive.
        let is_seen = |group| Process::all().iter().any(|process| process.group == Some(group));
        // A process that forks and ends during one reading of /proc hides its child from that reading.
        self.work().is_empty() && self.group.is_none_or(is_seen) && self.work().is_empty()
    }

    fn has_only_daemons(&self) -> bool {
        let found = self.processes();
        found.has_daemons() && found.work.is_empty() && self.children().into_iter().all(|child| found.is_daemon(child))
    }

    /// Whether the work and the agents have ended.
    pub(super) fn is_stopped(&mut self) -> bool {
        self.is_gone() && self.processes().agents.is_empty()
    }

    pub(super) async fn until_gone(&mut self) {
        self.until(Self::is_gone).await;
    }

    async fn until(&mut self, is_reached: fn(&mut Self) -> bool) {
        let mut pause = POLL_MIN;
        while !is_reached(self) {
            // The holder may wait for days, and each of its checks reads all of /proc. It sleeps on one process instead.
            let watched = if self.family.is_none() { self.work().pop() } else { None };
            match watched.and_then(|process| platform::end_of(process.id)) {
                Some(end) => drop(timeout(pause, end).await),
                None => sleep(pause.min(POLL_MAX)).await,
            }
            pause = WATCH_TIME_MAX.min(pause * 2);
        }
    }

    /// The processes that can be found, without the daemons.
    pub(super) fn work(&self) -> Vec<Process> {
        self.processes().work
    }

    /// The processes that can be found.
    pub(super) fn processes(&self) -> Sorted {
        let children = self.children();
        let is_surely_empty = self.family.is_some() && self.group.is_none() && children.is_empty();
        let mut all = if is_surely_empty { Vec::new() } else { Process::all() };
        for id in &children {
            if all.iter().all(|process| process.id != *id) {
                all.push(hidden_child(*id));
            }
        }
        let roots = all.iter().filter(|process| {
            self.is_in_group(process)
                || children.contains(&process.id)
                || self.family.is_none() && mark::is_of_job(process.id, self.exec, self.fence) == Some(true)
                // A master's title has overwritten its mark. Its proxy is in the group, and has to be recognised.
                || is_detached_master(process) && all.iter().any(|it| self.is_in_group(it) && it.is_coprocess_of(process))
        });
        let roots: HashSet<Pid> = roots.map(|process| process.id).collect();
        let below = descendants(&all, &roots);
        all.retain(|process| !process.is_zombie && (roots.contains(&process.id) || below.contains(&process.id)));
        Sorted::new(all, self.group, self.leave, |process| self.is_left_on_purpose(process))
    }

    /// Notes that the command has exited by itself, so that it has left its background steps on purpose.
    pub(super) fn command_has_finished(&mut self) {
        self.is_command_finished = true;
    }

    /// A step whose parent was ended by a signal is an orphan too, but it is still work.
    fn is_left_on_purpose(&self, process: &Process) -> bool {
        (self.is_command_finished || !self.is_in_group(process))
            && !self.terminated.as_ref().is_some_and(|terminated| terminated.contains(&process.id))
    }

    fn terminate_the_rest(&mut self) {
        // List the processes before sending the signal, so that those that a trap starts for its clean-up don't get it.
        let found = self.processes();
        self.has_stopped_agent |= !found.agents.is_empty();
        let running = found.into_stoppable();
        let is_first = self.terminated.is_none() && self.has_work_in_group();
        let mut terminated = self.terminated.take().unwrap_or_default();
        if is_first {
            self.signal_group(Signal::TERM);
            terminated.extend(running.iter().filter(|process| self.is_in_group(process)).map(|process| process.id));
        }
        // A nested exec passes the signal on to its own job.
        let holders = running.iter().filter(|process| process.name == HOLDER_NAME);
        let nested = holders.filter_map(|holder| holder.parent).filter(|exec| running.iter().any(|it| it.id == *exec));
        terminated.extend(descendants(&running, &nested.collect()));
        for process in &running {
            if terminated.insert(process.id) {
                let _gone = kill_process(process.id, Signal::TERM);
                // A stopped process does not react to SIGTERM.
                let _gone = kill_process(process.id, Signal::CONT);
            }
        }
        let _gone = self.group.map(|group| kill_process_group(group, Signal::CONT));
        self.terminated = Some(terminated);
    }

    /// Whether the group has to be signalled. That is spared only to daemons that have it to themselves.
    fn has_work_in_group(&self) -> bool {
        self.family.is_none() || !self.has_only_daemons()
    }

    fn is_in_group(&self, process: &Process) -> bool {
        self.group.is_some() && process.group == self.group
    }

    /// The job's processes that exec has yet to reap. Every other one descends from them.
    fn children(&self) -> Vec<Pid> {
        let Some((children, command)) = &self.family else { return Vec::new() };
        let mut found = children.adopted(command.id);
        if children.has_inherited() {
            // Exec adopts the orphans of inherited children too.
            found.retain(|orphan| mark::is_of_job(*orphan, self.exec, self.fence) != Some(false));
        }
        found.extend(command.status().is_none().then_some(command.id));
        found
    }
}

fn hidden_child(id: Pid) -> Process {
    let group = nix::unistd::getpgid(Some(nix::unistd::Pid::from_raw(id.as_raw_pid()))).ok();
    let group = group.and_then(|group| Pid::from_raw(group.as_raw()));
    Process { id, name: "a process".to_owned(), parent: Some(getpid()), group, is_zombie: false }
}
