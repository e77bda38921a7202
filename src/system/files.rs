//! Helpers that read small files, and list the open ones.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::platform::DESCRIPTORS;

/// Reads a file of at most `bytes_max`. The limit matters if a wrong path names a huge file or a device.
pub(crate) fn read_file(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 <= bytes_max {
        return Ok(bytes);
    }
    Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it is larger than {bytes_max} bytes")))
}

/// Reads a system file that may not be valid UTF-8. Returns an empty string if it can't be read.
pub(crate) fn read_lossy(path: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// The open descriptors above stderr. One of them was that of the list itself, and is closed again.
pub(crate) fn further_descriptors() -> Vec<RawFd> {
    let entries = std::fs::read_dir(DESCRIPTORS).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(|descriptor| *descriptor > 2).collect()
}

/// Checks, without writing, that this user can create `path` or write into it. The error names what is in the way.
pub(crate) fn check_can_create(path: &Path) -> Result<(), (PathBuf, io::Error)> {
    let nearest = path.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("."));
    // With the final slash, anything but a directory is an error.
    let allowed = access(nearest.join(""), Access::WRITE_OK | Access::EXEC_OK);
    allowed.map_err(|error| (nearest.to_owned(), error.into()))
}
