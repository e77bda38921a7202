//! The Linux form: signalfd, pidfd, inotify, `prctl` and `/proc`.

use std::future::pending;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::{fs, io};

use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal as Maskable};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::event::PollFlags;
use rustix::fs::inotify;
use rustix::pipe::{SpliceFlags, tee};
use rustix::process::{
    Pid, PidfdFlags, Signal, getpid, kill_current_process_group, pidfd_open, set_child_subreaper,
    set_parent_process_death_signal,
};
use tokio::io::unix::AsyncFd;

use crate::system::inbox::{Received, Sender, let_through};

/// The directory that lists the open descriptors of this process.
pub(crate) const DESCRIPTORS: &str = "/proc/self/fd";

/// The address of a Unix socket in the abstract namespace.
pub(crate) fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// The pending signals of a set that is blocked.
pub(crate) struct SignalQueue(AsyncFd<SignalFd>);

impl SignalQueue {
    pub(crate) fn open(signals: SigSet) -> io::Result<Self> {
        watch(SignalFd::with_flags(&signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?).map(Self)
    }

    pub(crate) async fn next(&self) -> Received {
        loop {
            if let Some(received) = self.take() {
                return received;
            }
            match self.0.readable().await {
                Ok(mut readable) => readable.clear_ready(),
                Err(_) => pending().await,
            }
        }
    }

    pub(crate) fn take(&self) -> Option<Received> {
        let info = self.0.get_ref().read_signal().ok()??;
        let sender = match info.ssi_code {
            SI_KERNEL => Sender::Terminal,
            _ => Sender::Process(Pid::from_raw(info.ssi_pid.cast_signed())),
        };
        Some(Received { signal: Signal::from_named_raw(info.ssi_signo.cast_signed())?, sender })
    }
}

/// Stops the group of this process, although SIGTSTP is blocked here.
pub(crate) fn stop_own_group() {
    let _stopped = kill_current_process_group(Signal::TSTP);
    let_through(Maskable::SIGTSTP);
}

/// Asks the kernel to kill this process when the thread that started it ends. Returns `false` if it refuses.
pub(crate) fn die_with_parent() -> bool {
    set_parent_process_death_signal(Some(Signal::KILL)).is_ok()
}

/// Makes this process the parent of the orphans among its descendants.
pub(crate) fn adopt_orphans() {
    let _left_to_init = set_child_subreaper(Some(getpid()));
}

/// Resolves when a process ends, which need not be a child. `None` if the caller has to poll.
pub(crate) fn end_of(process: Pid) -> Option<impl Future<Output = ()>> {
    let end = watch(pidfd_open(process, PidfdFlags::empty()).ok()?).ok()?;
    Some(async move { drop(end.readable().await) })
}

/// The file of this program. `/proc` finds it even if it was replaced on disk.
pub(crate) fn own_program() -> Option<PathBuf> {
    Some(PathBuf::from("/proc/self/exe")).filter(|running| running.exists())
}

/// Sets the name that `ps` and `killall` see.
pub(crate) fn set_own_name(name: &str) {
    let _only_a_name = fs::write("/proc/self/comm", name);
}

/// The offset of an inherited descriptor.
pub(crate) fn offset_of(descriptor: RawFd) -> Option<u64> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).ok()?;
    info.lines().find_map(|line| line.strip_prefix("pos:"))?.trim().parse().ok()
}

/// The event of `poll` for a socket whose peer has stopped writing.
pub(crate) const PEER_CLOSED: PollFlags = PollFlags::RDHUP;

/// Whether an empty pipe has no writer. `poll` doesn't tell a reader that has opened a FIFO after its last writer left.
pub(crate) fn has_no_writer(pipe: impl AsFd) -> bool {
    io::pipe().is_ok_and(|(_reader, writer)| tee(pipe, writer, 1, SpliceFlags::NONBLOCK) == Ok(0))
}

/// A watch for reads from a pipe, by any process.
pub(crate) struct ReadWatch(OwnedFd);

impl ReadWatch {
    /// `None` if the kernel would not report them: the pipe is another user's, or this kernel has no events for pipes.
    pub(crate) fn of(file: impl AsFd) -> Option<Self> {
        let events = Self(inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK).ok()?);
        let add =
            |file: RawFd| inotify::add_watch(&events.0, format!("{DESCRIPTORS}/{file}"), inotify::WatchFlags::ACCESS);
        let (reader, writer) = io::pipe().ok()?;
        let trial = add(reader.as_raw_fd()).ok()?;
        rustix::io::write(&writer, &[0]).and_then(|_| rustix::io::read(&reader, &mut [0])).ok()?;
        let works = events.take();
        inotify::remove_watch(&events.0, trial).and_then(|()| add(file.as_fd().as_raw_fd())).ok()?;
        // The removal is an event too.
        events.take();
        works.then_some(events)
    }

    /// Whether there was a read since the last call. The kernel merges equal events, so one call takes all.
    pub(crate) fn take(&self) -> bool {
        rustix::io::read(&self.0, &mut [0; 1_024]).is_ok()
    }
}

#[expect(deprecated, reason = "`AsyncFd::new` is sound for an owned descriptor, and its successor is unsafe")]
fn watch<T: AsRawFd>(owned: T) -> io::Result<AsyncFd<T>> {
    AsyncFd::new(owned)
}
