//! The layout of the log in sled: a series of trees with entries, and one tree with facts such as the vote.
//!
//! Tree `log-<first index, 16 hex digits>` holds the entries from its first index on, up to that of the next tree. It
//! is full with [`TREE_ENTRIES`] entries or [`TREE_BYTES`], and the next entry begins another. A purge drops whole
//! trees; what it leaves below `last_purged` in the first tree is never read.
//!
//! Invariant: no entry is in two trees. A new tree begins at an index only if the tree before it has no entry at or
//! after that index.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::sled_file::io_error;
use crate::storage::store::change::{Change, Checkpoint};
use crate::storage::store::codec::{self, Assembler, EncodedEntry};
use crate::storage::store::seal::Why;
use crate::types::{Entry, LogId, Vote};

/// The most entries in one tree.
const TREE_ENTRIES: u64 = 10_000;
/// A tree is full once its values have this many bytes.
const TREE_BYTES: u64 = 4 << 20;
const FACTS: &str = "facts";
const PURGED: &str = "purged";
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const CHECKPOINT: &str = "checkpoint";

/// The facts beside the log.
#[derive(Default)]
pub(in crate::storage::store) struct Facts {
    pub(in crate::storage::store) purged: Option<LogId>,
    pub(in crate::storage::store) vote: Option<Vote>,
    pub(in crate::storage::store) committed: Option<LogId>,
    /// This is `None` until the journal has been created.
    pub(in crate::storage::store) checkpoint: Option<Checkpoint>,
}

/// The handles of one database. One thread writes, and any thread may read.
#[derive(Clone)]
pub(in crate::storage::store) struct Trees {
    db: sled::Db,
    facts: sled::Tree,
    logs: Arc<Mutex<BTreeMap<u64, Log>>>,
}

/// One tree of entries.
#[derive(Clone)]
struct Log {
    tree: sled::Tree,
    /// The bytes of the tree's values, or `None` until they are counted. A value that was written twice counts twice.
    bytes: Option<u64>,
}

/// The tree that the next entries are inserted into, with its limits.
struct TargetTree {
    tree: sled::Tree,
    /// The first index of the tree.
    first: u64,
    /// Entries from this index on belong in another tree.
    end: u64,
    bytes: u64,
    bytes_max: u64,
}

impl TargetTree {
    /// Returns whether the tree has room for an entry, and adds the entry's bytes if so.
    fn takes(&mut self, entry: &EncodedEntry) -> bool {
        let has_room = self.has_room_for(entry.log_id.index());
        if has_room {
            self.bytes += entry.bytes() as u64;
        }
        has_room
    }

    fn has_room_for(&self, index: u64) -> bool {
        index < self.end && self.bytes < self.bytes_max
    }
}

impl Trees {
    pub(in crate::storage::store) fn open(db: sled::Db) -> sled::Result<Self> {
        let mut logs = BTreeMap::new();
        for name in db.tree_names() {
            if let Some(first) = first_index(&name) {
                logs.insert(first, Log { tree: db.open_tree(&name)?, bytes: None });
            }
        }
        Ok(Self { facts: db.open_tree(FACTS)?, logs: Arc::new(Mutex::new(logs)), db })
    }

    /// Applies the changes in order. Applying the same changes again, from the first, gives the same result.
    pub(in crate::storage::store) fn apply(&self, changes: Vec<Change>) -> sled::Result<()> {
        let mut entries = Vec::new();
        for change in changes {
            match change {
                Change::Entry(entry) => entries.push(entry),
                Change::Vote(vote) => self.put(VOTE, &vote)?,
                Change::Purge { upto, .. } => self.put(PURGED, &upto)?,
                Change::Truncate { from, .. } => {
                    self.insert(std::mem::take(&mut entries))?;
                    self.remove_from(from)?;
                }
            }
        }
        self.insert(entries)
    }

    fn insert(&self, entries: Vec<EncodedEntry>) -> sled::Result<()> {
        let mut rest = entries.into_iter().peekable();
        while let Some(next) = rest.peek() {
            let mut target = self.target_for(next.log_id.index())?;
            let now = std::iter::from_fn(|| rest.next_if(|entry| target.takes(entry)));
            let values = now.flat_map(|entry| entry.parts).collect();
            insert_into(&target.tree, values)?;
            self.lock().insert(target.first, Log { tree: target.tree, bytes: Some(target.bytes) });
        }
        Ok(())
    }

