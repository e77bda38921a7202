//! The controlling terminal, and which process group may read from it.
//!
//! The command has a process group of its own, so the shell can't give it the terminal: exec does. In a pipeline, or in
//! the background of a script, others in the caller's group (`less`) may need it, and the command gets it only when it asks.
//! The POSIX form always waits for that, because it can only guess who sent a signal while the command has the terminal.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;

use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_current_process_group, test_kill_process_group};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use crate::system::{Received, Sender, is_ignored, platform};

pub(super) struct Terminal {
    device: File,
    /// The process group of exec and its caller.
    pub(super) own_group: Pid,
    pub(super) was_lent: Cell<bool>,
}

impl Terminal {
    pub(super) fn of_this_process() -> Option<Self> {
        // A group outside of this PID namespace has no id here, so the terminal could not be given back to it.
        let own_group = Pid::from_raw(nix::unistd::getpgrp().as_raw())?;
        Some(Self {
            device: File::options().read(true).write(true).open("/dev/tty").ok()?,
            own_group,
            was_lent: Cell::new(false),
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        tcgetpgrp(&self.device).is_err()
    }

    pub(super) fn lend_unless_shared(&self, group: Pid) {
        // A script starts its background steps with SIGINT ignored.
        if !cfg!(posix_form) && io::stdin().is_terminal() && !is_pipe(io::stdout()) && !is_ignored(Signal::INT) {
            self.lend(group);
        }
    }

    /// Gives the terminal to a group if exec is in the foreground. Returns whether that group has it now.
    pub(super) fn lend(&self, group: Pid) -> bool {
        if self.is_with(self.own_group) && tcsetpgrp(&self.device, group).is_ok() {
            self.was_lent.set(true);
        }
        self.is_with(group)
    }

    pub(super) fn is_with(&self, group: Pid) -> bool {
        tcgetpgrp(&self.device) == Ok(group)
    }

    /// Whether a signal of an unknown sender counts as Ctrl-C or `Ctrl-\` for this group. The relay passes on exactly these,
    /// and exec all others, so no signal goes back and forth.
    pub(super) fn seems_typed(&self, Received { signal, sender }: Received, group: Pid) -> bool {
        sender == Sender::Unknown && matches!(signal, Signal::INT | Signal::QUIT) && self.is_with(group)
    }

    /// Gives the terminal back to exec's own group, in which a process was stopped for using it, and continues that
    /// group. Returns `false` if exec is in the background.
    pub(super) fn yield_to_caller(&self, from: Pid) -> bool {
        self.take_back(from);
        self.is_with(self.own_group) && kill_current_process_group(Signal::CONT).is_ok()
    }

    /// Takes the terminal back from a group. If exec is in the background, the shell keeps it.
    pub(super) fn take_back(&self, group: Pid) {
        let is_theirs = |foreground| foreground == group || test_kill_process_group(foreground) == Err(Errno::SRCH);
        if tcgetpgrp(&self.device).is_ok_and(is_theirs) {
            let _closed = tcsetpgrp(&self.device, self.own_group);
        }
    }
}

/// Stops exec and its caller, as Ctrl-Z would have. This returns when the shell lets them go on, or at once if there is no
/// shell that could.
pub(super) fn suspend() {
    platform::stop_own_group();
}

fn is_pipe(stream: impl AsFd) -> bool {
    fstat(stream).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}
