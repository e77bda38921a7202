//! The retry loop of one call, with hedging. Renewals, cancels and all other requests are retried here.
//!
//! A node that hangs keeps its connections open and says nothing, and so does one behind a slow link. So a try that has
//! been silent for a second stays open, and another one joins it: at the next node, or else at the same one on a new
//! connection. The first answer counts. Some requests must not be at two nodes at once: see [`Copies`].
//!
//! What a node was asked must not be asked of another cluster: a lock held in the one is free in the other. So a
//! request says for which cluster it is meant, once a node has said which that is, and one of another refuses it. An
//! answer says so; the first request, if its answer may be long in coming, is preceded by a greeting.
//!
//! Invariants:
//! 1. At most one first try for each node is open, and [`Pace::repeats_max`] repeats.
//! 2. Only a repeat is closed to make room. So a slow node has the call's whole time to answer, unless the try goes
//!    through a lane, which has its own time limit.
//! 3. A request that was sent has [`Pace::answer_grace`] for its answer, unless another try decides. A node without a
//!    leader needs most of that time to say that nothing was changed.

mod next;
mod open;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::Instant;

use self::next::{Next, Pace, due};
use self::open::{Answer, Answering, Open, Stage, first_answer, unless_late};
use crate::platform::endpoint::Endpoint;
use crate::platform::os::has_few_descriptors_left;
use crate::protocol::error::CallError;
use crate::retry::backoff::{Backoff, at_least};
use crate::retry::failures::{Failure, Failures};
use crate::retry::send::{Plan, Queueing, Transport};
use crate::transport::exchange::{ANSWER_GRACE, Connection, Response, Sending};

/// A function that adds one try to the open ones. It is `dyn`, so that the loop is not compiled again for each call.
type OpenTry<'f, 'a> = &'f (dyn Fn(&mut RetryLoop<'a>, Endpoint, Connection, Stage) + Sync);

/// After this time without an answer another node is asked. Longer than a change of leader takes.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);

/// How many copies of a request may be on their way at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    /// Any number: what one of them does, the others find done.
    Many,
    /// One for each node: the request is known to take long, and a second one would only be in its way.
    OnePerNode,
    /// One: the request waits, and goes on at another node only once its wait is over. Of a grant that answered two
    /// connections, each would be taken for a repetition of the other, and none given back if both are lost.
    One,
    /// One, and none after it that may have taken effect: a second one could undo what was done since.
    Once,
    /// Any number, whatever answers: a renewal must get through as soon as anything does.
    Insist,
}

/// An answer that settles a call.
pub(crate) struct Decided {
    pub(crate) response: Response,
    pub(crate) endpoint: Endpoint,
}

/// The tries of one call: node after node, with pauses, until one decides or the deadline comes. A try that has begun
/// before it is heard out.
pub(crate) struct RetryLoop<'a> {
    transport: Transport<'a>,
    copies: Copies,
    started: Instant,
    /// No try begins after this.
    deadline: Option<Instant>,
    /// How long a client that has never reached a node goes on if all responses are not a node's.
    timeout: Duration,
    pace: Pace,
    /// How many waits were left without an answer.
    abandoned: u32,
    may_batch_renewal: bool,
    backoff: Backoff,
    /// The nodes that are overloaded or have declined, and until when each is left alone.
    left_alone: Vec<(Endpoint, Instant)>,
    failures: Failures,
    open: Vec<Open<'a>>,
    /// The polls whose answers are late. The call goes on as if they had failed, but it still hears them out.
    late: Vec<Open<'a>>,
}

impl<'a> RetryLoop<'a> {
    /// Tries of a call that waits for `wait`, `None` for ever; they begin until `timeout` after it.
    pub(crate) fn new(transport: Transport<'a>, copies: Copies, wait: Option<Duration>, timeout: Duration) -> Self {
        let started = Instant::now();
        let deadline = wait.and_then(|wait| started.checked_add(wait.saturating_add(timeout)));
        let pace = Pace::of_a_call(copies, if wait.is_some() { ANSWER_GRACE.min(timeout) } else { ANSWER_GRACE });
        Self {
            transport,
            copies,
            started,
            deadline,
            timeout,
            pace,
            abandoned: 0,
            may_batch_renewal: true,
            backoff: Backoff::new(),
            left_alone: Vec::new(),
            failures: Failures::default(),
            open: Vec::new(),
            late: Vec::new(),
        }
    }

    /// Tries of a renewal, until `time_max` has passed. They don't slow down: after an outage a lock has little time
    /// left, so a new one begins after each `silence`.
    pub(crate) fn of_a_renewal(transport: Transport<'a>, silence: Duration, time_max: Duration) -> Self {
        let mut tries = Self::new(transport, Copies::Insist, Some(Duration::ZERO), time_max);
        tries.pace = Pace::of_a_renewal(silence);
        tries
    }

