//! The way to the leader, wherever it is.
//!
//! Invariant: a request about a lock is sent again only if it surely had no effect. Reads, and what may be repeated, are
//! sent again after any doubt.

use std::future::{Future, pending};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::TryFutureExt as _;
use lockstead_core::{Caller, GiveBack, Level, LocalTime, NodeId, Op, Outcome, RequestId, RequestNumber, Table};
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::consensus::raft::Raft;
use crate::error::SubmitError;
use crate::host::{ClockPair, random};
use crate::leader::queue::{AnswerReceiver, Decision, Delivery, LeaderQueue, Note, QueuedRequest, Reply, pair};
use crate::peer::{LinkError, PeerAnswer, PeerCall};
use crate::replica::Replica;
use crate::types::{Member, ServerMetricsWatch};

/// How long to wait before a leader is asked once more that was asked last.
const ASK_AGAIN: Duration = Duration::from_millis(20);
/// How much earlier a leader is asked to answer than the forwarding node ends the request.
const FORWARD_MARGIN: Duration = Duration::from_millis(50);
/// How long an answer of a former leader is still waited for once another leads.
const FORMER_LEADER_GRACE: Duration = Duration::from_millis(50);
/// How long a node that stops still waits for the answers of what is in flight.
const DRAIN_GRACE: Duration = Duration::from_secs(1);

/// Who leads in a term, as this node knows.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) id: NodeId,
    pub(crate) term: u64,
    /// Where it is reached.
    pub(crate) member: Member,
}

impl Leader {
    /// `None` also for a leader that this node's membership does not name.
    pub(crate) fn known(metrics: &ServerMetricsWatch) -> Option<Self> {
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let member = metrics.membership_config.membership().get_node(&id)?.clone();
        Some(Self { id, term: metrics.vote.leader_id.term, member })
    }

    /// Resolves a little after this node has seen that another one follows it: no decision of the former leader can be
    /// on its way for long.
    async fn ended(&self, raft: &Raft) {
        let mut metrics = raft.server_metrics();
        loop {
            let (current_leader, current_term) = {
                let metrics = metrics.borrow_watched();
                (metrics.current_leader, metrics.vote.leader_id.term)
            };
            if current_leader.is_some_and(|current| current != self.id || current_term > self.term) {
                break;
            }
            if metrics.changed().await.is_err() {
                break;
            }
        }
        sleep(FORMER_LEADER_GRACE).await;
    }
}

/// Waits until this node knows a leader for which `counts` is true, or until openraft has stopped.
pub(crate) async fn seen(raft: &Raft, counts: impl Fn(NodeId) -> bool) {
    let mut metrics = raft.server_metrics();
    while !metrics.borrow_watched().current_leader.is_some_and(&counts) {
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Whom to ask, one leader after another.
pub(crate) struct Leaders<'a> {
    replica: &'a Replica,
    ends: Instant,
    /// Id and term of the last one.
    last: Option<(NodeId, u64)>,
}

impl Leaders<'_> {
    /// The next leader to ask: another than the last one, or after a while the same. `None` once the time is over, or
    /// this node stops.
    pub(crate) async fn next(&mut self) -> Option<Leader> {
        let known = Leader::known(&self.replica.raft.server_metrics()).filter(|_| self.last.is_none());
        let found = if let Some(known) = known.filter(|_| !self.replica.node.draining.is_cancelled()) {
            Some(known).filter(|_| Instant::now() < self.ends)
        } else {
            self.wait().await
        }?;
        self.last = Some((found.id, found.term));
        Some(found)
    }

    async fn wait(&self) -> Option<Leader> {
        tokio::select! {
            biased;
            () = self.replica.node.draining.cancelled() => None,
            // What is ready counts as in time, however late it is: hence the look at the clock.
            found = timeout_at(self.ends, self.find()) => found.ok().filter(|_| Instant::now() < self.ends),
        }
    }

    async fn find(&self) -> Leader {
        let again = Instant::now() + ASK_AGAIN;
        let mut metrics = self.replica.raft.server_metrics();
        loop {
            let known = Leader::known(&metrics);
            let is_asked = known.as_ref().is_some_and(|known| Some((known.id, known.term)) == self.last);
            let changed = match known {
                Some(known) if !is_asked || Instant::now() >= again => return known,
                Some(_) => timeout_at(again, metrics.changed()).await.unwrap_or(Ok(())),
                None => metrics.changed().await,
            };
            if changed.is_err() {
                // Openraft has stopped.
                pending::<()>().await;
            }
        }
    }
}

/// What became of a request that a leader was sent.
enum Sent {
    Answered(Reply),
    /// Surely without effect: another may be asked.
    NotLeader,
    Failed(SubmitError),
}

