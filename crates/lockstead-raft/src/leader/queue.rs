//! The leader task's queue: how a request gets there, and how its answer gets back to the caller.
//!
//! Invariants:
//! 1. A request is queued, logged (the task proposes a record of it) or withdrawn. Only a queued request can become
//!    logged or withdrawn, each in one atomic step. A logged request is queued again only if its round is undone. So a
//!    withdrawn request is never proposed, and a caller is never told "nothing was changed" about a request that may
//!    take effect.
//! 2. If the caller of a fresh grant is gone, exactly one end gives the grant back. The leader task does so if it could
//!    not send the answer. The [`AnswerReceiver`] does so if the answer was sent but never read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use lockstead_core::{Caller, GiveBack, LocalTime, LockKey, Op, Outcome, RequestNumber, Waits};
use tokio::sync::{mpsc, oneshot};

use crate::host::{Bounds, ClockPair};

const QUEUED: u8 = 0;
const LOGGED: u8 = 1;
const WITHDRAWN: u8 = 2;

/// The sending end of the queue, valid for one term.
#[derive(Clone, Debug)]
pub(crate) struct LeaderQueue {
    pub(crate) term: u64,
    pub(crate) requests: mpsc::Sender<QueuedRequest>,
    pub(crate) notes: mpsc::UnboundedSender<Note>,
}

impl LeaderQueue {
    /// Makes both ends of the queue for one term.
    pub(crate) fn new(term: u64, bounds: &Bounds) -> (Self, Inbox) {
        let (requests_in, requests) = mpsc::channel(bounds.queued_requests);
        let (notes_in, notes) = mpsc::unbounded_channel();
        (Self { term, requests: requests_in, notes: notes_in }, Inbox { requests, notes })
    }

    /// Sends a note to the task. It is lost if the term has just ended, and no note matters beyond its term.
    pub(crate) fn tell(&self, note: Note) {
        let _ = self.notes.send(note);
    }
}

/// A request on its way to the leader's task.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) number: RequestNumber,
    pub(crate) arrived: LocalTime,
    pub(crate) ends: LocalTime,
    pub(crate) by: Caller,
    pub(crate) op: Op,
    pub(crate) sender: AnswerSender,
}

/// A message to the leader task that is not a request. Each caller sends at most one, so the channel needs no bound.
#[derive(Debug)]
pub(crate) enum Note {
    /// The caller of this request is gone, or was told that nothing was changed.
    Withdrawn(RequestNumber),
    /// The caller left before it read its grant.
    GiveBack(GiveBack),
    /// There may be live records to restate.
    Restate,
    /// An operator says that all holders from before a restore are dead.
    EndHoldOff,
    /// A caller asks for a list of the waiters.
    ShowWaits {
        /// The most locks to list.
        shown_max: usize,
        /// The channel for the list.
        to: oneshot::Sender<Waits>,
    },
}

/// The receiving end of the queue, which the leader task owns.
pub(crate) struct Inbox {
    pub(crate) requests: mpsc::Receiver<QueuedRequest>,
    pub(crate) notes: mpsc::UnboundedReceiver<Note>,
}

/// An answer with the moment of its decision.
#[derive(Debug)]
pub(crate) struct Decision {
    pub(crate) outcome: Outcome,
    pub(crate) waited_ms: u64,
    pub(crate) decided_at: ClockPair,
}

/// The leader task's reply to a request.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// The request was decided, and the decision is final.
    Decided(Decision),
    /// This node does not lead any more, and the request changed nothing.
    NotLeader,
    /// This node does not lead any more; a record of the request may still commit.
    Unknown,
}

/// The leader task's end of one request.
#[derive(Debug)]
pub(crate) struct AnswerSender {
    state: Arc<AtomicU8>,
    reply: oneshot::Sender<Delivery>,
}

impl AnswerSender {
    /// Marks the request as logged, before its entry is proposed. Returns `false` if the caller has withdrawn it.
    pub(crate) fn mark_logged(&self) -> bool {
        self.state.compare_exchange(QUEUED, LOGGED, Ordering::SeqCst, Ordering::SeqCst).unwrap_or_else(|was| was)
            != WITHDRAWN
    }

    /// Marks a logged request as queued again, because its round was undone.
    pub(crate) fn mark_queued(&self) {
        let _ = self.state.compare_exchange(LOGGED, QUEUED, Ordering::SeqCst, Ordering::SeqCst);
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.state.load(Ordering::SeqCst) == WITHDRAWN
    }

    /// Sends the answer. Returns it as the error if the caller is gone.
    pub(crate) fn deliver(self, delivery: Delivery) -> Result<(), Delivery> {
        self.reply.send(delivery)
    }

    /// Tells the caller that the term is over, and whether the request may still take effect.
    pub(crate) fn close(self) {
        let logged = self.state.load(Ordering::SeqCst) == LOGGED;
        let _ = self.reply.send(if logged { Delivery::Unknown } else { Delivery::NotLeader });
    }
}

/// The caller's end of one request. Dropping it withdraws the request, or gives an unread grant back.
#[derive(Debug)]
pub(crate) struct AnswerReceiver {
    number: RequestNumber,
    /// The lock, if the request is an acquire.
    lock: Option<LockKey>,
    state: Arc<AtomicU8>,
    reply: Option<oneshot::Receiver<Delivery>>,
    notes: mpsc::UnboundedSender<Note>,
}

