//! The types that pass between a try and the lane or batch that carries it.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{oneshot, watch};

use crate::http::exchange::{Response, SendError};

/// The calls that a batch can carry.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    Acquire(LateAnswers),
    Renew,
    Release,
    Cancel,
}

/// The result of a lane or a batch for one of its tries.
#[derive(Clone, Debug)]
pub(crate) enum BatchReply {
    Response(Response),
    Failed(SendError),
    /// Nothing was changed, and the try has to be sent as a request of its own.
    SendAlone,
    /// The same, as one of the lane's open requests. The try signals if the node serves it, and drops this at its end.
    Turn(watch::Sender<()>),
}

/// The replies to acquires that were dropped while their batches went on. They are read only if the cluster refuses a
/// cancel, to release grants that nobody will use.
#[derive(Clone, Debug, Default)]
pub(crate) struct LateAnswers(Arc<Mutex<Vec<oneshot::Receiver<BatchReply>>>>);

impl Kind {
    pub(crate) fn is_renewal(&self) -> bool {
        matches!(self, Self::Renew)
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Acquire(_) => "acquire",
            Self::Renew => "renew",
            Self::Release => "release",
            Self::Cancel => "cancel",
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