/// A client's request about a lock.
struct LockRequest {
    by: Caller,
    op: Op,
    arrived: LocalTime,
    arrived_clocks: ClockPair,
    ends: Instant,
    /// The id made here for a request that came without one.
    own_id: Option<RequestId>,
}

impl Replica {
    /// Who leads, as this node has heard.
    pub(crate) fn leader_id(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    /// Those who lead until `ends`.
    pub(crate) fn leaders(&self, ends: Instant) -> Leaders<'_> {
        Leaders { replica: self, ends, last: None }
    }

    /// Asks one leader, as long as it leads and until `ends`, for what may be repeated.
    pub(crate) async fn ask(&self, leader: &Leader, call: PeerCall, ends: Instant) -> Result<PeerAnswer, LinkError> {
        let time_left = ends.saturating_duration_since(Instant::now());
        let ended = leader.ended(&self.raft);
        if leader.id != self.id() {
            return self.node.links.ask(leader.id, &leader.member, call, time_left, ended).await;
        }
        tokio::select! {
            biased;
            answer = timeout(time_left, self.answer(call, time_left)) => answer.map_err(|_| LinkError::Lost),
            () = ended => Err(LinkError::Lost),
        }
    }

    /// Carries somebody's request to the leader, wherever it is, and waits for its outcome, `time_left` at most.
    ///
    /// Dropping the future withdraws the request: it is not decided later, or its grant is given back.
    ///
    /// # Errors
    /// [`SubmitError`].
    pub fn submit(&self, by: Caller, op: Op, time_left: Duration) -> impl Future<Output = Result<Reply, SubmitError>> {
        self.carry(by, op, time_left).map_ok(|(reply, _)| reply)
    }

