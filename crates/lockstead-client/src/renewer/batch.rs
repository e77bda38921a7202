//! A group of renewals that are due together. They go as a batch, which is repeated as a batch.
//!
//! A link may break or lose only batches. So once a batch is refused or silent, the renewals are also sent alone, as far as
//! the client has turns for that. The first answer for a lock counts. Single calls can't carry a backlog, so a large group
//! goes on sending batches beside them.
//!
//! Invariants:
//! 1. Each lock goes back to the queue once, as soon as it is settled. It does not wait for the others.
//! 2. No try begins for a lock that is lost or given up. A repeat of the batch leaves out those that are settled, too.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hyper::StatusCode;
use lockstead_api::{BATCH_PATH, OperationAnswer};
use lockstead_core::Token;
use serde::{Serialize, Serializer};
use tokio::sync::SetOnce;
use tokio::time::Instant;

use crate::platform::clock::Moment;
use crate::platform::endpoint::Endpoint;
use crate::platform::log;
use crate::protocol::error::CallError;
use crate::protocol::outcome::{RenewOutcome, Reply};
use crate::protocol::request::whole_ms;
use crate::renewer::hold::{AT_ONCE, Hold};
use crate::renewer::renew::{renew_outcome, renewed};
use crate::renewer::renewer::Scheduler;
use crate::retry::failures::Failure;
use crate::retry::nodes::Nodes;
use crate::retry::retry_loop::{Decided, RetryLoop};
use crate::retry::verdict::failure_in;
use crate::transport::batch_reply::Kind;
use crate::transport::batch_request::{BatchRequest, Unanswered, status_of};
use crate::transport::body::object;
use crate::transport::exchange::{Call, Connection, Response, Sending};

pub(crate) struct Renewals {
    all: Vec<Renewal>,
    scheduler: Arc<Scheduler>,
    nodes: Nodes,
    /// The shortest of its locks.
    ttl: Duration,
    silence: Duration,
    /// Set once the single calls begin.
    goes_alone: SetOnce<()>,
    /// Set once a try has found no lock left to renew.
    is_over: SetOnce<()>,
    started: Instant,
}

struct Renewal {
    hold: Arc<Hold>,
    is_settled: AtomicBool,
}

/// The first batch of a group to a node, until it has a response. If the locks are settled in another way while it is
/// silent, the link may lose batches.
struct FirstBatch<'a> {
    group: &'a Renewals,
    endpoint: &'a Endpoint,
    asked: Option<Instant>,
}

/// Why a batch has not settled all its locks.
enum BatchFailure {
    /// Single calls would have failed too.
    Node(Failure),
    /// Single calls may succeed.
    Batch(String),
}

/// The JSON of one renewal. Unlike the API's own type, it allocates nothing for a name or token.
#[derive(Serialize)]
struct Operation<'a> {
    name: &'a str,
    #[serde(serialize_with = "in_hex")]
    token: Token,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
}

impl Renewals {
    /// `holds` must not be empty.
    pub(crate) fn new(holds: Vec<Arc<Hold>>, scheduler: Arc<Scheduler>) -> Self {
        let shortest = holds.iter().min_by_key(|hold| hold.ttl).unwrap_or(&holds[0]);
        let (nodes, ttl, silence) = (shortest.nodes().clone(), shortest.ttl, shortest.silence());
        let all = holds.into_iter().map(|hold| Renewal { hold, is_settled: false.into() }).collect();
        Self {
            all,
            scheduler,
            nodes,
            ttl,
            silence,
            goes_alone: SetOnce::new(),
            is_over: SetOnce::new(),
            started: Instant::now(),
        }
    }

    /// Ends when each lock is renewed, refused, lost or given up.
    pub(crate) async fn send(self) {
        // A log handler of the program may panic. That must not end the renewals of these locks.
        if AssertUnwindSafe(self.send_both_ways()).catch_unwind().await.is_err() {
            for renewal in self.all.iter().filter(|it| it.is_wanted()) {
                let _warning_of_a_loss =
                    catch_unwind(AssertUnwindSafe(|| self.scheduler.add(&renewal.hold, self.silence)));
            }
        }
    }

