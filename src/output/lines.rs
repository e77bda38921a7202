//! A queue of lines with its own writer thread. Callers never wait for a slow reader, and never fail because a line
//! can't be written.
//!
//! `tracing-appender` has such a writer too. But it does not count the lines that it fails to write, and it prints
//! messages of its own at shutdown. Working around both would take more code than this file.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use lockstead_client::api::without_jwts;
use lockstead_server::LogLines;
use nix::sys::signal::{SigSet, SigmaskHow};

/// At most this many bytes wait to be written. Further lines are dropped.
const WAITING_BYTES_MAX: i64 = 4 * 1024 * 1024;
/// How long a flush waits for the queued lines.
const FLUSH_TIME_MAX: Duration = Duration::from_millis(100);
/// How long an orderly exit waits for them. Lines that are left then are lost, and nothing can say so.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);

/// A queue of lines and the thread that writes them. Dropping it lets the thread write what is left and end.
pub(crate) struct LineQueue {
    queue: Sender<Item>,
    counts: LogLines,
    /// Set if no thread could be started, as at the user's limit of processes. Callers then write by themselves.
    direct: Option<Arc<Mutex<dyn Write + Send>>>,
}

enum Item {
    /// A line, including its newline.
    Line(Vec<u8>),
    /// A marker. The writer drops it once all earlier lines are written, which wakes whoever waits for them.
    Flush(Sender<()>),
}

/// Starts a thread that gets no signals. Otherwise a signal that the program blocks later, in order to handle it, would go
/// to this thread, and end the process.
pub(crate) fn spawn_without_signals(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    // The thread inherits this mask.
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(work);
    let _valid_set = mask.and_then(|mask| mask.thread_set_mask());
    spawned.map(drop)
}

impl LineQueue {
    /// Starts a queue that writes to `out`.
    pub(crate) fn to(out: impl Write + Send + 'static) -> Self {
        let (queue, items) = mpsc::channel();
        let counts = LogLines::default();
        let seen = counts.clone();
        let out: Arc<Mutex<dyn Write + Send>> = Arc::new(Mutex::new(out));
        let shared = Arc::clone(&out);
        let write = move || write_all(&mut *shared.lock().unwrap_or_else(PoisonError::into_inner), &items, &seen);
        let direct = spawn_without_signals("lines", write).is_err().then_some(out);
        Self { queue, counts, direct }
    }

    /// The counters of waiting bytes and lost lines.
    pub(crate) fn counts(&self) -> &LogLines {
        &self.counts
    }

    /// Queues a line without waiting. The line is dropped if the queue is full.
    pub(crate) fn put(&self, line: Vec<u8>) {
        if self.direct.as_ref().is_some_and(|out| out.lock().is_ok_and(|mut out| out.write_all(&line).is_ok())) {
            return;
        }
        let bytes = bytes_of(&line);
        let has_room = self.counts.waiting_bytes.inc_by(bytes) + bytes <= WAITING_BYTES_MAX;
        if !has_room || self.queue.send(Item::Line(line)).is_err() {
            self.counts.waiting_bytes.dec_by(bytes);
            self.counts.lost.inc();
        }
    }

    /// Waits until the queued lines are written, for at most [`FLUSH_TIME_MAX`].
    pub(crate) fn flush(&self) {
        self.wait_until_written(FLUSH_TIME_MAX);
    }

    /// Waits until the queued lines are written, for at most [`DRAIN_TIME_MAX`].
    pub(crate) fn drain(&self) {
        self.wait_until_written(DRAIN_TIME_MAX);
    }

    fn wait_until_written(&self, within: Duration) {
        let (flush, passed) = mpsc::channel();
        if self.queue.send(Item::Flush(flush)).is_ok() {
            let _passed_or_late = passed.recv_timeout(within);
        }
    }
}

fn bytes_of(line: &[u8]) -> i64 {
    i64::try_from(line.len()).unwrap_or(i64::MAX)
}

fn write_all(mut out: impl Write, items: &Receiver<Item>, counts: &LogLines) {
    let (mut is_torn, mut reported) = (false, 0);
    for item in items {
        let line = match item {
            Item::Line(line) => line,
            Item::Flush(_dropped) => continue,
        };
        // A failed write may have left half a line. End that line, so that the next one does not continue it.
        let begun = if is_torn { out.write_all(b"\n") } else { Ok(()) };
        is_torn = begun.and_then(|()| out.write_all(&line)).and_then(|()| out.flush()).is_err();
        let bytes = bytes_of(&line);
        let is_last = counts.waiting_bytes.dec_by(bytes) == bytes;
        if is_torn {
            counts.lost.inc();
        } else if is_last && counts.lost.get() > reported {
            let lost = counts.lost.get() - reported;
            reported += lost;
            tracing::warn!(lost, "log lines were dropped because they could not be written");
        }
    }
}

/// The log formatter writes each line with one call, so each line is one item in the queue. No line shows a JWT.
impl Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.put(without_jwts(&String::from_utf8_lossy(line)).into_owned().into_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{PipeReader, Read, pipe};

    use super::*;

    /// A disk on which each write takes at most the last number in `room`, and fails if that is 0.
    struct Disk {
        room: Vec<usize>,
        written: mpsc::Sender<Vec<u8>>,
    }

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            match self.room.pop() {
                Some(0) => Err(io::ErrorKind::StorageFull.into()),
                Some(room) => {
                    let taken = bytes.len().min(room);
                    self.written.send(bytes[..taken].to_owned()).map_err(io::Error::other)?;
                    Ok(taken)
                }
                None => {
                    self.written.send(bytes.to_owned()).map_err(io::Error::other)?;
                    Ok(bytes.len())
                }
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn unread() -> (PipeReader, LineQueue) {
        let (reader, writer) = pipe().unwrap();
        (reader, LineQueue::to(writer))
    }

    #[test]
    fn a_line_that_a_full_disk_cut_off_is_lost_and_does_not_run_into_the_next() {
        let (written, disk) = mpsc::channel();
        let lines = LineQueue::to(Disk { room: vec![0, 2], written });
        lines.put(b"one\n".to_vec());
        lines.put(b"two\n".to_vec());
        lines.flush();
        assert_eq!(lines.counts().lost.get(), 1);
        drop(lines);
        assert_eq!(disk.iter().flatten().collect::<Vec<u8>>(), b"on\ntwo\n");
    }

    #[test]
    fn nobody_waits_for_a_reader_that_does_not_read_and_what_found_no_room_is_counted() {
        let (mut reader, lines) = unread();
        let line = [&[b'x'; 1_023][..], b"\n"].concat();
        for _ in 0..5_000 {
            lines.put(line.clone());
        }
        lines.flush();
        let lost = lines.counts().lost.get();
        assert!((800..5_000 - 4_096 + 1).contains(&lost), "{lost}: a pipe holds some, and 4 MiB wait");
        assert!(lines.counts().waiting_bytes.get() > 0);
        drop(lines);
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert_eq!(read.len() as u64, (5_000 - lost) * 1_024);
    }

    #[test]
    fn a_reader_that_went_away_costs_lines_and_nothing_else() {
        let (reader, lines) = unread();
        drop(reader);
        lines.put(b"one\n".to_vec());
        lines.flush();
        assert_eq!((lines.counts().lost.get(), lines.counts().waiting_bytes.get()), (1, 0));
    }
}