    /// As [`Replica::submit`], and tells who has decided if that was another node.
    pub(crate) async fn carry(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> Result<(Reply, Option<Box<Leader>>), SubmitError> {
        let mut request = self.lock_request(by, op, time_left);
        let level = request.op.level();
        // The leader may be too old to be asked, and this node may lag: its table decides, once it is up to date.
        if level > Level::ONE
            && self.machine.with(|state| state.table.level()) < level
            && Box::pin(self.read(Table::level, time_left)).await? < level
        {
            return Ok((Reply { outcome: Outcome::NeedsUpgrade, waited_ms: 0 }, None));
        }
        let mut leaders = self.leaders(request.ends);
        // Most requests come to the leader. What only the others need is boxed: each request would carry it about.
        let mut leads = self.queue.borrow().is_some();
        loop {
            let other_node = if std::mem::take(&mut leads) {
                None
            } else {
                let leader = Box::pin(leaders.next()).await.ok_or(SubmitError::NoLeader)?;
                (leader.id != self.id()).then(|| Box::new(leader))
            };
            let sent = match &other_node {
                None => self.decide_here(&request).await,
                Some(leader) => Box::pin(self.forward(leader, &mut request)).await,
            };
            match sent {
                Sent::Answered(reply) => return Ok((reply, other_node)),
                Sent::Failed(SubmitError::OutcomeUnknown) if matches!(request.op, Op::Get(_)) => {}
                Sent::Failed(why) => return Err(why),
                Sent::NotLeader => {}
            }
        }
    }

    fn lock_request(&self, by: Caller, op: Op, time_left: Duration) -> LockRequest {
        let (arrived, ends) = (self.local_clock.arrival(), Instant::now() + time_left);
        LockRequest { by, op, arrived, arrived_clocks: ClockPair::now(), ends, own_id: None }
    }

    // ---- decided here

    /// Decides a request that another node passed on; it is not passed on again.
    pub(crate) async fn decide_for_peer(&self, by: Caller, op: Op, time_left: Duration) -> PeerAnswer {
        // So that the answer is there before the asking node gives up.
        let time_left = time_left.saturating_sub(FORWARD_MARGIN.min(time_left / 4));
        match self.decide_here(&self.lock_request(by, op, time_left)).await {
            Sent::Answered(Reply { outcome, waited_ms }) => PeerAnswer::decided(outcome, waited_ms),
            Sent::Failed(SubmitError::OutcomeUnknown) => PeerAnswer::OutcomeUnknown,
            Sent::Failed(SubmitError::Founding) => PeerAnswer::Founding,
            Sent::Failed(_) if !self.node.draining.is_cancelled() => PeerAnswer::NoQuorum,
            Sent::Failed(_) | Sent::NotLeader => PeerAnswer::NotLeader,
        }
    }

    /// Waits until this node takes requests as the leader; `None` once it does not lead.
    pub(crate) async fn own_queue(&self) -> Option<LeaderQueue> {
        let mut queue = self.queue.clone();
        let mut metrics = self.raft.server_metrics();
        loop {
            if let Some(open) = queue.borrow_and_update().clone() {
                return Some(open);
            }
            if metrics.borrow_watched().current_leader != Some(self.id()) {
                return None;
            }
            let changed = tokio::select! {
                changed = queue.changed() => changed.is_ok(),
                changed = metrics.changed() => changed.is_ok(),
            };
            if !changed {
                // This node stops.
                return None;
            }
        }
    }

    /// Gives back a grant that reached nobody, if the term is the same that it was made in.
    pub(crate) fn give_back(&self, give_back: GiveBack) {
        if let Some(queue) = self.queue.borrow().as_ref().filter(|queue| queue.term == give_back.term) {
            // No receiver: the term has just ended, in which the grant may be given back.
            let _ = queue.notes.send(Note::GiveBack(give_back));
        }
    }

    async fn queue_until(&self, ends: Instant) -> Result<LeaderQueue, Sent> {
        tokio::select! {
            biased;
            () = self.node.draining.cancelled() => Err(Sent::Failed(SubmitError::NoLeader)),
            queue = timeout_at(ends, self.own_queue()) => match queue {
                Ok(Some(queue)) => Ok(queue),
                Ok(None) => Err(Sent::NotLeader),
                Err(_) if self.is_being_founded() => Err(Sent::Failed(SubmitError::Founding)),
                Err(_) => Err(Sent::Failed(SubmitError::NoLeader)),
            },
        }
    }

    async fn decide_here(&self, request: &LockRequest) -> Sent {
        let open = self.queue.borrow().clone().filter(|_| !self.node.draining.is_cancelled());
        let queue = match open {
            Some(open) => open,
            None => match Box::pin(self.queue_until(request.ends)).await {
                Ok(queue) => queue,
                Err(sent) => return sent,
            },
        };
        // The place is taken first: a request that never gets one leaves no note behind either.
        let place = match queue.requests.try_reserve() {
            Ok(place) => Ok(Ok(place)),
            Err(_) => Box::pin(timeout_at(request.ends, queue.requests.reserve())).await,
        };
        let place = match place {
            Ok(Ok(place)) => place,
            Ok(Err(_)) => return Sent::NotLeader,
            Err(_) => return Sent::Failed(SubmitError::NoLeader),
        };
        let number = RequestNumber(self.last_number.fetch_add(1, Ordering::Relaxed) + 1);
        let (sender, mut receiver) = pair(number, request.op.acquired_lock().cloned(), queue.notes.clone());
        let ends = self.local_clock.local(request.ends);
        let (by, op) = (request.by.clone(), request.own_op());
        place.send(QueuedRequest { number, arrived: request.arrived, ends, by, op, sender });
        let delivery = tokio::select! {
            biased;
            delivery = receiver.answer() => delivery,
            () = sleep_until(request.ends) => return Sent::Failed(given_up(&receiver)),
            () = self.node.draining.cancelled() => return Box::pin(last_answer(&mut receiver)).await,
        };
        received(delivery)
    }

    // ---- passed on

    async fn forward(&self, to: &Leader, request: &mut LockRequest) -> Sent {
        let sent_at = ClockPair::now();
        let waited_here_ms = sent_at.us_since_at_least(request.arrived_clocks) / 1_000;
        let time_left = request.ends.saturating_duration_since(Instant::now());
        let call = PeerCall::decide(request.by.clone(), request.forwarded_op(waited_here_ms));
        let asked = time_left.saturating_sub(FORWARD_MARGIN.min(time_left / 2));
        // What was not sent by then may still go elsewhere.
        let given_up = async {
            tokio::select! {
                () = self.drained() => {}
                () = to.ended(&self.raft) => {}
            }
        };
        match self.node.links.ask(to.id, &to.member, call, asked, given_up).await {
            Ok(PeerAnswer::Decided { outcome, waited_ms } | PeerAnswer::Decided2 { outcome, waited_ms }) => {
                let passed_ms = ClockPair::now().ms_since_at_most(sent_at);
                let unread = request.op.acquired_lock().and_then(|lock| outcome.give_back(lock));
                let sent = answered(outcome, waited_here_ms + waited_ms, |left_ms| {
                    (waited_ms + left_ms).saturating_sub(passed_ms)
                });
                if let (Sent::Failed(_), Some(give_back)) = (&sent, unread) {
                    self.node.links.give_back_to(to.id, &to.member, give_back);
                }
                sent
            }
            Ok(PeerAnswer::NotLeader) | Err(LinkError::NotSent) => Sent::NotLeader,
            Ok(PeerAnswer::NoQuorum) => Sent::Failed(SubmitError::NoLeader),
            Ok(PeerAnswer::Founding) => Sent::Failed(SubmitError::Founding),
            Ok(_) | Err(LinkError::Lost) => Sent::Failed(SubmitError::OutcomeUnknown),
        }
    }

    /// Resolves a while after this node has begun to stop.
    async fn drained(&self) {
        self.node.draining.cancelled().await;
        sleep(DRAIN_GRACE).await;
    }
}

impl LockRequest {
    /// The request as this node's own task gets it. The wait counts from its arrival here.
    fn own_op(&self) -> Op {
        let mut op = self.op.clone();
        if let (Op::Acquire(acquire), Some(own_id)) = (&mut op, &self.own_id) {
            acquire.request_id = Some(own_id.clone());
            acquire.queued_ms = 0;
        }
        op
    }

