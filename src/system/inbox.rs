//! The signals of `exec`, and of the other subcommands that send requests to a cluster.
//!
//! They are blocked and taken from a queue. That works whatever mask the process has inherited, also as PID 1, and on
//! Linux it tells who sent them. Their dispositions stay as they are, so the command of `exec` inherits those of the caller.

use std::io;

use nix::sys::signal::{SigSet, Signal as Maskable, raise};
use rustix::process::{Pid, Signal};

use super::platform::SignalQueue;
use crate::output::logging::STDERR;
use crate::output::{Exit, Failure};

pub(crate) struct Inbox {
    signals: SignalQueue,
    /// The mask with which this process was started.
    pub(crate) inherited_mask: SigSet,
}

#[derive(Clone, Copy)]
pub(crate) struct Received {
    pub(crate) signal: Signal,
    pub(crate) sender: Sender,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    Terminal,
    /// `None` outside of this PID namespace.
    Process(Option<Pid>),
    /// The POSIX form can't tell.
    Unknown,
}

impl Inbox {
    /// Blocks the signals and opens their queue. A thread that was started earlier must have blocked them itself, as
    /// the one that writes to stderr has.
    pub(crate) fn open(signals: impl IntoIterator<Item = Maskable>) -> Result<Self, Failure> {
        let signals = SigSet::from_iter(signals);
        let open = || {
            let inherited_mask = SigSet::thread_get_mask()?;
            signals.thread_block()?;
            SigSet::from(Maskable::SIGCHLD).thread_unblock()?;
            io::Result::Ok(Self { signals: SignalQueue::open(signals)?, inherited_mask })
        };
        open().map_err(|error| Failure::new(Exit::Internal, format!("signals cannot be caught: {error}")))
    }

    /// Waits for the next signal. Nothing is lost if this is cancelled.
    pub(crate) async fn next(&self) -> Received {
        self.signals.next().await
    }

    /// Returns a pending signal, without waiting.
    pub(crate) fn take(&self) -> Option<Received> {
        self.signals.take()
    }
}

/// Lets a pending signal take its default action.
pub(super) fn let_through(signal: Maskable) {
    let signal = SigSet::from(signal);
    let _valid_set = (signal.thread_unblock(), signal.thread_block());
}

/// Ends this process by SIGINT, unless it is PID 1. After Ctrl-C, bash goes on with its script or loop if the program that it
/// waited for has exited, even with 130.
pub(crate) fn end_by_interrupt() {
    STDERR.flush();
    let _valid_signal = raise(Maskable::SIGINT);
    let_through(Maskable::SIGINT);
}
