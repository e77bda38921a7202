//! The files of a journal.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::Layout;
use crate::host::local_files::{LocalFiles, create_whole, sync_dir};
use crate::host::{Anchor, Files as _};

/// Writes to segments, which are numbered from 0. An error is final.
pub(crate) trait Medium: Send {
    /// Takes the next segment.
    fn add(&mut self, segment: File);

    /// Writes to a segment, within its size.
    fn write(&mut self, slot: usize, at: usize, bytes: &[u8]) -> io::Result<()>;

    /// Makes what was written to a segment durable.
    fn sync(&mut self, slot: usize) -> io::Result<()>;
}

/// Segments as files.
pub(crate) struct Segments(Vec<File>, Anchor);

impl Segments {
    pub(in crate::storage::store) fn new(segments: Vec<File>, anchor: Anchor) -> Self {
        Self(segments, anchor)
    }
}

impl Medium for Segments {
    fn add(&mut self, segment: File) {
        self.0.push(segment);
    }

    fn write(&mut self, slot: usize, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.0[slot].write_all_at(bytes, at as u64)
    }

    fn sync(&mut self, slot: usize) -> io::Result<()> {
        self.0[slot].sync_data()?;
        self.1.check()
    }
}

/// The directory of a journal's segments.
#[derive(Clone, Debug)]
pub(in crate::storage::store) struct SegmentFiles {
    pub(super) dir: PathBuf,
    pub(super) layout: Layout,
    anchor: Anchor,
}

impl SegmentFiles {
    /// Creates the directory if it is missing, and removes any unfinished segment that a crash has left.
    pub(in crate::storage::store) fn prepare(dir: &Path, layout: Layout, anchor: Anchor) -> io::Result<Self> {
        if !dir.is_dir() {
            std::fs::create_dir(dir)?;
            if let Some(parent) = dir.parent() {
                sync_dir(parent)?;
            }
        }
        LocalFiles::default().remove_unfinished(dir, "new")?;
        Ok(Self { dir: dir.to_owned(), layout, anchor })
    }

    pub(in crate::storage::store) fn layout(&self) -> Layout {
        self.layout
    }

    pub(super) fn path(&self, slot: usize) -> PathBuf {
        self.dir.join(format!("{}.seg", slot + 1))
    }

    /// How many segments there are, judged by the highest number.
    pub(super) fn count(&self) -> io::Result<usize> {
        let segments = LocalFiles::default().list_with_extension(&self.dir, "seg")?;
        Ok(segments.iter().filter_map(|path| path.file_stem()?.to_str()?.parse().ok()).max().unwrap_or(0))
    }

    /// Opens an existing segment.
    pub(super) fn open(&self, slot: usize) -> io::Result<File> {
        let segment = OpenOptions::new().read(true).write(true).open(self.path(slot))?;
        self.anchor.pin(&self.path(slot)).map(|()| segment)
    }

    /// Makes a segment full of zeros, durably; a crash leaves all of it or nothing under its name.
    pub(in crate::storage::store) fn create(&self, slot: usize) -> io::Result<File> {
        let (path, zeros) = (self.path(slot), vec![0; self.layout.segment_bytes]);
        let segment = create_whole(&self.anchor, &path, "new", |file| file.write_all(&zeros))?;
        self.anchor.pin(&path).map(|()| segment)
    }
}
