//! Why calls to a node fail, and why a node stops.

use std::path::{Path, PathBuf};

use lockstead_core::{Level, NodeId};
use tokio::sync::watch;

/// Why a data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the directory (exit 14).
    #[error("the data directory {path} is in use by another process: {holder}")]
    InUse {
        /// The directory.
        path: PathBuf,
        /// What is known of the other process.
        holder: String,
    },
    /// What was acknowledged is damaged or missing (exit 10).
    #[error(
        "{file} is damaged: {why}. The way out: stop this node, remove it from the cluster, empty its directory and join it again under a new id; if the quorum is lost, restore a backup or recover a survivor"
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A newer version of Lockstead wrote what lies there (exit 2).
    #[error("{file}: {why}. The way out: start that version again; nothing was changed")]
    Newer {
        /// The file.
        file: PathBuf,
        /// Which version it is of, and which one is known.
        why: String,
    },
    /// The directory is a link, or another user's (exit 2).
    #[error("{path} {why}")]
    Unsafe {
        /// The directory.
        path: PathBuf,
        /// What is wrong, and what mends it.
        why: String,
    },
    /// The directory belongs to another node (exit 13).
    #[error("the data directory {path} belongs to node {found}, not to node {asked}")]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        found: NodeId,
        /// Who asks.
        asked: NodeId,
    },
    /// It would run at other addresses than its cluster knows (exit 2).
    #[error(
        "the cluster reaches this node at {known_api} and {known_peer} (peers), not at {api} and {peer}: start it there. If those come from a trial start after `lockstead recover`, recover the node again, with its new cluster ID: its next start then sets the addresses"
    )]
    Moved {
        /// Where clients reach it, as its membership says.
        known_api: String,
        /// Where peers reach it, as its membership says.
        known_peer: String,
        /// Where clients would reach it.
        api: String,
        /// Where peers would reach it.
        peer: String,
    },
    /// The bug that is to be switched on does not exist; only builds with debug assertions look for one (exit 2).
    #[error("LOCKSTEAD_BUG: {said:?} is no bug that can be switched on; allowed: {allowed}")]
    Bug {
        /// What the variable says.
        said: String,
        /// What it may say.
        allowed: String,
    },
    /// The node has stopped before, for a reason that a new start doesn't end. The exit code is that of the reason.
    #[error(transparent)]
    Stopped(StopReason),
    /// The disk refuses (exit 11).
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
}

impl OpenError {
    /// Names the file or directory at which the system refuses.
    pub(crate) fn at(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

/// What one try to join gave.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The cluster refuses this node for good (exit 13).
    #[error("the cluster refuses this node: {0}")]
    Refused(String),
    /// Nobody who could decide was reached; try again.
    #[error("not joined yet: {0}")]
    NotYet(String),
}

/// A request whose outcome could not be found out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// No leader with a quorum was found in time. Nothing was changed; send it again.
    #[error("no leader with a quorum answered in time; nothing was changed")]
    NoLeader,
    /// It may or may not have taken effect. Send it again with the same request id, or read.
    #[error("the request may or may not have taken effect")]
    OutcomeUnknown,
    /// This node has not replayed enough of the log. Send it to another, or later.
    #[error("this node is still reading the log")]
    CatchingUp,
    /// Too few of the founders vote. Nothing was changed; send it again.
    #[error("the cluster is being created: no locks are granted until more than half of its nodes have a vote")]
    Founding,
    /// The leader has not raised the cluster to [`Level::FLOOR`]. Nothing was changed.
    #[error("{}", NotReady::BelowFloor)]
    BelowFloor,
}

/// Why a node is not ready to serve.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// It belongs to no cluster yet.
    #[error("this node belongs to no cluster yet")]
    NotJoined,
    /// It does not vote.
    #[error("this node has no vote")]
    NotVoter,
    /// A voter takes it for another node, or for an older copy of itself.
    #[error("this node's identity is in doubt: {0}")]
    Doubted(String),
    /// It has not replayed enough of the log.
    #[error("this node is still reading the log")]
    CatchingUp,
    /// Too few of the founders vote.
    #[error("the cluster is being created: no locks are granted until more than half of its nodes have a vote")]
    Founding,
    /// Its table is below [`Level::FLOOR`]. That lasts only under an older leader.
    #[error(
        "the cluster is below level {}, which this node needs. If that lasts, run `lockstead upgrade finish`",
        Level::FLOOR
    )]
    BelowFloor,
    /// It knows no leader.
    #[error("this node has not heard from a leader")]
    NoLeader,
    /// It was started, and another voter that it asks whether it may vote has neither answered nor been given up.
    #[error("this node is asking the other voters whether it may vote")]
    Unproven,
    /// Its certificate, an intermediate one or its CA has expired, so new connections fail.
    #[error("a certificate in {file} expired on {date}: replace the file")]
    CertificateExpired {
        /// The name of the file in the TLS directory.
        file: String,
        /// The day, in UTC.
        date: String,
    },
    /// It is no healthy voter for this reason, and a majority of the voters is healthy.
    #[error("this node is not healthy: {0}")]
    Unhealthy(String),
}

/// Why a running node has to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// A write or sync failed (exit 11).
    #[error("storage failed: {0}")]
    Storage(String),
    /// Its cluster has removed it (exit 12).
    #[error("this node was removed from its cluster, and its id is never used again: {0}")]
    Removed(String),
    /// Its cluster reaches it at other addresses (exit 2).
    #[error("{0}")]
    Moved(String),
    /// Its identity was refused by its cluster (exit 13).
    #[error("the identity of this node was refused: {0}")]
    Identity(String),
    /// Its committed log differs from the leader's (exit 13).
    #[error(
        "this node's committed log differs from the leader's, as after disks were put back to snapshots: {0}. Keep this node's data, and see \"Logs that differ\" in the runbooks"
    )]
    Diverged(String),
    /// Anything else that must not go on.
    #[error("{0}")]
    Fatal(String),
}

/// Keeps the first reason to stop.
pub(crate) fn stop(stop_reason: &watch::Sender<Option<StopReason>>, reason: StopReason) {
    stop_reason.send_if_modified(|known| {
        let first = known.is_none();
        if first {
            tracing::error!(%reason, "this node stops");
            *known = Some(reason);
        }
        first
    });
}

/// The words for what a newer version of this program wrote.
pub(crate) fn newer(found: u32, known: u32) -> String {
    format!(
        "it is of version {found}, and this build knows version {known} at most: a newer version of Lockstead wrote it"
    )
}
