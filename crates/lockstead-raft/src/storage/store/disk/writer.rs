//! The writer: the one thread that writes the journal. It takes all queued changes, writes them, syncs once, and only
//! then reports them as durable. The filler copies them into sled afterwards ([`super::filler`]).
//!
//! Invariants:
//! 1. The order is always write, sync, answer. A truncation ends its group, so that it is durable before anything that
//!    follows it.
//! 2. After the first failure, here or in sled, nothing is written or synced any more. Every queued change gets that
//!    failure as its result.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::backlog::{Backlog, SledBatch};
use super::journal::{Journal, Layout, Records};
use crate::metrics::StoreMetrics;
use crate::storage::store::backend::{OnFault, Op, Queued};
use crate::storage::store::change::Change;
use crate::storage::store::codec::encode_entry;
use crate::storage::store::tail::{AppendNumber, Tail};
use crate::types::Entry;

/// The writer syncs the journal's mark when no change has arrived for this long.
pub(in crate::storage::store) const QUIET: Duration = Duration::from_millis(20);
/// A sync that takes this long is logged.
const SLOW: Duration = Duration::from_millis(500);
/// The shortest time between two of those lines.
const WARN_AGAIN: Duration = Duration::from_secs(10);

/// The state that the writer, the filler and the log store share.
pub(in crate::storage::store) struct Shared {
    tail: Mutex<Tail>,
    fault: OnceLock<String>,
    on_fault: Mutex<Option<OnFault>>,
    pub(in crate::storage::store) backlog: Arc<Backlog>,
}

impl Shared {
    pub(in crate::storage::store) fn new(tail: Tail, backlog: Arc<Backlog>, on_fault: OnFault) -> Self {
        Self { tail: Mutex::new(tail), fault: OnceLock::new(), on_fault: Mutex::new(Some(on_fault)), backlog }
    }

    pub(in crate::storage::store) fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the store's error if it has failed.
    pub(in crate::storage::store) fn check(&self) -> io::Result<()> {
        self.fault.get().map_or(Ok(()), |why| Err(io::Error::other(why.clone())))
    }

    /// Stops the store for good. Only the first failure is reported to `on_fault`.
    pub(in crate::storage::store) fn fail(&self, error: &io::Error) {
        let why = self.fault.get_or_init(|| format!("the log could not be written: {error}"));
        self.backlog.fail();
        let on_fault = self.on_fault.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(on_fault) = on_fault {
            on_fault(why.clone());
        }
    }
}

pub(in crate::storage::store) struct Writer {
    pub(in crate::storage::store) journal: Journal,
    pub(in crate::storage::store) layout: Layout,
    pub(in crate::storage::store) shared: Arc<Shared>,
    pub(in crate::storage::store) metrics: StoreMetrics,
    pub(in crate::storage::store) filler: JoinHandle<()>,
    /// The changes that were taken from the queue but are not written yet.
    pub(in crate::storage::store) piece: WriteGroup,
    /// The start of the last slow sync that was logged.
    pub(in crate::storage::store) warned: Option<Instant>,
}

/// Changes that are written and synced together, and go to sled together.
#[derive(Default)]
pub(in crate::storage::store) struct WriteGroup {
    records: Records,
    changes: Vec<Change>,
    append: Option<AppendNumber>,
}

impl WriteGroup {
    fn push(&mut self, change: Change) {
        self.records.push(&change);
        self.changes.push(change);
    }
}

impl Writer {
    /// Writes until every handle is gone.
    pub(in crate::storage::store) fn run(mut self, queue: &Receiver<Queued>) {
        loop {
            // A settled journal has no mark left to write or sync, so the writer can wait without a timeout.
            let next = if self.journal.is_settled() || self.shared.check().is_err() {
                queue.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                queue.recv_timeout(QUIET)
            };
            match next {
                Ok(first) => self.serve(first, queue),
                Err(RecvTimeoutError::Timeout) => self.sync_mark(),
                Err(RecvTimeoutError::Disconnected) => return self.finish(),
            }
        }
    }

