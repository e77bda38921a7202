//! The log of a [`MemoryDisk`]. As on a real disk, one writer takes all queued changes, syncs once, and then answers.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::disk::{MemoryDisk, Write};
use crate::error::OpenError;
use crate::metrics::StoreMetrics;
use crate::storage::store::{LogBackend, LogOp, LogStorage, OnFault, Queued, Tail};
use crate::types::Entry;

/// So few entries stay in memory that a node which lags a little needs some from the disk.
const WINDOW_ENTRIES: usize = 8;

struct OpenLog {
    shared: Shared,
    queue: mpsc::UnboundedSender<Queued>,
}

#[derive(Clone)]
struct Shared {
    disk: MemoryDisk,
    tail: Arc<Mutex<Tail>>,
}

impl LogStorage for MemoryDisk {
    fn open(&self, dir: &Path, metrics: StoreMetrics, _: OnFault) -> Result<Box<dyn LogBackend>, OpenError> {
        let contents = self.contents();
        let mut tail = Tail::new(contents.purged, contents.vote, contents.committed).with_window(WINDOW_ENTRIES);
        for entry in contents.entries.values() {
            tail.load(entry.clone()).map_err(|why| why.refuse(dir.to_owned()))?;
        }
        let shared = Shared { disk: self.clone(), tail: Arc::new(Mutex::new(tail)) };
        let (queue, queued) = mpsc::unbounded_channel();
        tokio::spawn(shared.clone().keep_writing(queued, metrics));
        Ok(Box::new(OpenLog { shared, queue }))
    }
}

impl Shared {
    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn keep_writing(self, mut queue: mpsc::UnboundedReceiver<Queued>, metrics: StoreMetrics) {
        let mut group = Vec::new();
        while queue.recv_many(&mut group, usize::MAX).await > 0 {
            let start = Instant::now();
            self.disk.contents().unsynced.extend(group.iter().flat_map(|queued| writes(&queued.op)));
            self.disk.syncs.sync().await;
            metrics.sync_time.add(start.elapsed());
            let (mut tail, mut contents) = (self.tail(), self.disk.contents());
            contents.make_durable();
            contents.committed = tail.take_unsaved_committed(contents.last()).or(contents.committed);
            for queued in group.drain(..) {
                match queued.op {
                    LogOp::Append { number, done, .. } => {
                        tail.written(number);
                        done.io_completed(Ok(()));
                    }
                    LogOp::Vote { done, .. } | LogOp::Truncate { done, .. } => drop(done.send(Ok(()))),
                    LogOp::Purge { .. } => {}
                }
            }
        }
    }
}

fn writes(op: &LogOp) -> Vec<Write> {
    match op {
        LogOp::Append { entries, .. } => entries.iter().cloned().map(Write::Entry).collect(),
        LogOp::Vote { vote, .. } => vec![Write::Vote(*vote)],
        LogOp::Truncate { from, .. } => vec![Write::Truncate { from: *from }],
        LogOp::Purge { upto, .. } => vec![Write::Purge(*upto)],
    }
}

impl LogBackend for OpenLog {
    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.shared.tail()
    }

    fn check(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, queued: Queued) -> io::Result<()> {
        self.queue.send(queued).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        Ok(self.shared.disk.contents().entries.range(start..end).map(|(_, entry)| entry.clone()).collect())
    }
}
