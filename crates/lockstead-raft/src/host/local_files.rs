//! Files and directories that nobody else on the machine can read, take or plant: the log and whatever is made of it hold
//! the tokens of live locks.

use std::fs::{DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use crate::OpenError;

/// What others may do, among the bits of a mode.
const OTHERS: u32 = 0o077;

/// Makes a directory for this user only in `parent`, which is made if missing. `parent` may belong to somebody else, as a
/// mounted volume does. Syncs all names. Blocks.
///
/// # Errors
/// [`OpenError::Unsafe`] if it is a link or belongs to another user; [`OpenError::Io`].
pub(crate) fn make_private_dir(parent: &Path, name: &str) -> Result<PathBuf, OpenError> {
    std::fs::create_dir_all(parent).map_err(OpenError::at(parent))?;
    let dir = parent.join(name);
    match DirBuilder::new().mode(0o700).create(&dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(OpenError::at(&dir)(error)),
        _ => check_private(&dir)?,
    }
    // A bare name has no parent to speak of but the current directory.
    let above = parent.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    sync_dir(above).map_err(OpenError::at(above))?;
    sync_dir(parent).map_err(OpenError::at(parent))?;
    Ok(dir)
}

/// Sees to it that a directory that is there is for this user only.
///
/// # Errors
/// As [`make_private_dir`].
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
    } else if found.mode() & OTHERS != 0 {
        // Kubernetes opens a volume to its fsGroup at every mount.
        tracing::warn!("other users could read {shown}, which holds the tokens of locks: its mode is 0700 again");
        return std::fs::set_permissions(dir, Permissions::from_mode(0o700)).map_err(OpenError::at(dir));
    } else {
        return Ok(());
    };
    Err(OpenError::Unsafe { path: dir.to_owned(), why })
}

/// A new, empty file for this user only. What lies there, left by a crash or put there by somebody, goes; a symlink is
/// not followed.
fn create_anew(path: &Path) -> io::Result<File> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Makes a file durably, in one step: a crash leaves all that `write` writes or nothing new under the name. Until it is
/// whole, it lies beside that with the extension `unfinished`. Blocks.
pub(crate) fn create_whole(
    path: &Path,
    unfinished: &str,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<File> {
    let temporary = path.with_extension(unfinished);
    let mut file = create_anew(&temporary)?;
    write(&mut file)?;
    file.sync_all()?;
    std::fs::rename(&temporary, path)?;
    sync_dir(path.parent().expect("the path of a file in a directory"))?;
    Ok(file)
}

/// Removes what a crash left of [`create_whole`] in a directory.
pub(crate) fn remove_unfinished(dir: &Path, unfinished: &str) -> io::Result<()> {
    paths_with_extension(dir, unfinished)?.into_iter().try_for_each(std::fs::remove_file)
}

/// The files in a directory that have this extension.
pub(crate) fn paths_with_extension(dir: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = std::fs::read_dir(dir)?.map(|item| item.map(|item| item.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    Ok(paths)
}

/// Makes the names in a directory durable. Blocks.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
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

    /// Why a directory is refused, and what is to be done.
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
