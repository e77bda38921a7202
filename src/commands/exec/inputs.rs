//! The inputs of a command that runs more than once: stdin, and inherited descriptors such as that of `<(…)`.
//!
//! A run that gets only what an earlier one has left of its input would do nothing, and succeed. So a file is rewound
//! before each further run, and a pipe is watched. Exec never reads from it: what the command leaves is the caller's.

use std::fs;
use std::io;
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::time::SystemTime;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, Mode, OFlags, fstat, open};
use rustix::io::ioctl_fionread;

use super::rewind::Bookmark;
use crate::system::further_descriptors;
use crate::system::platform::{DESCRIPTORS, PEER_CLOSED, ReadWatch, has_no_writer};

/// The most descriptors beside stdin that are looked after. Each takes up to two more.
const FURTHER_MAX: usize = 16;
const ADVICE: &str = "Give the input as a file, or add </dev/null if the command needs none";

#[derive(Default)]
pub(super) struct Inputs {
    files: Vec<Bookmark>,
    streams: Vec<Stream>,
    has_run: bool,
    /// The present run follows one that has failed.
    is_retry: bool,
}

/// An input that can't be rewound.
struct Stream {
    name: String,
    file: OwnedFd,
    watch: Option<ReadWatch>,
    before_run: Fill,
    is_read_by_last_run: bool,
    is_read_by_any_run: bool,
}

/// The state of a stream at one moment.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Fill {
    unread_bytes: u64,
    /// No more data can come.
    is_closed: bool,
}

impl Inputs {
    /// The inputs of this process. Call this before it opens a file of its own.
    pub(super) fn inherited() -> Self {
        let (mut inputs, further) = (Self::default(), further_inputs());
        if let Ok(stdin) = io::stdin().as_fd().try_clone_to_owned() {
            match kind_of(&stdin) {
                FileType::RegularFile | FileType::BlockDevice => inputs.files.extend(Bookmark::of(0)),
                FileType::Fifo | FileType::Socket => inputs.streams.push(Stream::new("stdin".to_owned(), stdin)),
                // A terminal or /dev/null is as good for one run as for the next.
                _ => {}
            }
        }
        for descriptor in further {
            let path = format!("{DESCRIPTORS}/{descriptor}");
            if fs::metadata(&path).is_ok_and(|file| file.is_file()) {
                inputs.files.extend(Bookmark::of(descriptor));
            } else if let Ok(pipe) = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()) {
                inputs.streams.push(Stream::new(format!("descriptor {descriptor}"), pipe));
            }
        }
        inputs
    }

    pub(super) fn files_to_rewind(&self) -> &[Bookmark] {
        if self.has_run { &self.files } else { &[] }
    }

    /// `retry` is 0 for a run that is no retry.
    pub(super) fn begin_run(&mut self, retry: u16) {
        self.is_retry = retry > 0;
        // Without a watch, a run and its retries are judged as one.
        for stream in self.streams.iter_mut().filter(|stream| stream.watch.is_some() || retry == 0) {
            let _not_by_this_run = stream.watch.as_ref().map(ReadWatch::take);
            stream.before_run = Fill::of(&stream.file);
        }
    }

    pub(super) fn end_run(&mut self) {
        self.has_run = true;
        for stream in &mut self.streams {
            stream.is_read_by_last_run = stream.was_read();
            stream.is_read_by_any_run |= stream.is_read_by_last_run;
        }
    }

    /// The reason why a retry would not get the input of the last run.
    pub(super) fn obstacle_to_retry(&self) -> Option<String> {
        let stream = self.streams.iter().find(|it| it.is_read_by_last_run)?;
        Some(format!("{} during the run, and can't be read again. {ADVICE}", stream.was_read_text()))
    }

    /// The reason why the last run may have lacked its input, and so is no success. Only a scheduled run has a period.
    pub(super) fn flaw_of_run(&self, period: Option<SystemTime>) -> Option<String> {
        self.streams.iter().find_map(|stream @ Stream { name, .. }| {
            if stream.is_read_by_last_run {
                // It seemed idle during the failed run, but data can come and go unseen without a watch.
                (self.is_retry && stream.watch.is_none())
                    .then(|| format!("an earlier run may have read a part of {name}"))
            } else {
                (period.is_some() && stream.is_used_up()).then(|| format!("earlier runs had used up {name}"))
            }
        })
    }

    /// The reason why further runs would get nothing.
    pub(super) fn used_up(&self) -> Option<String> {
        let stream = self.streams.iter().find(|stream| stream.is_used_up())?;
        Some(format!("{} to its end, so further runs would get nothing. {ADVICE}", stream.was_read_text()))
    }
}

impl Stream {
    fn new(name: String, file: OwnedFd) -> Self {
        // A watch on a socket would miss `recv`.
        let watch = Some(&file).filter(|file| kind_of(file) == FileType::Fifo).and_then(ReadWatch::of);
        Self { name, file, watch, before_run: Fill::default(), is_read_by_last_run: false, is_read_by_any_run: false }
    }

    fn was_read(&self) -> bool {
        let (before, now) = (self.before_run, Fill::of(&self.file));
        let has_less = now.unread_bytes < before.unread_bytes;
        match &self.watch {
            _ if before.is_closed => has_less,
            Some(watch) => watch.take() || has_less,
            // The writer may have replaced what was read, so only a stream without a sign of life counts as unread.
            None => before.unread_bytes > 0 || now != before,
        }
    }

    fn was_read_text(&self) -> String {
        format!("the pipe on {} {} read", self.name, if self.watch.is_some() { "was" } else { "may have been" })
    }

    fn is_used_up(&self) -> bool {
        self.is_read_by_any_run && Fill::of(&self.file) == Fill { unread_bytes: 0, is_closed: true }
    }
}

impl Fill {
    fn of(file: &OwnedFd) -> Self {
        let mut asked = [PollFd::new(file, PollFlags::IN | PEER_CLOSED)];
        let _no_events = poll(&mut asked, Some(&Timespec::default()));
        let is_closed = asked[0].revents().intersects(PollFlags::HUP | PEER_CLOSED);
        let unread_bytes = ioctl_fionread(file).unwrap_or(0);
        Self { unread_bytes, is_closed: is_closed || unread_bytes == 0 && has_no_writer(file) }
    }
}

fn kind_of(file: &OwnedFd) -> FileType {
    fstat(file).map_or(FileType::Unknown, |stat| FileType::from_raw_mode(stat.st_mode))
}

/// The pipes and files above stderr that this process has open only for reading. A pipe whose two ends it has is no input,
/// but a channel such as make's jobserver.
fn further_inputs() -> Vec<RawFd> {
    let describe = |descriptor: RawFd| {
        let path = format!("{DESCRIPTORS}/{descriptor}");
        let file = fs::metadata(&path).ok().filter(|file| file.is_file() || file.file_type().is_fifo())?;
        let is_writable = !fs::symlink_metadata(&path).ok()?.permissions().readonly();
        Some((descriptor, (file.dev(), file.ino()), is_writable))
    };
    let open: Vec<_> = further_descriptors().into_iter().filter_map(describe).collect();
    let is_written = |file| open.iter().any(|(_, other, is_writable)| other == file && *is_writable);
    open.iter().filter(|(_, file, _)| !is_written(file)).map(|(descriptor, ..)| *descriptor).take(FURTHER_MAX).collect()
}
