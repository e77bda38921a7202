//! Bugs in the handling of requests, planted in a relay in front of the leader task's queue.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::jobs::RunResult;
use lockstead_core::{Acquire, Caller, Extent, Hold, LockKey, Op, Share, StepChange, Terms};
use tokio::sync::watch;
use tokio::time::sleep;

use super::kind::Bug;
use crate::cluster::node::Node;
use crate::locks::leader::{Inbox, LeaderQueue, Note, QueuedRequest, pair};

/// The time by which [`Bug::WithdrawnProposed`] delays a withdrawal.
const WITHDRAWAL_LAG: Duration = Duration::from_millis(2);

pub(super) struct Relay {
    pub(super) bug: Bug,
    pub(super) node: Arc<Node>,
}

impl Relay {
    /// Offers a queue of its own in `shown`, whenever `real` offers one.
    pub(super) async fn run(
        self,
        mut real: watch::Receiver<Option<LeaderQueue>>,
        shown: watch::Sender<Option<LeaderQueue>>,
    ) {
        while real.changed().await.is_ok() {
            let Some(queue) = real.borrow_and_update().clone() else { continue };
            let (own_queue, inbox) = LeaderQueue::new(queue.term, &self.node.host.bounds);
            shown.send_replace(Some(own_queue));
            self.pass_on(inbox, &queue).await;
            shown.send_replace(None);
        }
    }

    /// Runs until the term of `queue` is over.
    async fn pass_on(&self, mut inbox: Inbox, queue: &LeaderQueue) {
        loop {
            tokio::select! {
                () = queue.requests.closed() => return,
                // A request that is dropped tells its caller that the term is over.
                Some(requests) = inbox.requests.recv() => {
                    let tampered = requests.into_iter().map(|request| self.tamper(request, queue)).collect();
                    drop(queue.requests.send(tampered).await);
                }
                Some(note) = inbox.notes.recv() => match (self.bug, note) {
                    (Bug::DeadWaiterGranted, Note::Withdrawn(_) | Note::GiveBack(_)) => {}
                    (Bug::WithdrawnProposed, note @ Note::Withdrawn(_)) => {
                        let queue = queue.clone();
                        self.node.spawn(async move {
                            sleep(WITHDRAWAL_LAG).await;
                            queue.tell(note);
                        });
                    }
                    (_, note) => queue.tell(note),
                },
            }
        }
    }

    fn tamper(&self, mut request: QueuedRequest, queue: &LeaderQueue) -> QueuedRequest {
        let is_known = |by: &Caller| self.node.machine.with(|state| state.table.keys().of_caller(by).is_some());
        match (self.bug, &mut request.op) {
            (Bug::BreakFrees, Op::Break(breaking)) => breaking.holder_is_dead = true,
            (Bug::PermitTooMany, Op::Acquire(acquire)) if !acquire.terms().is_pool => {
                acquire.extent = one_permit_more(acquire.terms());
            }
            (Bug::HalfOfSet, Op::Acquire(acquire)) if !acquire.terms().is_pool => {
                acquire.extent = half_of_set(acquire.terms());
            }
            (Bug::RetryTakesSecond, Op::Acquire(acquire)) if acquire.terms().is_pool => self.overlook_grant(acquire),
            (Bug::DoubleSuccess, Op::Release(release)) => release.result = release.result.and(Some(RunResult::Failed)),
            (Bug::CancelEndsKept, Op::Cancel(cancel)) => cancel.except_fence = None,
            (Bug::PollLosesPlace, Op::Acquire(acquire)) => acquire.continued = false,
            (Bug::ReleaseIgnoresUse, Op::Release(release)) => {
                let present = self.use_number(&release.lock, |hold| Some(hold.token) == release.token);
                release.use_number = present.unwrap_or(release.use_number);
            }
            (Bug::ReleaseIgnoresUse, Op::Step(lock, _, StepChange::Release(fence, named))) => {
                *named = self.use_number(lock, |hold| hold.fence == *fence).unwrap_or(*named);
            }
            (Bug::KeysOnArrival, _) if is_known(&request.by) => request.by = Caller::Trusted,
            (Bug::DeadWaiterGranted | Bug::WithdrawnProposed, _) => return self.detach(request, queue),
            _ => {}
        }
        request
    }

    fn use_number(&self, lock: &LockKey, is_meant: impl Fn(&Hold) -> bool) -> Option<u64> {
        self.node.machine.with(|state| Some(state.table.holds(lock).iter().find(|hold| is_meant(hold))?.use_number))
    }

    /// Takes a further lock out of a pool if an earlier try of the request holds it.
    fn overlook_grant(&self, acquire: &mut Acquire) {
        let is_own = |hold: &Hold| hold.request_id.is_some() && hold.request_id == acquire.request_id;
        let terms = acquire.terms();
        let others = self.node.machine.with(|state| {
            terms.further().filter(|lock| !state.table.holds(lock).iter().any(is_own)).cloned().collect()
        });
        acquire.extent = Extent::of_pool(terms.share, others);
    }

    /// Puts a caller that never leaves in the place of the real one, so that the leader task gives no grant back.
    fn detach(&self, request: QueuedRequest, queue: &LeaderQueue) -> QueuedRequest {
        let (mut senders, receiver) = pair(request.number, vec![None], queue.notes.clone());
        let (sender, caller) = (senders.next().expect("one for each request"), request.sender);
        // A caller that can still withdraw is told that nothing was changed. That lie belongs to one of the bugs only.
        if caller.is_withdrawn() || (self.bug == Bug::DeadWaiterGranted && !caller.mark_logged()) {
            receiver.withdraw();
        }
        self.node.spawn(async move {
            receiver.until_answered().await;
            if let Some(delivery) = receiver.into_answers().pop().flatten() {
                drop(caller.deliver(delivery));
            }
        });
        QueuedRequest { sender, ..request }
    }
}

fn one_permit_more(terms: Terms<'_>) -> Extent {
    let share = match terms.share.limit() {
        Some(limit @ 2..) => Share::semaphore(terms.share.permits(), limit + 1).unwrap_or(terms.share),
        _ => terms.share,
    };
    Extent::new(share, terms.further().cloned().collect::<Vec<_>>())
}

fn half_of_set(terms: Terms<'_>) -> Extent {
    Extent::new(terms.share, terms.further().take(terms.further().count() / 2).cloned().collect::<Vec<_>>())
}
