//! The children of exec: those that it starts, and the orphans that it adopts as a subreaper or as PID 1.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::rc::Rc;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus, getpid, kill_process, wait, waitid,
};
use tokio::signal::unix::SignalKind;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::output::Failure;
use crate::system::processes::{Process, own_children};
use crate::system::{listen, platform};

/// The kernel's default for the number of process ids.
const PROBED_IDS: i32 = 32_768;

/// The set of exec's children. Nothing else reaps them, so a child's id stays valid until the next call of a method
/// here.
pub(super) struct Children {
    sigchld: watch::Receiver<()>,
    /// The children that exec has started and not yet reaped.
    started: RefCell<HashMap<Pid, Started>>,
    /// A script that ends with `exec lockstead exec …` may leave children, which are not the job's.
    inherited: Vec<Pid>,
}

/// A child that exec has started.
#[derive(Clone)]
pub(super) struct Started {
    pub(super) id: Pid,
    end: Rc<RefCell<Option<WaitStatus>>>,
}

/// A hidden subcommand of this program. It should be this very version, because all parts of one exec must know the same
/// messages.
pub(super) fn this_program(subcommand: &str) -> Command {
    let program = platform::own_program().unwrap_or_else(|| std::env::args_os().next().unwrap_or_default().into());
    let mut command = Command::new(program);
    command.arg0("lockstead").arg(subcommand);
    command
}

impl Children {
    pub(super) fn watch() -> Result<Self, Failure> {
        platform::adopt_orphans();
        // The handler also replaces an inherited SIG_IGN, with which the kernel would discard exit codes.
        let mut signal = listen(SignalKind::child())?;
        let (changed, sigchld) = watch::channel(());
        tokio::spawn(async move {
            while signal.recv().await.is_some() {
                changed.send_replace(());
            }
        });
        Ok(Self { sigchld, started: RefCell::default(), inherited: list(getpid()) })
    }

    pub(super) fn spawn(&self, command: &mut Command) -> io::Result<(Started, Child)> {
        let child = command.spawn()?;
        let started = Started { id: Pid::from_child(&child), end: Rc::default() };
        self.started.borrow_mut().insert(started.id, started.clone());
        Ok((started, child))
    }

    pub(super) fn has_inherited(&self) -> bool {
        !self.inherited.is_empty()
    }

    /// The orphans that are not reaped yet. They were started after the process `since`.
    pub(super) fn adopted(&self, since: Pid) -> Vec<Pid> {
        self.reap();
        let mut children = list(since);
        children.retain(|child| !self.inherited.contains(child) && !self.started.borrow().contains_key(child));
        children
    }

    /// Waits until `check` has a result. It runs whenever a child has ended or was stopped.
    pub(super) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        let mut sigchld = self.sigchld.clone();
        loop {
            self.reap();
            if let Some(result) = check() {
                return result;
            }
            let _never_closed = sigchld.changed().await;
        }
    }

    pub(super) async fn until_ended(&self, child: &Started) -> WaitStatus {
        self.until(|| child.status()).await
    }

    /// Waits for the end of a child, and kills it if that takes too long.
    pub(super) async fn end_within(&self, child: &Started, time_max: Duration) -> Option<WaitStatus> {
        let status = timeout(time_max, self.until_ended(child)).await.ok();
        child.send(Signal::KILL);
        status
    }

    fn reap(&self) {
        while let Ok(Some((id, status))) = wait(WaitOptions::NOHANG) {
            if let Some(child) = self.started.borrow_mut().remove(&id) {
                child.end.replace(Some(status));
            }
        }
    }
}

impl Started {
    /// How it ended, once it is reaped.
    pub(super) fn status(&self) -> Option<WaitStatus> {
        *self.end.borrow()
    }

    /// The signal that has stopped it since the last call.
    pub(super) fn stopped_by(&self) -> Option<Signal> {
        let status = waitid(WaitId::Pid(self.id), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG).ok()??;
        Signal::from_named_raw(status.stopping_signal()?)
    }

    /// Signals the child, unless it has been reaped: then its id may belong to another process.
    pub(super) fn send(&self, signal: Signal) {
        if self.status().is_none() {
            let _of_another_user = kill_process(self.id, signal);
        }
    }
}

/// Lists the children of this process. If `/proc` has no such list, `waitid` tells for each id whether it is a child.
/// Trying all 4 million ids would take a second, so this tries the lowest ones, those after `since`, and those in
/// `/proc`.
fn list(since: Pid) -> Vec<Pid> {
    if cfg!(posix_form) {
        // Exec adopts no orphans, so there is nothing to find.
        return Vec::new();
    }
    own_children().unwrap_or_else(|| {
        let since = since.as_raw_pid();
        let likely = (1..PROBED_IDS).chain(since.max(PROBED_IDS)..since + PROBED_IDS).filter_map(Pid::from_raw);
        let only_ask = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let ids = likely.chain(Process::all().into_iter().map(|process| process.id));
        ids.filter(|id| waitid(WaitId::Pid(*id), only_ask).is_ok()).collect()
    })
}
