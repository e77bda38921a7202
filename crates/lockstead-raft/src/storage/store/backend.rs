//! The contract between the log and the storage that makes it durable. `disk` is the real storage.
//!
//! The log first changes its [`Tail`] in memory, and then passes the same change to its back end as an [`Op`].

use std::io;
use std::path::Path;
use std::sync::MutexGuard;

use openraft::storage::IOFlushed;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::tail::{AppendNumber, Tail};
use super::unsynced::UnsyncedChange;
use crate::error::OpenError;
use crate::metrics::StoreMetrics;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// Called once, from any thread, when storage has failed. It must not drop the last handle of the log.
pub(crate) type OnFault = Box<dyn FnOnce(String) + Send>;

/// A host's storage for logs.
pub(crate) trait LogStorage: Send + Sync {
    /// Opens or creates the log in `dir`, and reads and checks all of it. Blocks.
    ///
    /// The back end reports the time of each sync to `metrics`, where it also paces elections. It calls `on_fault` if a
    /// write or a sync fails, and writes nothing from then on.
    fn open(&self, dir: &Path, metrics: StoreMetrics, on_fault: OnFault) -> Result<Box<dyn LogBackend>, OpenError>;
}

/// The storage of one open log. Dropping it saves what is still queued.
pub(crate) trait LogBackend: Send + Sync {
    /// The log's state in memory. The back end loads it, and calls [`Tail::written`] once it can read an append back.
    fn tail(&self) -> MutexGuard<'_, Tail>;

    /// Returns the error that has ended this back end, if any.
    fn check(&self) -> io::Result<()>;

    /// Queues a change, and does not block. Changes become durable in their order, and only then is `done` told.
    fn write(&self, queued: Queued) -> io::Result<()>;

    /// Reads the entries from `start` up to, but without, `end`. The log asks only for entries that have left its tail.
    fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>>;
}

pub(crate) type Done = oneshot::Sender<io::Result<()>>;

/// A change of the log or the vote.
pub(crate) enum Op {
    Append {
        number: AppendNumber,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: Done,
    },
    /// `last` is the last log id without the entries from `from` on.
    Truncate {
        from: u64,
        last: Option<LogId>,
        done: Done,
    },
    /// `last` is the last log id without the entries up to `upto`.
    Purge {
        upto: LogId,
        last: Option<LogId>,
    },
}

/// A change, with its share of the limit on queued bytes. Dropping it frees that share, and ends its time as an
/// unsynced change.
pub(crate) struct Queued {
    pub(crate) op: Op,
    pub(crate) _permit: OwnedSemaphorePermit,
    pub(crate) _unsynced: UnsyncedChange,
}
