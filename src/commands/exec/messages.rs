//! The messages between exec and the holder of its lock. Each is a line of JSON, sent through a pipe.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::SystemTime;

use lockstead_client::Lease;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::pipe::{Receiver, Sender};

use super::daemons::Leftovers;
use super::times::Times;

/// From the holder to exec.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum HolderMessage {
    /// The lock is held, and this is how long to count on it. A scheduled job has a period.
    Held { name: String, fence: u64, lease: Lease, times: Times, period: Option<SystemTime> },
    /// The lock is lost.
    Lost,
    /// The holder of a file lock has started its own session and set its process name.
    Ready,
    /// The holder's work is done, with this exit code. It [lingers](super::lingering).
    Lingers(u8),
}

/// From exec to the holder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ExecMessage {
    /// Send the lease once most of it is left. The first time, exec is about to start the command.
    GetLease,
    /// The command is about to start, in this process group.
    Started { group: i32, fence: u64 },
    /// The grant came too late for the command to start: release the lock.
    Unused,
    /// The command has left processes behind: hold the file lock until they have ended.
    Linger(Leftovers),
    /// The command has ended, with this exit code if that is known: release the lock. An interrupted command may
    /// end with 0: that is a failure for a scheduled job, and else no result.
    Release(Option<u8>),
    /// As `Release`, for a command without a schedule that has succeeded.
    Succeeded,
    /// As `Release`, for a command that was stopped at `--max-time`.
    TimedOut,
    /// The command has succeeded: keep the lock for the rest of `--keep`.
    Keep,
    /// The command of a scheduled job has succeeded: record that, and release the lock.
    Done,
    /// The lock was lost, and the command has ended.
    GiveUp,
}

/// A pipe in each direction.
pub(super) struct Messages {
    lines: Lines<BufReader<Receiver>>,
    out: Sender,
}

impl Messages {
    pub(super) fn new(read: OwnedFd, write: OwnedFd) -> io::Result<Self> {
        let lines = BufReader::new(Receiver::from_owned_fd(read)?).lines();
        Ok(Self { lines, out: Sender::from_owned_fd(write)? })
    }

    /// The holder's side.
    pub(super) fn of_standard_streams() -> io::Result<Self> {
        Self::new(io::stdin().as_fd().try_clone_to_owned()?, io::stdout().as_fd().try_clone_to_owned()?)
    }

    /// A descriptor that keeps the other side from seeing the end of the messages.
    pub(super) fn keep_open(&self) -> io::Result<OwnedFd> {
        self.out.as_fd().try_clone_to_owned()
    }

    /// Sends a message. If the other side is gone, only [`Messages::receive`] says so.
    pub(super) async fn send(&mut self, message: &impl Serialize) {
        let line = serde_json::to_string(message).unwrap_or_default() + "\n";
        let _gone = self.out.write_all(line.as_bytes()).await;
    }

    /// Waits for the next message; `None` if the other side is gone. Nothing is lost if this is cancelled.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        let line = self.lines.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }
}
