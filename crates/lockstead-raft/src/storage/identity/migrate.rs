//! Migration of a data directory of the first release (commit 3dbcc9b), which kept its files outside `node/`.
//!
//! Invariants:
//! 1. Every check comes before the first step, and both lock files are held during the steps.
//! 2. Every step is durable before the next one begins. After a crash, the next start does what is left.
//! 3. Both identity files are marked before any data moves, so no older build starts on half a directory.
//! 4. The only files ever deleted are those of a node that belongs to no cluster.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use lockstead_core::{Level, NodeId};
use rustix::process::geteuid;

use super::stored::{Stored, read, write};
use super::{FILE, HOME_PREFIX, LOG_DIR, OWN_DIR, SNAPSHOT_DIR};
use crate::error::OpenError;
use crate::host::local_files::{LocalFiles, sync_dir};
use crate::host::{Files as _, Host};

/// The outer `identity.json` after the migration. Without it, the first release would see an empty directory.
const TOMBSTONE: &[u8] = b"{\"version\": 2, \"moved_to\": \"node\"}\n";

#[derive(Debug)]
enum Step {
    /// Write the marked identity into this directory.
    Mark(PathBuf),
    /// Delete what an empty node has made at this path.
    Clear(PathBuf),
    Move {
        from: PathBuf,
        to: PathBuf,
    },
    WriteTombstone,
}

/// Moves the files of the first release into `node/`, if there are any. Blocks.
pub(crate) fn run(data_dir: &Path, asked: Option<NodeId>) -> Result<(), OpenError> {
    let Some(Stored { node_id, .. }) = pending(data_dir)? else { return Ok(()) };
    if let Some(asked) = asked.filter(|asked| *asked != node_id) {
        return Err(OpenError::OtherNode { path: data_dir.to_owned(), found: node_id, asked });
    }
    for path in old_dirs(data_dir)?.iter().chain([&data_dir.join(FILE)]) {
        check_movable(data_dir, path)?;
    }
    let _outer_lock = LocalFiles::default().lock(data_dir, node_id)?;
    let own_dir = LocalFiles::default().make_private_dir(data_dir, OWN_DIR)?;
    let _inner_lock = LocalFiles::default().lock(&own_dir, node_id)?;
    // Another process may have run here before the locks were taken.
    let Some(old) = pending(data_dir)? else { return Ok(()) };
    if !own_dir.join(FILE).exists() {
        // Refuses a log that has lost its identity: it may belong to a cluster.
        read(&Host::real(), &own_dir, node_id)?;
    }
    let marked = Stored { version: Level::TWO, ..old };
    for step in steps(data_dir)? {
        step.perform(data_dir, &marked).map_err(OpenError::at(data_dir))?;
    }
    tracing::info!("moved the data of an older version into {}", own_dir.display());
    Ok(())
}

/// The identity of the node whose files still have to move, if there is one. Changes nothing.
pub(super) fn pending(data_dir: &Path) -> Result<Option<Stored>, OpenError> {
    let (outer_file, inner_file) = (data_dir.join(FILE), data_dir.join(OWN_DIR).join(FILE));
    if !outer_file.exists() && !has_old_data(data_dir) {
        return Ok(None);
    }
    let missing = |file| OpenError::Damaged {
        file,
        why: format!("it is missing, but {} has other files of a node", data_dir.display()),
    };
    let inner = Stored::find(&LocalFiles::default(), &inner_file)?;
    if std::fs::read(&outer_file).is_ok_and(|text| text == TOMBSTONE) {
        return if inner.is_some() { Ok(None) } else { Err(missing(inner_file)) };
    }
    match (Stored::find(&LocalFiles::default(), &outer_file), inner.filter(|inner| inner.cluster_id.is_some())) {
        (Ok(Some(outer)), Some(inner)) if is_interrupted(&outer, &inner) => Ok(Some(outer)),
        (Ok(Some(outer)), Some(inner)) if outer.cluster_id == inner.cluster_id => Err(OpenError::Unsafe {
            path: data_dir.to_owned(),
            why: format!(
                "holds two copies of a node: one in {OWN_DIR}/, and an older version's beside it. The stale one would grant \
                 held locks again. If the older version ran last, move {OWN_DIR}/ away; else move the files beside it away"
            ),
        }),
        (_, Some(_)) => {
            tracing::warn!(
                "{} holds two nodes. This one runs from {OWN_DIR}/ and ignores the files of an older version beside it. \
                 Only if this cluster has never granted a lock, you may go back to the older one: stop all nodes and \
                 move {OWN_DIR}/ away on each",
                data_dir.display()
            );
            Ok(None)
        }
        (outer, None) => outer?.map(Some).ok_or_else(|| missing(outer_file)),
    }
}

