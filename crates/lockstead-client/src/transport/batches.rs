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
use hyper::StatusCode;
use lockstead_api::OperationAnswer;
use tokio::sync::{oneshot, watch};

use crate::platform::endpoint::Endpoint;
use crate::route::Router;
use crate::transport::batch_reply::BatchReply;
use crate::transport::batch_request::{BatchRequest, Unanswered, status_of};
use crate::transport::body::RequestBody;
use crate::transport::exchange::{Connection, Exchange, Response, SendError, Sending};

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
    request: BatchRequest,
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
        let may_arrive = watch::Sender::new(true);
        Self { request: BatchRequest::new(), replies: Vec::new(), connection: Connection::Pooled, may_arrive }
    }

    pub(crate) fn has_room_for(&self, operations: &[&Operation]) -> bool {
        self.request.has_room_for(operations.len(), operations.iter().map(|operation| operation.body.len()).sum())
    }

    pub(crate) fn add(&mut self, Operation { name, mut body, sending, reply }: Operation) {
        self.request.add(name, |json| json.extend_from_slice(&body.take()));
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
        let sending = Sending::new(self.connection, time_max);
        let reply_to_each = |response: &Response, answers: &[OperationAnswer<'_>]| {
            router.batch_answered(endpoint);
            for (sender, answer) in self.replies.drain(..).zip(answers) {
                // The body is copied, so that a caller that keeps its answer does not keep the whole response in memory.
                let own = |status| response.with(status, Bytes::copy_from_slice(answer.body.get().as_bytes()));
                let _dropped =
                    sender.send(status_of(answer).map(own).map_or(BatchReply::SendAlone, BatchReply::Response));
            }
        };
        let sent = tokio::select! {
            biased;
            () = self.may_arrive.closed() => return Err(Abandoned),
            sent = self.request.send((exchange, router), endpoint, &sending, reply_to_each) => sent,
        };
        let Err(Unanswered { result, .. }) = sent else { return Ok(()) };
        if result.is_ok() {
            router.batch_answered(endpoint);
        }
        let reply = match result {
            // A proxy may refuse only batches. If the refusal is meant for every call, each will get it when it is sent
            // alone.
            Ok(response) if response.status.is_client_error() => BatchReply::SendAlone,
            Ok(response) if response.status == StatusCode::OK => {
                BatchReply::Failed(SendError::Broken("the response to a batch does not have its answers".to_owned()))
            }
            Ok(response) => BatchReply::Response(response),
            Err(error) => BatchReply::Failed(error),
        };
        if matches!(reply, BatchReply::SendAlone | BatchReply::Failed(SendError::NotSent(_))) {
            self.may_arrive.send_replace(false);
        }
        for sender in self.replies {
            let _dropped = sender.send(reply.clone());
        }
        Ok(())
    }
}