    /// The same tries, but the second one begins after this `silence` at the latest.
    pub(crate) fn with_silence(mut self, silence: Duration) -> Self {
        self.pace.silence = self.pace.silence.min(silence);
        self.pace.repeat_after = self.pace.silence;
        self
    }

    /// The same tries of a renewal, but none goes in a batch.
    pub(crate) fn without_batches(mut self) -> Self {
        self.may_batch_renewal = false;
        self
    }

    /// How long the call has lasted, in whole milliseconds: what is left of a wait is then whole, too.
    pub(crate) fn elapsed(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// No try begins after this; `None` if the call never gives up.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Moves the deadline.
    pub(crate) fn extend(&mut self, more: Duration) {
        self.deadline = self.deadline.and_then(|deadline| deadline.checked_add(more));
    }

    /// Lets the next call start elsewhere, because callers may always leave before a try counts as slow.
    pub(crate) fn pass_over_silent_nodes(&self) {
        for open in &self.open {
            self.transport.router.failed(&open.endpoint);
        }
    }

    /// Whether a request waits at a node, so that its silence says nothing.
    pub(crate) fn is_waiting(&self) -> bool {
        self.copies == Copies::One && self.open.iter().any(Open::may_take_effect)
    }

    /// Sets the copies of the next request, for a call that sends some requests with a wait and some without.
    pub(crate) fn set_copies(&mut self, copies: Copies) {
        self.copies = copies;
    }

    /// Whether another try may begin now.
    pub(crate) fn have_time(&self) -> bool {
        self.is_in_time(Instant::now())
    }

    /// Whether a try that has ended without a definite answer may have taken effect.
    pub(crate) fn outcome_was_unknown(&self) -> bool {
        self.failures.may_have_taken_effect()
    }

    /// Closes the open tries, and returns whether one of them may take effect.
    pub(crate) fn close(&mut self) -> bool {
        let tries = self.open.drain(..).chain(self.late.drain(..));
        let left_copy = tries.map(Open::close).fold(false, |any, left| any | left);
        if left_copy {
            self.failures.note_closed_copy();
        }
        left_copy
    }

    /// Tries until a node decides; what other nodes still have of the request is then closed. `plan` makes the request
    /// from the time already spent. If this fails or is dropped, tries stay open until [`RetryLoop::close`] or the drop of `self`.
    pub(crate) async fn until_decided(&mut self, plan: impl Fn(Duration) -> Plan + Sync) -> Result<Decided, CallError> {
        self.run(&|tries, endpoint, connection, stage| {
            tries.request(endpoint, connection, stage, plan(tries.elapsed()));
        })
        .await
    }

    /// The same for a group of renewals, whose request shrinks from try to try. `send` makes one try, and returns the
    /// response that has settled the whole group. With `None` it declines the node for a while. `silence` is as in
    /// [`RetryLoop::of_a_renewal`], and is read again for each try.
    pub(crate) async fn until_settled<F: Future<Output = Result<Option<Response>, Failure>> + Send + 'a>(
        &mut self,
        silence: impl Fn() -> Duration + Sync,
        send: impl Fn(Endpoint, Arc<Sending>) -> F + Sync,
    ) -> Result<Decided, CallError> {
        let open = |tries: &mut Self, endpoint: Endpoint, connection, stage| {
            tries.pace = Pace::of_a_renewal(silence());
            let sending = Arc::new(Sending::new(connection, tries.time_for(Duration::ZERO)));
            let response = send(endpoint.clone(), Arc::clone(&sending));
            let answer = Box::pin(async { Ok(response.await?.map_or(Answer::Declined, Answer::Decides)) });
            tries.open.push(Open { endpoint, asked: Instant::now(), stage, sending, is_reported: false, answer });
        };
        // Only batches may be in trouble. If there is more, the single calls of the group warn.
        self.failures.never_warn();
        self.run(&open).await
    }

