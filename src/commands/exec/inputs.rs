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
use rustix::fs::{FileType, Mode, OFlags, SeekFrom, fstat, open, seek, tell};
use rustix::io::ioctl_fionread;

use crate::output::{Exit, Failure};
use crate::system::further_descriptors;
use crate::system::platform::{self, DESCRIPTORS, ReadWatch};

/// The most descriptors beside stdin that are looked after. Each takes up to two more.
const FURTHER_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Inputs {
    files: Vec<Seekable>,
    streams: Vec<Stream>,
    has_run: bool,
    /// The present run follows one that has failed.
    is_retry: bool,
}

struct Seekable {
    name: String,
    file: OwnedFd,
    /// Where exec found it.
    offset: u64,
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
            inputs.add("stdin".to_owned(), stdin);
        }
        for descriptor in further {
            let (name, path) = (format!("descriptor {descriptor}"), format!("{DESCRIPTORS}/{descriptor}"));
            if let Some(copy) = platform::duplicate(descriptor) {
                inputs.add(name, copy);
            } else if let Ok(again) = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()) {
                // A file that is opened again has its own offset, so it can only be watched.
                inputs.streams.push(Stream::new(name, again));
            }
        }
        inputs
    }

    fn add(&mut self, name: String, file: OwnedFd) {
        match (kind_of(&file), tell(&file)) {
            (FileType::RegularFile | FileType::BlockDevice, Ok(offset)) => {
                self.files.push(Seekable { name, file, offset })
            }
            (FileType::RegularFile | FileType::Fifo | FileType::Socket, _) => {
                self.streams.push(Stream::new(name, file));
            }
            // A terminal or /dev/null is as good for one run as for the next.
            _ => {}
        }
    }

    /// `retry` is 0 for a run that is no retry.
    pub(super) fn begin_run(&mut self, retry: u16) -> Result<(), Failure> {
        for Seekable { name, file, offset } in self.files.iter().filter(|_| self.has_run) {
            seek(file, SeekFrom::Start(*offset)).map_err(|error| {
                Failure::new(Exit::Internal, format!("{name} can't be rewound for another run: {error}"))
            })?;
        }
        (self.has_run, self.is_retry) = (true, retry > 0);
        // Without a watch, a run and its retries are judged as one.
        for stream in self.streams.iter_mut().filter(|stream| stream.watch.is_some() || retry == 0) {
            let _not_by_this_run = stream.watch.as_ref().map(ReadWatch::take);
            stream.before_run = Fill::of(&stream.file);
        }
        Ok(())
    }

    pub(super) fn end_run(&mut self) {
        for stream in &mut self.streams {
            stream.is_read_by_last_run = stream.was_read();
            stream.is_read_by_any_run |= stream.is_read_by_last_run;
        }
    }

    /// The reason why a retry would not get the input of the last run.
    pub(super) fn obstacle_to_retry(&self) -> Option<String> {
        let Stream { name, watch, .. } = self.streams.iter().find(|it| it.is_read_by_last_run)?;
        let has = if watch.is_some() { "has" } else { "may have" };
        Some(format!("it {has} read from {name}, and a pipe can't be read again. Give the input as a file on stdin"))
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

    /// The name of a stream that runs have read to its end.
    pub(super) fn used_up(&self) -> Option<&str> {
        self.streams.iter().find(|stream| stream.is_used_up()).map(|stream| &*stream.name)
    }
}

impl Stream {
    fn new(name: String, file: OwnedFd) -> Self {
        let (watch, before_run) = (ReadWatch::of(&file, kind_of(&file)), Fill::default());
        Self { name, file, watch, before_run, is_read_by_last_run: false, is_read_by_any_run: false }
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

    fn is_used_up(&self) -> bool {
        self.is_read_by_any_run && Fill::of(&self.file) == Fill { unread_bytes: 0, is_closed: true }
    }
}

impl Fill {
    fn of(file: &OwnedFd) -> Self {
        let mut asked = [PollFd::new(file, PollFlags::IN)];
        let _no_events = poll(&mut asked, Some(&Timespec::default()));
        let (events, unread_bytes) = (asked[0].revents(), ioctl_fionread(file).unwrap_or(0));
        // A socket whose peer has stopped writing is readable without data.
        let is_closed = events.contains(PollFlags::HUP) || events.contains(PollFlags::IN) && unread_bytes == 0;
        Self { unread_bytes, is_closed }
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
