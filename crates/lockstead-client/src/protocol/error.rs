//! The errors of the calls. Each variant says what to do next.

use lockstead_api::{ErrorBody, ErrorCode};

use crate::protocol::in_the_way::InTheWay;
use crate::protocol::schedule::AlreadyDone;

/// Why a lock was not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// A lock is not free, and the wait is over: try again later, or wait for longer. Or a scheduled job needs no run: see
    /// [`AcquireError::already_done`].
    #[error("{0}")]
    Held(InTheWay),
    /// The cluster holds as much as it may: release something, or raise the limit on every node.
    #[error("{0}")]
    LimitExceeded(String),
    /// No usable answer came.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl AcquireError {
    /// Set if the request had a schedule, and its period has succeeded already.
    #[must_use]
    pub fn already_done(&self) -> Option<&AlreadyDone> {
        if let Self::Held(lock) = self { lock.already_done() } else { None }
    }
}

/// Why a hold was not prolonged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewError {
    /// The hold is over, and somebody else may have the lock: stop what it protects.
    #[error("the lock is not held with this token any more")]
    NotHolder,
    /// No usable answer came. Count on the last answer, and try again until its time is over.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why a hold was not ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReleaseError {
    /// The hold was over before. What was done last may have overlapped with the next holder: look at it, if no fence
    /// guards it.
    #[error("the lock was over before it was released")]
    NotHolder,
    /// No usable answer came. Nothing has to be done: the TTL ends the lock, unless a guard releases it in the background.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why some work was not done under a lock.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    /// The lock was not taken, and the work has not begun.
    #[error(transparent)]
    NotAcquired(#[from] AcquireError),
    /// The lock was over before the work was done: begin anew, or let the next holder do so.
    #[error("the lock was lost before the work was done")]
    Lost,
}

/// Why a call got no usable answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// No node was reached. Nothing was changed: check the endpoints, call again.
    #[error("no node could be reached: {last}")]
    Unreachable {
        /// What the last try met at each node.
        last: String,
    },
    /// The request was not served in time, usually because there is no leader with a quorum. `last` says what was seen:
    /// a node may also be overloaded, the client may have held an acquire back, and a read may have got no response at all.
    /// Nothing was changed: call again later.
    #[error("the request was not served in time, and nothing was changed: {last}")]
    NoQuorum {
        /// What the last try met at each node.
        last: String,
    },
    /// It may or may not have taken effect. Call again. If you chose the request id of an acquire, the same id brings the
    /// grant if there is one; else the TTL ends it. Any other acquire is cancelled.
    #[error("it may or may not have taken effect: {last}")]
    OutcomeUnknown {
        /// The request id with which to repeat an acquire: yours, or an unused one in place of the one that is cancelled.
        request_id: Option<String>,
        /// What the last try met at each node.
        last: String,
    },
    /// The request itself is wrong, or the cluster refuses it. Nothing was changed; calling again without a
    /// correction is useless.
    #[error("{}", .0.message())]
    BadRequest(Refusal),
    /// A node of another cluster than the ones before has answered, and has not acted: check the endpoints. A try
    /// before may have taken effect in the cluster expected. After a restore or recovery the cluster is another one,
    /// and what was held before is over.
    #[error("{endpoint} belongs to cluster {found}, not to {expected} like the nodes before")]
    OtherCluster {
        /// Who answered.
        endpoint: String,
        /// The cluster that this client talks to.
        expected: String,
        /// The cluster that the node belongs to.
        found: String,
    },
    /// What answers there does not speak this interface: check the endpoints.
    #[error("{endpoint} does not answer like a lockstead node: {why}")]
    NotUnderstood {
        /// Who answered.
        endpoint: String,
        /// What is odd.
        why: String,
    },
    /// A lock in a file can't be taken, or not in this way. Nothing was changed.
    #[error("{0}")]
    File(String),
    /// The operating system gives no random bits for a request id or a key. Nothing was sent.
    #[error("the system gives no random bits: {0}")]
    NoRandomness(String),
}

impl CallError {
    /// Whether no node has answered, so that the same call may succeed later.
    pub(crate) fn is_unanswered(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::NoQuorum { .. }
            | Self::OutcomeUnknown { .. }
            | Self::NotUnderstood { .. } => true,
            Self::BadRequest(_) | Self::OtherCluster { .. } | Self::File(_) | Self::NoRandomness(_) => false,
        }
    }

    /// The code of a refusal; `None` if this is no refusal.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        if let Self::BadRequest(refusal) = self { Some(refusal.code()) } else { None }
    }

    /// The runtime ended before a task of this client did.
    pub(crate) fn shut_down() -> Self {
        Self::OutcomeUnknown { request_id: None, last: "the runtime is shutting down".to_owned() }
    }

    /// An acquire got no place in time. `trouble` is what went wrong last.
    pub(crate) fn turned_away(trouble: Option<String>) -> Self {
        let trouble = trouble.map_or_default(|trouble| format!(" ({trouble})"));
        let last = format!(
            "nothing was sent, because the cluster is overloaded or down: it has not kept up with the earlier acquires \
             of this client{trouble}"
        );
        Self::NoQuorum { last }
    }

    /// A request that is not sent because its options don't go together, refused as a node would refuse it.
    pub(crate) fn wrong(why: &str) -> Self {
        let body = ErrorBody::new(ErrorCode::InvalidField, why);
        let raw = serde_json::to_vec(&body).unwrap_or_default().into();
        Self::BadRequest(Refusal { status: body.http_status(), body, raw })
    }
}

/// A refusal of the request itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The HTTP status.
    pub status: u16,
    /// What the node said.
    pub body: ErrorBody,
    /// The same, as it came.
    pub raw: bytes::Bytes,
}

impl Refusal {
    /// The code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        self.body.error.code
    }

    /// The message for people, with its code.
    #[must_use]
    pub fn message(&self) -> String {
        format!("{} ({})", self.body.error.message, self.code())
    }
}

/// A success that may not have been recorded. Treat it as a lost lock: it converts into [`ReleaseError::NotHolder`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the success is not confirmed, so the job may run again: {cause}{}", in_brackets(.why.as_deref()))]
#[non_exhaustive]
pub struct Unconfirmed {
    /// Why the release failed.
    pub cause: ReleaseError,
    /// How the lock was lost, in a node's words.
    pub(crate) why: Option<String>,
}

fn in_brackets(text: Option<&str>) -> String {
    text.map_or_default(|text| format!(" ({text})"))
}

impl From<Unconfirmed> for ReleaseError {
    fn from(_: Unconfirmed) -> Self {
        Self::NotHolder
    }
}
