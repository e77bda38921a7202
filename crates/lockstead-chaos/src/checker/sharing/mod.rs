//! Checks of mixed locks: those that somebody asked for as a shared lock, as a semaphore, or together with others.
//!
//! There is no search here. Each hold that a client was told of has a span in which it was surely in force, and all
//! answers are compared with these spans. A hold that nobody was told of may be given back at any moment, so it counts
//! only in the answers that show it. A refusal needs no reason: waiters may be in the way, and their order is unknown.

mod bound;
mod reads;
mod requests;
mod spans;

use std::collections::{BTreeSet, HashSet};

use super::book::Book;
use super::leaderless::Timing;
use super::report::Violation;
use super::{claims, overdue_holds, register, ttls};
use crate::history::{Answer, Call, History};
use spans::Spans;

/// The names of the mixed locks of a history.
pub(super) struct Mixed<'a>(BTreeSet<&'a str>);

impl<'a> Mixed<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        let asked = history.calls.iter().filter(|call| !matches!(call.answer, Answer::Refused { .. }));
        let mixed = asked.filter_map(Call::extent).filter(|asked| asked.locks.len() > 1 || asked.limit != Some(1));
        Self(mixed.flat_map(|asked| asked.locks).collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, lock: &str) -> bool {
        self.0.contains(lock)
    }

    /// The lock of a call, unless it is mixed: one hold may have several of those, so they are judged together.
    pub(super) fn plain_lock<'c>(&self, call: &'c Call) -> Option<&'c str> {
        Some(call.lock.as_str()).filter(|lock| !self.contains(lock))
    }
}

/// The violations on mixed locks: of each kind one for each lock.
pub(super) fn check(history: &History, mixed: &Mixed<'_>, timing: &Timing) -> Vec<Violation> {
    let drift = history.header.drift;
    let mut calls: Vec<&Call> = history.calls.iter().filter(|call| mixed.contains(&call.lock)).collect();
    calls.sort_by_key(|call| (call.sent_us, call.id));
    let book = Book::of("", &calls, drift);
    let spans = Spans::of(&book, drift);
    let writes = history.writes.iter().filter(|write| mixed.contains(&write.lock));

    let mut violations = bound::over_time(&spans);
    violations.extend(calls.iter().copied().filter_map(bound::in_one_answer));
    violations.extend(claims::mixed_up(&calls));
    violations.extend(requests::check(&calls, &spans));
    violations.extend(reads::check(&book, &spans));
    violations.extend(ttls::check(&calls, drift));
    violations.extend(overdue_holds::of_grants(&book, timing));
    violations.extend(writes.filter_map(|write| register::refused_holder(&book, write, drift)));
    let mut told = HashSet::new();
    violations.retain(|violation| told.insert((violation.kind, violation.lock.clone())));
    violations
}
