//! A disk in memory, which outlives the processes that use it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::BoxFuture;

use crate::types::{Entry, LogId, Vote};

/// The speed of a disk.
pub trait Syncs: Debug + Send + Sync {
    /// Resolves when a sync that begins now is done.
    fn sync(&self) -> BoxFuture<'static, ()>;
}

/// The small files and the log of one node. Clones share them.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    contents: Arc<Mutex<Contents>>,
    pub(super) syncs: Arc<dyn Syncs>,
}

#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) files: BTreeMap<PathBuf, Vec<u8>>,
    pub(super) entries: BTreeMap<u64, Entry>,
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) committed: Option<LogId>,
    /// The changes of the log that are written, but whose sync has not returned.
    pub(super) unsynced: Vec<Write>,
}

/// What a power cut can't take from a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Durable {
    pub vote_term: u64,
    /// The term and the index of the last entry.
    pub last_entry: (u64, u64),
}

/// The smallest change of the log, which a crash keeps or loses whole.
#[derive(Debug)]
pub(super) enum Write {
    Entry(Entry),
    Vote(Vote),
    Truncate { from: u64 },
    Purge(LogId),
}

impl MemoryDisk {
    /// An empty disk.
    #[must_use]
    pub fn new(syncs: Arc<dyn Syncs>) -> Self {
        Self { contents: Arc::default(), syncs }
    }

    /// Ends the sync that is under way. `kept` is told the number of unsynced writes, and says how many of them have
    /// reached the disk. The later ones are lost, and their number is returned.
    pub fn crash(&self, kept: impl FnOnce(usize) -> usize) -> usize {
        let mut contents = self.contents();
        let written = contents.unsynced.len();
        contents.unsynced.truncate(kept(written));
        let lost = written - contents.unsynced.len();
        contents.make_durable();
        lost
    }

    /// A separate disk with all that is synced on this one, as a snapshot of a virtual machine has it.
    #[must_use]
    pub fn copy(&self) -> Self {
        let own = self.contents();
        let contents =
            Contents { files: own.files.clone(), entries: own.entries.clone(), unsynced: Vec::new(), ..*own };
        Self { contents: Arc::new(Mutex::new(contents)), syncs: self.syncs.clone() }
    }

    /// The vote and the end of the log, as of the last sync.
    #[must_use]
    pub fn durable(&self) -> Durable {
        let contents = self.contents();
        Durable {
            vote_term: contents.vote.map_or(0, |vote| vote.leader_id.term),
            last_entry: contents.last().map_or((0, 0), |last| (last.committed_leader_id().term, last.index())),
        }
    }

    /// Whether a vote is being synced.
    #[must_use]
    pub fn is_syncing_vote(&self) -> bool {
        self.contents().unsynced.iter().any(|write| matches!(write, Write::Vote(_)))
    }

    /// The bytes of each snapshot file.
    #[must_use]
    pub fn snapshots(&self) -> Vec<Vec<u8>> {
        let contents = self.contents();
        let snapshots = contents.files.iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "snap"));
        snapshots.map(|(_, bytes)| bytes.clone()).collect()
    }

    /// Empties the log and keeps the files. A real disk has a log for each lineage, but this one has only the newest.
    pub(super) fn begin_new_log(&self) {
        let mut contents = self.contents();
        let files = std::mem::take(&mut contents.files);
        *contents = Contents { files, ..Contents::default() };
    }

    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    pub(super) fn make_durable(&mut self) {
        for write in std::mem::take(&mut self.unsynced) {
            match write {
                Write::Entry(entry) => drop(self.entries.insert(entry.log_id.index(), entry)),
                Write::Vote(vote) => self.vote = Some(vote),
                Write::Truncate { from } => drop(self.entries.split_off(&from)),
                Write::Purge(upto) => {
                    self.entries = self.entries.split_off(&(upto.index() + 1));
                    self.purged = Some(upto);
                }
            }
        }
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }
}
