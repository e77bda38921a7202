//! News of appends to the log, which openraft does not give before they are durable or committed.

use std::sync::{Arc, Mutex, PoisonError};

use openraft::EntryPayload;
use tokio::sync::oneshot;

use crate::types::{BatchBytes, Entry};

/// The source of that news. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Appended {
    expected: Arc<Mutex<Option<ExpectedBatch>>>,
}

struct ExpectedBatch {
    batch: BatchBytes,
    index: oneshot::Sender<u64>,
}

impl Appended {
    /// Returns the log index of this very batch, once it is appended. Another entry does not count, even with the same
    /// bytes. Only one batch is expected at a time: the next call ends this one's wait with an error.
    pub(crate) fn expect(&self, batch: &BatchBytes) -> oneshot::Receiver<u64> {
        let (index, appended) = oneshot::channel();
        *self.expected.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(ExpectedBatch { batch: batch.clone(), index });
        appended
    }

    /// Notes that these entries can be read from the log now.
    pub(super) fn note(&self, entries: &[Entry]) {
        let mut expected = self.expected.lock().unwrap_or_else(PoisonError::into_inner);
        let is_expected = |entry: &&Entry| match (&entry.payload, &*expected) {
            (EntryPayload::Normal(batch), Some(expected)) => Arc::ptr_eq(&batch.0, &expected.batch.0),
            _ => false,
        };
        if let Some(entry) = entries.iter().find(is_expected)
            && let Some(expected) = expected.take()
        {
            // The proposer stops waiting when its term ends.
            let _ = expected.index.send(entry.log_id.index());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{CommittedLeaderId, LogId};

    fn entry(index: u64, batch: &BatchBytes) -> Entry {
        Entry { log_id: LogId::new(CommittedLeaderId::new(1), index), payload: EntryPayload::Normal(batch.clone()) }
    }

    #[test]
    fn another_entry_with_the_same_bytes_is_not_the_expected_batch() {
        let (appended, batch, twin) = (Appended::default(), BatchBytes([1, 2].into()), BatchBytes([1, 2].into()));
        let mut index = appended.expect(&batch);
        appended.note(&[entry(5, &twin)]);
        assert!(index.try_recv().is_err());
        appended.note(&[entry(6, &twin), entry(7, &batch), entry(8, &twin)]);
        assert_eq!(index.try_recv(), Ok(7));
    }
}
