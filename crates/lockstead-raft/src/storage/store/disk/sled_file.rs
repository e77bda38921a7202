//! The flush and the sync that make sled's inserted values survive a power cut.

use std::fs::File;
use std::io;
use std::path::Path;

/// Makes everything inserted so far durable: [`Disk::flush`], then [`Disk::sync`]. An error of either is final.
pub(crate) trait Disk: Send {
    /// Hands everything inserted so far to the system.
    fn flush(&mut self) -> io::Result<()>;

    /// Makes the system write the flushed data to the device. sled's own flush ends in `sync_file_range`, which is not
    /// durable.
    fn sync(&mut self) -> io::Result<()>;
}

/// sled's database and a descriptor of our own on its file.
pub(crate) struct SledDisk {
    db: sled::Db,
    file: File,
}

impl SledDisk {
    pub(in crate::storage::store) fn open(db: sled::Db, file: &Path) -> io::Result<Self> {
        Ok(Self { db, file: File::open(file)? })
    }
}

impl Disk for SledDisk {
    fn flush(&mut self) -> io::Result<()> {
        self.db.flush().map(|_| ()).map_err(io_error)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Converts an error of sled. An I/O error inside it is passed on as it is.
pub(in crate::storage::store) fn io_error(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        other => io::Error::other(other),
    }
}
