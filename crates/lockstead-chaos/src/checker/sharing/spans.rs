//! The time in which each hold was surely in force.
//!
//! A span is never longer than the truth. It begins when an answer about the hold was received. It ends where its
//! client stops counting on it, or when a call was sent that may have ended it. Lease time that stands still
//! and renewals of unknown outcome only make a hold last longer than its span.

use std::collections::BTreeMap;

use crate::checker::book::{Book, HoldFacts};
use crate::checker::lock_calls::{at_least_us, earliest_end_us};
use crate::history::{Answer, Call, Drift, Extent};

/// A hold that a client was told of.
pub(super) struct Span<'a> {
    pub(super) fence: u64,
    /// What was asked for, whatever reads say.
    pub(super) extent: Extent<'a>,
    pub(super) facts: &'a HoldFacts<'a>,
    /// The first acquire that was answered with it.
    pub(super) grant: &'a Call,
    /// The grant or renewal that lets it last longest.
    pub(super) longest: &'a Call,
    pub(super) from_us: u64,
    /// Until then it can be renewed, released and repeated.
    live_until_us: u64,
    /// Until then it takes its permits, itself or by its cooldown.
    pub(super) taken_until_us: u64,
}

/// All holds that clients were told of.
pub(super) struct Spans<'a> {
    pub(super) by_fence: BTreeMap<u64, Span<'a>>,
}

impl<'a> Spans<'a> {
    pub(super) fn of(book: &'a Book<'a>, drift: Drift) -> Self {
        let spans = book.holds.iter().filter_map(|(fence, facts)| Some((*fence, Span::of(*fence, facts, drift)?)));
        Self { by_fence: spans.collect() }
    }

    /// The holds of each lock, by their begin.
    pub(super) fn by_lock(&self) -> BTreeMap<&'a str, Vec<&Span<'a>>> {
        let mut spans: Vec<&Span<'a>> = self.by_fence.values().collect();
        spans.sort_by_key(|span| span.from_us);
        let mut by_lock: BTreeMap<&str, Vec<&Span<'a>>> = BTreeMap::new();
        for span in spans {
            for lock in &span.extent.locks {
                by_lock.entry(lock).or_default().push(span);
            }
        }
        by_lock
    }
}

impl<'a> Span<'a> {
    fn of(fence: u64, facts: &'a HoldFacts<'a>, drift: Drift) -> Option<Self> {
        let grant = *facts.grants.first()?;
        let ends = facts.grants.iter().chain(&facts.renewals);
        let ends = ends.filter_map(|call| Some((earliest_end_us(call, drift)?, *call)));
        let (end_us, longest) = ends.max_by_key(|(end_us, _)| *end_us)?;
        let delay_ms = facts.grants.iter().map(|call| call.op.delay_ms()).max()?;
        let freed_us = first_effect_us(&facts.releases);
        Some(Self {
            fence,
            extent: grant.extent()?,
            facts,
            grant,
            longest,
            from_us: facts.evidence.iter().map(|seen| seen.to_us).min()?,
            live_until_us: end_us.min(freed_us).min(first_effect_us(&facts.breaks)),
            taken_until_us: end_us.saturating_add(at_least_us(delay_ms, drift)).min(freed_us),
        })
    }

    /// Whether it was surely live whenever this call was decided.
    pub(super) fn is_live_during(&self, call: &Call) -> bool {
        self.covers(call, self.live_until_us)
    }

    /// Whether it surely took its permits whenever this call was decided.
    pub(super) fn is_taken_during(&self, call: &Call) -> bool {
        self.covers(call, self.taken_until_us)
    }

    fn covers(&self, call: &Call, until_us: u64) -> bool {
        self.from_us < call.sent_us && call.received_us.is_some_and(|received_us| received_us < until_us)
    }
}

/// When the first of these calls was sent that had an effect, or may have had one.
fn first_effect_us(calls: &[&Call]) -> u64 {
    let effective = calls.iter().filter(|call| !matches!(call.answer, Answer::NotHolder | Answer::Refused { .. }));
    effective.map(|call| call.sent_us).min().unwrap_or(u64::MAX)
}
