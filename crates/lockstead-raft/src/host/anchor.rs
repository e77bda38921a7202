//! The anchor: proof that the paths of a data directory still lead to what this process has opened.
//!
//! A write to an open file succeeds even after the file was deleted, or covered by a mount. No later start would find it.
//! And a write by path would then go into the other directory, over another node's files.
//!
//! Invariants:
//! 1. The anchor is checked before each write by path, and between each sync of the log and its acknowledgement.
//! 2. A loss is final.
//! 3. Only a path that is missing or leads elsewhere is a loss. Other errors are those of the write that follows.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use super::platform::{Inode, inode_at, inode_of};

const MISSING: &str = "was deleted, moved, or covered by a mount";

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Anchor {
    pins: Arc<RwLock<Vec<Pin>>>,
    loss: Arc<OnceLock<String>>,
}

#[derive(Debug)]
struct Pin {
    path: PathBuf,
    /// It stays open, so that no other file gets its inode. `None` if any file will do.
    opened: Option<(File, Inode)>,
}

impl Anchor {
    /// From now on, the path has to lead to the file or directory to which it leads now. Blocks.
    pub(crate) fn pin(&self, path: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        let inode = inode_of(&file.metadata()?);
        self.add(Pin { path: path.to_owned(), opened: Some((file, inode)) });
        Ok(())
    }

    /// From now on, the path has to exist. This is for a file that the node itself replaces.
    pub(crate) fn pin_name(&self, path: &Path) {
        self.add(Pin { path: path.to_owned(), opened: None });
    }

    fn add(&self, pin: Pin) {
        self.pins.write().unwrap_or_else(PoisonError::into_inner).push(pin);
    }

    /// Looks at all paths. Blocks.
    ///
    /// # Errors
    /// The data is lost.
    pub(crate) fn check(&self) -> io::Result<()> {
        let pins = self.pins.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(loss) = pins.iter().find_map(Pin::loss) {
            self.loss.get_or_init(|| loss);
        }
        self.loss().map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Records that a file is missing which has no pin, because its name changes.
    pub(crate) fn miss(&self, path: &Path) {
        self.loss.get_or_init(|| loss_of(path, MISSING));
    }

    /// What an earlier check has found.
    pub(crate) fn loss(&self) -> Option<&str> {
        self.loss.get().map(String::as_str)
    }
}

impl Pin {
    fn loss(&self) -> Option<String> {
        let what = match inode_at(&self.path) {
            Ok(found) if self.opened.as_ref().is_some_and(|(_, opened)| *opened != found) => {
                "was replaced, or covered by a mount"
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => MISSING,
            _ => return None,
        };
        Some(loss_of(&self.path, what))
    }
}

fn loss_of(path: &Path, what: &str) -> String {
    format!("its data is lost: while it ran, {} {what}", path.display())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_pinned_file_may_change_and_a_pinned_name_may_be_replaced() {
        let (dir, anchor) = (tempfile::tempdir().unwrap(), Anchor::default());
        let [file, name, next] = ["file", "name", "next"].map(|name| dir.path().join(name));
        [&file, &name, &next].iter().try_for_each(|path| fs::write(path, "one")).unwrap();
        anchor.pin(&file).unwrap();
        anchor.pin_name(&name);
        fs::write(&file, "two").unwrap();
        fs::rename(&next, &name).unwrap();
        anchor.check().unwrap();
        fs::remove_file(&name).unwrap();
        assert!(anchor.check().unwrap_err().to_string().contains("name was deleted"));
    }

    #[test]
    fn a_loss_is_final_even_if_the_file_comes_back() {
        let (dir, anchor) = (tempfile::tempdir().unwrap(), Anchor::default());
        let [file, aside] = ["file", "aside"].map(|name| dir.path().join(name));
        fs::write(&file, "one").unwrap();
        anchor.pin(&file).unwrap();
        fs::rename(&file, &aside).unwrap();
        fs::copy(&aside, &file).unwrap();
        assert!(anchor.check().unwrap_err().to_string().contains("file was replaced"));
        fs::rename(&aside, &file).unwrap();
        assert!(anchor.check().is_err());
    }
}
