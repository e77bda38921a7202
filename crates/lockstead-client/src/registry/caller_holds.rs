//! The holds of the caller that is about to wait, for the header `lockstead-holds`.
//!
//! The hold of a closure surely lasts until a call inside it returns. A *loose* guard, which its caller has got as a value,
//! may have moved to another task, so it gives only a guess.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::platform::process::{PerProcess, enclosing_fences};
use crate::protocol::request::Acquire;
use crate::registry::registry::Caller;

/// A node ignores a longer list.
const FENCES_MAX: usize = 32;

static LOOSE: PerProcess<Mutex<LooseGuards>> = PerProcess::new(Mutex::default);
static HAS_BARE_TOKENS: PerProcess<AtomicBool> = PerProcess::new(AtomicBool::default);
static ENCLOSING: PerProcess<Vec<u64>> = PerProcess::new(enclosing_fences);

tokio::task_local! {
    /// The fences of the closures that the running code is in.
    static CLOSURES: Vec<u64>;
}

#[derive(Default)]
struct LooseGuards {
    /// The number of guards, by the hash of their caller and by their fence.
    counts: BTreeMap<(u64, u64), u32>,
    hasher: RandomState,
}

/// Counts a loose guard until it is dropped.
#[derive(Debug)]
pub(crate) struct Loose((u64, u64));

/// The value of the header.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CallerHolds(pub(crate) Arc<str>);

impl CallerHolds {
    /// This must be called in the caller's own task. `None` if the request doesn't wait.
    pub(crate) fn of_guard(request: &Acquire) -> Option<Self> {
        request.wait.length().is_none_or(|wait| !wait.is_zero()).then(Self::now)
    }

    /// The same for a bare token. The client can't know who has such a token later, or for how long.
    pub(crate) fn of_bare_token(request: &Acquire) -> Option<Self> {
        HAS_BARE_TOKENS.store(true, Ordering::Relaxed);
        Self::of_guard(request)
    }

    fn now() -> Self {
        let mut items: Vec<_> = ENCLOSING.iter().chain(&closures()).take(FENCES_MAX).map(u64::to_string).collect();
        let loose = loose();
        let caller = loose.hasher.hash_one(Caller::current());
        let own = loose.counts.range((caller, 0)..=(caller, u64::MAX)).rev().take(FENCES_MAX - items.len());
        let guesses: Vec<_> = own.map(|((_, fence), _)| *fence).collect();
        let is_open = guesses.len() < loose.counts.len() || HAS_BARE_TOKENS.load(Ordering::Relaxed);
        drop(loose);
        items.extend(guesses.iter().map(|fence| format!("{fence}?")));
        items.extend(is_open.then(|| "?".to_owned()));
        Self(if items.is_empty() { "none".into() } else { items.join(",").into() })
    }

    pub(crate) fn has_fence(&self) -> bool {
        self.0.starts_with(|first: char| first.is_ascii_digit())
    }
}

impl Loose {
    pub(crate) fn new(caller: Caller, fence: u64) -> Self {
        let mut loose = loose();
        let key = (loose.hasher.hash_one(caller), fence);
        *loose.counts.entry(key).or_default() += 1;
        Self(key)
    }
}

impl Drop for Loose {
    fn drop(&mut self) {
        let mut loose = loose();
        if let Some(count @ 2..) = loose.counts.remove(&self.0) {
            loose.counts.insert(self.0, count - 1);
        }
    }
}

/// Runs the work of a closure that has the hold with this fence.
pub(crate) fn within_hold<F: Future>(fence: u64, work: F) -> impl Future<Output = F::Output> {
    CLOSURES.scope(closures_and(fence), work)
}

/// The same for work that blocks.
pub(crate) fn blocking_within_hold<T>(fence: u64, work: impl FnOnce() -> T) -> T {
    CLOSURES.sync_scope(closures_and(fence), work)
}

fn closures() -> Vec<u64> {
    CLOSURES.try_with(Vec::clone).unwrap_or_default()
}

fn closures_and(fence: u64) -> Vec<u64> {
    let mut fences = closures();
    fences.push(fence);
    fences
}

fn loose() -> MutexGuard<'static, LooseGuards> {
    LOOSE.lock().unwrap_or_else(PoisonError::into_inner)
}
