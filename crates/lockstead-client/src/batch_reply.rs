//! What a try gives to a batch, and what it gets from it.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

use crate::exchange::{Response, SendError};

/// The calls that a batch can carry.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Acquire(LateAnswers),
    Renew,
    Release,
}

/// What a batch brings for one of its tries.
#[derive(Clone, Debug)]
pub(crate) enum BatchReply {
    Response(Response),
    Failed(SendError),
    /// Nothing was changed, and the try is to be sent as a request of its own.
    SendAlone,
}

/// The answers to the tries of a call that were dropped while their batches went on.
#[derive(Clone, Debug, Default)]
pub(crate) struct LateAnswers(Arc<Mutex<Vec<oneshot::Receiver<BatchReply>>>>);

impl Kind {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Acquire(_) => "acquire",
            Self::Renew => "renew",
            Self::Release => "release",
        }
    }
}

impl LateAnswers {
    pub(crate) fn expect(&self, answer: oneshot::Receiver<BatchReply>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(answer);
    }

    pub(crate) fn take(&self) -> Vec<oneshot::Receiver<BatchReply>> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
