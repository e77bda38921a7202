//! The POSIX form. `linux.rs` says what each item is for.

use std::collections::VecDeque;
use std::future::{Pending, poll_fn};
use std::os::fd::{AsFd, RawFd};
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::task::Poll;
use std::time::Duration;
use std::{env, fs, io, iter, thread};

use futures::task::AtomicWaker;
use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal as Maskable};
use rustix::event::PollFlags;
use rustix::process::{Pid, Signal, getpid, kill_current_process_group, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use crate::system::inbox::{Received, Sender};

pub(crate) const DESCRIPTORS: &str = "/dev/fd";

pub(crate) fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A signal that nothing else uses. `sigwait` returns the lowest pending signal, so once it has returned this one, it has
/// returned all earlier ones that ask for the end.
const BARRIER: Maskable = Maskable::SIGVTALRM;
const BARRIER_TIME_MAX: Duration = Duration::from_secs(1);

/// The signals that a thread has taken with `sigwait`. Handlers would replace the dispositions that the command of `exec`
/// must inherit.
pub(crate) struct SignalQueue {
    /// The channel from the thread, and the signals that were read from it on the way to a barrier.
    taken: Mutex<(mpsc::Receiver<Maskable>, VecDeque<Maskable>)>,
    waker: Arc<AtomicWaker>,
}

impl SignalQueue {
    pub(crate) fn open(mut signals: SigSet) -> io::Result<Self> {
        signals.add(BARRIER);
        signals.thread_block()?;
        // macOS discards an ignored signal even if it is blocked, and SIGWINCH is ignored by default.
        for wanted in [Maskable::SIGWINCH, BARRIER].into_iter().filter(|wanted| signals.contains(*wanted)) {
            let _caught_from_now_on = signal(SignalKind::from_raw(wanted as i32))?;
        }
        let ((to_queue, from_thread), waker) = (mpsc::channel(), Arc::new(AtomicWaker::new()));
        let queue = Self { taken: Mutex::new((from_thread, VecDeque::new())), waker: Arc::clone(&waker) };
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            // Some systems let a handler interrupt the wait.
            let waits = iter::repeat_with(|| signals.wait()).filter(|taken| *taken != Err(Errno::EINTR));
            for signal in waits.map_while(Result::ok) {
                let _queue_is_gone = to_queue.send(signal);
                if signal != BARRIER {
                    waker.wake();
                }
            }
        })?;
        Ok(queue)
    }

    pub(crate) async fn next(&self) -> Received {
        poll_fn(|context| {
            self.waker.register(context.waker());
            self.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits for the thread to catch up first. Otherwise a job could count as done although it was interrupted.
    pub(crate) fn take(&self) -> Option<Received> {
        let (from_thread, pending) = &mut *self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        pending.extend(from_thread.try_iter().filter(|signal| *signal != BARRIER));
        let _to_itself = kill_process(getpid(), Signal::from_named_raw(BARRIER as i32)?);
        while let Some(signal) = from_thread.recv_timeout(BARRIER_TIME_MAX).ok().filter(|it| *it != BARRIER) {
            pending.push_back(signal);
        }
        let signal = Signal::from_named_raw(pending.pop_front()? as i32)?;
        let is_from_terminal = matches!(signal, Signal::TTIN | Signal::TTOU | Signal::WINCH);
        Some(Received { signal, sender: if is_from_terminal { Sender::Terminal } else { Sender::Unknown } })
    }
}

/// The signal is unblocked first, or the thread of the queue would take it. Linux and macOS both prefer the main thread.
pub(crate) fn stop_own_group() {
    let stop = SigSet::from(Maskable::SIGTSTP);
    let _stopped = (stop.thread_unblock(), kill_current_process_group(Signal::TSTP), stop.thread_block());
}

/// The kernel can't do that, so only the holder stops the command if exec dies.
pub(crate) fn die_with_parent() -> bool {
    true
}

pub(crate) fn adopt_orphans() {}

pub(crate) fn end_of(_process: Pid) -> Option<Pending<()>> {
    None
}

pub(crate) fn own_program() -> Option<PathBuf> {
    env::current_exe().ok()
}

pub(crate) fn set_own_name(_name: &str) {}

/// On macOS, a descriptor's file that is opened again shares its offset.
pub(crate) fn offset_of(descriptor: RawFd) -> Option<u64> {
    rustix::fs::tell(fs::File::open(format!("{DESCRIPTORS}/{descriptor}")).ok()?).ok()
}

pub(crate) const PEER_CLOSED: PollFlags = PollFlags::HUP;

/// On macOS, a descriptor that is opened again is the same reader, which `poll` tells.
pub(crate) fn has_no_writer(_pipe: impl AsFd) -> bool {
    false
}

/// There is no such watch.
pub(crate) enum ReadWatch {}

impl ReadWatch {
    pub(crate) fn of(_file: impl AsFd) -> Option<Self> {
        None
    }

    pub(crate) fn take(&self) -> bool {
        match *self {}
    }
}
