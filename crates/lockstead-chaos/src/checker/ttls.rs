//! What answers say of the time that a hold has: the checks of ends believe them, so they are compared with what was
//! asked for.

use std::collections::HashMap;

use super::lock_calls::{asked_ttl_ms, decided_from_us};
use super::report::{Kind, Violation};
use crate::history::{Answer, Call, Drift, Op};

/// Of one lock: answers with more time left than the TTL, or with another TTL than the call asked for, or with less
/// time left than it asked for. A renewal may be told of a longer TTL: that of a hold that lasts longer already.
pub(super) fn check(calls: &[&Call], drift: Drift) -> Vec<Violation> {
    // How often each request id was used.
    let mut uses: HashMap<&str, u64> = HashMap::new();
    for request_id in calls.iter().filter_map(|call| call.op.request_id()) {
        *uses.entry(request_id).or_default() += 1;
    }
    let wrong = calls.iter().filter_map(|call| Some((call, what_is_wrong(call, &uses, drift)?)));
    wrong.map(|(call, text)| Violation::new(Kind::WrongTtl, &call.lock, text, &[call])).collect()
}

fn what_is_wrong(call: &Call, uses: &HashMap<&str, u64>, drift: Drift) -> Option<String> {
    let (Answer::Granted { ttl_ms, expires_in_ms, .. } | Answer::Renewed { ttl_ms, expires_in_ms, .. }) = call.answer
    else {
        return None;
    };
    let id = call.id;
    if expires_in_ms > ttl_ms {
        return Some(format!("call {id} is told of {expires_in_ms} ms left of a TTL of {ttl_ms} ms"));
    }
    // It may be about the grant of an earlier try.
    if call.op.request_id().is_some_and(|request_id| uses[request_id] > 1) {
        return None;
    }
    let asked_ms = asked_ttl_ms(call);
    // The hold in the answer may have been prolonged by others, or by this very call.
    let may_renew = matches!(call.op, Op::Renew { .. } | Op::Acquire { owner: Some(_), .. });
    if ttl_ms < asked_ms || (ttl_ms > asked_ms && !may_renew) {
        return Some(format!("call {id} asks for a TTL of {asked_ms} ms, and is told of one of {ttl_ms} ms"));
    }
    // The leader takes off the time since its decision, and a node that passed the call on takes it off once more.
    let passed_us = 2 * call.received_us?.saturating_sub(decided_from_us(call, drift)) + drift.margin_us(ttl_ms, 0);
    let least_ms = asked_ms.saturating_sub(passed_us / 1_000);
    let too_short = || format!("call {id} asks for {asked_ms} ms from now on, but is told of only {expires_in_ms} ms");
    (expires_in_ms < least_ms).then(too_short)
}
