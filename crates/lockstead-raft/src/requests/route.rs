//! The route of a request about a lock, from the node that a client called to the leader.
//!
//! If this node leads, its own leader task decides the request. Otherwise this node forwards it, and the leader never
//! forwards it further. If the node that was tried does not lead, the leader is looked up again, until the time is
//! over. That may be the same node, after a short pause.
//!
//! Invariants:
//! 1. A request is sent again only if it surely had no effect. Only a read or a cancel, which may be repeated, is also
//!    sent again after an unknown outcome.
//! 2. The time that a reply spends on its way is taken off the hold's `left_ms`, so a client never counts on too much.

use std::future::Future;
use std::time::Duration;

use futures::TryFutureExt as _;
use lockstead_core::{Caller, Level, LocalTime, Op, Outcome, RequestId, Table};
use tokio::time::{Instant, sleep};

use super::Requests;
use super::reply::Reply;
use crate::error::SubmitError;
use crate::host::{ClockPair, Entropy};
use crate::leader::{DRAIN_GRACE, Decision, Undecided};
use crate::node::Leader;
use crate::peer::{LinkError, PeerAnswer, PeerCall};

/// Each hop of a forwarded request ends up to this much earlier than the hop before it. So the leader's own "time is
/// over" arrives before the forwarding node gives up, which would leave the outcome unknown.
const FORWARD_MARGIN: Duration = Duration::from_millis(50);

/// A client's request, with the state that it keeps from one attempt to the next.
struct LockRequest {
    by: Caller,
    op: Op,
    arrived: LocalTime,
    arrived_clocks: ClockPair,
    ends: Instant,
    /// The request id that this node made when it first forwarded an acquire that had none.
    own_id: Option<RequestId>,
}

