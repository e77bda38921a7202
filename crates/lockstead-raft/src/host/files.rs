//! Small files that are written whole: the identity and the snapshots.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};

use lockstead_core::NodeId;

use crate::error::OpenError;

/// Keeps other processes out of a directory until it is dropped.
pub(crate) type DirLock = Box<dyn Debug + Send + Sync>;

/// A file system. Its methods block, so async code calls them through `Host::unblock`.
pub(crate) trait Files: Debug + Send + Sync {
    /// Starts work that calls the other methods, in a place where it may block.
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Makes the directory `name` in `parent`, for this user only, and returns its path. Both may exist already.
    fn make_private_dir(&self, parent: &Path, name: &str) -> Result<PathBuf, OpenError>;

    /// Takes a directory for a node, or fails with [`OpenError::InUse`].
    fn lock(&self, dir: &Path, node_id: NodeId) -> Result<DirLock, OpenError>;

    /// Makes a directory within the data directory durably, unless it exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    fn is_dir(&self, path: &Path) -> bool;

    /// The paths of everything in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Replaces a file durably and atomically. A crash may leave a file with the extension `unfinished` beside it.
    fn write_whole(&self, path: &Path, unfinished: &str, bytes: &[u8]) -> io::Result<()>;

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// The space that everything below a directory takes on disk, in bytes.
    fn disk_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// The files in a directory that have this extension.
    fn list_with_extension(&self, dir: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
        let mut paths = self.list(dir)?;
        paths.retain(|path| path.extension().is_some_and(|found| found == extension));
        Ok(paths)
    }

    /// Removes the files that a crash in [`Files::write_whole`] left in a directory.
    fn remove_unfinished(&self, dir: &Path, unfinished: &str) -> io::Result<()> {
        self.list_with_extension(dir, unfinished)?.iter().try_for_each(|path| self.remove(path))
    }
}
