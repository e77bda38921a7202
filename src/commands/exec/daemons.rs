//! The daemons among a job's processes. They are not its work, so exec doesn't wait for them.
//!
//! A process is a daemon if it has such a name and leads a session. So with `--leave adb`, adb's server is one, and an
//! `adb install` is not. For `--leave` it is also enough that its parent has ended. For an agent it is not, because
//! `ssh-agent COMMAND &` has the agent's name until it becomes the command.
//!
//! GnuPG's daemons and SSH's control master serve all programs of their user, whichever job has started them. So they
//! are left alone. Only those who are told its socket use an `ssh-agent`, so that ends with its job.

use std::collections::{BTreeSet, HashSet};

use nix::unistd::getsid;
use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use crate::output::shell_word;
use crate::system::mark::HOLDER_NAME;
use crate::system::processes::{NAME_BYTES_MAX, NAMED_MAX, Process, descendants};

const OF_GNUPG: [&str; 5] = ["gpg-agent", "dirmngr", "keyboxd", "scdaemon", "tpm2daemon"];

/// The processes of a job. A daemon's descendants go with it.
pub(super) struct Sorted {
    pub(super) work: Vec<Process>,
    /// SSH's agents, which are stopped whenever the work would be.
    pub(super) agents: Vec<Process>,
    /// The shared daemons and those of `--leave`, which live on.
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
    /// `command` is never a daemon. `leave` has the names of `--leave`. Such a process, and the proxy of a control master,
    /// is one only if it `is_left_on_purpose`.
    pub(super) fn new(
        mut work: Vec<Process>,
        command: Option<Pid>,
        leave: &[String],
        is_left_on_purpose: impl Fn(&Process) -> bool,
    ) -> Self {
        let ids: HashSet<Pid> = work.iter().map(|process| process.id).collect();
        let is_orphan = |process: &Process| process.parent.is_none_or(|parent| !ids.contains(&parent));
        let mut left = take_daemons(&mut work, command, is_shared);
        // The `ssh` that has started a master has also started its ProxyJump or ProxyCommand, which is its connection.
        let is_proxy =
            |it: &Process| left.iter().any(|master| is_detached_master(master) && it.is_coprocess_of(master));
        let further = take_daemons(&mut work, command, |it| {
            (leave.iter().any(|name| it.is_named(name)) || is_proxy(it))
                && (leads_session(it) || is_orphan(it))
                && is_left_on_purpose(it)
        });
        left.extend(further);
        let agents = take_daemons(&mut work, command, |it| it.is_named("ssh-agent") && leads_session(it));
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

fn is_shared(process: &Process) -> bool {
    OF_GNUPG.iter().any(|name| process.is_named(name)) && leads_session(process) || is_detached_master(process)
}

/// A master gets the title `ssh: PATH [mux]` when `ControlPersist` detaches it, and `ssh: [stopped mux]` at `ssh -O stop`.
pub(super) fn is_detached_master(process: &Process) -> bool {
    process.is_named("ssh")
        && leads_session(process)
        && process.title().strip_prefix("ssh: ").is_some_and(|it| it.trim_end().ends_with("mux]"))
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

/// The end of a message about leftover processes, with the `--leave` for those that lead a session; empty if none does.
/// A daemon's name is often not that of its command: Gradle's is `java`.
pub(super) fn advice(work: &[Process]) -> String {
    let leaders = || work.iter().filter(|process| leads_session(process) && process.name != HOLDER_NAME);
    // The shells in tmux lead sessions too, but they go with its server.
    let below = descendants(work, &leaders().map(|leader| leader.id).collect());
    let names =
        leaders().filter(|leader| !below.contains(&leader.id)).filter_map(|leader| parse_name(&leader.name).ok());
    let option = |name: String| {
        let separator = if name.starts_with('-') { '=' } else { ' ' };
        format!("--leave{separator}{}", shell_word(name.as_ref()))
    };
    let options: Vec<_> = names.collect::<BTreeSet<_>>().into_iter().take(NAMED_MAX).map(option).collect();
    if options.is_empty() {
        return String::new();
    }
    format!(". To let all background processes of such a name run on without the lock, add `{}`", options.join(" "))
}

/// Reads a value of `--leave`. A process may have a title for its name, such as `node /srv/app.js`, and the kernel may have
/// cut that after a space.
pub(super) fn parse_name(name: &str) -> Result<String, &'static str> {
    let program = name.split(char::is_whitespace).next().unwrap_or_default();
    let has_stray_space = name.trim_end() != name && name.len() < NAME_BYTES_MAX;
    if program.is_empty() || program.contains(['/', ',']) || has_stray_space {
        return Err("give one program's name without its directory, as `ps -e` shows it. Repeat --leave for others");
    }
    Ok(name.to_owned())
}
