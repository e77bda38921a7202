//! Batches: tries that go to one node at the same time share a request.
//!
//! A batch waits for no timer and for no other request. It takes the tries of the tasks that are ready to run. Each
//! call keeps its own time limits, verdict and retries.
//!
//! Invariants:
//! 1. A try counts as sent from the moment at which it joins a batch, until the batch is known not to have been sent.
//! 2. A batch's connection is closed once all its tries were dropped, and not before.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use lockstead_api::{BATCH_OPERATIONS_MAX, BATCH_PATH, BatchAnswer};
use tokio::runtime::{Handle, Id};
use tokio::sync::{oneshot, watch};
use tokio::task::yield_now;

use crate::batch_reply::{BatchReply, Kind, LateAnswers};
use crate::endpoint::Endpoint;
use crate::exchange::{Call, Connection, Exchange, Response, SendError, Sending, within};
use crate::route::Router;
use crate::verdict::object;

/// The size limit of the operations of a batch. A node reads at most 64 KiB.
const BYTES_MAX: usize = 60_000;
/// How often a batch yields to other tasks while they keep adding tries.
const ROUNDS_MAX: usize = 8;

/// The batches of one client that are not sent yet.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    /// The number of tries in flight that could share a batch: first acquires and releases, then renewals.
    under_way: [AtomicUsize; 2],
    gathering: Mutex<Vec<Batch>>,
}

/// Counts a try as under way, until it is dropped.
pub(crate) struct UnderWay<'a> {
    count: &'a AtomicUsize,
    pub(crate) has_others: bool,
}

/// The properties that all tries of a batch have in common.
#[derive(Debug, PartialEq, Eq)]
struct Lane {
    endpoint: Endpoint,
    /// Renewals have batches of their own, so that nothing else can delay them.
    is_of_renewals: bool,
    /// Each runtime has its own batches, so that one that is blocked or gone does not hold up the calls of another.
    runtime: Id,
}

#[derive(Debug)]
struct Batch {
    lane: Lane,
    /// The JSON so far, without its closing brackets.
    body: Vec<u8>,
    replies: Vec<oneshot::Sender<BatchReply>>,
    /// Whether the batch may reach the node. Each of its tries holds a receiver.
    may_arrive: watch::Sender<bool>,
}

/// The task that sends a batch. If the task is dropped before that, each try is sent alone.
struct BatchTask {
    batches: Arc<Batches>,
    exchange: Exchange,
    router: Arc<Router>,
    /// Identifies the batch, which has a sender of the same channel.
    may_arrive: watch::Sender<bool>,
}

/// A try's slot in a batch. If the slot of an acquire is dropped, its reply goes to the call's [`LateAnswers`].
pub(crate) struct BatchSlot<'a> {
    reply: Option<oneshot::Receiver<BatchReply>>,
    late: Option<&'a LateAnswers>,
}

impl Batches {
    pub(crate) fn count(&self, kind: &Kind) -> UnderWay<'_> {
        let count = &self.under_way[usize::from(matches!(kind, Kind::Renew))];
        UnderWay { count, has_others: count.fetch_add(1, Ordering::Relaxed) > 0 }
    }

    /// Adds a try to a batch that has room for it, or to a new one.
    pub(crate) fn join<'a>(
        self: &Arc<Self>,
        (exchange, router): (&Exchange, &Arc<Router>),
        endpoint: &Endpoint,
        (kind, body): (&'a Kind, &[u8]),
        sending: &Sending,
    ) -> BatchSlot<'a> {
        let (runtime, is_of_renewals) = (Handle::current(), matches!(kind, Kind::Renew));
        let lane = Lane { endpoint: endpoint.clone(), is_of_renewals, runtime: runtime.id() };
        let mut gathering = self.gathering();
        let found = gathering.iter().position(|batch| batch.lane == lane && batch.has_room_for(body));
        let at = found.unwrap_or_else(|| {
            gathering.push(Batch::new(lane));
            gathering.len() - 1
        });
        let batch = &mut gathering[at];
        let reply = batch.add(kind, body);
        sending.go_with(batch.may_arrive.subscribe());
        if found.is_none() {
            let (batches, exchange, router) = (Arc::clone(self), exchange.clone(), Arc::clone(router));
            let task = BatchTask { batches, exchange, router, may_arrive: batch.may_arrive.clone() };
            // A runtime that is shutting down drops the task at once, which takes this lock.
            drop(gathering);
            runtime.spawn(task.run());
        }
        BatchSlot { reply: Some(reply), late: if let Kind::Acquire(late) = kind { Some(late) } else { None } }
    }

    fn gathering(&self) -> MutexGuard<'_, Vec<Batch>> {
        self.gathering.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Batch {
    fn new(lane: Lane) -> Self {
        Self { lane, body: br#"{"operations":["#.to_vec(), replies: Vec::new(), may_arrive: watch::Sender::new(true) }
    }

    fn has_room_for(&self, body: &[u8]) -> bool {
        self.replies.len() < BATCH_OPERATIONS_MAX && self.body.len() + body.len() <= BYTES_MAX
    }

    fn add(&mut self, kind: &Kind, body: &[u8]) -> oneshot::Receiver<BatchReply> {
        let comma = if self.replies.is_empty() { "" } else { "," };
        for part in [comma.as_bytes(), b"{\"", kind.name().as_bytes(), b"\":", body, b"}"] {
            self.body.extend_from_slice(part);
        }
        let (sender, receiver) = oneshot::channel();
        self.replies.push(sender);
        receiver
    }

    fn reply_to_all(self, reply: &BatchReply) {
        if matches!(reply, BatchReply::SendAlone | BatchReply::Failed(SendError::NotSent(_))) {
            self.may_arrive.send_replace(false);
        }
        for sender in self.replies {
            let _dropped = sender.send(reply.clone());
        }
    }

    fn reply_to_each(self, response: &Response, BatchAnswer { answers, .. }: BatchAnswer<'_>) {
        for (sender, answer) in self.replies.into_iter().zip(answers) {
            let reply = match StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY) {
                // A try that is sent alone may fit the size limit, and reads a refused key from its file again.
                StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNAUTHORIZED => BatchReply::SendAlone,
                // The body is copied, so that a caller that keeps its answer does not keep the whole response in
                // memory.
                status => {
                    BatchReply::Response(response.with(status, Bytes::copy_from_slice(answer.body.get().as_bytes())))
                }
            };
            let _dropped = sender.send(reply);
        }
    }
}

