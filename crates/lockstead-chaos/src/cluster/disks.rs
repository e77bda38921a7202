//! Disks whose syncs can be slowed down or held up while the nodes run.
//!
//! Nodes preload `slow_sync.c`, so this works with any release that is linked dynamically. Each node has three files.
//! The length of one is the delay in milliseconds, because a length changes atomically. A delayed sync creates the second.
//! No sync ends while the third exists, and one that waits for that makes it longer.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::clock::as_ms;
use crate::process::isolated;

/// The disks of one cluster.
#[derive(Clone, Debug)]
pub struct Disks {
    dir: PathBuf,
}

impl Disks {
    /// Compiles the library into a new directory.
    ///
    /// # Errors
    /// When there is no C compiler.
    pub fn make(dir: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("slow_sync.c"), include_str!("slow_sync.c"))?;
        let args = ["-shared", "-fPIC", "-o", "slow_sync.so", "slow_sync.c"];
        let made = isolated("cc").args(args).current_dir(&dir).output();
        let made = made.map_err(|error| io::Error::other(format!("can't run cc: {error}")))?;
        if !made.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&made.stderr).into_owned()));
        }
        Ok(Self { dir })
    }

    /// From now on, each sync of this node takes so much longer.
    pub(crate) fn slow(&self, id: u64, delay: Duration) -> io::Result<()> {
        File::create(self.delay(id))?.set_len(as_ms(delay))
    }

    /// Ends the delay of these nodes. Returns whether any sync was delayed.
    pub(crate) fn mend(&self, ids: &[u64]) -> io::Result<bool> {
        ids.iter().try_fold(false, |was_felt, id| {
            self.slow(*id, Duration::ZERO)?;
            Ok(fs::remove_file(self.mark(*id)).is_ok() || was_felt)
        })
    }

    /// From now on, no sync of this node ends.
    ///
    /// # Errors
    /// When the directory is gone.
    pub fn hang(&self, id: u64) -> io::Result<()> {
        File::create(self.gate(id)).map(drop)
    }

    /// Lets the syncs of this node end again. Returns whether one has waited.
    ///
    /// # Errors
    /// When they did not hang.
    pub fn resume(&self, id: u64) -> io::Result<bool> {
        let was_felt = fs::metadata(self.gate(id))?.len() > 0;
        fs::remove_file(self.gate(id)).map(|()| was_felt)
    }

    /// The environment of a node.
    pub(super) fn env(&self, id: u64) -> [(String, String); 4] {
        let library = self.dir.join("slow_sync.so");
        [
            ("LD_PRELOAD", library),
            ("SLOW_SYNC_DELAY", self.delay(id)),
            ("SLOW_SYNC_MARK", self.mark(id)),
            ("SLOW_SYNC_GATE", self.gate(id)),
        ]
        .map(|(name, path)| (name.to_owned(), path.display().to_string()))
    }

    fn delay(&self, id: u64) -> PathBuf {
        self.dir.join(format!("delay-{id}"))
    }

    fn gate(&self, id: u64) -> PathBuf {
        self.dir.join(format!("gate-{id}"))
    }

    fn mark(&self, id: u64) -> PathBuf {
        self.dir.join(format!("mark-{id}"))
    }
}