impl Requests {
    /// Brings a request to the leader and waits for its outcome. Dropping the future withdraws the request.
    pub(crate) fn submit(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> impl Future<Output = Result<Reply, SubmitError>> {
        self.route(by, op, time_left).map_ok(|(reply, _)| reply)
    }

    /// Returns the reply, and the leader that decided unless that was this node.
    pub(super) async fn route(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> Result<(Reply, Option<Box<Leader>>), SubmitError> {
        let mut request = self.lock_request(by, op, time_left);
        let level = request.op.level();
        // A leader of an older release could not decode a request of a higher level, so this node refuses it. Its own
        // table may lag behind an upgrade, so it confirms the level by a linearizable read first.
        if level > Level::ONE
            && self.node.level() < level
            && Box::pin(self.read(Table::level, time_left)).await? < level
        {
            return Ok((Reply { outcome: Outcome::NeedsUpgrade, waited_ms: 0 }, None));
        }
        let mut leaders = self.node.leaders(request.ends);
        // Most requests arrive at the leader, which skips the search on the first attempt. The other paths are boxed to
        // keep this future small.
        let mut leads = self.leader.is_open();
        loop {
            let remote_leader = if std::mem::take(&mut leads) {
                None
            } else {
                let leader = Box::pin(leaders.next()).await.ok_or(SubmitError::NoLeader)?;
                (leader.id != self.node.id()).then(|| Box::new(leader))
            };
            let attempt = match &remote_leader {
                None => self.decide_here(&request).await,
                Some(leader) => Box::pin(self.forward(leader, &mut request)).await,
            };
            match attempt {
                Ok(reply) => return Ok((reply, remote_leader)),
                Err(Undecided::Failed(SubmitError::OutcomeUnknown))
                    if matches!(request.op, Op::Get(_) | Op::Cancel(_)) => {}
                Err(Undecided::Failed(why)) => return Err(why),
                Err(Undecided::NotLeader) => {}
            }
        }
    }

    /// Decides a request that another node has forwarded, if this node leads.
    pub(crate) async fn decide_for_peer(&self, by: Caller, op: Op, time_left: Duration) -> PeerAnswer {
        let time_left = time_left.saturating_sub(FORWARD_MARGIN.min(time_left / 4));
        match self.decide_here(&self.lock_request(by, op, time_left)).await {
            Ok(Reply { outcome, waited_ms }) => PeerAnswer::decided(outcome, waited_ms),
            Err(Undecided::Failed(SubmitError::OutcomeUnknown)) => PeerAnswer::OutcomeUnknown,
            Err(Undecided::Failed(SubmitError::Founding)) => PeerAnswer::Founding,
            Err(Undecided::Failed(_)) if !self.node.draining.is_cancelled() => PeerAnswer::NoQuorum,
            // A node that is shutting down has left the request untouched, so the peer may try its successor.
            Err(Undecided::Failed(_) | Undecided::NotLeader) => PeerAnswer::NotLeader,
        }
    }

    fn lock_request(&self, by: Caller, op: Op, time_left: Duration) -> LockRequest {
        let (arrived_clocks, ends) = (self.node.host.clock.elapsed(), Instant::now() + time_left);
        LockRequest {
            by,
            op,
            arrived: self.node.local_clock.arrival(arrived_clocks),
            arrived_clocks,
            ends,
            own_id: None,
        }
    }

    async fn decide_here(&self, request: &LockRequest) -> Result<Reply, Undecided> {
        let decision = self.leader.decide(request.by.clone(), request.local_op(), request.arrived, request.ends);
        let Decision { outcome, waited_ms, decided_at } = decision.await?;
        let passed_ms = self.node.host.clock.elapsed().ms_since_at_most(decided_at);
        // If no time is left, the client won't learn of the grant, so it is given back.
        if outcome.grant().is_some_and(|grant| grant.left_ms <= passed_ms)
            && let Some(give_back) = request.op.acquired_lock().and_then(|lock| outcome.give_back(lock))
        {
            self.leader.give_back(give_back);
        }
        Ok(Reply { outcome, waited_ms }.aged(|left_ms| left_ms.saturating_sub(passed_ms))?)
    }

    async fn forward(&self, to: &Leader, request: &mut LockRequest) -> Result<Reply, Undecided> {
        let sent_at = self.node.host.clock.elapsed();
        let waited_here_ms = sent_at.us_since_at_least(request.arrived_clocks) / 1_000;
        let time_left = request.ends.saturating_duration_since(Instant::now());
        let call = PeerCall::decide(request.by.clone(), request.forwarded_op(waited_here_ms, &*self.node.host.entropy));
        let time_left = time_left.saturating_sub(FORWARD_MARGIN.min(time_left / 2));
        // The wait also ends when this node shuts down or the leader is replaced. The link then tells whether the call
        // was never sent, or was sent and has an unknown outcome.
        let given_up = async {
            tokio::select! {
                () = self.until_drained() => {}
                () = to.replaced(&self.node.raft) => {}
            }
        };
        match self.node.links.ask(to.id, &to.member, call, time_left, given_up).await {
            Ok(PeerAnswer::Decided { outcome, waited_ms } | PeerAnswer::Decided2 { outcome, waited_ms }) => {
                let passed_ms = self.node.host.clock.elapsed().ms_since_at_most(sent_at);
                let give_back = request.op.acquired_lock().and_then(|lock| outcome.give_back(lock));
                let reply = Reply { outcome, waited_ms }.forwarded(waited_here_ms, passed_ms);
                // If no time is left, the client won't learn of the grant, so it is given back.
                if let (Err(_), Some(give_back)) = (&reply, give_back) {
                    self.node.links.give_back_to(to.id, &to.member, give_back);
                }
                Ok(reply?)
            }
            Ok(PeerAnswer::NotLeader) | Err(LinkError::NotSent) => Err(Undecided::NotLeader),
            Ok(PeerAnswer::NoQuorum) => Err(SubmitError::NoLeader.into()),
            Ok(PeerAnswer::Founding) => Err(SubmitError::Founding.into()),
            Ok(_) | Err(LinkError::Lost) => Err(SubmitError::OutcomeUnknown.into()),
        }
    }

    /// Resolves when this node is shutting down, and requests in flight have had their time to finish.
    async fn until_drained(&self) {
        self.node.draining.cancelled().await;
        sleep(DRAIN_GRACE).await;
    }
}

impl LockRequest {
    /// The request for this node's own leader task, which counts the wait from `arrived` by itself.
    fn local_op(&self) -> Op {
        let mut op = self.op.clone();
        if let (Op::Acquire(acquire), Some(own_id)) = (&mut op, &self.own_id) {
            acquire.request_id = Some(own_id.clone());
            acquire.queued_ms = 0;
        }
        op
    }

    /// The request for another node. The time that an acquire has spent here is taken off its wait, and added to
    /// `queued_ms`, which keeps its position in the lock's queue. If the client sent no request id, its own `queued_ms`
    /// is discarded.
    fn forwarded_op(&mut self, waited_here_ms: u64, entropy: &dyn Entropy) -> Op {
        let mut op = self.op.clone();
        if let Op::Acquire(acquire) = &mut op {
            acquire.wait_ms = acquire.wait_ms.saturating_sub(waited_here_ms);
            if acquire.request_id.is_some() {
                acquire.queued_ms = acquire.queued_ms.saturating_add(waited_here_ms);
            } else {
                acquire.request_id = Some(self.own_id.get_or_insert_with(|| new_request_id(entropy)).clone());
                acquire.queued_ms = waited_here_ms;
            }
        }
        op
    }
}

fn new_request_id(entropy: &dyn Entropy) -> RequestId {
    RequestId::parse(&format!("{:032x}", entropy.u128())).expect("32 bytes are within a request id's bounds")
}
