//! The releases of this process that have no answer, over all its clients.
//!
//! Such a release may still arrive. Until then, an acquire with the same owner or request id gets the same token back, and
//! the release would end the hold under its new caller. So that acquire repeats the release, and then asks again.
//!
//! Invariants:
//! 1. A release is noted before it is sent.
//! 2. Only the answer to its own call drops a note. After a repeat, another grant with that token may still be on its way.
//! 3. A repeat ends with its acquire, because another program with that owner may get the token later.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_api::{JobResult, Secret};

use crate::client::Client;
use crate::error::CallError;

/// The oldest note is dropped to make room for more.
const NOTES_MAX: usize = 10_000;

/// The notes by their numbers, the oldest first.
static NOTES: Mutex<BTreeMap<u64, LateRelease>> = Mutex::new(BTreeMap::new());

/// A release that may still arrive.
#[derive(Clone)]
pub(crate) struct LateRelease {
    name: String,
    token: Secret,
    result: Option<(JobResult, Option<u8>)>,
}

/// The entry of a release in the list. It stays there if this is dropped.
pub(crate) struct Note(u64);

impl LateRelease {
    /// Finds a release that would end the hold of these locks with this token.
    pub(crate) fn of_hold(names: &[&String], token: &Secret) -> Option<Self> {
        let ends_it = |release: &&Self| release.token == *token && names.contains(&&release.name);
        notes().values().find(ends_it).cloned()
    }

    /// Repeats the release for an acquire that has `time_left`. After an answer no copy can do harm, because a token is never
    /// used for another hold.
    pub(crate) async fn repeat(&self, client: &Client, time_left: Duration) -> Result<(), CallError> {
        let mut client = client.clone();
        client.config.timeout = time_left;
        match client.release_run(&self.name, &self.token, self.result).await {
            // The acquire has reached the leader, so its error must not say that nothing was changed.
            Err(error) if error.is_unanswered() => {
                let last = format!("an earlier release of this hold may still arrive, and its repeat failed: {error}");
                Err(CallError::OutcomeUnknown { request_id: None, last })
            }
            reply => reply.map(drop),
        }
    }
}

impl Note {
    /// Notes a release that is about to be sent.
    pub(crate) fn of(name: &str, token: &Secret, result: Option<(JobResult, Option<u8>)>) -> Self {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
        let release = LateRelease { name: name.to_owned(), token: token.clone(), result };
        let mut notes = notes();
        notes.insert(number, release);
        if notes.len() > NOTES_MAX {
            notes.pop_first();
        }
        Self(number)
    }

    /// Drops the entry if the `reply` of its release says that the hold is over.
    pub(crate) fn settle<T>(self, reply: &Result<T, CallError>) {
        if reply.is_ok() {
            notes().remove(&self.0);
        }
    }
}

fn notes() -> MutexGuard<'static, BTreeMap<u64, LateRelease>> {
    NOTES.lock().unwrap_or_else(PoisonError::into_inner)
}
