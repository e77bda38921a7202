//! Gets and refusals: they show each hold that is in force, on each of its locks and on its own terms, and no other.

use std::collections::HashMap;

use super::spans::{Span, Spans};
use crate::checker::book::Book;
use crate::checker::report::{Kind, Violation};
use crate::history::{Answer, Call, Extent, Holder, Op};

pub(super) fn check(book: &Book<'_>, spans: &Spans<'_>) -> Vec<Violation> {
    // When these terms were first asked for with an unknown outcome. The calls are in the order of their sending.
    let asked_us: HashMap<Extent<'_>, u64> =
        book.asks.iter().rev().filter_map(|ask| Some((ask.extent()?, ask.sent_us))).collect();
    let by_lock = spans.by_lock();
    let mut violations = Vec::new();
    for call in book.calls {
        if let Some((lock, holders)) = all_holders(call) {
            let of_lock = by_lock.get(lock).into_iter().flatten();
            violations.extend(of_lock.filter_map(|span| missing(call, lock, holders, span)));
        }
        let Some(shown) = &call.shown else { continue };
        violations.extend(shown.holders.iter().filter_map(|holder| match spans.by_fence.get(&holder.fence) {
            Some(span) => wrongly_shown(call, &shown.lock, holder, span),
            None => of_nobody(call, &shown.lock, holder, &asked_us),
        }));
    }
    violations
}

/// The lock that an answer is about and its holders, if it names them all. A refusal that names none says only that
/// waiters are in the way.
fn all_holders(call: &Call) -> Option<(&str, &[Holder])> {
    match (&call.answer, &call.shown) {
        (Answer::NotHeld, _) => Some((&call.lock, &[])),
        (Answer::Held { holders, .. }, _) if holders.is_empty() => None,
        (_, Some(shown)) if shown.holder_count <= shown.holders.len() as u64 => Some((&shown.lock, &shown.holders)),
        _ => None,
    }
}

fn missing(call: &Call, lock: &str, holders: &[Holder], span: &Span<'_>) -> Option<Violation> {
    let is_missing = span.is_taken_during(call) && holders.iter().all(|holder| holder.fence != span.fence);
    is_missing.then(|| {
        let text = format!("call {} does not show fence {}, which can't have ended", call.id, span.fence);
        Violation::new(Kind::LostGrant, lock, text, &[span.grant, span.longest, call])
    })
}

fn wrongly_shown(call: &Call, lock: &str, holder: &Holder, span: &Span<'_>) -> Option<Violation> {
    let stale = if call.op == Op::Get { Kind::StaleRead } else { Kind::StaleDenial };
    let ended = if holder.cooldown { span.facts.freed_before(call) } else { span.facts.lost_before(call) };
    let shown = holder.terms.with(lock);
    let (kind, how, other) = if shown != span.extent {
        (Kind::WrongTerms, format!("as {shown}, but it was granted as {}", span.extent), span.grant)
    } else if let Some(end) = ended {
        (stale, format!("after call {} ended it", end.id), end)
    } else if holder.cooldown && span.is_live_during(call) {
        (Kind::LostGrant, "as lost while its client may count on it".to_owned(), span.longest)
    } else {
        return None;
    };
    let text = format!("call {} shows fence {} {how}", call.id, span.fence);
    Some(Violation::new(kind, lock, text, &[span.grant, other, call]))
}

/// A hold that no answer carried must come from an acquire of unknown outcome on the same terms.
fn of_nobody(call: &Call, lock: &str, holder: &Holder, asked_us: &HashMap<Extent<'_>, u64>) -> Option<Violation> {
    let (shown, received_us) = (holder.terms.with(lock), call.received_us?);
    asked_us.get(&shown).is_none_or(|asked_us| *asked_us > received_us).then(|| {
        let text =
            format!("call {} shows fence {} as {shown}, which nobody can have been granted", call.id, holder.fence);
        Violation::new(Kind::FenceOfNobody, lock, text, &[call])
    })
}