impl BatchTask {
    async fn run(self) {
        let Some(mut batch) = self.gather().await else { return };
        if batch.replies.len() == 1 {
            return batch.reply_to_all(&BatchReply::SendAlone);
        }
        batch.body.extend_from_slice(b"]}");
        let body = std::mem::take(&mut batch.body).into();
        let call = Call { method: Method::POST, body, ..Call::get_any(BATCH_PATH) };
        let endpoint = &batch.lane.endpoint;
        // Each try has a time limit of its own.
        let sending = Sending::new(Connection::Pooled, Duration::MAX);
        let result = tokio::select! {
            biased;
            () = self.may_arrive.closed() => return self.router.batch_failed(endpoint),
            result = self.exchange.send(endpoint, &call, self.router.cluster(), &sending) => result,
        };
        if let Ok(response @ Response { status: StatusCode::OK, .. }) = &result
            && let Some(answer) = object::<BatchAnswer<'_>>(&response.body)
            && answer.answers.len() == batch.replies.len()
        {
            return batch.reply_to_each(response, answer);
        }
        // A node that is down or has no leader would have failed single calls too, so that is no reason to stop sending
        // it batches.
        let is_down = match &result {
            Ok(response) => response.status == StatusCode::SERVICE_UNAVAILABLE && response.cluster.is_some(),
            Err(error) => matches!(error, SendError::NotSent(_)),
        };
        if !is_down {
            self.router.batch_failed(endpoint);
        }
        batch.reply_to_all(&match result {
            // An older node refuses batches. If the refusal is meant for every call, each will get it when it is sent
            // alone.
            Ok(response) if response.status.is_client_error() => BatchReply::SendAlone,
            Ok(response) if response.status == StatusCode::OK => {
                BatchReply::Failed(SendError::Broken("the response to a batch does not have its answers".to_owned()))
            }
            Ok(response) => BatchReply::Response(response),
            Err(error) => BatchReply::Failed(error),
        });
    }

    /// Takes the batch once the other tasks have run and added no more tries.
    async fn gather(&self) -> Option<Batch> {
        let mut tries = 0;
        for _ in 0..ROUNDS_MAX {
            yield_now().await;
            let now = self.batches.gathering().iter().find(|batch| self.is_for(batch))?.replies.len();
            if std::mem::replace(&mut tries, now) == now || now == BATCH_OPERATIONS_MAX {
                break;
            }
        }
        self.take()
    }

    fn take(&self) -> Option<Batch> {
        let mut gathering = self.batches.gathering();
        let at = gathering.iter().position(|batch| self.is_for(batch))?;
        Some(gathering.swap_remove(at))
    }

    fn is_for(&self, batch: &Batch) -> bool {
        batch.may_arrive.same_channel(&self.may_arrive)
    }
}

impl Drop for BatchTask {
    fn drop(&mut self) {
        if let Some(unsent) = self.take() {
            unsent.reply_to_all(&BatchReply::SendAlone);
        }
    }
}

impl BatchSlot<'_> {
    /// Waits for the reply to this try, within the time limit of the try.
    pub(crate) async fn reply(mut self, sending: &Sending) -> BatchReply {
        let Some(reply) = &mut self.reply else { return BatchReply::SendAlone };
        let Some(reply) = within(sending.time_max, reply).await else { return BatchReply::Failed(sending.timed_out()) };
        self.reply = None;
        reply.unwrap_or_else(|_| BatchReply::Failed(SendError::NoAnswer("the runtime is shutting down".to_owned())))
    }
}

impl Drop for BatchSlot<'_> {
    fn drop(&mut self) {
        if let Some((late, reply)) = self.late.zip(self.reply.take()) {
            late.expect(reply);
        }
    }
}
