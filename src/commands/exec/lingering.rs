//! Lingering holders. No lock expires during an outage, so a hold that could not be released would be in the way of exec's
//! own next run. If there may be one, the holder reports its exit code and stays, while its client goes on releasing.
//! With `--owner`, a holder stays to renew the hold between the runs.
//!
//! Invariants:
//! 1. A holder lingers only after the job is gone.
//! 2. It ends with exec, and says nothing.

use std::cell::RefCell;
use std::os::fd::OwnedFd;
use std::time::Duration;

use lockstead_client::Client;
use tokio::time::{sleep, timeout};
use tracing::subscriber::{NoSubscriber, set_default};

use super::args::ExecArgs;
use super::children::Started;
use super::in_the_way;
use super::messages::{ExecMessage, HolderMessage, Messages};
use crate::output::{Exit, logging};

/// How long after the end of an outage the release may take. The next holder may reach a node first.
pub(super) const RELEASE_TIME_MAX: Duration = Duration::from_secs(3);
/// The client gives its release up after this time.
const LINGER_TIME_MAX: Duration = Duration::from_hours(1);
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Exec's side: the holders that linger, each with the pipe whose end would end it.
#[derive(Default)]
pub(super) struct Lingering(RefCell<Vec<(Started, OwnedFd)>>);

impl Lingering {
    pub(super) fn add(&self, holder: &Started, messages: &Messages) {
        self.0.borrow_mut().extend(messages.keep_open().map(|pipe| (holder.clone(), pipe)));
    }

    pub(super) fn has_holder(&self) -> bool {
        let mut holders = self.0.borrow_mut();
        holders.retain(|(holder, _)| holder.status().is_none());
        !holders.is_empty()
    }
}

/// Whether a holder that has carried out `order` with this `exit` has to linger. A kept lock is never released, and a lost
/// one must not skip its delay.
pub(super) fn is_needed(args: &ExecArgs, order: &ExecMessage, exit: Exit) -> bool {
    let may_be_held = exit == Exit::Unavailable || exit == Exit::Lost && args.delay.is_zero();
    may_be_held && !matches!(order, ExecMessage::Keep) && (args.repeat || args.retries > 0)
}

/// The holder's side: tells exec its `exit`, and returns once `work` or exec has ended.
pub(super) async fn linger(work: impl Future, exit: Exit, messages: &mut Messages) {
    // The holder's last lines come before exec's next ones. Then the next holder reports the outage.
    logging::STDERR.flush();
    let _silence = set_default(NoSubscriber::default());
    messages.send(&HolderMessage::Lingers(exit.code())).await;
    tokio::select! {
        _ = work => {}
        _exec_has_ended = messages.receive::<ExecMessage>() => {}
    }
}

/// Waits until a hold has ended, or the client has given its release up.
pub(super) async fn until_released(name: &str, fence: u64, client: &Client) {
    let hold_has_ended = async {
        while in_the_way::holders(name, client)
            .await
            .is_none_or(|holders| holders.iter().any(|holder| holder.fence.0 == fence && holder.cooldown.is_none()))
        {
            sleep(LOOK_UP_INTERVAL).await;
        }
    };
    let _given_up = timeout(LINGER_TIME_MAX, hold_has_ended).await;
}
