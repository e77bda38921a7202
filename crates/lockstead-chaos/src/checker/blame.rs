//! What a search that is stuck means, in words.

use super::lock_calls::{Deed, Entry, How, LockCalls, tokens};
use super::model::{Hold, Refusal};
use super::report::{Kind, Violation, seconds};
use super::search::Stuck;
use crate::history::{Answer, Call, Op, Proof};

/// The violation that `stuck` shows. `lock` is what is left of `calls`.
pub(super) fn blame(name: &str, calls: &[&Call], lock: &LockCalls, stuck: &Stuck) -> Violation {
    let entry = &lock.entries[stuck.entry];
    let call = format!("call {}", calls[entry.call].id);
    let (kind, text) = Case { calls, lock, stuck, entry, call }.explain();
    let shown: Vec<&Call> = lock.entries.iter().map(|entry| calls[entry.call]).collect();
    Violation::new(kind, name, text, &shown)
}

struct Case<'a> {
    calls: &'a [&'a Call],
    lock: &'a LockCalls,
    stuck: &'a Stuck,
    entry: &'a Entry,
    /// The call of the entry, in words.
    call: String,
}

impl Case<'_> {
    fn explain(&self) -> (Kind, String) {
        let call = &self.call;
        match self.stuck.refusal {
            Refusal::Alive { hold, until_us } => self.alive(&hold, until_us),
            Refusal::FenceFell { last } => {
                (Kind::FenceFell, format!("{call} grants a fence after fence {last} was granted"))
            }
            Refusal::NotYet { lower } => self.not_yet(lower),
            Refusal::FenceTwice { hold: Hold { fence, .. } } => {
                (Kind::FenceTwice, format!("fence {fence} is granted to two requests, the second in {call}"))
            }
            Refusal::Over => self.over(),
            Refusal::OtherTtl { hold: Hold { fence, ttl_us, .. } } => {
                let ttl_ms = ttl_us / 1_000;
                (Kind::WrongTtl, format!("{call} shows fence {fence} with another TTL than the last, {ttl_ms} ms"))
            }
            Refusal::Own { hold: Hold { fence, .. } } => {
                (Kind::DeniedByOwnHold, format!("{call} is denied because of fence {fence}, which is its own hold"))
            }
        }
    }

    /// The answer needs the end of a hold that was surely alive.
    fn alive(&self, hold: &Hold, until_us: u64) -> (Kind, String) {
        let (call, alive) = (&self.call, hold.fence);
        let until = format!("fence {alive} keeps the lock until {} at least", seconds(until_us));
        let Deed::Grant { fence, request, .. } = self.entry.deed else {
            return (Kind::LostGrant, format!("{until}, but {call} finds it gone"));
        };
        if request != 0 && request == hold.request {
            let text = format!("{until}, but its own request, repeated in {call}, gets fence {fence}");
            return (Kind::RetryForgotten, text);
        }
        match self.confirmation(alive, fence) {
            Some(confirmed) => {
                let text =
                    format!("{call} grants fence {fence} while fence {alive} holds: call {confirmed} confirms it");
                (Kind::TwoHolders, text)
            }
            None => (Kind::EarlyGrant, format!("{until}, but {call} grants fence {fence}")),
        }
    }

    /// A call by which the service confirmed the hold with `fence` after it had granted `other`.
    fn confirmation(&self, fence: u64, other: u64) -> Option<u64> {
        let tokens = tokens(self.calls);
        let granted = self.calls.iter().filter(|call| confirmed_fence(call, &tokens) == Some(other));
        let granted_us = granted.filter_map(|call| call.received_us).min()?;
        let confirms = |call: &&&Call| call.sent_us > granted_us && confirmed_fence(call, &tokens) == Some(fence);
        self.calls.iter().find(confirms).map(|call| call.id)
    }

    /// A lower fence had to be granted first, but it can't have been.
    fn not_yet(&self, lower: u64) -> (Kind, String) {
        let call = &self.call;
        let mut naming = self.lock.entries.iter().filter(|entry| entry.deed.fence() == Some(lower));
        let is_grant = |entry: &&Entry| matches!(entry.deed, Deed::Grant { how: How::Granted, .. });
        if let Some(grant) = naming.clone().find(is_grant) {
            let later = self.calls[grant.call].id;
            let text = format!("call {later} grants fence {lower} after {call} was granted a higher one");
            return (Kind::FenceFell, text);
        }
        let Some(naming) = naming.next() else { return (Kind::FenceFell, call.clone()) };
        let shown_by = self.calls[naming.call].id;
        if self.lock.asks.is_empty() {
            return (Kind::FenceOfNobody, format!("call {shown_by} shows fence {lower}, which nobody was granted"));
        }
        let text = format!("call {shown_by} shows fence {lower}, although {call} was granted a higher one");
        (kind_of(&naming.deed), text)
    }

    /// The answer names a hold that was not in force.
    fn over(&self) -> (Kind, String) {
        let (call, fence) = (&self.call, self.entry.deed.fence().unwrap_or(0));
        let mut grants = self.calls.iter().filter_map(|call| call.answer.grant());
        if fence > self.stuck.state.last_fence && !grants.any(|(_, granted)| granted == fence) {
            let text = format!("{call} shows fence {fence}, which no request can have been granted");
            return (Kind::FenceOfNobody, text);
        }
        let in_force = match self.stuck.state.hold {
            Some(hold) if hold.is_cooldown => format!("fence {} is in its cooldown by then", hold.fence),
            Some(hold) => format!("fence {} holds by then", hold.fence),
            None => "the lock is free by then".to_owned(),
        };
        let kind = kind_of(&self.entry.deed);
        let verb = match kind {
            Kind::StaleDenial => "is denied because of",
            Kind::StaleRead => "shows",
            _ => "acknowledges",
        };
        (kind, format!("{call} {verb} fence {fence}, but {in_force}"))
    }
}

/// What it is to name a hold that is over.
fn kind_of(deed: &Deed) -> Kind {
    match deed {
        Deed::Denied { .. } => Kind::StaleDenial,
        Deed::Shown { .. } | Deed::Cooldown { .. } => Kind::StaleRead,
        _ => Kind::AckAfterEnd,
    }
}

/// The fence whose hold was in force when the call was answered, as the service said to its holder.
fn confirmed_fence(call: &Call, tokens: &std::collections::HashMap<&str, u64>) -> Option<u64> {
    match (&call.op, &call.answer) {
        (_, Answer::Granted { fence, .. } | Answer::Renewed { fence, .. }) => Some(*fence),
        (Op::Release { token, .. } | Op::Renew { by: Proof::Token(token), .. }, Answer::Released) => {
            tokens.get(token.as_str()).copied()
        }
        (_, Answer::Held { holders, cooldown: false, .. } | Answer::Got { holders, cooldown: false, .. }) => {
            holders.first().copied()
        }
        _ => None,
    }
}
