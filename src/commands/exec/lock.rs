//! The lock as exec sees it: one interface over a cluster's lease and a locked file.

use std::future::pending;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use lockstead_client::Lease;
use rustix::process::{Pid, Signal};
use tokio::time::{Instant, sleep_until, timeout};

use super::args::ExecArgs;
use super::children::{Children, Started, this_program};
use super::git_hint::{self, NewFiles};
use super::lingering::Lingering;
use super::messages::{ExecMessage, HolderMessage, Messages};
use super::on_file::HeldFile;
use super::retry::Earlier;
use super::schedule::Turn;
use super::times::Times;
use super::{file_holder, file_wait};
use crate::options::{Backend, Files, move_behind_command};
use crate::output::{Exit, Failure};

/// The holder has at least this long to answer, even if the lease seems to be over: exec may have been stopped alone.
const ANSWER_TIME_MIN: Duration = Duration::from_millis(50);
/// How long the holder may take to withdraw a request.
const WITHDRAW_TIME_MAX: Duration = Duration::from_secs(1);

/// A lock that was granted. If this is dropped, the holder stops the job and releases the lock.
pub(super) struct Lock {
    /// Of a pool, this is the lock that was granted.
    pub(super) name: String,
    /// 0 for a file lock without a fencing token.
    pub(super) fence: u64,
    /// The start of the period of a scheduled job.
    pub(super) period: Option<SystemTime>,
    pub(super) times: Times,
    pub(super) holder: Started,
    messages: Messages,
    kind: Kind,
}

enum Kind {
    Cluster(KnownLease),
    File(HeldFile),
    /// A file lock in which exec has no part any more.
    Closed,
}

/// The newest lease that exec has heard of.
struct KnownLease {
    lease: Lease,
    /// The time at which exec asked the holder for a newer lease, while the reply is outstanding.
    asked: Option<Instant>,
}

impl Lock {
    /// Takes the lock. Breaks with an exit code if it is refused, or if `interrupted` ends first.
    pub(super) async fn take(
        args: &ExecArgs,
        turn: Option<&Turn>,
        (earlier, lingering): (&Earlier, &Lingering),
        children: &Children,
        interrupted: impl Future<Output = Exit>,
    ) -> Result<ControlFlow<Exit, Self>, Failure> {
        if let Backend::Files(files) = args.resolve_backend()? {
            let args = &args.clone().preferring_others(&earlier.failed_on);
            return Self::take_file(args, &files, earlier, children, interrupted).await;
        }
        let mut options = Vec::from_iter(turn.map(|turn| format!("--turn={}", serde_json::json!(turn))));
        options.extend(earlier.as_options());
        options.extend(lingering.has_holder().then(|| "--follows-release".to_owned()));
        let (holder, mut messages) = start_holder(children, options, Stdio::inherit())?;
        let message = tokio::select! {
            biased;
            exit = interrupted => {
                drop(messages);
                let _it_goes_on_alone = timeout(WITHDRAW_TIME_MAX, children.until_ended(&holder)).await;
                return Ok(ControlFlow::Break(exit));
            }
            message = messages.receive() => message,
        };
        if let Some(HolderMessage::Held { name, fence, lease, times, period }) = message {
            let kind = Kind::Cluster(KnownLease { lease, asked: None });
            return Ok(ControlFlow::Continue(Self { name, fence, period, times, holder, messages, kind }));
        }
        match Exit::of(children.until_ended(&holder).await) {
            exit @ Exit::Signal(number) => {
                Err(Failure::new(exit, format!("the command never started: signal {number} ended the lock's holder")))
            }
            // The holder has said why.
            exit => Ok(ControlFlow::Break(exit)),
        }
    }

    async fn take_file(
        args: &ExecArgs,
        files: &Files,
        earlier: &Earlier,
        children: &Children,
        interrupted: impl Future<Output = Exit>,
    ) -> Result<ControlFlow<Exit, Self>, Failure> {
        let times = Times::of(args)?;
        let new_files: Vec<_> = args.terms.names(&args.name).iter().filter_map(|it| NewFiles::of(files, it)).collect();
        let may_wait = args.wait.length() != Some(Duration::ZERO);
        let mut early = may_wait.then(|| start_early_holder(children)).flatten();
        let taking = async {
            let taken = file_wait::take(args, files, earlier).await?;
            git_hint::say_what_to_ignore(&new_files, children).await;
            let file = match taken {
                ControlFlow::Continue(file) => file,
                ControlFlow::Break(exit) => return Ok(ControlFlow::Break(exit)),
            };
            let descriptors = file.descriptors();
            let options = descriptors.iter().map(|it| format!("--locked-file={}", it.as_raw_fd())).collect();
            let (holder, mut messages) =
                match early.take_if(|(_, socket)| file_holder::send_files(socket, &descriptors)) {
                    Some((started, _)) => started,
                    // This holder may outlive exec, and must not keep the caller's pipe open then.
                    None => start_holder(children, options, Stdio::null())?,
                };
            // Wait until the holder has set its process name. An enclosing exec recognises this exec by that name, and
            // would otherwise signal the command itself.
            let _ready_or_gone = messages.receive::<HolderMessage>().await;
            let name = file.name.clone();
            let fence = file.fence();
            Ok(ControlFlow::Continue(Self {
                name,
                fence,
                period: None,
                times,
                holder,
                messages,
                kind: Kind::File(file),
            }))
        };
        let taken = tokio::select! {
            taken = taking => taken,
            exit = interrupted => Ok(ControlFlow::Break(exit)),
        };
        if let Some(((unused, _), _)) = early {
            unused.send(Signal::KILL);
            children.end_within(&unused, WITHDRAW_TIME_MAX).await;
        }
        taken
    }

