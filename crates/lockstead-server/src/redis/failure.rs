//! The errors that Redis clients get. The first word of each is its code, by which client libraries decide what to do.
//!
//! A *refusal* is an error that Redis would not give. No client expects it, so it must not pass for an ordinary reply:
//! it ends a script even under `redis.pcall`, it fails a whole transaction, and the node logs it.

use lockstead_api::{ErrorBody, ErrorCode};

use crate::refused::Refused;

/// An error shows this many characters of an unknown command.
const COMMAND_CHARS_MAX: usize = 40;

/// An error reply. `Display` gives its text on the wire.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    /// An error that Redis gives too, and for which it has no code of its own.
    #[error("ERR {0}")]
    General(String),
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// A refusal. Its code is not `ERR`, because phpredis returns that as `false`, which also means "held".
    #[error("REFUSED {0}")]
    Refused(String),
    /// The refusal of a command or an option. It has Redis's words, because libraries fall back when they see them.
    #[error("ERR {0}")]
    Unsupported(String),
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
    #[error("EXECABORT Transaction discarded because of previous errors.")]
    TransactionAborted,
    /// An error that a script has returned or raised. The script chooses the whole text, including the code.
    #[error("{0}")]
    FromScript(String),
}

impl Failure {
    pub(super) fn general(message: impl Into<String>) -> Self {
        Self::General(message.into())
    }

    pub(super) fn refused(message: impl Into<String>) -> Self {
        Self::Refused(message.into())
    }

    pub(super) fn unknown_command(command: &str) -> Self {
        Self::Unsupported(format!("unknown command '{command:.COMMAND_CHARS_MAX$}': Lockstead keeps locks, not data"))
    }

    pub(super) fn unknown_option() -> Self {
        Self::Unsupported("syntax error".to_owned())
    }

    pub(super) fn wrong_arguments(command: &str) -> Self {
        Self::General(format!("wrong number of arguments for '{command}' command"))
    }

    pub(super) fn syntax_error() -> Self {
        Self::general("syntax error")
    }

    /// An error of the API, under the code that Redis has for it.
    pub(super) fn of_api(refused: impl Into<Refused>) -> Self {
        let error = ErrorBody::from(refused.into()).error;
        match error.code {
            ErrorCode::Unauthenticated => Self::Unauthenticated(error.message),
            ErrorCode::Forbidden => Self::Forbidden(error.message),
            ErrorCode::Overloaded => Self::TryAgain(error.message),
            ErrorCode::NoLeader | ErrorCode::CatchingUp | ErrorCode::OutcomeUnknown => Self::NoLeader,
            _ => Self::Refused(error.message),
        }
    }

    pub(super) fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_) | Self::Unsupported(_) | Self::TryAgain(_) | Self::TooManyLocks)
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
