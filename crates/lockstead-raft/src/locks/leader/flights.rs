//! The rounds whose answers wait for a quorum.
//!
//! A round may depend on every entry before it. So its answers are safe to send once those entries are applied, and a
//! quorum has accepted something that was sent after its decision. That is its own entry, a later entry, or a
//! confirmation of the term.
//!
//! Invariant: rounds land in the order of their decisions.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use lockstead_core::{LockKey, Round};
use tokio::time::Instant;

use super::queue::AnswerSender;
use crate::cluster::consensus::TermEnd;
use crate::host::ClockPair;

/// The way back to a caller.
pub(super) struct Sender {
    pub(super) answer: AnswerSender,
    /// The lock of an acquire, for a give-back.
    pub(super) lock: Option<LockKey>,
    /// It is an acquire whose wait goes on in another request.
    pub(super) is_continued: bool,
}

/// A round that is decided, and whose answers are not sent yet.
pub(super) struct Flight {
    pub(super) round: Round,
    /// One for each answer, unless nobody waits for it. They stay here even if their callers leave, so that a grant
    /// which reaches nobody is given back.
    pub(super) senders: Vec<Option<Sender>>,
    /// The reading of the host's clocks at the decision. The time left of a hold in an answer counts from here.
    pub(super) decided_at: ClockPair,
    /// When its entry was proposed; `None` if it has none.
    pub(super) proposed_at: Option<Instant>,
}

/// The flights of one term, the oldest first.
#[derive(Default)]
pub(super) struct Flights<'a> {
    /// Each with whether it is confirmed.
    waiting: VecDeque<(Flight, bool)>,
    /// The number of the oldest flight. Flights are numbered from 0.
    first_number: usize,
    /// Each returns the number of its flight, once the entry is applied or the term is confirmed.
    confirmations: FuturesUnordered<BoxFuture<'a, Result<usize, TermEnd>>>,
}

impl<'a> Flights<'a> {
    /// Adds the newest flight. `confirmed` resolves when its entry is applied or, without one, when a quorum has
    /// confirmed the term.
    pub(super) fn push(&mut self, flight: Flight, confirmed: impl Future<Output = Result<(), TermEnd>> + Send + 'a) {
        let number = self.first_number + self.waiting.len();
        self.waiting.push_back((flight, false));
        self.confirmations.push(Box::pin(async move { confirmed.await.map(|()| number) }));
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// How long the oldest entry has been in flight; `None` without any.
    pub(super) fn oldest_entry_age(&self) -> Option<Duration> {
        self.waiting.iter().find_map(|(flight, _)| flight.proposed_at).map(|proposed_at| proposed_at.elapsed())
    }

    /// Waits until the oldest flight may be answered, and returns it. Without flights it waits for ever. Cancel-safe.
    pub(super) async fn landed(&mut self) -> Result<Flight, TermEnd> {
        loop {
            if let Some((flight, _)) = self.waiting.pop_front_if(|(_, is_confirmed)| *is_confirmed) {
                self.first_number += 1;
                return Ok(flight);
            }
            let Some(confirmed) = self.confirmations.next().await else { return std::future::pending().await };
            // A flight without an entry may have landed already, behind a later entry.
            if let Some(position) = confirmed?.checked_sub(self.first_number) {
                let first = if self.waiting[position].0.proposed_at.is_some() { 0 } else { position };
                self.waiting.range_mut(first..=position).for_each(|(_, is_confirmed)| *is_confirmed = true);
            }
        }
    }

    /// Returns the flights that have not landed.
    pub(super) fn into_unanswered(self) -> impl Iterator<Item = Flight> {
        self.waiting.into_iter().map(|(flight, _)| flight)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use lockstead_core::{Arbiter, LeaseTime, Limits, LocalTime, Now, Table, Token, WallTime};
    use tokio::sync::oneshot;

    use super::*;

    /// Starts a flight for each letter: `e` has an entry, and `r` has none. Then confirms them in `order`, and returns
    /// how many have landed after each step.
    fn landed(kinds: &str, order: &[usize]) -> Vec<usize> {
        let (mut flights, mut confirms) = (Flights::default(), Vec::new());
        for kind in kinds.chars() {
            let now = Now { lease: LeaseTime(0), lease_latest: LeaseTime(0), local: LocalTime(0), wall: WallTime(0) };
            let round =
                Arbiter::new(1, Limits::default()).decide(&Table::default(), now, false, None, &mut || Token([0; 16]));
            let (proposed_at, (confirm, confirmed)) = ((kind == 'e').then(Instant::now), oneshot::channel());
            let flight = Flight { round, senders: Vec::new(), decided_at: ClockPair::default(), proposed_at };
            flights.push(flight, confirmed.map(|_| Ok(())));
            confirms.push(Some(confirm));
        }
        let confirm = |number: &usize| {
            confirms[*number].take().unwrap().send(()).unwrap();
            while flights.landed().now_or_never().is_some() {}
            kinds.len() - flights.len()
        };
        order.iter().map(confirm).collect()
    }

    #[test]
    fn a_read_waits_for_the_entries_that_it_has_seen() {
        assert_eq!(landed("err", &[1, 2, 0]), [0, 0, 3]);
    }

    #[test]
    fn a_read_is_not_confirmed_by_an_earlier_entry() {
        assert_eq!(landed("er", &[0, 1]), [1, 2]);
    }

    #[test]
    fn an_entry_does_not_wait_for_the_confirmation_of_a_read() {
        assert_eq!(landed("rere", &[1, 0, 3, 2]), [2, 2, 4, 4]);
    }
}
