//! The compare-and-swap loop that every command and script about keys goes through.
//!
//! It guesses that the locks are free, evaluates the work on that guess, and sends the result to the leader as a swap.
//! If the leader finds the locks in another state, it evaluates the work again on that state.
//!
//! Invariants:
//! 1. Nothing is evaluated again after a change whose outcome is unknown. That could mistake the caller's own change
//!    for another client's, and refuse a client that has the lock.
//! 2. No client is told of a hold whose TTL may be over.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use lockstead_api::REQUEST_GRACE_MS;
use lockstead_core::swap::{Change, Step, Swap};
use lockstead_core::{Caller, Op, Outcome, RequestId};
use lockstead_raft::SubmitError;
use tokio::time::{Instant, sleep};

use super::draft::Draft;
use super::failure::Failure;
use super::origin;
use super::resp::Reply;
use super::scripts::{Invocation, Scripts};
use crate::node::Locks;
use crate::outcome::{RequestEcho, body_of};

const ATTEMPTS_MAX: usize = 8;
/// The pause before a swap is sent again.
const PAUSE: Duration = Duration::from_millis(20);

/// A command about keys, or a script.
pub(super) enum Work<'a> {
    Command(&'a str, &'a [Vec<u8>]),
    Script(&'a Scripts, Arc<Invocation>),
}

impl Work<'_> {
    /// The reply if the locks are as in `draft`, and the steps of the swap that makes this reply true.
    async fn evaluate(&self, draft: &Draft) -> (Reply, Vec<Step>) {
        let evaluated = match self {
            Self::Command(command, arguments) => {
                let mut draft = draft.clone();
                draft.run(command, arguments).map(|reply| (reply, draft))
            }
            Self::Script(scripts, invocation) => scripts.evaluate(invocation, draft).await,
        };
        let changed = evaluated.and_then(|(reply, changed)| Ok((reply, changed.steps()?)));
        let (reply, steps) = changed.unwrap_or_else(|failure| (Reply::Error(failure), draft.read_only_steps()));
        if let Self::Script(_, invocation) = self
            && steps.iter().any(|step| matches!(step.change, Some(Change::Take(..))))
        {
            invocation.script.takes_locks.store(true, Ordering::Relaxed);
        }
        (reply, steps)
    }

    /// Whether this is a script that has never taken a lock, so that it probably renews or releases one.
    fn only_changes_held_locks(&self) -> bool {
        matches!(self, Self::Script(_, invocation) if !invocation.script.takes_locks.load(Ordering::Relaxed))
    }

    /// Runs the work on the locks of `draft`, until the leader confirms its result.
    pub(super) async fn decide(&self, node: &impl Locks, by: &Caller, mut draft: Draft) -> Result<Reply, Failure> {
        for attempt in 0..ATTEMPTS_MAX {
            let is_guess = attempt == 0 && draft.has_keys();
            let (reply, steps) = if is_guess && self.only_changes_held_locks() {
                (None, draft.read_only_steps())
            } else {
                let (reply, steps) = self.evaluate(&draft).await;
                if !is_guess && steps.iter().all(|step| step.change.is_none()) {
                    return Ok(reply);
                }
                (Some(reply), steps)
            };
            let mut swap = Swap { request_id: request_id()?, steps };
            if !swap.is_possible() {
                origin::remove_from(&mut swap.steps);
            }
            if !swap.is_possible() {
                return Err(Failure::general("the keys and values that are changed at once take more than 32 KiB"));
            }
            match send(node, by, &swap).await? {
                Outcome::Swapped => {
                    if let Some(reply) = reply {
                        return Ok(reply);
                    }
                }
                Outcome::Seen(found) => draft = draft.as_found(found),
                Outcome::OtherKey => return Err(Failure::Forbidden("the lock was taken with another key".to_owned())),
                Outcome::LimitExceeded { .. } => return Err(Failure::TooManyLocks),
                outcome => {
                    let refused = body_of(RequestEcho::about(""), lockstead_raft::Reply { outcome, waited_ms: 0 });
                    return Err(refused.err().map_or(Failure::OutcomeUnknown, Failure::refused));
                }
            }
        }
        Err(Failure::TryAgain("the lock keeps changing".to_owned()))
    }
}

/// Sends a swap until the leader decides it, or the time is up.
async fn send(node: &impl Locks, by: &Caller, swap: &Swap) -> Result<Outcome, Failure> {
    let (begun, mut may_be_done) = (Instant::now(), false);
    let deadline = begun + Duration::from_millis(REQUEST_GRACE_MS);
    loop {
        let time_left = deadline.saturating_duration_since(Instant::now());
        match node.submit(by.clone(), Op::Swap(swap.clone()), time_left).await.map(|reply| reply.outcome) {
            Ok(Outcome::Swapped) if shortest_ttl(swap).is_some_and(|ttl| begun.elapsed() >= ttl) => break,
            Ok(outcome) if outcome == Outcome::Swapped || !may_be_done => return Ok(outcome),
            Ok(_) => break,
            Err(why) => may_be_done |= why == SubmitError::OutcomeUnknown && swap.writes(),
        }
        if Instant::now() + PAUSE >= deadline {
            return Err(if may_be_done { Failure::OutcomeUnknown } else { Failure::NoLeader });
        }
        sleep(PAUSE).await;
    }
    Err(Failure::OutcomeUnknown)
}

fn shortest_ttl(swap: &Swap) -> Option<Duration> {
    let ttl = |step: &Step| match step.change.as_ref()? {
        Change::Take(ttl, _) | Change::Retime(ttl, _) => Some(Duration::from_millis(ttl.as_ms())),
        Change::End => None,
    };
    swap.steps.iter().filter_map(ttl).min()
}

fn request_id() -> Result<RequestId, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::General(format!("the node has no random numbers: {error}")))?;
    RequestId::parse(&format!("{:032x}", u128::from_be_bytes(bytes)))
        .map_err(|error| Failure::General(error.to_string()))
}