/// Makes the two ends of a request.
pub(crate) fn pair(
    number: RequestNumber,
    lock: Option<LockKey>,
    notes: mpsc::UnboundedSender<Note>,
) -> (AnswerSender, AnswerReceiver) {
    let state = Arc::new(AtomicU8::new(QUEUED));
    let (reply_in, reply_out) = oneshot::channel();
    let sender = AnswerSender { state: Arc::clone(&state), reply: reply_in };
    (sender, AnswerReceiver { number, lock, state, reply: Some(reply_out), notes })
}

impl AnswerReceiver {
    /// Waits for the answer. May be called again if the future was dropped before it was ready.
    pub(crate) async fn answer(&mut self) -> Delivery {
        let Some(reply) = &mut self.reply else { return Delivery::Unknown };
        let delivery = reply.await;
        self.reply = None;
        // If the sender was dropped without an answer, the task has ended, and the state tells what may have happened.
        delivery.unwrap_or_else(|_| if self.is_logged() { Delivery::Unknown } else { Delivery::NotLeader })
    }

    /// Withdraws the request if it is queued. Returns `true` if so: the request will then never take effect.
    pub(crate) fn withdraw(&self) -> bool {
        self.state.compare_exchange(QUEUED, WITHDRAWN, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    fn is_logged(&self) -> bool {
        self.state.load(Ordering::SeqCst) == LOGGED
    }
}

impl Drop for AnswerReceiver {
    fn drop(&mut self) {
        let Some(mut reply) = self.reply.take() else { return };
        reply.close();
        let note = match reply.try_recv() {
            Ok(Delivery::Decided(decision)) => {
                self.lock.as_ref().and_then(|lock| decision.outcome.give_back(lock)).map(Note::GiveBack)
            }
            Ok(_) => None,
            Err(_) => {
                self.withdraw();
                Some(Note::Withdrawn(self.number))
            }
        };
        if let Some(note) = note {
            // Sending fails only if the term is over. A grant can be given back only within its term, so the note is
            // not needed then.
            let _ = self.notes.send(note);
        }
    }
}

#[cfg(test)]
mod tests {
    use lockstead_core::{Fence, Grant, LockName, Token, Ttl};

    use super::*;

    fn ends() -> (AnswerSender, AnswerReceiver, mpsc::UnboundedReceiver<Note>) {
        let (notes_in, notes) = mpsc::unbounded_channel();
        let lock = LockKey::in_default(&LockName::parse("a").unwrap());
        let (sender, receiver) = pair(RequestNumber(7), Some(lock), notes_in);
        (sender, receiver, notes)
    }

    fn grant(fresh: bool) -> Delivery {
        let grant = Grant {
            fence: Fence(3),
            token: Token([1; 16]),
            ttl: Ttl::DEFAULT,
            left_ms: 30_000,
            renewed: false,
            term: 2,
            fresh,
        };
        Delivery::Decided(Decision { outcome: Outcome::Granted(grant), waited_ms: 0, decided_at: ClockPair::default() })
    }

    #[test]
    fn a_withdrawn_request_is_never_proposed() {
        let (sender, receiver, _notes) = ends();
        assert!(receiver.withdraw());
        assert!(!sender.mark_logged());
    }

    #[test]
    fn a_proposed_request_cannot_be_withdrawn_but_a_refused_one_can() {
        let (sender, receiver, _notes) = ends();
        assert!(sender.mark_logged());
        assert!(!receiver.withdraw());
        sender.mark_queued();
        assert!(receiver.withdraw());
    }

    #[test]
    fn a_dropped_receiver_withdraws() {
        let (sender, receiver, mut notes) = ends();
        drop(receiver);
        assert!(sender.is_withdrawn());
        assert!(matches!(notes.try_recv(), Ok(Note::Withdrawn(RequestNumber(7)))));
    }

    #[test]
    fn a_fresh_grant_that_was_handed_over_and_never_taken_is_given_back() {
        let (sender, receiver, mut notes) = ends();
        assert!(sender.deliver(grant(true)).is_ok());
        drop(receiver);
        let Ok(Note::GiveBack(give_back)) = notes.try_recv() else { panic!("no give-back") };
        assert_eq!((give_back.fence, give_back.term), (Fence(3), 2));
    }

    #[test]
    fn a_grant_that_others_were_told_of_is_not_given_back() {
        let (sender, receiver, mut notes) = ends();
        assert!(sender.deliver(grant(false)).is_ok());
        drop(receiver);
        assert!(notes.try_recv().is_err());
    }

    #[test]
    fn an_answer_for_a_caller_that_is_gone_comes_back_to_the_leader() {
        let (sender, receiver, _notes) = ends();
        assert!(sender.mark_logged());
        drop(receiver);
        assert!(matches!(sender.deliver(grant(true)), Err(Delivery::Decided(_))));
    }

    #[tokio::test]
    async fn a_leader_that_ends_tells_unknown_of_what_it_proposed_only() {
        let (sender, mut receiver, _notes) = ends();
        sender.close();
        assert!(matches!(receiver.answer().await, Delivery::NotLeader));
        let (sender, mut receiver, _notes) = ends();
        assert!(sender.mark_logged());
        drop(sender);
        assert!(matches!(receiver.answer().await, Delivery::Unknown));
    }
}
