//! The thread behind the journal: it puts into sled what the journal holds, and makes it durable there now and then, so
//! that the journal can be used again.
//!
//! Invariants:
//! 1. Sled gets only what the journal has synced.
//! 2. The checkpoint is put after all that it speaks of, and counts only once flush and sync have returned.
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
use crate::store::change::{Change, Checkpoint};

/// An idle filler saves a newer committed log id after this time.
const IDLE: Duration = Duration::from_secs(1);

pub(in crate::store) struct Filler {
    pub(in crate::store) trees: Trees,
    pub(in crate::store) disk: Box<dyn Disk>,
    pub(in crate::store) shared: Arc<Shared>,
    pub(in crate::store) segments: SegmentFiles,
    /// What sled says, or will once it is synced.
    pub(in crate::store) checkpoint: Checkpoint,
    /// Something was inserted after the last sync.
    pub(in crate::store) unsynced: bool,
    /// Up to where trees can be dropped after the next sync.
    pub(in crate::store) purged: Option<u64>,
}

impl Filler {
    /// Fills until the writer has ended.
    pub(in crate::store) fn run(mut self) {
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

    /// The writer had to wait: another segment, if there may be one. Sled knows of it before it is used.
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

    /// Only what sled has: openraft may know of a commit before this node's own journal has it.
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