    /// Returns the tree for the entry at `index`, which is the next entry of the log.
    fn target_for(&self, index: u64) -> sled::Result<TargetTree> {
        let Some((first, log, next)) = self.tree_before(index) else { return self.begin(index, u64::MAX) };
        let bytes = log.bytes.map_or_else(|| count(&log.tree), Ok)?;
        let end = next.min(first.saturating_add(TREE_ENTRIES));
        let target = TargetTree { tree: log.tree, first, end, bytes, bytes_max: TREE_BYTES };
        if target.has_room_for(index) {
            return Ok(target);
        }
        // After a crash, the journal replays entries that this full tree may have already. They must go to the same
        // tree again.
        match last_index(&target.tree)? {
            Some(last) if last >= index => Ok(TargetTree { end: next.min(last + 1), bytes_max: u64::MAX, ..target }),
            _ => self.begin(index, next),
        }
    }

    /// Creates the tree that begins at `first`. `next` is the first index of the tree after it.
    fn begin(&self, first: u64, next: u64) -> sled::Result<TargetTree> {
        let tree = self.db.open_tree(name_of(first))?;
        let end = next.min(first.saturating_add(TREE_ENTRIES));
        Ok(TargetTree { tree, first, end, bytes: 0, bytes_max: TREE_BYTES })
    }

    /// Removes the entries from `from` on. It removes the last one first, so that a crash leaves no hole.
    fn remove_from(&self, from: u64) -> sled::Result<()> {
        for (first, tree, _) in self.trees_of(0..u64::MAX).into_iter().rev() {
            while let Some((key, _)) = tree.last()? {
                if *key < codec::first_key(from)[..] {
                    return Ok(());
                }
                tree.remove(&key)?;
                self.lock().insert(first, Log { tree: tree.clone(), bytes: None });
            }
        }
        Ok(())
    }

    /// Drops the trees that hold nothing above `purged`, which has to be durable by now.
    pub(in crate::storage::store) fn drop_purged(&self, purged: u64) -> sled::Result<()> {
        for (first, _, next) in self.trees_of(0..u64::MAX) {
            if next.min(first.saturating_add(TREE_ENTRIES)) > purged.saturating_add(1) {
                break;
            }
            self.lock().remove(&first);
            self.db.drop_tree(name_of(first))?;
        }
        Ok(())
    }

    /// Gives every entry from `from` on, in order, to `take`.
    pub(in crate::storage::store) fn scan(
        &self,
        from: u64,
        mut take: impl FnMut(Entry) -> Result<(), Why>,
    ) -> Result<(), ScanError> {
        for (first, tree, next) in self.trees_of(0..u64::MAX) {
            let damaged = |why: Why| ScanError::Unreadable(why.map(|why| format!("{why} (tree {})", name_of(first))));
            let mut assembler = Assembler::default();
            for item in values_from(&tree, from) {
                let (key, value) = item.map_err(ScanError::Sled)?;
                if !(first..next).contains(&codec::index_of(&key).map_err(damaged)?) {
                    return Err(damaged("an entry lies in the wrong tree".into()));
                }
                if let Some(entry) = assembler.push(&key, &value).map_err(damaged)? {
                    take(entry).map_err(damaged)?;
                }
            }
            assembler.finish().map_err(damaged)?;
        }
        Ok(())
    }

