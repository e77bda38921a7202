//! A batch: one request that carries the tries of several calls. Each call keeps its own time limits, verdict and
//! retries.
//!
//! Invariants:
//! 1. A try counts as sent from the moment at which it is added to a batch, until the batch is known not to have been
//!    sent.
//! 2. A batch's connection is closed once all its tries were dropped, or its own time is over, and not before.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use lockstead_api::{BATCH_OPERATIONS_MAX, BATCH_PATH, BatchAnswer};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::host::endpoint::Endpoint;
use crate::http::batch_reply::BatchReply;
use crate::http::body::RequestBody;
use crate::http::body::object;
use crate::http::exchange::{Call, Connection, Exchange, Response, SendError, Sending};
use crate::route::Router;

/// The size limit of a batch. A node reads at most 64 KiB.
pub(crate) const BYTES_MAX: usize = 60_000;
/// The most bytes that the JSON around one operation takes, with the closing brackets of the batch.
const FRAME_BYTES: usize = r#",{"acquire":}]}"#.len();

/// A try that may go in a batch.
#[derive(Debug)]
pub(crate) struct Operation {
    /// The name of its call in a batch.
    pub(crate) name: &'static str,
    pub(crate) body: RequestBody,
    pub(crate) sending: Arc<Sending>,
    pub(crate) reply: oneshot::Sender<BatchReply>,
}

pub(crate) struct Batch {
    /// The JSON so far, without its closing brackets.
    body: Vec<u8>,
    replies: Vec<oneshot::Sender<BatchReply>>,
    /// A new one if any try asks for that, as a repeat does.
    connection: Connection,
    /// Whether the batch may reach the node. Each of its tries holds a receiver.
    may_arrive: watch::Sender<bool>,
}

/// All tries of a batch were dropped before its response came.
pub(crate) struct Abandoned;

impl Batch {
    pub(crate) fn new() -> Self {
        let (body, may_arrive) = (br#"{"operations":["#.to_vec(), watch::Sender::new(true));
        Self { body, replies: Vec::new(), connection: Connection::Pooled, may_arrive }
    }

    pub(crate) fn has_room_for(&self, operations: &[&Operation]) -> bool {
        let bytes: usize = operations.iter().map(|operation| operation.body.len() + FRAME_BYTES).sum();
        self.replies.len() + operations.len() <= BATCH_OPERATIONS_MAX && self.body.len() + bytes <= BYTES_MAX
    }

    pub(crate) fn add(&mut self, Operation { name, mut body, sending, reply }: Operation) {
        let comma = if self.replies.is_empty() { "" } else { "," };
        for part in [comma.as_bytes(), b"{\"", name.as_bytes(), b"\":", &body.take(), b"}"] {
            self.body.extend_from_slice(part);
        }
        self.replies.push(reply);
        sending.go_with(self.may_arrive.subscribe());
        if sending.connection == Connection::New {
            self.connection = Connection::New;
        }
    }

    /// Sends the batch, and replies to its tries within `time_max`.
    pub(crate) async fn send(
        mut self,
        (exchange, router): (&Exchange, &Router),
        endpoint: &Endpoint,
        time_max: Duration,
    ) -> Result<(), Abandoned> {
        self.body.extend_from_slice(b"]}");
        let body = std::mem::take(&mut self.body).into();
        let call = Call { method: Method::POST, body, ..Call::get_any(BATCH_PATH) };
        let (sending, sent) = (Sending::new(self.connection, time_max), Instant::now());
        let result = tokio::select! {
            biased;
            () = self.may_arrive.closed() => return Err(Abandoned),
            result = exchange.send(endpoint, &call, router.cluster(), &sending) => result,
        };
        if result.is_ok() {
            router.batch_answered(endpoint);
        }
        if let Ok(response @ Response { status: StatusCode::OK, .. }) = &result
            && let Some(answer) = object::<BatchAnswer<'_>>(&response.body)
            && answer.answers.len() == self.replies.len()
        {
            self.reply_to_each(response, answer);
            return Ok(());
        }
        if !is_down(&result, sent, time_max) {
            router.batch_failed(endpoint);
        }
        self.reply_to_all(&match result {
            // An older node refuses batches. If the refusal is meant for every call, each will get it when it is sent
            // alone.
            Ok(response) if response.status.is_client_error() => BatchReply::SendAlone,
            Ok(response) if response.status == StatusCode::OK => {
                BatchReply::Failed(SendError::Broken("the response to a batch does not have its answers".to_owned()))
            }
            Ok(response) => BatchReply::Response(response),
            Err(error) => BatchReply::Failed(error),
        });
        Ok(())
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

/// Whether a batch has failed because its node is down, silent or has no leader. Single calls would have failed too, so
/// that is no reason to stop sending it batches.
pub(crate) fn is_down(result: &Result<Response, SendError>, sent: Instant, time_max: Duration) -> bool {
    match result {
        Ok(response) => response.status == StatusCode::SERVICE_UNAVAILABLE && response.cluster.is_some(),
        Err(error) => matches!(error, SendError::NotSent(_)) || sent.elapsed() >= time_max,
    }
}
