//! The relay: a process in the command's group that passes the terminal's signals on to the caller's group.
//!
//! A terminal signals only its foreground group. While that is the command's, neither exec nor the script around it would
//! learn of Ctrl-C, and a command that catches it would seem to have succeeded.

use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Stdio};
use std::time::Duration;
use std::{io, iter};

use nix::sys::signal::{SigSet, Signal as Maskable};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

use super::children::{Children, Started, this_program};
use super::terminal::Terminal;
use crate::output::{Exit, Failure};
use crate::runtime::on_this_thread;
use crate::system::{Inbox, Sender};

const END_TIME_MAX: Duration = Duration::from_secs(1);

/// Exec's side of the relay.
pub(super) struct Relay {
    pub(super) process: Started,
    /// The relay ends when this is closed.
    lifeline: Option<ChildStdin>,
}

impl Relay {
    /// Starts the relay. It inherits exec's signal mask, so it misses no signal while it starts.
    pub(super) fn start(children: &Children, from: Pid, to: Pid) -> Result<Self, Failure> {
        let mut command = this_program("exec-relay");
        command.arg(to.as_raw_pid().to_string()).process_group(from.as_raw_pid());
        let (process, child) =
            children.spawn(command.stdin(Stdio::piped()).stdout(Stdio::null())).map_err(|error| {
                Failure::new(Exit::Internal, format!("the process that passes Ctrl-C on can't be started: {error}"))
            })?;
        Ok(Self { process, lifeline: child.stdin })
    }

    /// Ends the relay, after it has passed on all signals that it has received.
    pub(super) async fn finish(&mut self, children: &Children) {
        self.lifeline = None;
        self.process.send(Signal::CONT);
        children.end_within(&self.process, END_TIME_MAX).await;
    }
}

/// Sends a signal to a group, after a SIGURG as a marker. SIGURG is ignored by default. The relay of an enclosing exec
/// uses the marker to tell this signal from one that a job sends to its own group, as `timeout` does.
fn pass_on(group: i32, signal: Signal) {
    for signal in [Signal::URG, signal] {
        let _gone = Pid::from_raw(group).map(|group| kill_process_group(group, signal));
    }
}

/// Runs the relay process, which passes signals on to `group`.
pub(crate) fn run(group: i32) -> Result<Exit, Failure> {
    on_this_thread(async {
        let inbox = Inbox::open([Maskable::SIGHUP, Maskable::SIGINT, Maskable::SIGQUIT, Maskable::SIGURG])?;
        let mut nested = None;
        // When this process stops, exec knows that the group needs the terminal, even if the command ignores these.
        let _valid_set = SigSet::from_iter([Maskable::SIGTTIN, Maskable::SIGTTOU]).thread_unblock();
        let mut lifeline = (io::stdin().as_fd().try_clone_to_owned().and_then(Receiver::from_owned_fd))
            .map_err(|error| Failure::usage(format!("this is a part of `lockstead exec`: {error}")))?;
        loop {
            tokio::select! {
                biased;
                first = inbox.next() => {
                    // The kernel returns pending signals by number and not in the order of arrival, so look for markers
                    // first.
                    let pending = iter::once(first).chain(iter::from_fn(|| inbox.take()));
                    let (markers, signals): (Vec<_>, Vec<_>) = pending.partition(|it| it.signal == Signal::URG);
                    nested = markers.last().map(|marker| marker.sender).or(nested);
                    for received in signals {
                        let is_typed = match received.sender {
                            Sender::Terminal => true,
                            Sender::Process(_) => Some(received.sender) == nested,
                            Sender::Unknown => {
                                Terminal::of_this_process().is_some_and(|it| it.seems_typed(received, it.own_group))
                            }
                        };
                        if is_typed {
                            pass_on(group, received.signal);
                        }
                    }
                }
                _ = lifeline.read_u8() => return Ok(Exit::Done),
            }
        }
    })
}
