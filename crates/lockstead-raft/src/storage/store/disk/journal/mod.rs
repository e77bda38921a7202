//! The write-ahead journal in front of sled. It makes entries, truncations, purges and votes durable, with one write
//! and one sync for all queued changes. The data of one such write is a group.
//!
//! The files `journal/<n>.seg` are segments of equal size. They are filled with zeros when they are created, and then
//! reused. Overwriting existing blocks changes no metadata, so a sync is a single write to the device. sled is filled
//! from the journal in the background.
//!
//! Invariants:
//! 1. A group is written only after the one before it was synced. So a later group proves that the earlier ones were
//!    durable, and only the last group of a journal may be torn.
//! 2. A segment is reused only when sled has synced every group in it. The segment's generation tells its new groups
//!    from the old bytes after them.
//! 3. The journal is always ahead of sled, because sled gets only what was synced here.
//! 4. A mark says how far the journal is durable. It is written separately, after a group's sync. A group that is
//!    missing up to the mark was acknowledged, so that is damage. A torn group after the mark counts as never
//!    acknowledged. For the first group of a segment, the segment before it gets a mark too, because a lost first page
//!    loses both the header and the mark.
//!
//! Recovery detects damage to a group if another group follows it, if a mark or sled's checkpoint covers it, or if it
//! is in an earlier segment. A last group that no mark covers yet looks the same whether it was torn before its sync or
//! damaged after it. The mark is written right after each group, and is synced with the next group or after
//! [`super::writer::QUIET`]. So a killed process loses no mark, and a power cut loses only that of the last group.

mod append;
mod files;
mod format;
mod records;
mod scan;
#[cfg(test)]
mod tests;

pub(in crate::storage::store) use append::Journal;
pub(in crate::storage::store) use files::SegmentFiles;
pub(crate) use files::{Medium, Segments};
#[cfg(test)]
pub(in crate::storage::store) use format::PAGE;
pub(in crate::storage::store) use records::Records;
pub(in crate::storage::store) use scan::{Found, scan};

/// The size of a journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    /// Bytes of a segment, a multiple of [`format::PAGE`].
    pub(in crate::storage::store) segment_bytes: usize,
    /// Segments made at the start.
    pub(in crate::storage::store) segments_min: usize,
    /// Segments made when sled lags. With all of them in use, the writer waits for sled.
    pub(in crate::storage::store) segments_max: usize,
}

impl Layout {
    /// 16 MiB, 32 MiB when sled lags: no more than that is ever ahead of sled, on disk or in memory.
    pub(crate) const STANDARD: Self = Self { segment_bytes: 8 << 20, segments_min: 2, segments_max: 4 };

    /// The most bytes that one entry may take.
    pub(in crate::storage::store) fn entry_bytes_max(self) -> usize {
        self.segment_bytes / 2
    }
}

/// The end of a journal, where the next group goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::storage::store) struct End {
    /// The segment.
    slot: usize,
    header: format::Header,
    /// Where the bytes of `pending` lie in the segment; a multiple of [`format::PAGE`].
    base: usize,
    /// The bytes that are already in the page in which the next group begins.
    pending: Vec<u8>,
    /// The previous segment. It is kept here until its mark says that this segment has a group.
    before: Option<(usize, format::Header)>,
}
