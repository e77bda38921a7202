//! The filler: the thread that copies the journal's changes into sled and syncs sled, so that the journal's segments
//! can be reused.
//!
//! Invariants:
//! 1. Sled gets only what the journal has synced.
//! 2. The checkpoint is inserted after the data that it describes, and counts only once flush and sync have returned.
//! 3. Trees are dropped only after the `last_purged` that covers them is durable.
//! 4. After the first failure, here or at the journal, nothing is inserted, flushed or synced any more.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::backlog::{Next, SledBatch};
use super::journal::SegmentFiles;
use super::sled_file::{Disk, io_error};
use super::trees::Trees;
use super::writer::Shared;
use crate::storage::store::change::{Change, Checkpoint};

/// An idle filler saves a newer committed log id after this time.
const IDLE: Duration = Duration::from_secs(1);

pub(in crate::storage::store) struct Filler {
    pub(in crate::storage::store) trees: Trees,
    pub(in crate::storage::store) disk: Box<dyn Disk>,
    pub(in crate::storage::store) shared: Arc<Shared>,
    pub(in crate::storage::store) segments: SegmentFiles,
    /// The checkpoint that sled has, or will have after the next sync.
    pub(in crate::storage::store) checkpoint: Checkpoint,
    /// Whether anything was inserted after the last sync.
    pub(in crate::storage::store) unsynced: bool,
    /// The index up to which trees can be dropped after the next sync.
    pub(in crate::storage::store) purged: Option<u64>,
}

impl Filler {
    /// Fills until the writer has ended.
    pub(in crate::storage::store) fn run(mut self) {
        loop {
            let ended = match self.shared.backlog.next(IDLE) {
                Next::SledBatch(batch) => self.fill(batch),
                Next::Hurry => self.grow(),
                Next::Quiet => self.save_committed(),
                Next::Ended => break,
            };
            if let Err(error) = ended {
                return self.shared.fail(&error);
            }
        }
        if let Err(error) = self.finish() {
            self.shared.fail(&error);
        }
    }

    fn fill(&mut self, batch: SledBatch) -> io::Result<()> {
        self.insert(batch)?;
        let was_room_wanted = self.shared.backlog.is_room_wanted();
        self.settle()?;
        if was_room_wanted { self.grow() } else { Ok(()) }
    }

    fn insert(&mut self, batch: SledBatch) -> io::Result<()> {
        self.shared.check()?;
        for change in &batch.changes {
            self.checkpoint.witness.note(change);
            if let Change::Purge { upto, .. } = change {
                self.purged = Some(upto.index());
            }
        }
        self.unsynced = true;
        self.checkpoint.filled = batch.sequence;
        self.trees.apply(batch.changes).map_err(io_error)?;
        if let Some(append) = batch.append {
            self.shared.tail().written(append);
        }
        Ok(())
    }

    fn settle(&mut self) -> io::Result<()> {
        self.put_committed()?;
        self.trees.put_checkpoint(&self.checkpoint).map_err(io_error)?;
        self.shared.check()?;
        self.disk.flush()?;
        self.shared.check()?;
        self.disk.sync()?;
        self.unsynced = false;
        self.shared.backlog.set_filled(self.checkpoint.filled);
        self.purged.take().map_or(Ok(()), |purged| self.trees.drop_purged(purged)).map_err(io_error)
    }

    /// Adds a segment because the writer had to wait, unless the journal has its maximum size. sled's checkpoint
    /// records the segment before the writer gets it.
    fn grow(&mut self) -> io::Result<()> {
        if self.checkpoint.segments == self.segments.layout().segments_max {
            return Ok(());
        }
        self.shared.check()?;
        let segment = self.segments.create(self.checkpoint.segments)?;
        self.checkpoint.segments += 1;
        self.settle()?;
        self.shared.backlog.add_spare(segment);
        Ok(())
    }

    /// Saves the committed log id, but only if sled has that entry. openraft may know of a commit before this node has
    /// stored the entry.
    fn put_committed(&mut self) -> io::Result<()> {
        let committed = self.shared.tail().take_unsaved_committed(self.checkpoint.witness.last);
        if let Some(committed) = committed {
            self.trees.put_committed(&committed).map_err(io_error)?;
            self.unsynced = true;
        }
        Ok(())
    }

    fn save_committed(&mut self) -> io::Result<()> {
        self.shared.check()?;
        self.put_committed()
    }

    fn finish(&mut self) -> io::Result<()> {
        self.save_committed()?;
        if self.unsynced { self.settle() } else { Ok(()) }
    }
}
