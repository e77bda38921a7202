//! The version and checksum of data on disk, and the reasons for refusing such data.

use std::path::PathBuf;

use crate::error::{OpenError, newer};

/// The reason why bytes can't be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Why {
    /// The bytes differ from those that were written.
    #[error("{0}")]
    Damaged(String),
    /// A newer version of this program wrote them.
    #[error("{0}")]
    Newer(String),
}

impl Why {
    /// Rewrites the message, and keeps the kind of error.
    pub(super) fn map(self, more: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Damaged(why) => Self::Damaged(more(why)),
            Self::Newer(why) => Self::Newer(more(why)),
        }
    }

    /// Converts this to the error for opening `file`.
    pub(crate) fn refuse(self, file: PathBuf) -> OpenError {
        match self {
            Self::Damaged(why) => OpenError::Damaged { file, why },
            Self::Newer(why) => OpenError::Newer { file, why },
        }
    }
}

impl From<String> for Why {
    fn from(why: String) -> Self {
        Self::Damaged(why)
    }
}

impl From<&str> for Why {
    fn from(why: &str) -> Self {
        Self::Damaged(why.to_owned())
    }
}

/// The offsets of a format's version (1 byte) and, after it, the CRC-32 of all its other bytes (4 bytes).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seal {
    /// The version that this build knows.
    pub(crate) version: u8,
    pub(crate) version_at: usize,
    pub(crate) crc_at: usize,
}

impl Seal {
    /// Writes the version and the checksum into `bytes`.
    pub(crate) fn put(self, bytes: &mut [u8]) {
        bytes[self.version_at] = self.version;
        let crc = self.crc(bytes);
        bytes[self.crc_at..self.crc_at + 4].copy_from_slice(&crc);
    }

    /// Checks the version and the checksum. A higher version counts as newer data, because it may have its checksum
    /// elsewhere. But if the checksum is right for the version that this build knows, the version byte is damaged.
    pub(crate) fn check(self, bytes: &[u8]) -> Result<(), Why> {
        let found = bytes.get(self.version_at).copied().unwrap_or_default();
        let said = bytes.get(self.crc_at..self.crc_at + 4);
        match said.is_some_and(|said| *said == self.crc(bytes)) {
            true if found == self.version => Ok(()),
            false if found > self.version => Err(Why::Newer(newer(found.into(), self.version.into()))),
            _ => Err("its checksum is wrong".into()),
        }
    }

    fn crc(self, bytes: &[u8]) -> [u8; 4] {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&bytes[..self.version_at]);
        hasher.update(&[self.version]);
        hasher.update(&bytes[self.version_at + 1..self.crc_at]);
        hasher.update(&bytes[self.crc_at + 4..]);
        hasher.finalize().to_le_bytes()
    }
}
