//! The types that pass between a try and the lane or batch that carries it.

use tokio::sync::watch;

use crate::transport::exchange::{Response, SendError};

/// The calls that a batch can carry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Acquire,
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

impl Kind {
    pub(crate) fn is_renewal(self) -> bool {
        matches!(self, Self::Renew)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Acquire => "acquire",
            Self::Renew => "renew",
            Self::Release => "release",
            Self::Cancel => "cancel",
        }
    }
}
