//! The queue from the writer to the filler: the changes that are in the journal but not yet in sled.
//!
//! The journal's size bounds this queue, because a segment is not reused before sled has all of it.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::storage::store::change::Change;
use crate::storage::store::tail::AppendNumber;

/// The longest time for which the filler collects changes before it writes them to sled.
const PERIOD: Duration = Duration::from_millis(300);
/// The filler stops collecting earlier if no change arrives for this long.
const QUIET: Duration = Duration::from_millis(30);

/// Changes that are in the journal, and that sled has to get.
#[derive(Default)]
pub(in crate::storage::store) struct SledBatch {
    /// The last group of the journal that these changes come from.
    pub(in crate::storage::store) sequence: u64,
    pub(in crate::storage::store) changes: Vec<Change>,
    /// The approximate size of the changes.
    pub(in crate::storage::store) bytes: usize,
    /// Once sled has these changes, it has everything up to this append.
    pub(in crate::storage::store) append: Option<AppendNumber>,
}

impl SledBatch {
    fn add(&mut self, later: Self) {
        self.sequence = later.sequence;
        self.changes.extend(later.changes);
        self.bytes += later.bytes;
        self.append = later.append.or(self.append);
    }
}

/// The filler's next job.
pub(in crate::storage::store) enum Next {
    SledBatch(SledBatch),
    /// The writer waits for a free segment.
    Hurry,
    /// No change has arrived within the timeout.
    Quiet,
    /// The writer has ended, and the queue is empty.
    Ended,
}

pub(in crate::storage::store) struct Backlog {
    /// The number of bytes that is worth a sync of sled.
    batch_bytes: usize,
    state: Mutex<State>,
    for_filler: Condvar,
    for_writer: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<SledBatch>,
    queued_bytes: usize,
    filled: u64,
    /// Segments made since the writer last looked.
    spares: Vec<File>,
    is_room_wanted: bool,
    has_ended: bool,
    has_failed: bool,
}

impl State {
    fn take(&mut self, batch_bytes: usize) -> Option<SledBatch> {
        let mut batch = self.queue.pop_front()?;
        while batch.bytes < batch_bytes
            && let Some(later) = self.queue.pop_front()
        {
            batch.add(later);
        }
        self.queued_bytes -= batch.bytes;
        Some(batch)
    }
}

impl Backlog {
    /// Sled has everything up to the group `filled`, and gets about `batch_bytes` at a time.
    pub(in crate::storage::store) fn new(filled: u64, batch_bytes: usize) -> Self {
        let state = Mutex::new(State { filled, ..State::default() });
        Self { batch_bytes, state, for_filler: Condvar::new(), for_writer: Condvar::new() }
    }

    /// Queues changes. It wakes the filler only if the queue was empty or has reached `batch_bytes`.
    pub(in crate::storage::store) fn push(&self, batch: SledBatch) {
        let mut state = self.lock();
        state.queued_bytes += batch.bytes;
        state.queue.push_back(batch);
        if state.queue.len() == 1 || state.queued_bytes >= self.batch_bytes {
            self.for_filler.notify_one();
        }
    }

    /// The last group that sled has synced.
    pub(in crate::storage::store) fn filled(&self) -> u64 {
        self.lock().filled
    }

    /// Segments made since the last call.
    pub(in crate::storage::store) fn take_spares(&self) -> Vec<File> {
        std::mem::take(&mut self.lock().spares)
    }

    /// Waits until sled has synced a group after `filled`, or there is a new segment. Fails if the store has failed.
    pub(in crate::storage::store) fn wait_for_room(&self, filled: u64) -> io::Result<()> {
        let mut state = self.lock();
        while state.filled == filled && state.spares.is_empty() {
            if state.has_failed {
                return Err(io::Error::other("sled could not be filled"));
            }
            state.is_room_wanted = true;
            self.for_filler.notify_one();
            state = self.for_writer.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.is_room_wanted = false;
        Ok(())
    }

    /// Tells the filler that the writer will push nothing more.
    pub(in crate::storage::store) fn end(&self) {
        self.lock().has_ended = true;
        self.for_filler.notify_one();
    }

    /// Tells a waiting writer that the store has failed, so that sled will get nothing more.
    pub(in crate::storage::store) fn fail(&self) {
        self.lock().has_failed = true;
        self.for_writer.notify_one();
    }

    /// Waits up to `patience` for the filler's next job. Once a change has arrived, it collects more for a short time.
    #[expect(clippy::disallowed_methods, reason = "a thread that paces its own system calls")]
    pub(in crate::storage::store) fn next(&self, patience: Duration) -> Next {
        let wait = |state, time_max, idle: &dyn Fn(&mut State) -> bool| {
            self.for_filler.wait_timeout_while(state, time_max, idle).unwrap_or_else(PoisonError::into_inner).0
        };
        let is_calm = |state: &State| !state.is_room_wanted && !state.has_ended;
        let mut state = wait(self.lock(), patience, &|state| state.queue.is_empty() && is_calm(state));
        let (end, mut seen) = (Instant::now() + PERIOD, 0);
        while state.queue.len() > seen && Instant::now() < end {
            seen = state.queue.len();
            state = wait(state, QUIET, &|state| state.queued_bytes < self.batch_bytes && is_calm(state));
        }
        match state.take(self.batch_bytes) {
            Some(batch) => Next::SledBatch(batch),
            None if state.has_ended => Next::Ended,
            None if state.is_room_wanted => Next::Hurry,
            None => Next::Quiet,
        }
    }

    /// Notes that sled has synced everything up to this group.
    pub(in crate::storage::store) fn set_filled(&self, filled: u64) {
        self.lock().filled = filled;
        self.for_writer.notify_one();
    }

    pub(in crate::storage::store) fn add_spare(&self, segment: File) {
        self.lock().spares.push(segment);
        self.for_writer.notify_one();
    }

    pub(in crate::storage::store) fn is_room_wanted(&self) -> bool {
        self.lock().is_room_wanted
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
