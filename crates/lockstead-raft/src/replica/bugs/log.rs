//! Bugs of durability, planted in the host's log storage.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::error::OpenError;
use crate::metrics::StoreMetrics;
use crate::storage::store::{Disk, DiskLog, Layout, LogBackend, LogOp, LogStorage, Medium, OnFault, Queued, Tail};
use crate::types::Entry;

/// The time for which [`EarlyAck`] keeps acknowledged entries in memory only.
const WRITE_LAG: Duration = Duration::from_millis(300);

/// A log that acknowledges entries at once, and writes them later.
pub(super) struct EarlyAck {
    pub(super) real: Arc<dyn LogStorage>,
    pub(super) runtime: Handle,
}

impl LogStorage for EarlyAck {
    fn open(&self, dir: &Path, metrics: StoreMetrics, on_fault: OnFault) -> Result<Box<dyn LogBackend>, OpenError> {
        let real: Arc<dyn LogBackend> = self.real.open(dir, metrics, on_fault)?.into();
        let (late, queue) = mpsc::unbounded_channel();
        self.runtime.spawn(write_late(queue, real.clone()));
        Ok(Box::new(LateWriter { real, late }))
    }
}

async fn write_late(mut queue: mpsc::UnboundedReceiver<Queued>, real: Arc<dyn LogBackend>) -> io::Result<()> {
    while let Some(first) = queue.recv().await {
        // A vote starts no delay, or no election would end in time.
        if matches!(first.op, LogOp::Append { .. }) {
            sleep(WRITE_LAG).await;
        }
        real.write(first)?;
        while let Ok(next) = queue.try_recv() {
            real.write(next)?;
        }
    }
    Ok(())
}

struct LateWriter {
    real: Arc<dyn LogBackend>,
    late: mpsc::UnboundedSender<Queued>,
}

impl LogBackend for LateWriter {
    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.real.tail()
    }

    fn check(&self) -> io::Result<()> {
        self.real.check()
    }

    fn write(&self, mut queued: Queued) -> io::Result<()> {
        if let LogOp::Append { done, .. } = &mut queued.op {
            std::mem::replace(done, IOFlushed::noop()).io_completed(Ok(()));
        }
        self.late.send(queued).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.real.read(start, end)
    }
}

/// A log on the real disk that syncs neither its journal nor sled.
pub(super) struct NoSync;

impl LogStorage for NoSync {
    fn open(&self, dir: &Path, metrics: StoreMetrics, on_fault: OnFault) -> Result<Box<dyn LogBackend>, OpenError> {
        DiskLog::default().open_on(dir, Layout::STANDARD, metrics, on_fault, |sled, journal| {
            (Box::new(Unsynced(sled)), Box::new(Unsynced(journal)))
        })
    }
}

struct Unsynced<T>(T);

impl<T: Disk> Disk for Unsynced<T> {
    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<T: Medium> Medium for Unsynced<T> {
    fn add(&mut self, segment: File) {
        self.0.add(segment);
    }

    fn write(&mut self, slot: usize, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.0.write(slot, at, bytes)
    }

    fn sync(&mut self, _slot: usize) -> io::Result<()> {
        Ok(())
    }
}