    /// Reads the entries from `start` up to, but without, `end`, as far as sled has them.
    pub(in crate::storage::store) fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for (_, tree, _) in self.trees_of(start..end) {
            let mut assembler = Assembler::default();
            for item in values_from(&tree, start) {
                let (key, value) = item.map_err(io_error)?;
                if *key >= codec::first_key(end)[..] {
                    break;
                }
                entries.extend(assembler.push(&key, &value).map_err(invalid)?);
            }
            assembler.finish().map_err(invalid)?;
        }
        Ok(entries)
    }

    pub(in crate::storage::store) fn facts(&self) -> Result<Facts, ScanError> {
        Ok(Facts {
            purged: self.fact(PURGED)?,
            vote: self.fact(VOTE)?,
            committed: self.fact(COMMITTED)?,
            checkpoint: self.fact(CHECKPOINT)?,
        })
    }

    pub(in crate::storage::store) fn put_checkpoint(&self, checkpoint: &Checkpoint) -> sled::Result<()> {
        self.put(CHECKPOINT, checkpoint)
    }

    pub(in crate::storage::store) fn put_committed(&self, committed: &LogId) -> sled::Result<()> {
        self.put(COMMITTED, committed)
    }

    fn put<T: Serialize>(&self, name: &str, fact: &T) -> sled::Result<()> {
        self.facts.insert(name, codec::encode_fact(fact)).map(|_| ())
    }

    fn fact<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, ScanError> {
        let Some(bytes) = self.facts.get(name).map_err(ScanError::Sled)? else { return Ok(None) };
        let fact = codec::decode_fact(&bytes).map(Some);
        fact.map_err(|why| ScanError::Unreadable(why.map(|why| format!("{name}: {why}"))))
    }

    /// Finds the tree whose range includes `index`. Returns its first index, the tree, and the first index of the next
    /// tree.
    fn tree_before(&self, index: u64) -> Option<(u64, Log, u64)> {
        let logs = self.lock();
        let (first, log) = logs.range(..=index).next_back()?;
        let next = logs.range(index.saturating_add(1)..).next().map_or(u64::MAX, |(next, _)| *next);
        Some((*first, log.clone(), next))
    }

    /// Returns the trees whose ranges overlap `indexes`, each with its first index and that of the next tree.
    fn trees_of(&self, indexes: Range<u64>) -> Vec<(u64, sled::Tree, u64)> {
        let logs = self.lock();
        let nexts = logs.keys().skip(1).copied().chain([u64::MAX]);
        let all = logs.iter().zip(nexts).map(|((first, log), next)| (*first, log.tree.clone(), next));
        all.filter(|(first, _, next)| *first < indexes.end && indexes.start < *next).collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Log>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reason why the database could not be read.
#[derive(Debug)]
pub(in crate::storage::store) enum ScanError {
    /// The stored bytes can't be decoded.
    Unreadable(Why),
    /// sled could not read it.
    Sled(sled::Error),
}

/// Walks a tree from the entry at `index` on, with a search for each value. A shard of sled's cache evicts only at every
/// 64th access, and sled's own iterator makes one for each leaf: it would leave a whole log in memory.
fn values_from(tree: &sled::Tree, index: u64) -> impl Iterator<Item = sled::Result<(sled::IVec, sled::IVec)>> {
    let first = tree.range(codec::first_key(index)..).next();
    std::iter::successors(first, |before| tree.get_gt(&before.as_ref().ok()?.0).transpose())
}

fn insert_into(tree: &sled::Tree, mut values: Vec<(Vec<u8>, Vec<u8>)>) -> sled::Result<()> {
    if values.len() == 1 {
        let (key, value) = values.remove(0);
        return tree.insert(key, value).map(|_| ());
    }
    // The values go into one atomic sled batch, so that a crash can't leave an entry with only some of its parts.
    let mut batch = sled::Batch::default();
    for (key, value) in values {
        batch.insert(key, value);
    }
    tree.apply_batch(batch)
}

/// Counts the bytes of a tree's values. It stops at [`TREE_BYTES`], where the tree is full.
fn count(tree: &sled::Tree) -> sled::Result<u64> {
    let mut bytes = 0;
    for value in tree.iter().values() {
        bytes += value?.len() as u64;
        if bytes >= TREE_BYTES {
            break;
        }
    }
    Ok(bytes)
}

/// The index of a tree's last entry. It is also `None` if the key is malformed, which the scan at opening reports.
fn last_index(tree: &sled::Tree) -> sled::Result<Option<u64>> {
    Ok(tree.last()?.and_then(|(key, _)| codec::index_of(&key).ok()))
}

fn name_of(first: u64) -> String {
    format!("log-{first:016x}")
}

fn first_index(name: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(name).ok()?.strip_prefix("log-")?;
    u64::from_str_radix(digits, 16).ok()
}

fn invalid(why: Why) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
