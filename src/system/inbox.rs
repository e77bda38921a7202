//! The signals of `exec`, and of the other subcommands that send requests to a cluster.
//!
//! They are blocked and read from a signalfd. That works whatever mask the process has inherited, also as PID 1, and it
//! tells who sent them. Their dispositions stay as they are, so the command of `exec` inherits those of the caller.

use std::future::pending;
use std::io;

use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal as Maskable, raise};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::{Pid, Signal};
use tokio::io::unix::AsyncFd;

use crate::output::logging::STDERR;
use crate::output::{Exit, Failure};

pub(crate) struct Inbox {
    signals: AsyncFd<SignalFd>,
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
}

impl Inbox {
    /// Blocks the signals and opens the signalfd. Call this before any thread is started, because an earlier thread
    /// would not have the signals blocked.
    #[expect(deprecated, reason = "`AsyncFd::new` is sound for an owned descriptor, and its successor is unsafe")]
    pub(crate) fn open(signals: impl IntoIterator<Item = Maskable>) -> Result<Self, Failure> {
        let signals = SigSet::from_iter(signals);
        let open = || {
            let inherited_mask = SigSet::thread_get_mask()?;
            signals.thread_block()?;
            SigSet::from(Maskable::SIGCHLD).thread_unblock()?;
            let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
            io::Result::Ok(Self { signals: AsyncFd::new(signals)?, inherited_mask })
        };
        open().map_err(|error| Failure::new(Exit::Internal, format!("signals cannot be caught: {error}")))
    }

    /// Waits for the next signal. Nothing is lost if this is cancelled.
    pub(crate) async fn next(&self) -> Received {
        loop {
            if let Some(received) = self.take() {
                return received;
            }
            match self.signals.readable().await {
                Ok(mut readable) => readable.clear_ready(),
                Err(_) => pending().await,
            }
        }
    }

    /// Returns a pending signal, without waiting.
    pub(crate) fn take(&self) -> Option<Received> {
        let info = self.signals.get_ref().read_signal().ok()??;
        let sender = match info.ssi_code {
            SI_KERNEL => Sender::Terminal,
            _ => Sender::Process(Pid::from_raw(info.ssi_pid.cast_signed())),
        };
        Some(Received { signal: Signal::from_named_raw(info.ssi_signo.cast_signed())?, sender })
    }
}

/// Lets a pending signal take its default action.
pub(crate) fn let_through(signal: Maskable) {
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
