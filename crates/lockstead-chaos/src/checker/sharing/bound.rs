//! The bound: the holds and cooldowns of a lock never take more permits than the limit of any of them.

use super::spans::{Span, Spans};
use crate::checker::report::{Kind, Violation, seconds};
use crate::history::Call;

/// For each lock, the first moment at which the holds that were surely in force break the bound.
pub(super) fn over_time(spans: &Spans<'_>) -> Vec<Violation> {
    spans.by_lock().into_iter().filter_map(|(lock, spans)| first_overlap(lock, &spans)).collect()
}

fn first_overlap(lock: &str, spans: &[&Span<'_>]) -> Option<Violation> {
    let mut in_force: Vec<&Span<'_>> = Vec::new();
    for next in spans {
        in_force.push(next);
        in_force.retain(|span| span.taken_until_us > next.from_us);
        let taken = in_force.iter().map(|span| span.extent.permits).fold(0, u64::saturating_add);
        if let Some(limit) = exceeded(taken, in_force.iter().map(|span| span.extent.limit)) {
            let fences: Vec<u64> = in_force.iter().map(|span| span.fence).collect();
            let at = seconds(next.from_us);
            let text = format!("at {at} the fences {fences:?} take {taken} permits, but one has a limit of {limit}");
            let calls: Vec<&Call> = in_force.iter().flat_map(|span| [span.grant, span.longest]).collect();
            return Some(Violation::new(Kind::Overlap, lock, text, &calls));
        }
    }
    None
}

/// A get or a `held` whose holders break the bound by its own account.
pub(super) fn in_one_answer(call: &Call) -> Option<Violation> {
    let shown = call.shown.as_ref()?;
    let terms = || shown.holders.iter().map(|holder| &holder.terms);
    let taken = terms().map(|terms| terms.permits).fold(0, u64::saturating_add).max(shown.permits_taken);
    let limit = exceeded(taken, terms().map(|terms| terms.limit))?;
    let text = format!("call {} shows {taken} permits taken, and a holder with a limit of {limit}", call.id);
    Some(Violation::new(Kind::OverLimit, &shown.lock, text, &[call]))
}

/// The least limit, if more permits than that are taken.
fn exceeded(taken: u64, limits: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    limits.flatten().min().filter(|limit| taken > *limit)
}
