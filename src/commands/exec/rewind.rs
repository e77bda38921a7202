//! The rewinding of an inherited file for a further run.
//!
//! The run gets the file opened anew, because the caller shares the offset of the inherited one. A loop that reads a list,
//! and starts an exec in the background for each line, would otherwise read lines twice.

use std::io;
use std::os::fd::{IntoRawFd, RawFd};

use rustix::fs::{Mode, OFlags, SeekFrom, fcntl_getfl, open, seek, tell};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use crate::system::platform::{self, DESCRIPTORS};

/// An inherited file, and the offset at which exec found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bookmark {
    pub(super) descriptor: RawFd,
    offset: u64,
}

impl Bookmark {
    pub(super) fn of(descriptor: RawFd) -> Option<Self> {
        let offset = if descriptor == 0 { tell(io::stdin()).ok() } else { platform::offset_of(descriptor) }?;
        Some(Self { descriptor, offset })
    }

    pub(super) fn as_option(self) -> String {
        format!("--rewind={}:{}", self.descriptor, self.offset)
    }

    pub(super) fn parse(text: &str) -> Result<Self, std::num::ParseIntError> {
        let (descriptor, offset) = text.split_once(':').unwrap_or_default();
        Ok(Self { descriptor: descriptor.parse()?, offset: offset.parse()? })
    }

    /// Returns to the offset, in the process that is about to become the command. That has no other thread, which could take
    /// the descriptor's number while it is closed.
    pub(super) fn rewind(self) -> io::Result<()> {
        if Self::of(self.descriptor).is_some_and(|now| now.offset == self.offset) {
            return Ok(());
        }
        // Further descriptors are inputs only if they are read-only.
        let mode = if self.descriptor == 0 { fcntl_getfl(io::stdin())? } else { OFlags::RDONLY };
        let mode = mode & (OFlags::RWMODE | OFlags::APPEND) | OFlags::CLOEXEC;
        let again = match open(format!("{DESCRIPTORS}/{}", self.descriptor), mode, Mode::empty()) {
            // Only the caller may open it, as under sudo.
            Err(_) if self.descriptor == 0 => return Ok(seek(io::stdin(), SeekFrom::Start(self.offset)).map(drop)?),
            opened => opened?,
        };
        seek(&again, SeekFrom::Start(self.offset))?;
        nix::unistd::close(self.descriptor)?;
        let in_its_place = fcntl_dupfd_cloexec(again, self.descriptor)?;
        fcntl_setfd(&in_its_place, FdFlags::empty())?;
        let _left_to_the_command = in_its_place.into_raw_fd();
        Ok(())
    }
}