    /// The loop of all calls.
    async fn run(&mut self, open: OpenTry<'_, 'a>) -> Result<Decided, CallError> {
        // `None` before the first try, which begins whatever the time.
        let mut paused_until = None;
        // Repeats have a pause of their own: a node that fails again and again must not put them off.
        let mut repeats_paused_until = self.started;
        loop {
            let next = self.next(paused_until, repeats_paused_until);
            if next.is_none() && self.open.is_empty() && self.late.is_empty() {
                return Err(self.error());
            }
            tokio::select! {
                biased;
                (answered, answer) = first_answer(&mut self.open) => match answer {
                    Ok(Answer::Decides(response)) => return Ok(self.decided(response, answered)),
                    Ok(Answer::Greeted { is_node }) => {
                        let stage = if is_node { Stage::Request } else { Stage::RequestToNonNode };
                        self.open.clear();
                        open(self, answered.endpoint, Connection::Pooled, stage);
                    }
                    Ok(Answer::Late(rest)) => self.go_on_without(Open { answer: rest, ..answered }),
                    Ok(Answer::Declined) => self.leave_alone(&answered.endpoint, self.pace.silence),
                    Err(failure) => {
                        self.note(&answered, failure)?;
                        let until = Instant::now() + self.backoff.next_pause();
                        paused_until = Some(until);
                        if answered.is_repeat() {
                            repeats_paused_until = until;
                        }
                    }
                },
                (answered, answer) = first_answer(&mut self.late) => match answer {
                    // The next poll answers instead. Closing it would cost the call its place in the queue.
                    Ok(Answer::Decides(refusal)) if !refusal.status.is_success() && !self.open.is_empty() => {}
                    Ok(Answer::Decides(response)) => return Ok(self.decided(response, answered)),
                    Err(failure) => self.failures.note(self.transport.router, &answered.endpoint, failure),
                    Ok(_) => unreachable!("a late poll is sent, and is late once"),
                },
                Some(next) = due(next) => {
                    paused_until.get_or_insert_with(Instant::now);
                    self.begin(next, open);
                }
            }
        }
    }

    fn begin(&mut self, mut next: Next, open: OpenTry<'_, 'a>) {
        self.note_silence();
        self.transport.check_hint();
        // Other calls may have learnt more since this try was planned.
        if let Some(endpoint) = self.pick()
            && (next.connection == Connection::Pooled || !self.failures.has_tried(&endpoint))
        {
            (next.endpoint, next.connection) = (endpoint, Connection::Pooled);
        }
        if next.connection == Connection::New {
            if !self.make_room() {
                return;
            }
        } else {
            self.failures.warn_if_lasting(self.transport.router);
        }
        let greets = match self.copies {
            // An answer that comes at once names the cluster as well.
            Copies::Many | Copies::OnePerNode | Copies::Insist => false,
            Copies::One => self.transport.router.cluster().is_none(),
            Copies::Once => true,
        };
        if greets {
            self.open.push(self.greeting(next.endpoint, next.connection));
            return;
        }
        if self.has_one_copy() {
            self.open.clear();
        }
        open(self, next.endpoint, next.connection, Stage::Request);
    }

    /// Prepares for a repeat. Returns `false` if that has to wait, because a lane has sent the oldest one meanwhile.
    fn make_room(&mut self) -> bool {
        if self.open.iter().filter(|open| open.is_repeat()).count() >= self.pace.repeats_max
            && let Some(oldest) = self.open.iter().position(Open::is_repeat)
        {
            if self.open[oldest].sending.sent_at().elapsed() < self.pace.repeat_age_min {
                return false;
            }
            if self.open.remove(oldest).close() {
                self.failures.note_closed_copy();
            }
        }
        self.pace.repeat_after = (self.pace.repeat_after * 2).min(self.pace.repeat_after_max);
        true
    }