    fn serve(&mut self, first: Queued, queue: &Receiver<Queued>) {
        let mut group = Vec::new();
        for queued in std::iter::once(first).chain(queue.try_iter()) {
            let cut = matches!(queued.op, Op::Truncate { .. });
            group.push(queued);
            if cut {
                self.commit(std::mem::take(&mut group));
            }
        }
        if !group.is_empty() {
            self.commit(group);
        }
    }

    fn commit(&mut self, group: Vec<Queued>) {
        let result = self.shared.check().and_then(|()| self.make_durable(&group));
        if let Err(error) = &result {
            self.shared.fail(error);
        }
        answer(group, &result);
        if let Err(error) = result.and_then(|()| self.shared.check()).and_then(|()| self.journal.mark()) {
            self.shared.fail(&error);
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a thread measures its own system call for a histogram")]
    fn make_durable(&mut self, group: &[Queued]) -> io::Result<()> {
        let start = Instant::now();
        for queued in group {
            self.take(&queued.op)?;
        }
        self.write_piece()?;
        let took = start.elapsed();
        self.warn_if_slow(start, took);
        self.metrics.sync_seconds.observe(took.as_secs_f64());
        self.metrics.sync_time.add(took);
        self.metrics.group_size.observe(f64::from(u32::try_from(group.len()).unwrap_or(u32::MAX)));
        Ok(())
    }

    fn warn_if_slow(&mut self, start: Instant, took: Duration) {
        if took >= SLOW && self.warned.is_none_or(|warned| start - warned >= WARN_AGAIN) {
            self.warned = Some(start);
            tracing::warn!("slow disk: a sync of the log took {} ms", took.as_millis());
        }
    }

    fn take(&mut self, op: &Op) -> io::Result<()> {
        match op {
            Op::Append { number, entries, .. } => self.take_entries(entries, *number)?,
            Op::Vote { vote, .. } => self.piece.push(Change::Vote(*vote)),
            Op::Truncate { from, last, .. } => self.piece.push(Change::Truncate { from: *from, last: *last }),
            Op::Purge { upto, last } => self.piece.push(Change::Purge { upto: *upto, last: *last }),
        }
        Ok(())
    }

    fn take_entries(&mut self, entries: &[Entry], number: AppendNumber) -> io::Result<()> {
        for entry in entries {
            let entry = encode_entry(entry);
            if entry.bytes() > self.layout.entry_bytes_max() {
                let why = format!("entry {} has {} bytes", entry.log_id, entry.bytes());
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
            self.piece.push(Change::Entry(entry));
            // A segment is reused only after sled has it. So a large append is written in pieces, and sled gets the
            // first ones before the journal is full.
            if self.piece.records.bytes() >= self.layout.segment_bytes / 4 {
                self.write_piece()?;
            }
        }
        self.piece.append = Some(number);
        Ok(())
    }

    /// Makes the collected changes durable, and queues them for sled.
    fn write_piece(&mut self) -> io::Result<()> {
        let piece = &mut self.piece;
        let sequence = self.journal.write(&piece.records)?;
        let bytes = piece.records.bytes();
        let fill =
            SledBatch { sequence, changes: std::mem::take(&mut piece.changes), bytes, append: piece.append.take() };
        piece.records.clear();
        self.shared.backlog.push(fill);
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "a thread measures its own system call for a warning")]
    fn sync_mark(&mut self) {
        let start = Instant::now();
        if let Err(error) = self.shared.check().and_then(|()| self.journal.sync_mark()) {
            self.shared.fail(&error);
        }
        self.warn_if_slow(start, start.elapsed());
    }

    fn finish(mut self) {
        self.shared.backlog.end();
        if self.filler.join().is_err() {
            tracing::error!("the thread that fills sled panicked");
        } else if self.shared.check().is_ok()
            && let Err(error) = self.journal.sync_mark()
        {
            self.shared.fail(&error);
        }
    }
}

fn answer(group: Vec<Queued>, result: &io::Result<()>) {
    for queued in group {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match queued.op {
            Op::Append { done, .. } => done.io_completed(result),
            // A caller that no longer waits needs no answer.
            Op::Vote { done, .. } | Op::Truncate { done, .. } => drop(done.send(result)),
            Op::Purge { .. } => {}
        }
    }
}
