//! The errors that Redis clients get. The first word of each is its code, by which client libraries decide what to do.

use lockstead_api::{ErrorCode, Refusal};

use crate::refused::Refused;

/// An error shows this many characters of an unknown command.
const COMMAND_CHARS_MAX: usize = 40;

/// An error reply. `Display` gives its text on the wire.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// Any error for which Redis has no code of its own.
    #[error("ERR {0}")]
    General(String),
    /// A change may or may not have been made.
    #[error("ERR outcome unknown")]
    OutcomeUnknown,
    /// Nothing was changed, and the client may try again.
    #[error("LOADING Lockstead has no leader")]
    NoLeader,
    #[error("TRYAGAIN {0}")]
    TryAgain(String),
    /// The connection has no API key that is in force.
    #[error("NOAUTH {0}")]
    Unauthenticated(String),
    /// The password of `AUTH` or `HELLO` is no API key that is in force.
    #[error("WRONGPASS {0}")]
    WrongPassword(String),
    /// The API key does not allow the command.
    #[error("NOPERM {0}")]
    Forbidden(String),
    #[error("OOM too many locks")]
    TooManyLocks,
    #[error("NOSCRIPT No matching script. Please use EVAL.")]
    NoScript,
    #[error("NOPROTO unsupported protocol version")]
    UnsupportedProtocol,
    #[error("EXECABORT Lockstead has no transactions: use a script")]
    TransactionAborted,
    /// An error that a script has returned or raised. The script chooses the whole text, including the code.
    #[error("{0}")]
    FromScript(String),
}

impl Failure {
    pub(super) fn general(message: impl Into<String>) -> Self {
        Self::General(message.into())
    }

    pub(super) fn unknown_command(command: &str) -> Self {
        Self::General(format!("unknown command '{command:.COMMAND_CHARS_MAX$}': Lockstead keeps locks, not data"))
    }

    pub(super) fn wrong_arguments(command: &str) -> Self {
        Self::General(format!("wrong number of arguments for '{command}' command"))
    }

    pub(super) fn syntax_error() -> Self {
        Self::general("syntax error")
    }

    /// An error of the API, under the code that Redis has for it.
    pub(super) fn refused(refused: impl Into<Refused>) -> Self {
        let error = Refusal::from(refused.into()).body.error;
        match error.code {
            ErrorCode::Unauthenticated => Self::Unauthenticated(error.message),
            ErrorCode::Forbidden => Self::Forbidden(error.message),
            ErrorCode::Overloaded => Self::TryAgain(error.message),
            ErrorCode::NoLeader | ErrorCode::CatchingUp | ErrorCode::OutcomeUnknown => Self::NoLeader,
            _ => Self::General(error.message),
        }
    }

    /// Whether the client is told that the cluster is unavailable. A script can tell it so too, with the same text.
    pub(super) fn means_unavailable(&self) -> bool {
        let unavailable = [Self::OutcomeUnknown, Self::NoLeader];
        match self {
            Self::FromScript(text) => unavailable.iter().any(|failure| failure.to_string() == *text),
            _ => unavailable.contains(self),
        }
    }
}
