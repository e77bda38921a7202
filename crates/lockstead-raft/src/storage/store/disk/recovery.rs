//! Recovery: opening sled and the journal, and checking each against the other.
//!
//! Changes that are only in the journal are first copied into sled. Then the whole log is read and checked. Its ends
//! and the vote must match the checkpoint and the journal. The log is damaged if sled lacks data that the journal saw
//! it sync, or if the journal lacks a group that sled has.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;
use std::{fs::TryLockError, io};

use super::journal::{self, Found, Layout, SegmentFiles};
use super::sled_file::{Disk, SledDisk};
use super::trees::{ScanError, Trees};
use crate::error::OpenError;
use crate::host::Anchor;
use crate::host::local_files::sync_dir;
use crate::storage::store::change::{Change, Checkpoint, Witness, shown};
use crate::storage::store::tail::Tail;

const JOURNAL_DIR: &str = "journal";
/// The number of checks whether an earlier sled of this process has released its file. `FREE_PAUSE` lies between them.
const FREE_TRIES: u32 = 1_000;
const FREE_PAUSE: Duration = Duration::from_millis(5);

/// A log read and checked, ready to be written.
pub(in crate::storage::store) struct Recovered {
    pub(in crate::storage::store) trees: Trees,
    pub(in crate::storage::store) disk: SledDisk,
    pub(in crate::storage::store) tail: Tail,
    pub(in crate::storage::store) segments: SegmentFiles,
    pub(in crate::storage::store) journal: Found,
    /// sled's checkpoint, which is durable.
    pub(in crate::storage::store) checkpoint: Checkpoint,
}

/// Opens or creates the log in `dir`. Blocks.
pub(in crate::storage::store) fn recover(dir: &Path, layout: Layout, anchor: &Anchor) -> Result<Recovered, OpenError> {
    let (database, journal_dir) = (dir.join("db"), dir.join(JOURNAL_DIR));
    let db = open_sled(dir)?;
    let mut disk = durable_from_start(dir, &db).map_err(OpenError::at(dir))?;
    let trees = Trees::open(db).map_err(|error| sled_refuses(dir, error))?;
    let said = trees.facts().map_err(|error| trees_refuse(dir, error))?.checkpoint;
    let segments = SegmentFiles::prepare(&journal_dir, layout, anchor.clone()).map_err(OpenError::at(&journal_dir))?;
    let mut journal = journal::scan(&segments, said.as_ref())?;
    let changes = std::mem::take(&mut journal.changes);
    let expected = said.map(|said| witness_after(said.witness, &changes));
    if !changes.is_empty() {
        trees.apply(changes).map_err(|error| sled_refuses(dir, error))?;
        make_durable(&mut disk).map_err(OpenError::at(&database))?;
    }
    let tail = load(&trees).map_err(|error| trees_refuse(dir, error))?;
    let witness = tail.witness();
    if let Some(expected) = expected {
        compare(dir, &expected, &witness)?;
    }
    while journal.segments.len() < layout.segments_min {
        let segment = segments.create(journal.segments.len()).map_err(OpenError::at(&journal_dir))?;
        journal.segments.push(segment);
    }
    let id = said.map_or_else(getrandom::u64, |said| Ok(said.journal));
    let id = id.map_err(|error| OpenError::at(dir)(error.into()))?;
    let checkpoint = Checkpoint { journal: id, segments: journal.segments.len(), filled: journal.last, witness };
    if said != Some(checkpoint) {
        trees.put_checkpoint(&checkpoint).map_err(|error| sled_refuses(dir, error))?;
        make_durable(&mut disk).map_err(OpenError::at(&database))?;
    }
    anchor.pin(&database).map_err(OpenError::at(&database))?;
    anchor.pin_name(&dir.join("conf"));
    Ok(Recovered { trees, disk, tail, segments, journal, checkpoint })
}

fn make_durable(disk: &mut SledDisk) -> io::Result<()> {
    disk.flush()?;
    disk.sync()
}

/// Returns `witness`, updated by these changes.
fn witness_after(mut witness: Witness, changes: &[Change]) -> Witness {
    for change in changes {
        witness.note(change);
    }
    witness
}

/// Checks that the log that was read matches what sled's checkpoint and the journal's later changes say.
fn compare(dir: &Path, expected: &Witness, found: &Witness) -> Result<(), OpenError> {
    if found == expected {
        return Ok(());
    }
    if found.last > expected.last {
        let why = format!("it ends at log id {}, and sled has {}", shown(expected.last), shown(found.last));
        return Err(OpenError::Damaged { file: dir.join(JOURNAL_DIR), why });
    }
    let why = if found.vote == expected.vote {
        let ids = [found.purged, found.last, expected.purged, expected.last].map(shown);
        format!("it holds log ids from {} to {}, and not from {} to {}", ids[0], ids[1], ids[2], ids[3])
    } else {
        "the vote is not the one that was saved".to_owned()
    };
    Err(OpenError::Damaged { file: dir.join("db"), why })
}

