//! The log on a real disk: sled, with a journal in front of it. Each has a thread of its own.

pub(super) mod backlog;
pub(super) mod filler;
pub(super) mod journal;
pub(super) mod recovery;
pub(super) mod sled_file;
pub(super) mod trees;
pub(super) mod writer;

use std::io;
use std::path::Path;
use std::sync::{Arc, MutexGuard, mpsc};
use std::thread::{self, JoinHandle};

use self::backlog::Backlog;
use self::filler::Filler;
use self::journal::{Journal, Layout, Medium, Segments};
use self::recovery::{Recovered, recover};
use self::sled_file::{Disk, SledDisk};
use self::trees::Trees;
use self::writer::{Shared, WriteGroup, Writer};
use super::backend::{LogBackend, LogStorage, OnFault, Queued};
use super::log_store::writer_gone;
use super::tail::Tail;
use crate::error::OpenError;
use crate::host::Anchor;
use crate::metrics::StoreMetrics;
use crate::types::Entry;

/// The real host's storage for logs.
#[derive(Default)]
pub(crate) struct DiskLog(pub(crate) Anchor);

impl LogStorage for DiskLog {
    fn open(&self, dir: &Path, metrics: StoreMetrics, on_fault: OnFault) -> Result<Box<dyn LogBackend>, OpenError> {
        self.open_on(dir, Layout::STANDARD, metrics, on_fault, |disk, segments| (Box::new(disk), Box::new(segments)))
    }
}

impl DiskLog {
    /// Opens a log with a journal of this size. `wrap` may put the caller's own code around the files' writes and syncs.
    pub(crate) fn open_on(
        &self,
        dir: &Path,
        layout: Layout,
        metrics: StoreMetrics,
        on_fault: OnFault,
        wrap: impl FnOnce(SledDisk, Segments) -> (Box<dyn Disk>, Box<dyn Medium>),
    ) -> Result<Box<dyn LogBackend>, OpenError> {
        let Recovered { trees, disk, tail, segments, journal, checkpoint } = recover(dir, layout, &self.0)?;
        let found = (journal.end, journal.segments.len(), journal.last);
        let (disk, medium) = wrap(disk, Segments::new(journal.segments, self.0.clone()));
        // sled gets half a segment at a time, so that the writer still has the other half to write to.
        let backlog = Arc::new(Backlog::new(checkpoint.filled, layout.segment_bytes / 2));
        let piece = WriteGroup::default();
        let shared = Arc::new(Shared::new(tail, Arc::clone(&backlog), on_fault));
        let journal = Journal::new(checkpoint.journal, layout, found, medium, backlog);
        let filler = Filler {
            trees: trees.clone(),
            disk,
            shared: Arc::clone(&shared),
            segments,
            checkpoint,
            unsynced: false,
            purged: None,
        };
        let filler = spawn("log-filler", || filler.run()).map_err(OpenError::at(dir))?;
        let writer = Writer { journal, layout, shared: Arc::clone(&shared), metrics, filler, piece, warned: None };
        let (queue, queued) = mpsc::channel();
        let writer = spawn("log-writer", move || writer.run(&queued)).map_err(OpenError::at(dir))?;
        Ok(Box::new(OpenLog { shared, trees, queue: Some(queue), writer: Some(writer) }))
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

struct OpenLog {
    shared: Arc<Shared>,
    trees: Trees,
    queue: Option<mpsc::Sender<Queued>>,
    writer: Option<JoinHandle<()>>,
}

impl LogBackend for OpenLog {
    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.shared.tail()
    }

    fn check(&self) -> io::Result<()> {
        self.shared.check()
    }

    fn write(&self, queued: Queued) -> io::Result<()> {
        self.queue.as_ref().ok_or_else(writer_gone)?.send(queued).map_err(|_| writer_gone())
    }

    fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.trees.read(start, end)
    }
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        // The writer ends when its queue is closed.
        self.queue = None;
        let Some(writer) = self.writer.take() else { return };
        if writer.thread().id() != thread::current().id() && writer.join().is_err() {
            tracing::error!("the log's writer panicked");
        }
    }
}
