//! The small files of a [`MemoryDisk`]. Every directory exists, and a piece of work on files takes one sync.

use std::io;
use std::path::{Path, PathBuf};

use lockstead_core::NodeId;

use super::disk::MemoryDisk;
use crate::error::OpenError;
use crate::host::{DirLock, Files};

impl Files for MemoryDisk {
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        let sync = self.syncs.sync();
        tokio::spawn(async {
            sync.await;
            work();
        });
    }

    fn make_private_dir(&self, parent: &Path, name: &str) -> Result<PathBuf, OpenError> {
        Ok(parent.join(name))
    }

    fn lock(&self, _: &Path, _: NodeId) -> Result<DirLock, OpenError> {
        Ok(Box::new(()))
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn is_dir(&self, _: &Path) -> bool {
        true
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.contents().files.keys().filter(|path| path.parent() == Some(dir)).cloned().collect())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.contents().files.get(path).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn write_whole(&self, path: &Path, _: &str, bytes: &[u8]) -> io::Result<()> {
        self.contents().files.insert(path.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.write_whole(to, "", &self.read(from)?)?;
        self.remove(from)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.contents().files.remove(path).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn disk_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.contents().files.values().map(|bytes| bytes.len() as u64).sum())
    }
}