/// Whether a migration wrote both identities, and the node has not started since.
fn is_interrupted(outer: &Stored, inner: &Stored) -> bool {
    outer.version == Level::TWO && (&outer.incarnation, outer.starts) == (&inner.incarnation, inner.starts)
}

/// The data directory may be a shared volume, where a `log/` alone proves nothing.
fn has_old_data(data_dir: &Path) -> bool {
    let is_log = |dir: &Path| dir.join("db").is_file() || dir.join("journal").is_dir();
    let is_ours = |dir: &PathBuf| {
        is_log(dir) || has_snapshots(dir) || is_log(&dir.join(LOG_DIR)) || has_snapshots(&dir.join(SNAPSHOT_DIR))
    };
    old_dirs(data_dir).is_ok_and(|dirs| dirs.iter().any(is_ours))
}

fn has_snapshots(dir: &Path) -> bool {
    LocalFiles::default().list_with_extension(dir, "snap").is_ok_and(|paths| !paths.is_empty())
}

/// The directories of logs and snapshots outside `node/`.
fn old_dirs(data_dir: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let mut dirs = Vec::new();
    for item in std::fs::read_dir(data_dir).map_err(OpenError::at(data_dir))? {
        let name = item.map_err(OpenError::at(data_dir))?.file_name();
        if name == LOG_DIR || name == SNAPSHOT_DIR || name.to_string_lossy().starts_with(HOME_PREFIX) {
            dirs.push(data_dir.join(name));
        }
    }
    dirs.sort();
    Ok(dirs)
}

/// Refuses what another user may have planted, and what a rename would break.
fn check_movable(data_dir: &Path, path: &Path) -> Result<(), OpenError> {
    let found = std::fs::symlink_metadata(path).map_err(OpenError::at(path))?;
    let device = std::fs::metadata(data_dir).map_err(OpenError::at(data_dir))?.dev();
    let (me, owner) = (geteuid().as_raw(), found.uid());
    let why = if owner != me && owner != 0 {
        format!("belongs to uid {owner}, and this is uid {me}: run it as uid {owner}, or chown the data directory")
    } else if (found.is_dir() && found.dev() != device) || path.read_link().is_ok_and(|target| target.is_relative()) {
        format!("has to move into {OWN_DIR}/, but is a mount point or a relative link: make it an absolute link")
    } else {
        return Ok(());
    };
    Err(OpenError::Unsafe { path: path.to_owned(), why })
}

fn steps(data_dir: &Path) -> Result<Vec<Step>, OpenError> {
    let own_dir = data_dir.join(OWN_DIR);
    let target = |from: &Path| own_dir.join(from.file_name().expect("an entry of a directory has a name"));
    let mut dirs = old_dirs(data_dir)?;
    let mut steps = vec![Step::Mark(data_dir.to_owned())];
    if Stored::find(&LocalFiles::default(), &own_dir.join(FILE))?.is_some_and(|inner| inner.cluster_id.is_some()) {
        // Resumed: what is inside has moved already, though a start script may have made its old directory again.
        dirs.retain(|from| !target(from).exists());
    } else {
        steps.extend(dirs.iter().map(|from| Step::Clear(target(from))));
        steps.push(Step::Mark(own_dir.clone()));
    }
    steps.extend(dirs.into_iter().map(|from| Step::Move { to: target(&from), from }));
    steps.push(Step::WriteTombstone);
    Ok(steps)
}

impl Step {
    fn perform(&self, data_dir: &Path, marked: &Stored) -> io::Result<()> {
        match self {
            Self::Mark(dir) => write(&LocalFiles::default(), dir, marked)?,
            Self::Clear(dir) if dir.exists() => std::fs::remove_dir_all(dir)?,
            Self::Clear(_) => {}
            Self::Move { from, to } => std::fs::rename(from, to)?,
            Self::WriteTombstone => LocalFiles::default().write_whole(&data_dir.join(FILE), "json.tmp", TOMBSTONE)?,
        }
        sync_dir(&data_dir.join(OWN_DIR))?;
        sync_dir(data_dir)
    }
}

#[cfg(test)]
#[path = "migrate_tests.rs"]
mod tests;
