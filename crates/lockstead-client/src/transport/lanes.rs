//! Lanes: the tries that go to one node at the same time queue in a lane, and share its requests.
//!
//! A batch takes the tries of the tasks that are ready to run. Silent batches usually mean a slow node, but a link may
//! also lose only large requests. So while batches are silent, one more request is open: a probe, with a single try. If
//! only the probe is answered, the node gets no batches for a while.
//!
//! A lane of renewals has neither a bound nor probes, because renewals must not wait.
//!
//! Invariants:
//! 1. No try waits for a timer. It waits for an earlier request only if too many are open, and the next batch grows then.
//!    So a slow node gets larger batches, not more connections.
//! 2. A try that is dropped before its turn is never sent.
//! 3. A request counts as open for at most [`ANSWER_GRACE`], or dead connections would block the lane.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use lockstead_api::BATCH_OPERATIONS_MAX;
use tokio::runtime::{Handle, Id};
use tokio::sync::{oneshot, watch};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::platform::endpoint::Endpoint;
use crate::route::Router;
use crate::transport::batch_reply::{BatchReply, Kind};
use crate::transport::batches::{Batch, Operation};
use crate::transport::body::RequestBody;
use crate::transport::exchange::{ANSWER_GRACE, Exchange, SendError, Sending, within};

/// How many requests a lane may have open. A try without company needs no lane, so a node gets eight.
const REQUESTS_MAX: usize = 7;
/// On a long link, the wait for a free request would cost a good part of a round trip. So more may be open there, while few
/// tries are under way. More tries mean load, which needs larger batches.
const FAR_REQUESTS_MAX: usize = 31;
const FAR_TRIES_MAX: usize = 64;
/// The link, or the disk, counts as slow if even the quickest acquire takes this long.
const FAR_FROM: Duration = Duration::from_millis(10);
/// How often a batch yields to other tasks while they keep adding tries.
const ROUNDS_MAX: usize = 8;
/// After this time without an answer a batch is silent. That is before its tries are repeated, so one of those can probe.
const SILENT_AFTER: Duration = Duration::from_millis(500);
/// How much later than a probe batches may be answered, as at the end of a pause.
const PROBE_LEAD: Duration = Duration::from_millis(500);

/// The lanes of one client.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    /// The number of tries in flight that could share a batch: first all but renewals, then renewals.
    under_way: [AtomicUsize; 2],
    is_far: AtomicBool,
    /// Only those with a try or a request.
    in_use: Mutex<Vec<Lane>>,
}

/// Counts a try as under way, until it is dropped.
pub(crate) struct UnderWay<'a> {
    count: &'a AtomicUsize,
    pub(crate) has_others: bool,
}

/// A try's slot in a lane.
pub(crate) struct Slot<'a> {
    lanes: &'a Lanes,
    sending: &'a Sending,
    reply: Option<oneshot::Receiver<BatchReply>>,
}

/// The properties that all tries of a lane have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LaneKey {
    endpoint: Endpoint,
    /// Renewals have lanes of their own, so that nothing else can delay them.
    is_of_renewals: bool,
    /// Each runtime has its own lanes, so that one that is blocked or gone does not hold up the calls of another.
    runtime: Id,
}

#[derive(Debug)]
struct Lane {
    key: LaneKey,
    /// The tries that are not sent yet, the oldest first.
    queue: VecDeque<Operation>,
    /// The number of requests that are open or being gathered, without the probe.
    requests: usize,
    is_gathering: bool,
    has_probe: bool,
}

/// A request that a lane has room for.
enum Request {
    /// It takes its tries from the queue once the other tasks have run.
    Gathering,
    Single(Operation),
    Probe(Operation),
}

/// The tries that a request has taken from the queue.
enum Gathered {
    One(Operation),
    Several(Batch),
}

/// The task of one request of a lane.
struct RequestTask {
    lanes: Arc<Lanes>,
    exchange: Exchange,
    router: Arc<Router>,
    key: LaneKey,
    has_ended: bool,
}

