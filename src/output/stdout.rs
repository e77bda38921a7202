//! Writes to stdout, and checks that somebody can read them.

use std::io::{self, Write};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_getfl, fstat, stat};

use super::exit::Failure;

/// Fails if a lock token could not be printed, because nobody could release that lock.
pub(crate) fn check_takes_a_token() -> Result<(), Failure> {
    check_writable().map_err(|why| {
        let advice = "to discard the token on purpose, use >/dev/null in a shell, or add --owner with a name \
                      that no other job uses";
        Failure::usage(format!("the token can't be printed ({why}), so the lock was not requested; {advice}"))
    })
}

/// Resolves once stdout is a pipe or a terminal whose other end is gone.
pub(crate) async fn until_abandoned() {
    if !tokio::task::spawn_blocking(|| is_abandoned_within(None)).await.unwrap_or(false) {
        // `poll` can't watch this file, so only the next write can show that the reader is gone.
        std::future::pending::<()>().await;
    }
}

fn is_abandoned_within(timeout: Option<&Timespec>) -> bool {
    let stdout = io::stdout();
    // Linux reports a hang-up unasked, but macOS doesn't watch a descriptor for which no event is asked.
    let mut polled = [PollFd::new(&stdout, PollFlags::HUP)];
    rustix::io::retry_on_intr(|| poll(&mut polled, timeout)).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

fn check_writable() -> Result<(), String> {
    let stdout = io::stdout();
    let access = fcntl_getfl(&stdout).map_err(|error| format!("stdout cannot be used: {error}"))? & OFlags::RWMODE;
    if access == OFlags::RDONLY {
        return Err("stdout is open for reading only".to_owned());
    }
    // Rust's runtime replaces a closed stdout with /dev/null, open for reading and writing. A shell's `>/dev/null`
    // opens it for writing only.
    if access == OFlags::RDWR && is_dev_null() {
        return Err("stdout is closed, or is /dev/null as Python's DEVNULL opens it".to_owned());
    }
    if is_abandoned_within(Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) {
        return Err("nobody reads stdout any more".to_owned());
    }
    // Some devices, such as /dev/full, fail even an empty write.
    rustix::io::write(&stdout, &[]).map(drop).map_err(|error| format!("stdout cannot be written to: {error}"))
}

fn is_dev_null() -> bool {
    let null = stat("/dev/null").map(|null| null.st_rdev);
    fstat(io::stdout()).is_ok_and(|stdout| null.is_ok_and(|null| null == stdout.st_rdev))
}

/// Writes a line to stdout, and flushes it.
pub(crate) fn print_line(line: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(line)?;
    stdout.write_all(b"\n")?;
    stdout.flush()
}