    async fn send_both_ways(&self) {
        let alone = async {
            self.goes_alone.wait().await;
            self.pending().into_iter().map(|it| self.send_alone(it)).collect::<FuturesUnordered<_>>().count().await;
        };
        if self.all.len() == 1 {
            self.go_alone();
            return alone.await;
        }
        tokio::select! {
            biased;
            () = self.send_batches() => {}
            () = self.is_over.wait() => {}
            () = alone => {}
        }
    }

    fn go_alone(&self) {
        let _begun_before = self.goes_alone.set(());
    }

    async fn send_alone(&self, renewal: &Renewal) {
        let result = tokio::select! {
            biased;
            () = renewal.hold.status().until_over(None) => None,
            result = renewal.hold.renew_alone(|| renewal.is_wanted()) => result,
        };
        self.settle(renewal, result);
    }

    /// Sends the locks that are not settled to node after node, until there are none.
    async fn send_batches(&self) {
        let mut tries = RetryLoop::of_a_renewal(self.nodes.transport(), self.silence, Duration::MAX);
        let settling = tries.until_settled(|| self.hedge_delay(), |endpoint, sending| self.try_at(endpoint, sending));
        if let Err(error) = settling.await {
            for renewal in self.pending() {
                self.settle(renewal, Some(Err(error.clone())));
            }
        }
    }

    /// One try, as [`RetryLoop::until_settled`] asks for it.
    async fn try_at(&self, endpoint: Endpoint, sending: Arc<Sending>) -> Result<Option<Response>, Failure> {
        let pending = self.pending();
        if pending.is_empty() {
            let _set_before = self.is_over.set(());
            return Ok(None);
        }
        let paused_at = self.nodes.router.renewal_batches_paused_at(&endpoint);
        if pending.len() == 1 || self.started.elapsed() >= self.silence || paused_at.is_some() {
            self.go_alone();
        }
        let are_singles_enough = pending.len() <= AT_ONCE && self.goes_alone.initialized();
        if are_singles_enough || paused_at.is_some_and(|at| at.elapsed() < self.silence) {
            return Ok(None);
        }
        match self.send_batch(&pending, &endpoint, &sending).await {
            Ok(response) => Ok(Some(response)),
            Err(BatchFailure::Node(failure)) => Err(failure),
            Err(BatchFailure::Batch(why)) => {
                let message = format!("{endpoint}: a batch of renewals has failed: {why}");
                log::debug_later(move || tracing::debug!("{message}"));
                self.go_alone();
                Ok(None)
            }
        }
    }

    /// After how much silence a batch is repeated. Copies of large batches would only slow a busy cluster down further, so
    /// they get twice the time that the latest answer took.
    fn hedge_delay(&self) -> Duration {
        let is_large = self.all.iter().filter(|it| it.is_wanted()).nth(AT_ONCE).is_some();
        let usual = if is_large { self.nodes.router.renewal_batch_time() } else { Duration::ZERO };
        (usual * 2).min(self.ttl / 8).max(self.silence)
    }

    async fn send_batch(
        &self,
        batch: &[&Renewal],
        endpoint: &Endpoint,
        sending: &Sending,
    ) -> Result<Response, BatchFailure> {
        let Nodes { exchange, router, .. } = &self.nodes;
        let mut request = BatchRequest::new();
        for renewal in batch {
            request
                .add(Kind::Renew.name(), |json| serde_json::to_writer(json, &renewal.operation()).unwrap_or_default());
        }
        let asked = Instant::now();
        let needs_header = router.cluster().is_some();
        let read = |response: &Response, answers: &[OperationAnswer<'_>]| {
            self.nodes.transport().learn(response).map_err(BatchFailure::Node)?;
            if needs_header && response.cluster.is_none() {
                router.batch_failed(endpoint);
                router.failed(endpoint);
                return Err(BatchFailure::Batch("its response is not a node's".to_owned()));
            }
            router.renewal_batch_answered(endpoint, asked.elapsed());
            // A loop of its own, in which the processor can fetch many locks from memory at once.
            let wanted: Vec<_> = batch.iter().zip(answers).filter(|(it, _)| it.is_wanted()).collect();
            wanted
                .into_iter()
                .map(|(it, answer)| self.note(it, answer, (endpoint, response)))
                .fold(Ok(()), Result::and)?;
            router.learn_round_trip(endpoint, asked.elapsed());
            Ok(response.clone())
        };
        let is_first = sending.connection == Connection::Pooled;
        let mut first = FirstBatch { group: self, endpoint, asked: is_first.then_some(asked) };
        let sent = request.send((exchange, router), endpoint, sending, read).await;
        first.has_ended();
        match sent {
            Ok(read) => read,
            Err(unanswered) => Err(self.trouble(endpoint, unanswered).await),
        }
    }

