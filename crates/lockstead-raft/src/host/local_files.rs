//! The real file system. The log holds the tokens of live locks, so no other user may read, replace or plant a node's
//! files.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use lockstead_core::{NodeId, WallTime};
use lockstead_flock::{AcquireError, AcquireOptions, Owner, acquire};
use rustix::process::geteuid;

use super::Anchor;
use super::clock::millis;
use super::files::{DirLock, Files};
use crate::error::OpenError;

/// The bits of a file mode that give access to the group and to other users.
const GROUP_AND_OTHER_BITS: u32 = 0o077;
const LOCK_FILE: &str = "lock";

/// It writes nothing once the directory that it has locked is lost.
#[derive(Debug, Default)]
pub(crate) struct LocalFiles(pub(super) Anchor);

impl Files for LocalFiles {
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }

    fn make_private_dir(&self, parent: &Path, name: &str) -> Result<PathBuf, OpenError> {
        make_private_dir(parent, name)
    }

    fn lock(&self, data_dir: &Path, node_id: NodeId) -> Result<DirLock, OpenError> {
        let path = data_dir.join(LOCK_FILE);
        let owner = Owner { id: format!("node {node_id}"), kind: "lockstead".into(), ..Owner::default() };
        let lock =
            acquire(&path, AcquireOptions { owner, ..AcquireOptions::default() }).map_err(|error| match error {
                AcquireError::LockHeld { holder, .. } => {
                    OpenError::InUse { path: data_dir.to_owned(), holder: holder.to_string() }
                }
                AcquireError::PermissionDenied { path, source } | AcquireError::Io { path, source } => {
                    OpenError::Io { path, source }
                }
                other => OpenError::Io { path, source: io::Error::other(other) },
            })?;
        if let Some(warning) = lock.warning() {
            tracing::warn!("the data directory may be opened by another machine at the same time: {warning}");
        }
        self.0.pin(data_dir).map_err(OpenError::at(data_dir))?;
        Ok(Box::new(lock))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.check()?;
        if dir.is_dir() {
            return Ok(());
        }
        std::fs::create_dir_all(dir)?;
        sync_dir(dir.parent().expect("a directory within a data directory"))
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        std::fs::read_dir(dir)?.map(|item| item.map(|item| item.path())).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn write_whole(&self, path: &Path, unfinished: &str, bytes: &[u8]) -> io::Result<()> {
        create_whole(&self.0, path, unfinished, |file| file.write_all(bytes)).map(drop)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.check()?;
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.check()?;
        std::fs::remove_file(path)
    }

    fn disk_bytes(&self, dir: &Path) -> io::Result<u64> {
        disk_bytes(dir)
    }
}

/// Creates the directory `name` in `parent` for this user only, and syncs the two directories above it. `parent` may
/// belong to another user, as a mounted volume does.
fn make_private_dir(parent: &Path, name: &str) -> Result<PathBuf, OpenError> {
    let existed = parent.is_dir();
    std::fs::create_dir_all(parent).map_err(OpenError::at(parent))?;
    let dir = parent.join(name);
    match DirBuilder::new().mode(0o700).create(&dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(OpenError::at(&dir)(error)),
        _ => check_private(&dir)?,
    }
    // The parent of a bare name is the empty path, which stands for the current directory.
    let above = parent.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match sync_dir(above) {
        // A directory that this user may only pass through can't be synced. Whoever made `parent` there has to do that.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && existed => {}
        synced => synced.map_err(OpenError::at(above))?,
    }
    sync_dir(parent).map_err(OpenError::at(parent))?;
    Ok(dir)
}

/// Checks that an existing directory belongs to this user. If others have access to it, its mode is reset to 0700.
///
/// # Errors
/// [`OpenError::Unsafe`] if it is a link or belongs to another user; [`OpenError::Io`].
pub(crate) fn check_private(dir: &Path) -> Result<(), OpenError> {
    let found = std::fs::symlink_metadata(dir).map_err(OpenError::at(dir))?;
    let (me, shown) = (geteuid().as_raw(), dir.display());
    let why = if !found.is_dir() {
        "must be a directory and not a link. To use another disk, move the whole data directory there".to_owned()
    } else if found.uid() != me {
        let owner = found.uid();
        format!(
            "belongs to uid {owner}, and this is uid {me}: run it as uid {owner}; if it is to run as uid {me} from now on, \
             first run: chown -R {me} '{shown}'"
        )
    } else if found.mode() & GROUP_AND_OTHER_BITS != 0 {
        // This is repaired and not refused, because Kubernetes opens a volume to its fsGroup at every mount.
        tracing::warn!("other users could read {shown}, which holds the tokens of locks: its mode is 0700 again");
        return std::fs::set_permissions(dir, Permissions::from_mode(0o700)).map_err(OpenError::at(dir));
    } else {
        return Ok(());
    };
    Err(OpenError::Unsafe { path: dir.to_owned(), why })
}