    fn greeting(&self, endpoint: Endpoint, connection: Connection) -> Open<'a> {
        let sending = Arc::new(Sending::new(connection, self.pace.answer_grace));
        let (transport, to, how) = (self.transport, endpoint.clone(), Arc::clone(&sending));
        let answer = async move { transport.greet(&to, &how).await.map(|is_node| Answer::Greeted { is_node }) }.boxed();
        Open { endpoint, asked: Instant::now(), stage: Stage::Greeting, sending, is_reported: false, answer }
    }

    fn request(&mut self, endpoint: Endpoint, connection: Connection, stage: Stage, mut plan: Plan) {
        // Only the first try of a renewal may go in a batch, so whatever goes wrong with batches costs it one try at most.
        if !std::mem::replace(&mut self.may_batch_renewal, false) {
            plan.kind.take_if(|kind| kind.is_renewal());
        }
        // A wait that has run out while its tries failed goes on as a request without one.
        if self.copies == Copies::One && plan.wait.is_zero() {
            self.copies = Copies::Many;
        }
        let grace = (self.copies == Copies::One).then(|| self.transport.poll_grace(&endpoint, self.abandoned));
        let wait = plan.wait;
        let mut sending = Sending::new(connection, self.time_for(plan.wait));
        sending.queued_since = (plan.queueing != Queueing::No).then_some(self.started);
        sending.is_in_crowd = plan.queueing == Queueing::InCrowd;
        if self.copies != Copies::Insist {
            sending.queue_time_max = until(self.deadline);
            sending.answer_grace = self.pace.answer_grace;
        }
        let sending = Arc::new(sending);
        let (transport, to, how) = (self.transport, endpoint.clone(), Arc::clone(&sending));
        let mut answer: Answering<'a> =
            Box::pin(async move { transport.ask(&to, &plan, &how).await.map(Answer::Decides) });
        if let Some(grace) = grace.filter(|grace| wait + *grace < sending.time_max) {
            answer = Box::pin(unless_late(answer, wait, grace, Arc::clone(&sending)));
        }
        self.open.push(Open { endpoint, asked: Instant::now(), stage, sending, is_reported: false, answer });
    }

    /// Makes way for the next try, because the connection of a late poll may be dead.
    fn go_on_without(&mut self, poll: Open<'a>) {
        self.abandoned = self.abandoned.saturating_add(1);
        self.transport.exchange.forget_idle_connections(poll.asked);
        self.transport.router.failed(&poll.endpoint);
        self.failures.note_silence(self.transport.router, &poll.endpoint, poll.asked);
        self.late.push(poll);
    }

    /// How long a request that waits for `wait` at the node may take.
    fn time_for(&self, wait: Duration) -> Duration {
        let grace = self.pace.answer_grace;
        if self.has_one_copy() {
            // No other try can begin while this one is open.
            wait.saturating_add(grace).min(until(self.deadline.and_then(|deadline| deadline.checked_add(grace))))
        } else {
            until(self.deadline).max(grace)
        }
    }

    fn decided(&mut self, response: Response, answered: Open<'_>) -> Decided {
        self.transport.router.served(&answered.endpoint);
        self.backoff = Backoff::new();
        self.failures.reset();
        // Only a new connection has got through, so the idle ones are probably dead too.
        if let Some(silent) = self.open.iter().find(|open| !open.is_repeat() && open.endpoint == answered.endpoint) {
            self.transport.exchange.forget_idle_connections(silent.asked);
        }
        let left_copy = self.close();
        if left_copy {
            // If the call asks again, an answer that is just as slow must leave no copy.
            self.pace.silence = self.pace.silence.max(answered.asked.elapsed() * 2);
            self.pace.repeat_after = self.pace.repeat_after.max(self.pace.silence);
        }
        Decided { response, endpoint: answered.endpoint }
    }

    /// Takes in a try that settles nothing; an error if no other one can.
    fn note(
        &mut self,
        Open { endpoint, stage, asked, sending, .. }: &Open<'_>,
        failure: Failure,
    ) -> Result<(), CallError> {
        let router = self.transport.router;
        let failure = match failure {
            Failure::OtherCluster { expected, found } if router.is_given(endpoint) => {
                return Err(CallError::OtherCluster { endpoint: endpoint.to_string(), expected, found });
            }
            // Two responses in a row were no node's, so no node has seen the change.
            Failure::NotANode(why) if self.copies == Copies::Once && *stage == Stage::RequestToNonNode => {
                Failure::Misconfigured(why)
            }
            other => other,
        };
        if asked.elapsed() >= SILENCE && matches!(failure, Failure::Unknown(_) | Failure::NotSent(_)) {
            self.abandoned = self.abandoned.saturating_add(1);
            if self.copies == Copies::One {
                self.transport.exchange.forget_idle_connections(*asked);
            }
        }
        if let Failure::Overloaded(_, pause) = failure {
            self.leave_alone(endpoint, at_least(pause));
        }
        // The lack of file descriptors says nothing about the node.
        if !(sending.is_in_crowd && matches!(failure, Failure::NotSent(_)) && has_few_descriptors_left()) {
            router.failed(endpoint);
        }
        self.failures.note(router, endpoint, failure);
        let is_hopeless = match self.copies {
            // Whoever holds a lock goes on for as long as it lasts.
            Copies::Insist => false,
            Copies::Once if self.failures.may_have_taken_effect() => true,
            _ => self.failures.show_wrong_endpoints(router, self.timeout),
        };
        if !is_hopeless {
            return Ok(());
        }
        if !self.late.is_empty() {
            self.failures.note_closed_copy();
        }
        Err(self.error())
    }

    fn note_silence(&mut self) {
        for open in self.open.iter_mut().filter(|open| !open.is_repeat()) {
            if !std::mem::replace(&mut open.is_reported, true) {
                self.transport.router.failed(&open.endpoint);
            }
            self.failures.note_silence(self.transport.router, &open.endpoint, open.asked);
        }
    }

    fn error(&self) -> CallError {
        self.failures.error(self.transport.router)
    }

    fn has_one_copy(&self) -> bool {
        matches!(self.copies, Copies::One | Copies::Once)
    }

    fn is_in_time(&self, at: Instant) -> bool {
        self.deadline.is_none_or(|deadline| at < deadline)
    }
}

impl Drop for RetryLoop<'_> {
    fn drop(&mut self) {
        // A guard that ends in the middle of a renewal says nothing about the node.
        if self.copies != Copies::Insist && !self.is_waiting() {
            self.pass_over_silent_nodes();
        }
    }
}

/// The time until a deadline, which may be never.
pub(crate) fn until(at: Option<Instant>) -> Duration {
    at.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()))
}
