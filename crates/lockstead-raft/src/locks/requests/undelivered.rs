//! A reply that is held back until the other replies of its HTTP batch are ready.
//!
//! Invariant: a new grant is either delivered with time left, or given back.

use std::sync::Arc;

use lockstead_core::{GiveBack, Op, Outcome};

use super::Requests;
use super::reply::Reply;
use crate::cluster::node::Leader;
use crate::error::SubmitError;
use crate::host::{Clock, ClockPair, SystemClock};

/// A reply that its client has not been sent yet. Dropping it gives its grant back.
pub struct Undelivered<'a> {
    reply: Reply,
    clock: &'a dyn Clock,
    received: ClockPair,
    grant: PendingGrant<'a>,
}

/// A new grant, which is given back on drop. The leader is `None` if this node made the grant.
pub(super) struct PendingGrant<'a>(Option<(&'a Requests, Option<Arc<Leader>>, GiveBack)>);

impl Requests {
    /// Guards the outcome of `op` if it is a new grant. `leader` is the node that made it, unless that is this one.
    pub(super) fn pending_grant(&self, op: &Op, outcome: &Outcome, leader: Option<&Arc<Leader>>) -> PendingGrant<'_> {
        let give_back = op.acquired_lock().and_then(|lock| outcome.give_back(lock));
        PendingGrant(give_back.map(|give_back| (self, leader.cloned(), give_back)))
    }

    pub(super) fn undelivered<'a>(
        &'a self,
        reply: Reply,
        received: ClockPair,
        grant: PendingGrant<'a>,
    ) -> Undelivered<'a> {
        Undelivered { reply, clock: &*self.node.host.clock, received, grant }
    }

    /// A refusal by this node itself.
    pub(super) fn refusal(&self, outcome: Outcome) -> Undelivered<'_> {
        self.undelivered(Reply { outcome, waited_ms: 0 }, self.node.host.clock.elapsed(), PendingGrant(None))
    }
}

/// A reply that no leader has made, so it has no grant to give back.
impl From<Reply> for Undelivered<'_> {
    fn from(reply: Reply) -> Self {
        Self { reply, clock: &SystemClock, received: SystemClock.elapsed(), grant: PendingGrant(None) }
    }
}

impl Undelivered<'_> {
    /// The reply as it is.
    #[must_use]
    pub fn peek(&self) -> &Reply {
        &self.reply
    }

    /// The reply, for a caller that has awaited nothing since it came.
    pub(super) fn deliver_at_once(mut self) -> Reply {
        self.grant.0 = None;
        self.reply
    }

    /// The reply, with what is left of its hold now. It has to be written without a wait.
    ///
    /// # Errors
    /// [`SubmitError::OutcomeUnknown`] if nothing is left of the hold.
    pub fn deliver(mut self) -> Result<Reply, SubmitError> {
        let passed_ms = self.clock.elapsed().ms_since_at_most(self.received);
        let reply = self.reply.aged(|left_ms| left_ms.saturating_sub(passed_ms))?;
        self.grant.0 = None;
        Ok(reply)
    }
}

impl Drop for PendingGrant<'_> {
    fn drop(&mut self) {
        match self.0.take() {
            Some((requests, Some(leader), grant)) => requests.node.links.give_back_to(leader.id, &leader.member, grant),
            Some((requests, None, grant)) => requests.leader.give_back(grant),
            None => {}
        }
    }
}