    /// `None` for a file lock, which does not expire.
    pub(super) fn lease(&self) -> Option<Lease> {
        match &self.kind {
            Kind::Cluster(known) => Some(known.lease),
            Kind::File(_) | Kind::Closed => None,
        }
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.kind, Kind::File(_))
    }

    /// Tells the holder which process group the command will have.
    pub(super) async fn announce_start(&mut self, group: Pid) {
        self.tell_holder(&ExecMessage::Started { group: group.as_raw_pid(), fence: self.fence }).await;
    }

    /// Frees a file lock before exec and the job's daemons have ended.
    pub(super) fn unlock_file(self) {
        if let Kind::File(file) = self.kind {
            file.unlock();
        }
    }

    /// Ends exec's own part in a file lock, so that the next waiter need not wait until exec has exited.
    pub(super) fn close_file(&mut self) {
        match std::mem::replace(&mut self.kind, Kind::Closed) {
            Kind::File(file) => file.close(),
            other => self.kind = other,
        }
    }

    pub(super) async fn tell_holder(&mut self, message: &ExecMessage) {
        self.messages.send(message).await;
    }

    /// Waits until the holder says that it lingers after its last order, and returns its exit code.
    pub(super) async fn until_lingering(&mut self, lingering: &Lingering) -> u8 {
        while let Some(message) = self.messages.receive().await {
            if let HolderMessage::Lingers(code) = message {
                lingering.add(&self.holder, &self.messages);
                return code;
            }
        }
        pending().await
    }

    /// Checks that the lock is held with time to spare. Exec may have been paused, so the lease that it knows may be
    /// stale.
    pub(super) async fn confirm(&mut self) -> bool {
        let known = match &mut self.kind {
            Kind::Cluster(known) => known,
            Kind::File(file) => return file.check(),
            Kind::Closed => return false,
        };
        self.messages.send(&ExecMessage::GetLease).await;
        while let Ok(Some(HolderMessage::Held { lease, .. })) = timeout(self.times.ttl, self.messages.receive()).await {
            (known.lease, known.asked) = (lease, None);
            if !lease.valid_for().is_zero() {
                return true;
            }
        }
        false
    }

    /// Waits until the job has to be stopped. Nothing is lost if this is cancelled.
    pub(super) async fn until_lost(&mut self) {
        let known = match &mut self.kind {
            Kind::Cluster(known) => known,
            Kind::File(file) => return file.until_lost().await,
            Kind::Closed => return,
        };
        loop {
            tokio::select! {
                biased;
                message = self.messages.receive() => match message {
                    Some(HolderMessage::Held { lease, .. }) => (known.lease, known.asked) = (lease, None),
                    Some(HolderMessage::Ready | HolderMessage::Lingers(_)) => {}
                    Some(HolderMessage::Lost) | None => return,
                },
                () = known.until_due(self.times) => {
                    if known.asked.is_some() {
                        return;
                    }
                    self.messages.send(&ExecMessage::GetLease).await;
                    known.asked = Some(Instant::now());
                }
            }
        }
    }
}

impl KnownLease {
    /// Waits until half of the lease is over, when it should have been renewed. If the holder has been asked already,
    /// waits until there is just enough time left to stop the job.
    async fn until_due(&self, times: Times) {
        let Some(asked) = self.asked else { return self.lease.until_left(times.ttl / 2).await };
        self.lease.until_left(times.grace + times.reserve).await;
        sleep_until(asked + ANSWER_TIME_MIN).await;
    }
}

/// Starts the holder of a file lock that exec doesn't have yet. The socket is for the locked files.
fn start_early_holder(children: &Children) -> Option<((Started, Messages), UnixStream)> {
    let (socket, of_holder) = UnixStream::pair().ok()?;
    Some((start_holder(children, Vec::new(), OwnedFd::from(of_holder).into()).ok()?, socket))
}

fn start_holder(children: &Children, options: Vec<String>, stderr: Stdio) -> Result<(Started, Messages), Failure> {
    let mut command = this_program("exec-hold");
    command.args(options);
    let mut words = std::env::args_os().collect();
    move_behind_command(&mut words, 1);
    command.args(words.iter().skip(2)).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
    let started = children.spawn(&mut command).and_then(|(holder, child)| {
        let (to_holder, from_holder) = child.stdin.zip(child.stdout).ok_or(io::ErrorKind::BrokenPipe)?;
        Ok((holder, Messages::new(from_holder.into(), to_holder.into())?))
    });
    started.map_err(|error| {
        Failure::new(Exit::Internal, format!("the process that holds the lock can't be started: {error}"))
    })
}
