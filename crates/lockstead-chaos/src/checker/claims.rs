//! Tokens and fences, each of which belongs to one grant.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;

use super::report::{Kind, Violation};
use super::sharing::Mixed;
use crate::history::{Answer, Call, History};

/// A fence or a token of two locks: the cluster has one counter, so whoever sees a fence on two of them, in whatever
/// answers, sees that it was granted twice. Mixed locks may have one in common: `sharing` checks that one grant
/// has them.
pub(super) fn across_locks(history: &History, mixed: &Mixed<'_>) -> Vec<Violation> {
    let fences = history.calls.iter().flat_map(|call| fences_of(call).iter().map(move |fence| (*fence, call)));
    let tokens = history.calls.iter().filter_map(|call| Some((call.answer.grant()?.0, call)));
    on_two_locks("fence", fences, mixed).into_iter().chain(on_two_locks("token", tokens, mixed)).collect()
}

fn on_two_locks<'a, T: Copy + Eq + Hash + Debug>(
    what: &str,
    seen: impl Iterator<Item = (T, &'a Call)>,
    mixed: &Mixed<'_>,
) -> Vec<Violation> {
    let (mut first, mut told) = (HashMap::new(), HashSet::new());
    let mut violations = Vec::new();
    for (mark, call) in seen {
        let known: &Call = first.entry(mark).or_insert(call);
        if mixed.plain_lock(known) != mixed.plain_lock(call) && told.insert(mark) {
            let text = format!("{what} {mark:?} is one of lock {:?} in call {} too", known.lock, known.id);
            violations.push(Violation::new(Kind::FenceTwice, &call.lock, text, &[known, call]));
        }
    }
    violations
}

/// Grants with a fence below one that anybody had been told of before they were asked for, of whichever lock. Within a
/// lock that is not mixed the search finds them; once for each lock is enough.
pub(super) fn fallen_across_locks<'a>(history: &'a History, mixed: &Mixed<'_>) -> Vec<Violation> {
    let told_by = |call: &'a Call| Some((call.received_us?, *fences_of(call).iter().max()?, call));
    let mut told: Vec<(u64, u64, &Call)> = history.calls.iter().filter_map(told_by).collect();
    told.sort_by_key(|(received_us, ..)| *received_us);
    let (mut told, mut highest) = (told.into_iter().peekable(), None::<(u64, &Call)>);
    let mut fallen: BTreeMap<&str, Violation> = BTreeMap::new();
    for (asked_us, fence, call) in asked_and_granted(history, mixed) {
        while let Some((_, fence, call)) = told.next_if(|(received_us, ..)| *received_us < asked_us) {
            highest = highest.filter(|(highest, _)| *highest >= fence).or(Some((fence, call)));
        }
        let is_searched = |known: &Call| mixed.plain_lock(known) == Some(call.lock.as_str());
        let Some((above, known)) = highest.filter(|(above, known)| *above > fence && !is_searched(known)) else {
            continue;
        };
        let text = format!(
            "call {} grants fence {fence} after fence {above} was granted, shown by call {}",
            call.id, known.id
        );
        let violation = || Violation::new(Kind::FenceFell, &call.lock, text, &[known, call]);
        fallen.entry(&call.lock).or_insert_with(violation);
    }
    fallen.into_values().collect()
}

/// The new grants, by when they were first asked for. What an owner already held is none.
fn asked_and_granted<'a>(history: &'a History, mixed: &Mixed<'_>) -> Vec<(u64, u64, &'a Call)> {
    let mut first_us: HashMap<(Option<&str>, &str), u64> = HashMap::new();
    for call in &history.calls {
        let Some(request_id) = call.op.request_id() else { continue };
        let first_us = first_us.entry((mixed.plain_lock(call), request_id)).or_insert(call.sent_us);
        *first_us = call.sent_us.min(*first_us);
    }
    let asked_us = |call: &Call| {
        call.op.request_id().map_or(call.sent_us, |request_id| first_us[&(mixed.plain_lock(call), request_id)])
    };
    let granted = history.calls.iter().filter_map(|call| match call.answer {
        Answer::Granted { fence, renewed: false, .. } => Some((asked_us(call), fence, call)),
        _ => None,
    });
    let mut granted: Vec<(u64, u64, &Call)> = granted.collect();
    granted.sort_by_key(|(asked_us, ..)| *asked_us);
    granted
}

/// The fences that an answer tells of.
pub(super) fn fences_of(call: &Call) -> &[u64] {
    match &call.answer {
        Answer::Granted { fence, .. } | Answer::Renewed { fence, .. } => std::slice::from_ref(fence),
        Answer::Held { holders, .. } | Answer::Got { holders, .. } => holders,
        _ => &[],
    }
}

/// Of one lock: two tokens for a fence, two fences for a token, or two holders in an answer.
pub(super) fn within_lock(lock: &str, calls: &[&Call]) -> Vec<Violation> {
    let names_several = |call: &&Call| fences_of(call).len() > 1;
    let several = calls.iter().copied().filter(names_several).map(|call| {
        let text = format!("call {} names the fences {:?} at once", call.id, fences_of(call));
        Violation::new(Kind::TwoHolders, lock, text, &[call])
    });
    several.chain(mixed_up(calls)).collect()
}

/// Two tokens for a fence, or two fences for a token.
pub(super) fn mixed_up(calls: &[&Call]) -> Vec<Violation> {
    let mut by_fence: HashMap<u64, (&str, &Call)> = HashMap::new();
    let mut by_token: HashMap<&str, (u64, &Call)> = HashMap::new();
    let mut violations = Vec::new();
    for call in calls {
        let Answer::Granted { token, fence, .. } = &call.answer else { continue };
        let (known_token, known) = *by_fence.entry(*fence).or_insert((token, call));
        if known_token != token {
            let (kind, what) = match (known.op.request_id(), call.op.request_id()) {
                (Some(one), Some(other)) if one == other => (Kind::RetryForgotten, "its retry"),
                _ => (Kind::FenceTwice, "another"),
            };
            let text =
                format!("fence {fence} has one token in call {}, and another for {what}, call {}", known.id, call.id);
            violations.push(Violation::new(kind, &call.lock, text, &[known, call]));
        }
        let (known_fence, known) = *by_token.entry(token).or_insert((*fence, call));
        if known_fence != *fence {
            let text = format!("one token for the fences {known_fence} and {fence}");
            violations.push(Violation::new(Kind::FenceTwice, &call.lock, text, &[known, call]));
        }
    }
    violations
}
