//! What the HTTP or Redis server would do with a call. It runs in the node's process.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::{Caller, Op};
use lockstead_raft::{Replica, Reply, SubmitError};
use lockstead_server::settle_swap;

use super::Call;
use crate::judge::{Serial, SharedJudge, TryEnd, TryNumber, Visit};
use crate::trace::now;
use crate::world::sleep_ms;

/// One try of a request.
pub(crate) type Sent = (Option<Serial>, Op);
/// What a node has made of it.
pub(super) type Served = Result<(Reply, Visit), SubmitError>;

/// A request at a node. It tells the judge when the node drops an acquire without having passed a decision on.
struct Arrived {
    judge: SharedJudge,
    visit: Visit,
    is_answered: bool,
}

pub(super) async fn serve(
    replica: Arc<Replica>,
    judge: SharedJudge,
    call: Call,
    by: Caller,
    requests: Vec<Sent>,
) -> Vec<Served> {
    let mut arrived: Vec<_> = requests.iter().map(|sent| Arrived::new(&judge, &replica, sent)).collect();
    let mut ops: Vec<_> = requests.into_iter().map(|(_, op)| op).collect();
    let time_left = Duration::from_millis(call.time_left_ms);
    let replies = match (&ops[..], call.held_back_ms) {
        ([Op::Swap(swap)], _) => {
            let outcome = settle_swap(&replica, &by, swap).await;
            arrived[0].decided(outcome.as_ref().err());
            vec![outcome.map(|outcome| Reply { outcome, waited_ms: 0 })]
        }
        (_, Some(held_back_ms)) => {
            let replies = replica.submit_batch(by, ops, time_left).await;
            arrived.iter_mut().zip(&replies).for_each(|(arrived, reply)| arrived.decided(reply.as_ref().err()));
            if replies.iter().any(Result::is_ok) {
                sleep_ms(held_back_ms).await;
            }
            replies.into_iter().map(|reply| reply?.deliver()).collect()
        }
        (_, None) => {
            let reply = replica.submit(by, ops.remove(0), time_left).await;
            arrived[0].decided(reply.as_ref().err());
            vec![reply]
        }
    };
    arrived.into_iter().zip(replies).map(|(arrived, reply)| Ok((reply?, arrived.answered()))).collect()
}

impl Arrived {
    fn new(judge: &SharedJudge, replica: &Replica, (serial, op): &Sent) -> Self {
        let number: Option<TryNumber> = match (op, *serial) {
            (Op::Acquire(acquire), Some(serial)) => {
                Some(judge.lock().try_arrives(serial, replica.id(), acquire.clone()))
            }
            (Op::Release(_), Some(serial)) => {
                judge.lock().release_arrives(serial, replica.id());
                None
            }
            _ => None,
        };
        let visit = Visit { serial: *serial, number, arrived: now(), decided: now() };
        Self { judge: judge.clone(), visit, is_answered: false }
    }

    fn decided(&mut self, error: Option<&SubmitError>) {
        let end = if error == Some(&SubmitError::OutcomeUnknown) { TryEnd::Unknown } else { TryEnd::Settled };
        self.visit.number.inspect(|number| self.judge.lock().try_ends(*number, end));
        self.visit.decided = now();
    }

    fn answered(mut self) -> Visit {
        self.is_answered = true;
        self.visit
    }
}

impl Drop for Arrived {
    fn drop(&mut self) {
        if let Some(number) = self.visit.number.filter(|_| !self.is_answered) {
            self.judge.lock().try_is_abandoned(number);
        }
    }
}