impl Lanes {
    pub(crate) fn count(&self, kind: Kind) -> UnderWay<'_> {
        let count = &self.under_way[usize::from(kind.is_renewal())];
        UnderWay { count, has_others: count.fetch_add(1, Ordering::Relaxed) > 0 }
    }

    /// Takes in the time that the quickest acquire has taken, or zero under load.
    pub(crate) fn note_distance(&self, time: Duration) {
        self.is_far.store(time >= FAR_FROM, Ordering::Relaxed);
    }

    /// Adds a try to the lane of its node.
    pub(crate) fn join<'a>(
        self: &'a Arc<Self>,
        nodes: (&Exchange, &Arc<Router>),
        endpoint: &Endpoint,
        (kind, body): (Kind, &Bytes),
        sending: &'a Arc<Sending>,
    ) -> Slot<'a> {
        let runtime = Handle::current().id();
        let key = LaneKey { endpoint: endpoint.clone(), is_of_renewals: kind.is_renewal(), runtime };
        let (reply, receiver) = oneshot::channel();
        let body = RequestBody::new(body.clone(), sending.queued_since);
        let operation = Operation { name: kind.name(), body, sending: Arc::clone(sending), reply };
        self.update(nodes, &key, |lane| lane.queue.push_back(operation));
        Slot { lanes: self, sending, reply: Some(receiver) }
    }

    /// Changes a lane, and starts the requests that it has room for.
    fn update<T>(
        self: &Arc<Self>,
        (exchange, router): (&Exchange, &Arc<Router>),
        key: &LaneKey,
        change: impl FnOnce(&mut Lane) -> T,
    ) -> T {
        let mut in_use = self.in_use();
        let at = in_use.iter().position(|lane| lane.key == *key).unwrap_or_else(|| {
            in_use.push(Lane::new(key.clone()));
            in_use.len() - 1
        });
        let changed = change(&mut in_use[at]);
        let requests: Vec<_> = std::iter::from_fn(|| in_use[at].next_request(router, self.batches_max())).collect();
        if in_use[at].requests == 0 && !in_use[at].has_probe {
            in_use.swap_remove(at);
        }
        // A runtime that is shutting down drops a task at once, which takes this lock.
        drop(in_use);
        for request in requests {
            let (lanes, exchange, router) = (Arc::clone(self), exchange.clone(), Arc::clone(router));
            tokio::spawn(RequestTask { lanes, exchange, router, key: key.clone(), has_ended: false }.run(request));
        }
        changed
    }

    /// How many requests a lane may have open at a node that takes batches.
    fn batches_max(&self) -> usize {
        let has_few_tries = self.under_way[0].load(Ordering::Relaxed) <= FAR_TRIES_MAX;
        if has_few_tries && self.is_far.load(Ordering::Relaxed) { FAR_REQUESTS_MAX } else { REQUESTS_MAX }
    }

    fn in_use(&self) -> MutexGuard<'_, Vec<Lane>> {
        self.in_use.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Slot<'_> {
    /// Waits for the reply to this try, within the time limit of the try.
    pub(crate) async fn reply(mut self) -> BatchReply {
        let Some(reply) = &mut self.reply else { return BatchReply::SendAlone };
        let mut replied = within(self.sending.queue_time_max, &mut *reply).await;
        if replied.is_none() && self.sending.has_connected() {
            replied = within(self.sending.answer_grace.saturating_sub(self.sending.sent_at().elapsed()), reply).await;
        }
        let Some(reply) = replied else {
            // Only after the try has left is it certain whether it was sent.
            self.leave();
            let error = if self.sending.has_connected() { self.sending.timed_out() } else { SendError::HeldBack };
            return BatchReply::Failed(error);
        };
        self.reply = None;
        match reply {
            Ok(reply) => reply,
            Err(_) if self.sending.has_connected() => {
                BatchReply::Failed(SendError::NoAnswer("the runtime is shutting down".to_owned()))
            }
            Err(_) => BatchReply::SendAlone,
        }
    }

    fn leave(&mut self) {
        let Some(reply) = self.reply.take() else { return };
        // With this lock held, no batch is about to take the try. So afterwards it is certain whether the try was sent.
        let _in_use = self.lanes.in_use();
        drop(reply);
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Lane {
    fn new(key: LaneKey) -> Self {
        Self { key, queue: VecDeque::new(), requests: 0, is_gathering: false, has_probe: false }
    }

    /// Begins another request, if there is a try and room for it.
    fn next_request(&mut self, router: &Router, batches_max: usize) -> Option<Request> {
        if self.is_gathering || self.first().is_none() {
            return None;
        }
        let LaneKey { endpoint, is_of_renewals, .. } = &self.key;
        if !is_of_renewals && !self.has_probe && router.has_silent_batches(endpoint) {
            self.has_probe = true;
            return self.queue.pop_front().map(Request::Probe);
        }
        let takes_batches = *is_of_renewals || router.takes_batches(endpoint);
        // A node without batches gets as many requests as one batch has operations.
        let requests_max = if takes_batches { batches_max } else { BATCH_OPERATIONS_MAX };
        if !is_of_renewals && self.requests >= requests_max {
            return None;
        }
        (self.requests, self.is_gathering) = (self.requests + 1, takes_batches);
        if takes_batches { Some(Request::Gathering) } else { self.queue.pop_front().map(Request::Single) }
    }

    /// Ends the gathering, and takes the tries that fit into one request.
    fn take(&mut self) -> Option<Gathered> {
        self.is_gathering = false;
        self.first()?;
        let first = self.queue.pop_front()?;
        let mut batch = Batch::new();
        if self.first().is_none_or(|second| !batch.has_room_for(&[&first, second])) {
            return Some(Gathered::One(first));
        }
        batch.add(first);
        while self.first().is_some_and(|next| batch.has_room_for(&[next])) {
            batch.add(self.queue.pop_front()?);
        }
        Some(Gathered::Several(batch))
    }

    /// The oldest try that is still needed. Those before it are dropped.
    fn first(&mut self) -> Option<&Operation> {
        while self.queue.front()?.reply.is_closed() {
            self.queue.pop_front();
        }
        self.queue.front()
    }
}

impl RequestTask {
    async fn run(mut self, request: Request) {
        let is_probe = matches!(request, Request::Probe(_));
        match request {
            Request::Gathering => match (self.gather().await, self.key.is_of_renewals) {
                (None, _) => {}
                (Some(Gathered::One(renewal)), true) => drop(renewal.reply.send(BatchReply::SendAlone)),
                (Some(Gathered::Several(batch)), true) => self.send_renewals(batch).await,
                (Some(Gathered::One(operation)), false) => _ = give_turn(operation).await,
                (Some(Gathered::Several(batch)), false) => self.send_and_note_silence(batch).await,
            },
            Request::Single(operation) => _ = give_turn(operation).await,
            Request::Probe(operation) => self.probe(operation).await,
        }
        self.update(|lane| {
            if is_probe {
                lane.has_probe = false;
            } else {
                // The lane may be a new one, if the runtime is shutting down.
                lane.requests = lane.requests.saturating_sub(1);
            }
        });
        self.has_ended = true;
    }

    /// Takes tries from the queue once the other tasks have run and added no more.
    async fn gather(&self) -> Option<Gathered> {
        let mut tries = 0;
        for _ in 0..ROUNDS_MAX {
            yield_now().await;
            let now = self.update(|lane| lane.queue.len());
            if std::mem::replace(&mut tries, now) == now || now >= BATCH_OPERATIONS_MAX {
                break;
            }
        }
        self.update(Lane::take)
    }

    async fn send_renewals(&self, batch: Batch) {
        // Each renewal has a time limit of its own.
        if batch.send((&self.exchange, &self.router), &self.key.endpoint, Duration::MAX).await.is_err() {
            self.router.renewal_batch_lost(&self.key.endpoint);
        }
    }

    async fn send_and_note_silence(&self, batch: Batch) {
        let (endpoint, sent) = (&self.key.endpoint, Instant::now());
        let mut sending = pin!(batch.send((&self.exchange, &self.router), endpoint, ANSWER_GRACE));
        if within(SILENT_AFTER, &mut sending).await.is_none() {
            self.router.batch_is_silent(endpoint, sent);
            // A try that is queued can be the probe now.
            self.update(|_| ());
            let _abandoned = sending.await;
        }
    }

    async fn probe(&self, operation: Operation) {
        if let Some(answered_at) = give_turn(operation).await {
            sleep(PROBE_LEAD).await;
            self.router.probe_answered(&self.key.endpoint, answered_at);
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut Lane) -> T) -> T {
        self.lanes.update((&self.exchange, &self.router), &self.key, change)
    }
}

/// A task is dropped early only with its runtime. The lane ends then, and the tries in its queue go alone.
impl Drop for RequestTask {
    fn drop(&mut self) {
        if !self.has_ended {
            self.lanes.in_use().retain(|lane| lane.key != self.key);
        }
    }
}

/// Lets a try send itself, so that dropping it closes its connection at once. Returns the time at which the node
/// served it, if it did. The call may not be polled any more, so this has a time limit too.
async fn give_turn(operation: Operation) -> Option<Instant> {
    let (turn, mut served) = watch::channel(());
    operation.reply.send(BatchReply::Turn(turn)).ok()?;
    within(ANSWER_GRACE, served.changed()).await?.ok().map(|()| Instant::now())
}