    async fn trouble(&self, endpoint: &Endpoint, Unanswered { result, is_down }: Unanswered) -> BatchFailure {
        let transport = self.nodes.transport();
        if let Ok(response) = &result
            && let Some(failure) =
                transport.learn(response).err().or_else(|| self.failure_in(response).filter(|_| is_down))
        {
            return BatchFailure::Node(failure);
        }
        // A proxy may refuse only batches. Its node is then as good as any other for single calls.
        if !result.as_ref().is_ok_and(|response| response.status.is_client_error()) {
            transport.router.failed(endpoint);
        }
        match result {
            Ok(response) => BatchFailure::Batch(format!("HTTP {}, without its answers", response.status)),
            Err(error) if is_down => BatchFailure::Node(transport.explain(endpoint, error).await),
            Err(error) => BatchFailure::Batch(error.to_string()),
        }
    }

    /// The verdict on a response that has renewed nothing.
    fn failure_in(&self, response: &Response) -> Option<Failure> {
        failure_in(response, &Call { check: |_| false, ..Call::get_any(BATCH_PATH) }, self.nodes.router.cluster())
    }

    /// Takes in the answer to one renewal of a batch.
    fn note(
        &self,
        renewal: &Renewal,
        answer: &OperationAnswer<'_>,
        (endpoint, batch): (&Endpoint, &Response),
    ) -> Result<(), BatchFailure> {
        let status =
            status_of(answer).ok_or_else(|| BatchFailure::Batch(format!("HTTP {} for one of them", answer.status)))?;
        let body = answer.body.get();
        if status == StatusCode::OK
            && let Some(answer) = object(body.as_bytes())
        {
            self.settle(renewal, Some(Ok(renewed(answer, batch.sent))));
            return Ok(());
        }
        let response = batch.with(status, batch.body.slice_ref(body.as_bytes()));
        if let Some(failure) = self.failure_in(&response) {
            return Err(BatchFailure::Node(failure));
        }
        let decided = Decided { response, endpoint: endpoint.clone() };
        let reply = renew_outcome(&decided).map(|outcome| Reply { outcome, body: decided.response.body });
        self.settle(renewal, Some(reply.map(|reply| renewal.hold.outcome_of_renewal(reply))));
        Ok(())
    }

    /// The renewals that are still needed. It settles the locks that are lost.
    fn pending(&self) -> Vec<&Renewal> {
        let (now, mut pending) = (Moment::now(), self.all.iter().filter(|it| it.is_wanted()).collect::<Vec<_>>());
        for lost in pending.extract_if(.., |it| it.hold.status().lease().valid_at(now).is_zero()) {
            self.settle(lost, None);
        }
        pending
    }

    fn settle(&self, renewal: &Renewal, result: Option<Result<RenewOutcome, CallError>>) {
        if !renewal.is_settled.load(Ordering::Relaxed) {
            let pause = result.map_or(Duration::ZERO, |result| renewal.hold.note_renewal(result));
            renewal.is_settled.store(true, Ordering::Relaxed);
            self.scheduler.add(&renewal.hold, pause);
        }
    }
}

impl FirstBatch<'_> {
    fn has_ended(&mut self) {
        self.asked = None;
    }
}

impl Drop for FirstBatch<'_> {
    fn drop(&mut self) {
        if self.asked.is_some_and(|asked| asked.elapsed() >= self.group.silence) {
            self.group.nodes.router.renewal_batch_lost(self.endpoint);
        }
    }
}

impl Renewal {
    fn is_wanted(&self) -> bool {
        !self.is_settled.load(Ordering::Relaxed) && !self.hold.status().is_given_up()
    }

    fn operation(&self) -> Operation<'_> {
        let hold = &self.hold;
        Operation { name: &hold.name, token: hold.token, ttl_ms: hold.renewal_ttl().map(whole_ms) }
    }
}

fn in_hex<S: Serializer>(token: &Token, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(token)
}
