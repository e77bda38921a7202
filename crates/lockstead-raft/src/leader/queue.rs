//! The leader task's queue: how a request gets there, and how its answer gets back to the caller.
//!
//! Invariants
//! 1. A request is in one of three states: queued, logged (a record of its own was proposed), withdrawn. Only
//!    queued → logged and queued → withdrawn exist, each by one atomic step, so a request that its caller gave up is
//!    never proposed afterwards, and a caller never hears "nothing was changed" of a request that was.
//! 2. A fresh grant whose caller is gone is given back by exactly one of the two ends: by the leader if the answer
//!    could not be handed over, by the caller's end if it was handed over and never taken.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use lockstead_core::{Caller, GiveBack, LocalTime, LockKey, Op, Outcome, RequestNumber, Waits};
use tokio::sync::{mpsc, oneshot};

use crate::host::ClockPair;

/// The most requests in the queue. Further callers wait for a slot.
const QUEUE_MAX: usize = 16_384;

const QUEUED: u8 = 0;
const LOGGED: u8 = 1;
const WITHDRAWN: u8 = 2;

/// Where requests go while this node leads.
#[derive(Clone, Debug)]
pub(crate) struct LeaderQueue {
    pub(crate) term: u64,
    pub(crate) requests: mpsc::Sender<QueuedRequest>,
    pub(crate) notes: mpsc::UnboundedSender<Note>,
}

impl LeaderQueue {
    /// Makes both ends of the queue for one term.
    pub(crate) fn new(term: u64) -> (Self, Inbox) {
        let ((requests_in, requests), (notes_in, notes)) = (mpsc::channel(QUEUE_MAX), mpsc::unbounded_channel());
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

/// What the leader's task is told. Each request sends at most one, so the channel needs no bound of its own.
#[derive(Debug)]
pub(crate) enum Note {
    /// The caller is gone or was told that nothing was changed.
    Withdrawn(RequestNumber),
    /// A grant reached nobody.
    GiveBack(GiveBack),
    /// There may be something to restate.
    Restate,
    /// An operator says that all holders from before a restore are dead.
    EndHoldOff,
    /// Somebody wants to know who waits for what.
    ShowWaits {
        /// The most locks shown.
        shown_max: usize,
        /// Where the answer goes.
        to: oneshot::Sender<Waits>,
    },
}

/// Where requests and notes for a task come in.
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

/// What the leader's task sends back.
#[derive(Debug)]
pub(crate) enum Delivery {
    /// It was decided, and the decision stands.
    Decided(Decision),
    /// This node does not lead any more, and the request changed nothing.
    NotLeader,
    /// This node does not lead any more; a record of the request may still commit.
    Unknown,
}

/// The leader's end.
#[derive(Debug)]
pub(crate) struct AnswerSender {
    state: Arc<AtomicU8>,
    reply: oneshot::Sender<Delivery>,
}

impl AnswerSender {
    /// Marks the request as proposed; `false` if its caller withdrew it before.
    pub(crate) fn mark_logged(&self) -> bool {
        self.state.compare_exchange(QUEUED, LOGGED, Ordering::SeqCst, Ordering::SeqCst).unwrap_or_else(|was| was)
            != WITHDRAWN
    }

    /// A refused batch left the request as it was before it was proposed.
    pub(crate) fn mark_queued(&self) {
        let _ = self.state.compare_exchange(LOGGED, QUEUED, Ordering::SeqCst, Ordering::SeqCst);
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.state.load(Ordering::SeqCst) == WITHDRAWN
    }

    /// Hands the answer over; gives it back if the caller is gone.
    pub(crate) fn deliver(self, delivery: Delivery) -> Result<(), Delivery> {
        self.reply.send(delivery)
    }

    /// The term is over.
    pub(crate) fn close(self) {
        let logged = self.state.load(Ordering::SeqCst) == LOGGED;
        let _ = self.reply.send(if logged { Delivery::Unknown } else { Delivery::NotLeader });
    }
}

/// The caller's end. Dropping it withdraws the request, or gives its grant back.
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
        // The sender was dropped without an answer: the term ended in the middle.
        delivery.unwrap_or_else(|_| if self.is_logged() { Delivery::Unknown } else { Delivery::NotLeader })
    }

    /// Gives the request up: `true` if it surely changes nothing from now on.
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
            // No receiver: the term is over, in which a grant may be given back.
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
