//! The holder's work while a job runs under a cluster's lock: it tells exec the lease, and stops the job if exec can't.

use std::time::Duration;

use lockstead_client::{Guard, Lease};
use rustix::process::Pid;
use tokio::time::{Instant, sleep, sleep_until};

use super::job::Job;
use super::messages::{ExecMessage, HolderMessage, Messages};
use super::times::Times;

/// The interval at which the holder checks for a renewal while exec waits for one.
const POLL: Duration = Duration::from_millis(20);

/// A hold that is being renewed. Once it is lost, it is never held again.
pub(super) trait Hold {
    /// How long to count on it if no further renewal succeeds.
    fn lease(&self) -> Lease;
    /// Waits until it is lost. Nothing is missed if this is cancelled.
    async fn lost(&self);
    /// Its [`HolderMessage::Held`].
    fn message(&self, lease: Lease, times: Times) -> HolderMessage;
}

impl Hold for Guard {
    fn lease(&self) -> Lease {
        self.lease()
    }

    async fn lost(&self) {
        self.lost().await;
    }

    fn message(&self, lease: Lease, times: Times) -> HolderMessage {
        HolderMessage::Held { name: self.name().to_owned(), fence: self.fence(), lease, times, period: self.period() }
    }
}

/// Tells exec of the hold, and watches until the command has ended. Returns the message that says how to end the hold.
pub(super) async fn watch(
    messages: &mut Messages,
    hold: &impl Hold,
    times: Times,
    exec: Pid,
    daemons: &[String],
) -> ExecMessage {
    messages.send(&hold.message(hold.lease(), times)).await;
    let mut job = None;
    let mut lease = hold.lease();
    let (mut is_started, mut is_asked, mut is_lost, mut is_stopped) = (false, false, false, false);
    // An exec that was stopped before it started the command must not keep the lock from others.
    let start_by = Instant::now() + times.ttl / 2;
    loop {
        tokio::select! {
            biased;
            message = messages.receive() => match message {
                Some(ExecMessage::GetLease) => (is_asked, is_started) = (true, true),
                Some(ExecMessage::Started { group, fence }) => {
                    job = Some(Job::of_other_exec(exec, Pid::from_raw(group), fence, daemons));
                }
                Some(message) => return message,
                None => {
                    // Exec has died.
                    let Some(mut job) = job else { return ExecMessage::Unused };
                    job.stop(times, Some(hold.lease())).await;
                    job.until_gone().await;
                    return ExecMessage::Release(None);
                }
            },
            () = sleep_until(start_by), if !is_started => return ExecMessage::Unused,
            () = hold.lost(), if !is_lost => {
                is_lost = true;
                messages.send(&HolderMessage::Lost).await;
            }
            () = until_renewed(hold, times), if is_asked && !is_lost => {
                (is_asked, lease) = (false, hold.lease());
                messages.send(&hold.message(lease, times)).await;
            }
            // Exec would have killed the command by now, unless it is stopped itself.
            () = lease.until_left(times.reserve / 2), if job.is_some() && !is_stopped => {
                let newest = hold.lease();
                if newest.valid_for() > lease.valid_for() {
                    lease = newest;
                } else if let Some(job) = &mut job {
                    is_stopped = true;
                    job.kill().await;
                }
            }
        }
    }
}

async fn until_renewed(hold: &impl Hold, times: Times) {
    while hold.lease().valid_for() <= times.ttl / 2 {
        sleep(POLL).await;
    }
}
