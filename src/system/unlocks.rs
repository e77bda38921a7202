//! Wake-ups at the end of an exclusive `flock`.
//!
//! Only a blocking `flock` learns of that end at once, and nothing can cancel it. So each file gets one thread, which
//! stays until the file is unlocked or the process ends. inotify would miss an unlock, and a user has only 128 of its
//! instances by default.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use rustix::fs::{FlockOperation, flock};
use rustix::io::retry_on_intr;
use tokio::sync::Notify;

/// Enough for a lock and a waiter ahead on each name of a pool.
const THREADS_MAX: usize = 128;
const STACK_BYTES: usize = 64 * 1_024;

/// The device and the inode of each file that has a thread.
static WATCHED: Mutex<BTreeSet<(u64, u64)>> = Mutex::new(BTreeSet::new());
static UNLOCKED: Notify = Notify::const_new();

/// Makes [`next`] return when a file is unlocked. Returns `false` if the caller has to poll instead.
pub(crate) fn watch(file: File) -> bool {
    let Ok(identity) = file.metadata().map(|found| (found.dev(), found.ino())) else { return false };
    let wait = move || {
        let locked = retry_on_intr(|| flock(&file, FlockOperation::LockShared));
        let unlocked = locked.and_then(|()| flock(&file, FlockOperation::Unlock));
        watched().remove(&identity);
        // After an error, a wake-up would only lead to the same error, again and again.
        if unlocked.is_ok() {
            UNLOCKED.notify_one();
        }
    };
    let mut watched = watched();
    if !watched.contains(&identity)
        && watched.len() < THREADS_MAX
        && thread::Builder::new().stack_size(STACK_BYTES).spawn(wait).is_ok()
    {
        watched.insert(identity);
    }
    watched.contains(&identity)
}

/// Waits until any watched file has been unlocked since the last call.
pub(crate) async fn next() {
    UNLOCKED.notified().await;
}

fn watched() -> MutexGuard<'static, BTreeSet<(u64, u64)>> {
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}
