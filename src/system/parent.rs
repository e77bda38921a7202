//! The end of the parent process.
//!
//! The parent's id is polled, because POSIX has no event for this. An orphan gets another parent, however the old one
//! ended, and an id that is reused can't make it the parent again.

use std::os::unix::process::parent_id;
use std::time::Duration;
use std::{io, thread};

const POLL: Duration = Duration::from_millis(50);

/// Calls `then` once the process with this id is not the parent any more. It has a thread of its own, so this works even
/// if the rest of the program hangs.
pub(crate) fn after_parent(parent: u32, then: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let watch = move || {
        while parent_id() == parent {
            thread::sleep(POLL);
        }
        then();
    };
    thread::Builder::new().name("parent".to_owned()).spawn(watch).map(drop)
}
