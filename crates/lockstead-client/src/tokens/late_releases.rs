//! The releases of this process that have no answer, over all its clients.
//!
//! Such a release may still arrive. Until then, an acquire with the same owner or request id gets the same token back, and
//! the release would end the hold under its new caller. So that acquire repeats the release, and then asks again.
//!
//! Invariants:
//! 1. A release is noted before it is sent.
//! 2. A note stays while a grant with its token may be on its way. So only the answer to its own call drops it, and only if
//!    no such acquire of its lock is open.
//! 3. A repeat ends with its acquire, because another program with that owner may get the token later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_api::{JobResult, Secret};

use crate::host::process::PerProcess;
use crate::tokens::release::release_with;
use crate::tries::nodes::Nodes;
use crate::types::error::CallError;

/// The oldest note is dropped to make room for more.
const NOTES_MAX: usize = 10_000;

static STATE: PerProcess<Mutex<State>> = PerProcess::new(Mutex::default);

#[derive(Default)]
struct State {
    unanswered: Notes,
    /// The releases that were answered while an acquire was open. They are many, and must not push the others out.
    crossed: Notes,
    /// The number of [`OpenAcquire`]s of each lock.
    acquires: BTreeMap<String, usize>,
}

#[derive(Default)]
struct Notes {
    /// The oldest comes first.
    by_number: BTreeMap<u64, LateRelease>,
    /// The same notes by their tokens. A busy client has thousands of releases in flight, and each grant looks for one.
    by_token: BTreeSet<(String, u64)>,
    next_number: u64,
}

/// A release that may still arrive, or that a grant may have crossed.
#[derive(Clone)]
pub(crate) struct LateRelease {
    name: String,
    token: Secret,
    result: Option<(JobResult, Option<u8>)>,
}

/// The entry of a release in the list. It stays there if this is dropped.
pub(crate) struct Note(u64);

/// Counts an acquire with an owner or its caller's request id as open, until it is dropped.
pub(crate) struct OpenAcquire(Vec<String>);

impl LateRelease {
    /// Finds a release that would end the hold of these locks with this token.
    pub(crate) fn of_hold(names: &[&String], token: &Secret) -> Option<Self> {
        let state = state();
        state.unanswered.find(names, token).or_else(|| state.crossed.find(names, token)).cloned()
    }

    /// Repeats the release for an acquire that has `time_left`. After an answer no copy can do harm, because a token is never
    /// used for another hold.
    pub(crate) async fn repeat(&self, nodes: &Nodes, time_left: Duration) -> Result<(), CallError> {
        match release_with(&nodes.with_timeout(time_left), &self.name, self.token.clone(), self.result).await {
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
        let release = LateRelease { name: name.to_owned(), token: token.clone(), result };
        Self(state().unanswered.add(release))
    }

    /// Drops the entry if the `reply` of its release says that the hold is over.
    pub(crate) fn settle<T>(self, reply: &Result<T, CallError>) {
        let mut state = state();
        if reply.is_ok()
            && let Some(release) = state.unanswered.remove(self.0)
            && state.acquires.contains_key(&release.name)
        {
            state.crossed.add(release);
        }
    }
}

impl OpenAcquire {
    pub(crate) fn of(names: Vec<String>) -> Self {
        let mut state = state();
        for name in &names {
            *state.acquires.entry(name.clone()).or_default() += 1;
        }
        Self(names)
    }
}

impl Drop for OpenAcquire {
    fn drop(&mut self) {
        let mut state = state();
        for name in self.0.drain(..) {
            if let Some(count @ 2..) = state.acquires.remove(&name) {
                state.acquires.insert(name, count - 1);
            }
        }
    }
}

impl Notes {
    /// Returns the number of the new note.
    fn add(&mut self, release: LateRelease) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.by_token.insert((release.token.as_str().to_owned(), number));
        self.by_number.insert(number, release);
        if self.by_number.len() > NOTES_MAX
            && let Some(&oldest) = self.by_number.keys().next()
        {
            self.remove(oldest);
        }
        number
    }

    fn find(&self, names: &[&String], token: &Secret) -> Option<&LateRelease> {
        let with_number = |number: u64| (token.as_str().to_owned(), number);
        let of_token = self.by_token.range(with_number(0)..=with_number(u64::MAX));
        of_token.map(|(_, number)| &self.by_number[number]).find(|release| names.contains(&&release.name))
    }

    fn remove(&mut self, number: u64) -> Option<LateRelease> {
        let release = self.by_number.remove(&number)?;
        self.by_token.remove(&(release.token.as_str().to_owned(), number));
        Some(release)
    }
}

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}
