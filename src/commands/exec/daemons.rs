//! The daemons among a job's processes. They are not its work, so exec doesn't wait for them.
//!
//! A process is a daemon if it has such a name and leads a session. So with `--leave adb`, adb's server is one, and an
//! `adb install` is not. For `--leave` it is also enough that its parent has ended. For an agent it is not, because
//! `ssh-agent COMMAND &` has the agent's name until it becomes the command.

use std::collections::HashSet;

use nix::unistd::getsid;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use crate::system::processes::{Process, descendants};

/// Programs that GnuPG and SSH leave running to keep keys and connections.
const AGENTS: [&str; 6] = ["gpg-agent", "dirmngr", "keyboxd", "scdaemon", "tpm2daemon", "ssh-agent"];

/// The processes of a job. A daemon's descendants go with it.
pub(super) struct Sorted {
    pub(super) work: Vec<Process>,
    /// They are stopped whenever the work would be.
    pub(super) agents: Vec<Process>,
    /// Those of `--leave`, which live on.
    pub(super) left: Vec<Process>,
}

/// The ids of a job's processes, as exec hands them to the holder of a file lock. The holder finds processes by their
/// environment, and can't read that of `ssh-agent` or of another user.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Leftovers {
    pub(super) work: Vec<i32>,
    pub(super) daemons: Vec<i32>,
}

impl Sorted {
    /// `command` is never a daemon.
    pub(super) fn new(mut work: Vec<Process>, command: Option<Pid>, may_be_left: impl Fn(&Process) -> bool) -> Self {
        let ids: HashSet<Pid> = work.iter().map(|process| process.id).collect();
        let is_orphan = |process: &Process| process.parent.is_none_or(|parent| !ids.contains(&parent));
        let left = take_daemons(&mut work, command, |it| may_be_left(it) && (leads_session(it) || is_orphan(it)));
        let agents =
            take_daemons(&mut work, command, |it| AGENTS.iter().any(|name| it.is_named(name)) && leads_session(it));
        Self { work, agents, left }
    }

    pub(super) fn has_daemons(&self) -> bool {
        !self.agents.is_empty() || !self.left.is_empty()
    }

    pub(super) fn is_daemon(&self, id: Pid) -> bool {
        self.agents.iter().chain(&self.left).any(|daemon| daemon.id == id)
    }

    pub(super) fn ids(&self) -> Leftovers {
        let id = |process: &Process| process.id.as_raw_pid();
        Leftovers {
            work: self.work.iter().map(id).collect(),
            daemons: self.agents.iter().chain(&self.left).map(id).collect(),
        }
    }

    pub(super) fn into_stoppable(self) -> Vec<Process> {
        [self.work, self.agents].concat()
    }
}

fn leads_session(process: &Process) -> bool {
    let id = nix::unistd::Pid::from_raw(process.id.as_raw_pid());
    getsid(Some(id)) == Ok(id)
}

fn take_daemons(all: &mut Vec<Process>, command: Option<Pid>, is_daemon: impl Fn(&Process) -> bool) -> Vec<Process> {
    let daemons = all.iter().filter(|process| Some(process.id) != command && is_daemon(process));
    let daemons: HashSet<Pid> = daemons.map(|process| process.id).collect();
    let below = descendants(all, &daemons);
    all.extract_if(.., |process| daemons.contains(&process.id) || below.contains(&process.id)).collect()
}

/// Reads a value of `--leave`.
pub(super) fn parse_name(name: &str) -> Result<String, &'static str> {
    if name.is_empty() || name.contains(['/', ',']) || name.trim() != name {
        return Err("give one program's name without its directory, as `ps -e` shows it. Repeat --leave for others");
    }
    Ok(name.to_owned())
}
