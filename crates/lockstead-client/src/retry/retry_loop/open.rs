//! The tries of a call that have no answer yet.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::SILENCE;
use crate::platform::endpoint::Endpoint;
use crate::retry::failures::Failure;
use crate::transport::exchange::{Connection, Response, Sending, within};

/// A try that has not been answered.
pub(super) struct Open<'a> {
    pub(super) endpoint: Endpoint,
    pub(super) asked: Instant,
    pub(super) stage: Stage,
    pub(super) sending: Arc<Sending>,
    /// The router knows that the node is slow.
    pub(super) is_reported: bool,
    pub(super) answer: Answering<'a>,
}

pub(super) type Answering<'a> = BoxFuture<'a, Result<Answer<'a>, Failure>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Greeting,
    Request,
    /// The request, to an endpoint whose answer to the greeting was no node's.
    RequestToNonNode,
}

pub(super) enum Answer<'a> {
    Greeted {
        is_node: bool,
    },
    Decides(Response),
    /// The node is well, but this kind of request is not for it at present.
    Declined,
    /// A poll is late, and this is the rest of its try.
    Late(Answering<'a>),
}

impl Open<'_> {
    pub(super) fn is_repeat(&self) -> bool {
        self.sending.connection == Connection::New
    }

    pub(super) fn may_take_effect(&self) -> bool {
        self.stage != Stage::Greeting && self.sending.has_connected()
    }

    /// Returns whether the try may take effect. That is certain only once it is dropped: a batch could still take it.
    pub(super) fn close(self) -> bool {
        drop(self.answer);
        self.stage != Stage::Greeting && self.sending.has_connected()
    }
}

/// Waits for the answer to a poll until that is late. A poll that gets no connection is given up without sitting out its wait.
pub(super) async fn unless_late(
    mut answer: Answering<'_>,
    wait: Duration,
    grace: Duration,
    sending: Arc<Sending>,
) -> Result<Answer<'_>, Failure> {
    let connect_time = wait.min(SILENCE) + grace;
    if let Some(answer) = within(connect_time, &mut answer).await {
        return answer;
    }
    if !sending.has_connected() {
        return Err(Failure::NotSent(sending.timed_out_after(connect_time).to_string()));
    }
    within(wait.saturating_sub(SILENCE), &mut answer).await.unwrap_or(Ok(Answer::Late(answer)))
}

/// Waits for the first try that ends, and takes it out.
pub(super) async fn first_answer<'a>(open: &mut Vec<Open<'a>>) -> (Open<'a>, Result<Answer<'a>, Failure>) {
    poll_fn(|context| {
        for at in 0..open.len() {
            if let Poll::Ready(answer) = open[at].answer.poll_unpin(context) {
                return Poll::Ready((open.remove(at), answer));
            }
        }
        Poll::Pending
    })
    .await
}
