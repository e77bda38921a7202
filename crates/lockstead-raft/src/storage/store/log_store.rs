//! The log and the vote, behind openraft's storage traits.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use tokio::sync::{Semaphore, oneshot};

use super::appended::Appended;
use super::backend::{Done, LogBackend, Op, Queued};
use super::change::Witness;
use super::tail::Tail;
use super::unsynced::Unsynced;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// The most bytes that one read for replication returns. It always returns at least one entry.
const READ_BYTES_MAX: u64 = 1 << 20;
/// The bytes of queued changes that one permit stands for.
const PERMIT_BYTES: u64 = 1_024;
/// The queue holds 64 MiB at most. openraft has far less in flight, so this is only a safety limit.
const PERMITS_MAX: u32 = 65_536;

/// A node's log and vote. Clones are cheap, and share one log.
///
/// Dropping the last clone waits until the back end has saved what is left.
#[derive(Clone)]
pub(crate) struct LogStore {
    backend: Arc<dyn LogBackend>,
    queue_limit: Arc<Semaphore>,
    unsynced: Unsynced,
    appended: Appended,
}

impl LogStore {
    pub(crate) fn new(backend: Box<dyn LogBackend>) -> Self {
        let queue_limit = Arc::new(Semaphore::new(PERMITS_MAX as usize));
        Self { backend: backend.into(), queue_limit, unsynced: Unsynced::default(), appended: Appended::default() }
    }

    pub(crate) fn appended(&self) -> Appended {
        self.appended.clone()
    }

    /// The reason why the log could not be written, if that has happened.
    pub(crate) fn fault(&self) -> Option<String> {
        self.backend.check().err().map(|why| why.to_string())
    }

    /// How long the oldest change has waited for the disk. Zero if all are durable.
    pub(crate) fn unsynced_age(&self) -> Duration {
        self.unsynced.age()
    }

    /// Resolves once all changes that were queued before this call are durable.
    pub(crate) fn until_synced(&self) -> impl Future<Output = ()> + Send {
        self.unsynced.until_synced()
    }

    /// Entries and bytes of the log from `last_purged` on.
    pub(crate) fn tail_stats(&self) -> (u64, u64) {
        self.backend.tail().stats()
    }

    /// Bytes of all entries that this process has read or written.
    pub(crate) fn bytes_written(&self) -> u64 {
        self.backend.tail().bytes_written()
    }

    /// Bytes of the entries after `index`.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.backend.tail().bytes_after(index)
    }

    /// The lowest index that at most `bytes_max` bytes of entries follow. `None` if the log was never purged and fits
    /// whole.
    pub(crate) fn index_before_last(&self, bytes_max: u64) -> Option<u64> {
        self.backend.tail().index_before_last(bytes_max)
    }

    /// Whether the log has never had a vote or an entry.
    pub(crate) fn is_blank(&self) -> bool {
        self.backend.tail().witness() == Witness::default()
    }

    /// The newest vote, which may not be synced yet.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.backend.tail().vote
    }

    /// The log id of the last entry, which may be purged or not synced yet.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.backend.tail().last()
    }

    /// The last log id purged.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.backend.tail().purged()
    }

    /// The log id at an index that is in the log or was the last purged.
    ///
    /// # Errors
    /// The back end could not read it.
    pub(crate) fn log_id_at(&self, index: u64) -> io::Result<Option<LogId>> {
        let purged = self.purged().filter(|purged| purged.index() == index);
        if purged.is_some() {
            return Ok(purged);
        }
        Ok(self.read(index, index.saturating_add(1), u64::MAX)?.first().map(|entry| entry.log_id))
    }

    /// Reads the entries from `start` up to, but without, `end`. It stops early at `bytes_max`, but reads one at least.
    pub(crate) fn read(&self, start: u64, end: u64, bytes_max: u64) -> io::Result<Vec<Entry>> {
        loop {
            let plan = self.backend.tail().plan(start, end, bytes_max);
            if plan.cold.is_empty() {
                return Ok(plan.hot);
            }
            let entries = self.backend.read(plan.cold.start, plan.cold.end);
            // The entries from the back end are valid only if the log was not truncated or purged meanwhile.
            if self.backend.tail().cuts() != plan.cuts {
                continue;
            }
            let mut entries = entries?;
            if entries.len() as u64 != plan.cold.end - plan.cold.start {
                return Err(io::Error::new(io::ErrorKind::InvalidData, format!("entries {:?} have a hole", plan.cold)));
            }
            entries.extend(plan.hot);
            return Ok(entries);
        }
    }

    /// Changes the tail and queues the same change for the back end, so that both see changes in the same order.
    async fn submit(&self, bytes: u64, change: impl FnOnce(&mut Tail) -> io::Result<Op>) -> io::Result<()> {
        self.backend.check()?;
        let units = u32::try_from(bytes / PERMIT_BYTES + 1).unwrap_or(PERMITS_MAX).min(PERMITS_MAX);
        let permit = Arc::clone(&self.queue_limit).acquire_many_owned(units).await.map_err(io::Error::other)?;
        let mut tail = self.backend.tail();
        let op = change(&mut tail)?;
        self.backend.write(Queued { op, _permit: permit, _unsynced: self.unsynced.add() })
    }

    async fn submit_and_wait(&self, change: impl FnOnce(&mut Tail, Done) -> Op) -> io::Result<()> {
        let (done, answer) = oneshot::channel();
        self.submit(0, |tail| Ok(change(tail, done))).await?;
        answer.await.map_err(|_| writer_gone())?
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, u64::MAX)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, READ_BYTES_MAX)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let tail = self.backend.tail();
        Ok(LogState { last_purged_log_id: tail.purged(), last_log_id: tail.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = *vote;
        self.submit_and_wait(|tail, done| {
            tail.vote = Some(vote);
            Op::Vote { vote, done }
        })
        .await
    }

    /// Only notes the log id in memory, and wakes no thread. The filler saves it with its next sync, or when it is
    /// idle.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.backend.tail().set_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let Some(committed) = self.backend.tail().committed() else { return Ok(None) };
        let found = self.log_id_at(committed.index())?;
        Ok(found.filter(|found| *found == committed))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes = entries.iter().map(|entry| u64::from(super::codec::entry_bytes(entry))).sum();
        let append = |tail: &mut Tail| {
            Ok(Op::Append { number: tail.append(&entries)?, entries: entries.clone(), done: callback })
        };
        self.submit(bytes, append).await?;
        self.appended.note(&entries);
        Ok(())
    }

    async fn truncate_after(&mut self, keep: Option<LogId>) -> Result<(), io::Error> {
        self.submit_and_wait(|tail, done| {
            let from = tail.truncate_after(keep);
            Op::Truncate { from, last: tail.last(), done }
        })
        .await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.submit(0, |tail| {
            tail.purge(upto);
            Ok(Op::Purge { upto: tail.purged().unwrap_or(upto), last: tail.last() })
        })
        .await
    }
}

pub(super) fn writer_gone() -> io::Error {
    io::Error::other("the log's writer has ended")
}
