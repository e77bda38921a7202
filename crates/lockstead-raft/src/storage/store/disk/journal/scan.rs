//! Reading a journal back, and telling a torn end from damage.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::format::{self, Header, Mark, PAGE};
use super::records::Reader;
use super::{End, SegmentFiles};
use crate::error::OpenError;
use crate::storage::store::change::{Change, Checkpoint};
use crate::storage::store::seal::Why;

/// The contents of a journal.
pub(in crate::storage::store) struct Found {
    /// Its segments, by number. Those with groups that sled may lack are synced.
    pub(in crate::storage::store) segments: Vec<File>,
    pub(in crate::storage::store) end: Option<End>,
    /// The last group.
    pub(in crate::storage::store) last: u64,
    /// The changes that sled may lack, in order.
    pub(in crate::storage::store) changes: Vec<Change>,
}

/// A segment that was used.
struct Used {
    slot: usize,
    header: Header,
    mark: Option<Mark>,
}

/// Reads the changes after sled's checkpoint. Without a checkpoint, the journal must be new. The scan changes no byte,
/// but writes and syncs again what it has read.
///
/// # Errors
/// [`OpenError`].
pub(in crate::storage::store) fn scan(
    files: &SegmentFiles,
    checkpoint: Option<&Checkpoint>,
) -> Result<Found, OpenError> {
    let segments = open_all(files, checkpoint.map_or(0, |checkpoint| checkpoint.segments))?;
    let used = used(files, &segments)?;
    let mut found = Found { segments, end: None, last: 0, changes: Vec::new() };
    match checkpoint {
        None if used.is_empty() => Ok(found),
        None => Err(sled_is_behind(files, "it is empty, or older than the journal beside it")),
        Some(checkpoint) => {
            if let Some(other) = used.iter().find(|segment| segment.header.id != checkpoint.journal) {
                return Err(damaged(files, other.slot, "it belongs to another journal"));
            }
            let live = live(files, &used, checkpoint)?;
            let next = live.first().map_or(1, |segment| segment.header.first);
            let durable = used.iter().filter_map(|segment| segment.mark).map(|mark| mark.durable).max().unwrap_or(0);
            let reader = Reader::default();
            let scanner = Scanner { files, checkpoint, found: &mut found, reader, next, filled: 0, durable };
            scanner.run(live, &used)?;
            if let Some(end) = &mut found.end {
                end.before = before(&used, end);
            }
            Ok(found)
        }
    }
}

/// Opens every segment, and checks that it is complete.
fn open_all(files: &SegmentFiles, expected: usize) -> Result<Vec<File>, OpenError> {
    let count = files.count().map_err(OpenError::at(&files.dir))?;
    (0..count.max(expected)).map(|slot| open_whole(files, slot)).collect()
}

fn open_whole(files: &SegmentFiles, slot: usize) -> Result<File, OpenError> {
    let path = files.path(slot);
    let file = match files.open(slot) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(damaged(files, slot, "it is missing")),
        opened => opened.map_err(OpenError::at(&path))?,
    };
    let bytes = file.metadata().map_err(OpenError::at(&path))?.len();
    let expected = files.layout.segment_bytes as u64;
    if bytes != expected {
        return Err(damaged(files, slot, &format!("it has {bytes} bytes instead of {expected}")));
    }
    Ok(file)
}

/// The segments that were used, in order of their use.
fn used(files: &SegmentFiles, segments: &[File]) -> Result<Vec<Used>, OpenError> {
    let mut used = Vec::new();
    for (slot, file) in segments.iter().enumerate() {
        let page = read(files, slot, file, PAGE)?;
        if let Some((header, mark)) = format::parse_first_page(&page).map_err(|why| unreadable(files, slot, why))? {
            used.push(Used { slot, header, mark });
        }
    }
    used.sort_by_key(|segment| segment.header.generation);
    Ok(used)
}

/// Returns the segments that sled may not have completely: from the one with the first group after the checkpoint, or
/// else only the newest.
fn live<'a>(files: &SegmentFiles, used: &'a [Used], checkpoint: &Checkpoint) -> Result<&'a [Used], OpenError> {
    if used.is_empty() {
        if checkpoint.filled > 0 {
            return Err(damaged(files, 0, "it is empty, but was used"));
        }
        return Ok(used);
    }
    let Some(start) = used.iter().rposition(|segment| segment.header.first <= checkpoint.filled.saturating_add(1))
    else {
        return Err(sled_is_behind(files, "it lacks what the journal no longer has"));
    };
    let live = &used[start..];
    for pair in live.windows(2) {
        if pair[1].header.generation != pair[0].header.generation + 1 {
            let why = format!("the segment before generation {} is missing", pair[1].header.generation);
            return Err(OpenError::Damaged { file: files.dir.clone(), why });
        }
    }
    Ok(live)
}

/// Returns the segment before the newest, if the newest has no group yet, because it will need a mark then. If the
/// newest has groups, sled's checkpoint will cover them.
fn before(used: &[Used], end: &End) -> Option<(usize, Header)> {
    let is_empty = end.base == PAGE && end.pending.is_empty();
    let before = used.iter().find(|segment| segment.header.generation + 1 == end.header.generation);
    before.filter(|_| is_empty).map(|before| (before.slot, before.header))
}

/// Walks through the groups of the live segments.
struct Scanner<'a> {
    files: &'a SegmentFiles,
    checkpoint: &'a Checkpoint,
    found: &'a mut Found,
    reader: Reader,
    /// The sequence that the next group must have.
    next: u64,
    /// The last group that sled had synced, according to the journal.
    filled: u64,
    /// The last group that was synced, according to the marks.
    durable: u64,
}

