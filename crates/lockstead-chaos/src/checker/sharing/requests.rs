//! Retries, renewals, releases and breaks: they find a hold while it lives, by any of its locks, and not after its end.

use std::collections::HashMap;

use super::spans::{Span, Spans};
use crate::checker::book::owner_of;
use crate::checker::lock_calls::tokens;
use crate::checker::report::{Kind, Violation};
use crate::history::{Answer, Call, Op, Proof};

pub(super) fn check(calls: &[&Call], spans: &Spans<'_>) -> Vec<Violation> {
    let tokens = tokens(calls);
    let mut by_request: HashMap<&str, Vec<&Span<'_>>> = HashMap::new();
    let mut violations = Vec::new();
    for span in spans.by_fence.values() {
        violations.extend(span.facts.grants.iter().filter_map(|call| granted_twice(call, span)));
        violations.extend(span.facts.evidence.iter().filter_map(|seen| after_the_end(seen.call, span)));
        if let Some(request_id) = span.grant.op.request_id() {
            by_request.entry(request_id).or_default().push(span);
        }
    }
    for call in calls {
        let repeated = call.op.request_id().and_then(|request_id| by_request.get(request_id)).into_iter().flatten();
        violations.extend(repeated.filter_map(|span| forgotten(call, span)));
        let fence = match &call.op {
            Op::Release { token, .. } | Op::Renew { by: Proof::Token(token), .. } => tokens.get(token.as_str()),
            Op::Break { fence, .. } => Some(fence),
            Op::Acquire { .. } | Op::Renew { .. } | Op::Get | Op::GetJob => None,
        };
        violations.extend(fence.and_then(|fence| not_found(call, spans.by_fence.get(fence)?)));
    }
    violations
}

/// Only a retry or the same owner gets a fence again, and only on the same terms.
fn granted_twice(call: &Call, span: &Span<'_>) -> Option<Violation> {
    let first = span.grant;
    let have_same = |label: fn(&Op) -> Option<&str>| label(&call.op).is_some() && label(&call.op) == label(&first.op);
    let is_same_client = call.id == first.id || have_same(Op::request_id) || have_same(owner_of);
    (!is_same_client || call.extent()? != span.extent).then(|| {
        let text = format!("fence {} is granted to call {} and to call {}", span.fence, first.id, call.id);
        Violation::new(Kind::FenceTwice, &call.lock, text, &[first, call])
    })
}

fn after_the_end(call: &Call, span: &Span<'_>) -> Option<Violation> {
    let end = match call.answer {
        Answer::Granted { .. } | Answer::Renewed { .. } | Answer::Released => span.facts.lost_before(call)?,
        Answer::Broken { .. } => span.facts.freed_before(call)?,
        _ => return None,
    };
    let text = format!("call {} finds fence {} after call {} ended it", call.id, span.fence, end.id);
    Some(Violation::new(Kind::AckAfterEnd, &call.lock, text, &[span.grant, end, call]))
}

fn forgotten(retry: &Call, span: &Span<'_>) -> Option<Violation> {
    let kind = match &retry.answer {
        Answer::Granted { fence, .. } if *fence != span.fence => Kind::RetryForgotten,
        Answer::Refused { code, .. } if code == "request_id_reused" => Kind::RetryForgotten,
        Answer::Held { .. } => Kind::DeniedByOwnHold,
        _ => return None,
    };
    (span.is_live_during(retry) && retry.extent()? == span.extent).then(|| {
        let text = format!("call {} repeats call {}, but does not get fence {}", retry.id, span.grant.id, span.fence);
        Violation::new(kind, &retry.lock, text, &[span.grant, span.longest, retry])
    })
}

fn not_found(call: &Call, span: &Span<'_>) -> Option<Violation> {
    let must_be_found = span.is_live_during(call) && span.extent.locks.contains(call.lock.as_str());
    (must_be_found && call.answer == Answer::NotHolder).then(|| {
        let text = format!("call {} does not find fence {} while its client may count on it", call.id, span.fence);
        Violation::new(Kind::LostGrant, &call.lock, text, &[span.grant, span.longest, call])
    })
}
