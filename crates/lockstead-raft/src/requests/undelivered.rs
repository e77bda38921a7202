//! A reply that waits for the other replies of its batch.
//!
//! Invariant: a fresh grant is either delivered with time left, or given back.

use std::time::Duration;

use futures::TryFutureExt as _;
use lockstead_core::{Caller, GiveBack, Op};

use crate::error::SubmitError;
use crate::host::ClockPair;
use crate::leader::queue::Reply;
use crate::replica::Replica;
use crate::requests::route::{Leader, aged};

/// A reply that its client has not been sent yet. Dropping it gives its grant back.
pub struct Undelivered<'a> {
    reply: Reply,
    received: ClockPair,
    unread: Unread<'a>,
}

/// A fresh grant, and the other node that made it, if it was another.
struct Unread<'a>(Option<(&'a Replica, Option<Box<Leader>>, GiveBack)>);

impl Replica {
    /// As [`Replica::submit`], for a caller that does not pass the reply on at once.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub fn submit_undelivered(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> impl Future<Output = Result<Undelivered<'_>, SubmitError>> {
        let lock = op.acquired_lock().cloned();
        self.carry(by, op, time_left).map_ok(move |(reply, other_node)| {
            let give_back = lock.and_then(|lock| reply.outcome.give_back(&lock));
            let unread = Unread(give_back.map(|give_back| (self, other_node, give_back)));
            Undelivered { reply, received: ClockPair::now(), unread }
        })
    }
}

impl Undelivered<'_> {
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
        let passed_ms = ClockPair::now().ms_since_at_most(self.received);
        let reply = aged(self.reply, |left_ms| left_ms.saturating_sub(passed_ms))?;
        self.unread.0 = None;
        Ok(reply)
    }
}

/// A reply of a node that gives nothing back.
impl From<Reply> for Undelivered<'_> {
    fn from(reply: Reply) -> Self {
        Self { reply, received: ClockPair::now(), unread: Unread(None) }
    }
}

impl Drop for Unread<'_> {
    fn drop(&mut self) {
        match self.0.take() {
            Some((replica, Some(leader), grant)) => replica.node.links.give_back_to(leader.id, &leader.member, grant),
            Some((replica, None, grant)) => replica.give_back(grant),
            None => {}
        }
    }
}