impl Scanner<'_> {
    fn run(mut self, live: &[Used], used: &[Used]) -> Result<(), OpenError> {
        for (position, segment) in live.iter().enumerate() {
            self.segment(segment, live.get(position + 1))?;
        }
        self.judge_unused(live, used)?;
        self.found.last = self.next - 1;
        if let (Some(newest), true) = (live.last(), self.found.last < self.checkpoint.filled) {
            let why = format!("group {} is missing at its end, though sled has it", self.next);
            return Err(damaged(self.files, newest.slot, &why));
        }
        if self.filled > self.checkpoint.filled {
            let why =
                format!("it had group {} of the journal, and has only group {}", self.filled, self.checkpoint.filled);
            return Err(sled_is_behind(self.files, &why));
        }
        Ok(())
    }

    fn segment(&mut self, segment: &Used, after: Option<&Used>) -> Result<(), OpenError> {
        let (slot, header) = (segment.slot, segment.header);
        if header.first != self.next {
            // The previous segment ends too early. That is damage, because this segment was begun only after all of the
            // previous one was synced.
            let why = format!("group {} is missing before segment {}", self.next, slot + 1);
            return Err(OpenError::Damaged { file: self.files.dir.clone(), why });
        }
        self.filled = self.filled.max(header.filled);
        let file = &self.found.segments[slot];
        let bytes = read(self.files, slot, file, self.files.layout.segment_bytes)?;
        let at = self.groups(slot, header, &bytes)?;
        self.judge_end(segment, after, &bytes[at..])?;
        // The bytes that were read may be only in the page cache: a killed process leaves unsynced data there, and a
        // failed sync leaves data that no later sync would retry. So they are written and synced again.
        let file = &self.found.segments[slot];
        let again = file.write_all_at(&bytes[..at], 0).and_then(|()| file.sync_data());
        again.map_err(OpenError::at(&self.files.path(slot)))?;
        let base = at - at % PAGE;
        self.found.end = Some(End { slot, header, base, pending: bytes[base..at].to_vec(), before: None });
        Ok(())
    }

    /// Reads the groups of a segment, and returns the offset at which they end.
    fn groups(&mut self, slot: usize, header: Header, bytes: &[u8]) -> Result<usize, OpenError> {
        let mut at = PAGE;
        while let Some(group) = format::group_at(&bytes[at..], header) {
            let group = group.map_err(|why| unreadable(self.files, slot, why))?;
            if group.sequence != self.next {
                break;
            }
            if group.sequence > self.checkpoint.filled {
                let read = self.reader.read(group.body, &mut self.found.changes);
                let more = |why| format!("group {}: {why}", group.sequence);
                read.map_err(|why| unreadable(self.files, slot, why.map(more)))?;
            }
            self.filled = self.filled.max(group.filled);
            self.next += 1;
            at += format::group_bytes(group.body.len());
        }
        Ok(at)
    }

    /// Checks the bytes after the last complete group. They count as a torn write that was never acknowledged, unless a
    /// mark or a later group proves otherwise.
    fn judge_end(&mut self, segment: &Used, after: Option<&Used>, rest: &[u8]) -> Result<(), OpenError> {
        if let Some(mark) = segment.mark {
            self.filled = self.filled.max(mark.filled);
        }
        // A mark may also cover the first group of the next segment, which is then not missing from this one.
        let is_due_here = after.is_none_or(|after| self.next < after.header.first);
        let proof = if is_due_here && self.durable >= self.next {
            Some("a mark says that it was durable".to_owned())
        } else {
            let mut later = format::groups_within(rest, segment.header);
            later.next().map(|later| format!("group {later} stands behind it"))
        };
        proof.map_or(Ok(()), |proof| {
            Err(damaged(self.files, segment.slot, &format!("group {} is damaged or missing: {proof}", self.next)))
        })
    }

    /// Checks the segments without a header. Such a segment was never used, or its first write was torn. So it must not
    /// hold any group after that first one.
    fn judge_unused(&self, live: &[Used], used: &[Used]) -> Result<(), OpenError> {
        let generation = live.last().map_or(1, |newest| newest.header.generation + 1);
        let header = Header { id: self.checkpoint.journal, generation, first: self.next, filled: self.filled };
        let is_unused = |slot: usize| used.iter().all(|segment| segment.slot != slot);
        for (slot, file) in self.found.segments.iter().enumerate().filter(|(slot, _)| is_unused(*slot)) {
            let bytes = read(self.files, slot, file, self.files.layout.segment_bytes)?;
            if format::groups_within(&bytes, header).any(|sequence| sequence > self.next) {
                return Err(damaged(self.files, slot, "its header is missing"));
            }
        }
        Ok(())
    }
}

fn read(files: &SegmentFiles, slot: usize, file: &File, length: usize) -> Result<Vec<u8>, OpenError> {
    let mut bytes = vec![0; length];
    file.read_exact_at(&mut bytes, 0).map_err(OpenError::at(&files.path(slot)))?;
    Ok(bytes)
}

fn unreadable(files: &SegmentFiles, slot: usize, why: Why) -> OpenError {
    why.refuse(files.path(slot))
}

fn damaged(files: &SegmentFiles, slot: usize, why: &str) -> OpenError {
    unreadable(files, slot, why.into())
}

/// Returns the error for a journal that is intact while sled lacks data that it had synced.
fn sled_is_behind(files: &SegmentFiles, why: &str) -> OpenError {
    OpenError::Damaged { file: files.dir.with_file_name("db"), why: why.to_owned() }
}
