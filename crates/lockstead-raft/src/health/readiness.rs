//! Readiness: whether requests that come to this node get decided.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use lockstead_core::{Caller, Get, LockKey, LockName, Op};
use tokio::time::{Instant, sleep};

use super::Health;
use crate::error::NotReady;
use crate::store::Machine;

/// The pause after a probe that failed.
const READ_AGAIN: Duration = Duration::from_millis(50);
/// See [`Health::is_cut_off`].
const CUT_OFF_AFTER: Duration = Duration::from_mins(1);

impl Health {
    /// Returns the first reason why this node should get no requests.
    pub(crate) fn readiness(&self) -> Result<(), NotReady> {
        if let Some(tls) = &self.node.config.tls {
            tls.readiness(UNIX_EPOCH + Duration::from_millis(self.node.host.clock.wall().0))?;
        }
        if self.node.cluster_id().is_none() || !self.node.knows_members() {
            return Err(NotReady::NotJoined);
        }
        if !self.node.is_voter() {
            return Err(NotReady::NotVoter);
        }
        if let Some(doubt) = self.node.may_vote.doubt() {
            return Err(NotReady::Doubted(doubt));
        }
        if !self.node.machine.with(Machine::is_complete) {
            return Err(NotReady::CatchingUp);
        }
        // The pause between two reads, and the time for both.
        let age_max = self.node.config.election() * 2 + self.node.timing.contact() * 2;
        let is_decided = self.last_success.borrow().is_some_and(|sent| sent.elapsed() <= age_max);
        match self.node.active_leader() {
            // Only a leader knows whether enough of them vote by now.
            Some(_) if self.node.is_being_founded() => return Err(NotReady::Founding),
            Some(_) if is_decided => {}
            _ => return Err(NotReady::NoLeader),
        }
        if self.node.may_vote.votes() { Ok(()) } else { Err(NotReady::Unproven) }
    }

    /// Whether no probe has succeeded for a minute.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.last_success.borrow().is_none_or(|sent| sent.elapsed() > CUT_OFF_AFTER)
    }

    /// Keeps finding out whether requests that come to this node are decided, until it is dropped.
    ///
    /// A follower may hear a leader that no quorum follows, and one that it cannot reach itself. So each node asks for a
    /// read now and then, on the way that its clients' requests take. A leader that takes requests need not: its quorum
    /// answers tell.
    pub(crate) async fn keep_probing(self: Arc<Self>) {
        let name = LockName::parse("is anybody there").expect("a name of 16 bytes");
        let read = Op::Get(Get { lock: LockKey::in_default(&name) });
        let every = self.node.config.election() * 2;
        loop {
            let sent = Instant::now();
            let is_decided = if self.leader.is_open() {
                self.node.is_active(self.node.id())
            } else {
                self.requests.submit(Caller::Trusted, read.clone(), self.node.timing.contact()).await.is_ok()
            };
            if is_decided {
                self.last_success.send_replace(Some(sent));
                sleep(every).await;
            } else {
                sleep(READ_AGAIN).await;
            }
        }
    }
}
