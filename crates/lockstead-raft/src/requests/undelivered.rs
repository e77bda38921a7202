//! A reply that is held back until the other replies of its HTTP batch are ready.
//!
//! Invariant: a new grant is either delivered with time left, or given back.

use std::time::Duration;

use futures::TryFutureExt as _;
use lockstead_core::{Caller, GiveBack, Op};

use super::Requests;
use super::reply::Reply;
use crate::error::SubmitError;
use crate::host::{Clock, ClockPair};
use crate::node::Leader;

/// A reply that its client has not been sent yet. Dropping it gives its grant back.
pub struct Undelivered<'a> {
    reply: Reply,
    clock: &'a dyn Clock,
    received: ClockPair,
    grant: PendingGrant<'a>,
}

/// A new grant, which is given back on drop. The leader is `None` if this node made the grant.
struct PendingGrant<'a>(Option<(&'a Requests, Option<Box<Leader>>, GiveBack)>);

impl Requests {
    /// Submits a request whose reply will not be passed on at once.
    pub(crate) fn submit_undelivered(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> impl Future<Output = Result<Undelivered<'_>, SubmitError>> {
        let lock = op.acquired_lock().cloned();
        self.route(by, op, time_left).map_ok(move |(reply, remote_leader)| {
            let give_back = lock.and_then(|lock| reply.outcome.give_back(&lock));
            let grant = PendingGrant(give_back.map(|give_back| (self, remote_leader, give_back)));
            Undelivered { grant, ..Undelivered::new(reply, &*self.node.host.clock) }
        })
    }
}

impl<'a> Undelivered<'a> {
    /// A reply that was received just now, and whose grant is never given back.
    pub(crate) fn new(reply: Reply, clock: &'a dyn Clock) -> Self {
        Self { reply, clock, received: clock.elapsed(), grant: PendingGrant(None) }
    }

    /// The reply as it is.
    #[must_use]
    pub fn peek(&self) -> &Reply {
        &self.reply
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