/// Creates an empty file for this user only. It first removes any file that a crash or another user has left at `path`.
/// A symlink is not followed.
fn create_anew(path: &Path) -> io::Result<File> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Creates a file atomically and durably: after a crash, `path` has either all that `write` wrote or nothing new. The
/// file is written with the extension `unfinished`, and then renamed. Blocks.
pub(crate) fn create_whole(
    anchor: &Anchor,
    path: &Path,
    unfinished: &str,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<File> {
    let temporary = path.with_extension(unfinished);
    anchor.check()?;
    let mut file = create_anew(&temporary)?;
    // The file is surely in our directory now. If another one takes its place later, the rename finds nothing there.
    anchor.check()?;
    write(&mut file)?;
    file.sync_all()?;
    std::fs::rename(&temporary, path)?;
    sync_dir(path.parent().expect("the path of a file in a directory"))?;
    Ok(file)
}

/// Makes the names in a directory durable. Blocks.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Returns the modification time of a file, or the latest one of all files below a directory. A missing path has the
/// time zero.
///
/// # Errors
/// The metadata or a directory can't be read.
pub(crate) fn newest_writing(path: &Path) -> io::Result<WallTime> {
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(WallTime::default()),
        Err(error) => return Err(error),
    };
    if !metadata.is_dir() {
        let since_epoch = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        return Ok(WallTime(millis(since_epoch)));
    }
    let mut newest = WallTime::default();
    for item in std::fs::read_dir(path)? {
        newest = newest.max(newest_writing(&item?.path())?);
    }
    Ok(newest)
}

/// Returns the disk space of the files below `dir`, in bytes. Files that are removed meanwhile are not counted, nor
/// are the directories of other users, such as a volume's `lost+found`.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn disk_bytes(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for item in std::fs::read_dir(dir)? {
        let item = item?;
        bytes += match item.metadata() {
            Ok(metadata) if metadata.is_dir() => match disk_bytes(&item.path()) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => 0,
                counted => counted?,
            },
            Ok(metadata) => metadata.blocks() * 512,
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::symlink_metadata(path).unwrap().mode() & 0o7777
    }

    fn set_mode(path: &Path, mode: u32) {
        std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    /// Returns the message with which the directory is refused.
    fn refused(parent: &Path) -> String {
        match make_private_dir(parent, "own").unwrap_err() {
            error @ OpenError::Unsafe { .. } => error.to_string(),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn only_this_user_gets_into_the_directory_whoever_may_write_beside_it() {
        let home = tempfile::tempdir().unwrap();
        let parent = home.path().join("a/b");
        assert_eq!(mode(&make_private_dir(&parent, "own").unwrap()), 0o700);
        for of_parent in [0o755, 0o2775, 0o777] {
            set_mode(&parent, of_parent);
            assert_eq!(mode(&make_private_dir(&parent, "own").unwrap()), 0o700);
        }
    }

    #[test]
    fn what_others_could_read_is_closed_and_a_link_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let own = make_private_dir(home.path(), "own").unwrap();
        set_mode(&own, 0o750);
        make_private_dir(home.path(), "own").unwrap();
        assert_eq!(mode(&own), 0o700);
        std::fs::rename(&own, home.path().join("elsewhere")).unwrap();
        symlink(home.path().join("elsewhere"), &own).unwrap();
        assert!(refused(home.path()).contains("not a link"));
    }

    #[test]
    fn a_new_file_replaces_a_planted_link_and_leaves_its_target_alone() {
        let home = tempfile::tempdir().unwrap();
        let (victim, path) = (home.path().join("victim"), home.path().join("x.tmp"));
        std::fs::write(&victim, "precious").unwrap();
        symlink(&victim, &path).unwrap();
        let file = create_anew(&path).unwrap();
        file.set_len(3).unwrap();
        assert_eq!(std::fs::read(&victim).unwrap(), b"precious");
        assert_eq!((mode(&path), std::fs::read(&path).unwrap().len()), (0o600, 3));
    }
}
