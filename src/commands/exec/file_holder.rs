//! The holder of a file lock. It has the locked files open, so it holds the lock for as long as it runs, also for
//! processes of the job that have closed them.
//!
//! It inherits those files. But if exec may have to wait, it starts the holder before, so that this start doesn't
//! lengthen each turn of a queue. It then sends the files through a socket, which is the holder's stderr.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, IntoRawFd, RawFd};
use std::os::unix::net::UnixStream;

use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use rustix::process::{Pid, getpid};

use super::args::ExecHoldArgs;
use super::daemons::Leftovers;
use super::job::Job;
use super::messages::{ExecMessage, HolderMessage, Messages};
use super::times::Times;
use crate::system::processes::Process;
use crate::system::{further_descriptors, platform};

/// Room for the lock file and its guard.
const CONTROL_BYTES: usize = cmsg_space!(ScmRights(2));

/// Exec's side: sends the locked files. Returns `false` if the holder has ended, or a sandbox forbids the call.
pub(super) fn send_files(socket: &UnixStream, files: &[BorrowedFd<'_>]) -> bool {
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(files))
        && sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty()).is_ok()
}

/// If this fails, the files stay in the socket, and keep their lock there.
fn receive_files() -> Vec<RawFd> {
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(io::stderr(), &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty());
    match received.ok().and(control.drain().next()) {
        Some(RecvAncillaryMessage::ScmRights(files)) => files.map(IntoRawFd::into_raw_fd).collect(),
        _ => Vec::new(),
    }
}

/// This holder may outlive exec, and must not keep the caller's pipes and other locks open then. This runs before the
/// process opens anything itself.
pub(super) fn close_other_descriptors(locked_files: &[RawFd]) {
    close(further_descriptors().into_iter().filter(|it| !locked_files.contains(it)));
}

fn close(descriptors: impl IntoIterator<Item = RawFd>) {
    for descriptor in descriptors {
        let _closed = nix::unistd::close(descriptor);
    }
}

/// Holds the lock until exec dismisses this process, or until the job is gone.
pub(super) async fn hold(args: &ExecHoldArgs, messages: &mut Messages, times: Times, exec: Pid) {
    messages.send(&HolderMessage::Ready).await;
    let Some(ExecMessage::Started { group, fence }) = messages.receive().await else { return };
    let locked_files = if args.locked_file.is_empty() { receive_files() } else { args.locked_file.clone() };
    let mut job = Job::of_other_exec(exec, Pid::from_raw(group), fence, &args.exec.leave);
    let mut leftovers = match messages.receive().await {
        Some(ExecMessage::Linger(leftovers)) => {
            job.command_has_finished();
            leftovers
        }
        // The next waiter need not wait until this process has exited.
        Some(_) => return close(locked_files),
        None => {
            job.stop(times, None).await;
            Leftovers::default()
        }
    };
    job.until_gone().await;
    leftovers.daemons.extend(job.processes().ids().daemons);
    unlock_for_daemons(&locked_files, &leftovers, exec);
}

/// Once the job's work has ended: frees the lock if only the job's daemons would keep it.
#[expect(deprecated, reason = "the successor of `flock` needs an owned descriptor, and these are inherited")]
fn unlock_for_daemons(locked_files: &[RawFd], job: &Leftovers, exec: Pid) {
    let has_lock = |process: &Process| {
        locked_files.iter().any(|file| process.has_locked(format!("{}/{file}", platform::DESCRIPTORS).as_ref()))
    };
    // The holder doesn't know a process of the job that has left both its group and its mark behind.
    let is_work = |process: &Process| {
        let id = process.id.as_raw_pid();
        let is_other = ![getpid(), exec].contains(&process.id) && !job.daemons.contains(&id);
        is_other && !process.is_zombie && (job.work.contains(&id) || has_lock(process))
    };
    if !job.daemons.is_empty() && !Process::all().iter().any(is_work) {
        for file in locked_files {
            let _kept_by_the_daemons = nix::fcntl::flock(*file, nix::fcntl::FlockArg::Unlock);
        }
    }
}