fn load(trees: &Trees) -> Result<Tail, ScanError> {
    let facts = trees.facts()?;
    if let Some(purged) = facts.purged {
        trees.drop_purged(purged.index()).map_err(ScanError::Sled)?;
    }
    let mut tail = Tail::new(facts.purged, facts.vote, facts.committed);
    trees.scan(facts.purged.map_or(0, |purged| purged.index() + 1), |entry| tail.load(entry))?;
    Ok(tail)
}

pub(in crate::storage::store) fn open_sled(dir: &Path) -> Result<sled::Db, OpenError> {
    prepare(dir).and_then(|()| wait_until_free(&dir.join("db"))).map_err(OpenError::at(dir))?;
    sled::Config::new()
        .path(dir)
        // A leaf with values above a quarter of this would go to a blob file, which is never synced.
        .segment_size(8 << 20)
        .cache_capacity(8 << 20)
        // sled's flush thread stays on, because it also collects garbage.
        .flush_every_ms(Some(500))
        .open()
        .map_err(|error| sled_refuses(dir, error))
}

/// Waits for the threads of a sled that this process closed a moment ago: they let go of its file only when their last
/// task is done. The lock of the data directory keeps other processes away.
fn wait_until_free(file: &Path) -> io::Result<()> {
    for _ in 0..FREE_TRIES {
        let tried = match open_to_lock(file) {
            Ok(file) => file.try_lock(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        match tried {
            Err(TryLockError::WouldBlock) => thread::sleep(FREE_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error),
            Ok(()) => return Ok(()),
        }
    }
    Err(io::Error::new(io::ErrorKind::WouldBlock, "its database is locked"))
}

/// On NFS an exclusive lock needs a file that is open for writing: see flock(2).
fn open_to_lock(file: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(file)
}

/// Makes the directory, and removes what a crash within sled's own snapshot leaves.
fn prepare(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    for item in std::fs::read_dir(dir)? {
        let path = item?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            std::fs::remove_file(&path)?;
        }
    }
    Ok(())
}

/// Syncs the files that opening has created, and their directory entries.
fn durable_from_start(dir: &Path, db: &sled::Db) -> io::Result<SledDisk> {
    let mut disk = SledDisk::open(db.clone(), &dir.join("db"))?;
    make_durable(&mut disk)?;
    File::open(dir.join("conf"))?.sync_all()?;
    let blobs = dir.join("blobs");
    if std::fs::read_dir(&blobs)?.next().is_some() {
        tracing::error!(dir = %blobs.display(), "sled wrote blob files, which it never syncs: they may be lost");
    }
    for path in [blobs.as_path(), dir].into_iter().chain(dir.parent().filter(|parent| parent.is_dir())) {
        sync_dir(path)?;
    }
    Ok(disk)
}

fn sled_refuses(dir: &Path, error: sled::Error) -> OpenError {
    let file: PathBuf = dir.join("db");
    let why = match error {
        // Errors that sled detects itself have no OS error code.
        sled::Error::Io(source) => match (source.raw_os_error(), source.kind()) {
            (None, io::ErrorKind::UnexpectedEof) => "it was cut off",
            (None, io::ErrorKind::InvalidData) => "some of it makes no sense",
            _ => return OpenError::Io { path: file, source },
        },
        sled::Error::Corruption { .. } => "its checksums are wrong",
        sled::Error::CollectionNotFound(_) => "a tree is missing",
        sled::Error::Unsupported(_) | sled::Error::ReportableBug(_) => "it contradicts itself",
    };
    OpenError::Damaged { file, why: format!("sled cannot read it ({why})") }
}

fn trees_refuse(dir: &Path, error: ScanError) -> OpenError {
    match error {
        ScanError::Unreadable(why) => why.refuse(dir.join("db")),
        ScanError::Sled(error) => sled_refuses(dir, error),
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::{OFlags, fcntl_getfl};

    use super::*;

    #[test]
    fn the_database_is_locked_through_a_writable_file_as_nfs_demands() {
        let db = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&db, "data").unwrap();
        assert!(fcntl_getfl(open_to_lock(db.path()).unwrap()).unwrap().contains(OFlags::RDWR));
        assert_eq!(std::fs::read(&db).unwrap(), b"data");
    }
}