    /// The request as another node gets it: what it has waited here is taken off its wait and kept as its place in the
    /// queue.
    fn forwarded_op(&mut self, waited_here_ms: u64) -> Op {
        let mut op = self.op.clone();
        if let Op::Acquire(acquire) = &mut op {
            acquire.wait_ms = acquire.wait_ms.saturating_sub(waited_here_ms);
            if acquire.request_id.is_some() {
                acquire.queued_ms = acquire.queued_ms.saturating_add(waited_here_ms);
            } else {
                acquire.request_id = Some(self.own_id.get_or_insert_with(new_request_id).clone());
                acquire.queued_ms = waited_here_ms;
            }
        }
        op
    }
}

fn new_request_id() -> RequestId {
    RequestId::parse(&format!("{:032x}", random())).expect("32 bytes are within a request id's bounds")
}

fn given_up(receiver: &AnswerReceiver) -> SubmitError {
    if receiver.withdraw() { SubmitError::NoLeader } else { SubmitError::OutcomeUnknown }
}

/// This node stops: what is in flight still gets its answer, the rest goes elsewhere.
async fn last_answer(receiver: &mut AnswerReceiver) -> Sent {
    if receiver.withdraw() {
        return Sent::Failed(SubmitError::NoLeader);
    }
    match timeout(DRAIN_GRACE, receiver.answer()).await {
        Ok(delivery) => received(delivery),
        Err(_) => Sent::Failed(SubmitError::OutcomeUnknown),
    }
}

fn received(delivery: Delivery) -> Sent {
    match delivery {
        Delivery::Decided(Decision { outcome, waited_ms, decided_at }) => {
            let passed_ms = ClockPair::now().ms_since_at_most(decided_at);
            answered(outcome, waited_ms, |left_ms| left_ms.saturating_sub(passed_ms))
        }
        Delivery::NotLeader => Sent::NotLeader,
        Delivery::Unknown => Sent::Failed(SubmitError::OutcomeUnknown),
    }
}

fn answered(outcome: Outcome, waited_ms: u64, age: impl FnOnce(u64) -> u64) -> Sent {
    aged(Reply { outcome, waited_ms }, age).map_or_else(Sent::Failed, Sent::Answered)
}

/// A reply some time later. What is left of the caller's own hold is aged; with nothing left it is no good to its
/// caller. What is said of other holds was true at the decision, between question and answer, and stays as it is: how
/// far lease time has come since, only the leader knows.
pub(crate) fn aged(mut reply: Reply, age: impl FnOnce(u64) -> u64) -> Result<Reply, SubmitError> {
    let left_ms = match &mut reply.outcome {
        Outcome::Granted(grant) => &mut grant.left_ms,
        Outcome::Renewed(renewal) => &mut renewal.left_ms,
        Outcome::Held(_)
        | Outcome::Got(_)
        | Outcome::LimitExceeded { .. }
        | Outcome::RequestIdReused
        | Outcome::Released
        | Outcome::NotHolder
        | Outcome::NotHeld
        | Outcome::GaveBack
        | Outcome::Broken(_)
        | Outcome::Denied(_)
        | Outcome::NeedsUpgrade
        | Outcome::DeniedFurther { .. }
        | Outcome::BrokenSeveral(..)
        | Outcome::GotPart(..)
        | Outcome::JobChanged
        | Outcome::JobRefused(_)
        | Outcome::Swapped
        | Outcome::Seen(_)
        | Outcome::OtherKey
        | Outcome::KeyChanged
        | Outcome::KeyRefused(_) => return Ok(reply),
    };
    *left_ms = age(*left_ms);
    if *left_ms == 0 { Err(SubmitError::OutcomeUnknown) } else { Ok(reply) }
}

#[expect(dead_code, reason = "keeps the future of a request Send, checked at compile time")]
fn submit_is_send(replica: &Replica, op: Op) -> impl Future<Output = Result<Reply, SubmitError>> + Send {
    replica.submit(Caller::Trusted, op, Duration::ZERO)
}
