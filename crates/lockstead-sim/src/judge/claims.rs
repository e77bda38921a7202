//! The times in which clients count on their locks, in true time. Each step of a pipeline counts on a lease of its own.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::{Fence, Hold, StepId};

use super::steps::{StepKey, key_of};
use super::{Judge, Serial, Visit, fit, serial_of, short, short_step};
use crate::report::{Rule, Seconds, Topic};
use crate::trace::{fail, note, now};

/// What a client concludes from a grant or a renewal.
#[derive(Clone, Copy)]
pub(crate) struct Claim {
    /// `None` for a Redis client, which is not told its fence.
    pub(crate) fence: Option<Fence>,
    /// The moment at which the client's own clock reaches its deadline.
    pub(crate) works_until: u64,
    /// The moment until which nobody else may get the lock. It includes the whole TTL, and the delay.
    pub(crate) kept_until: u64,
}

#[derive(Default)]
pub(super) struct Claims {
    of_holders: BTreeMap<Serial, Claim>,
    of_steps: BTreeMap<(Fence, StepKey), StepClaim>,
}

struct StepClaim {
    serial: Serial,
    claim: Claim,
    /// The moment since which the client has worked without a gap.
    since: u64,
}

impl Claim {
    /// No renewal shortens a lock, so what was promised before stays valid.
    fn extend(&mut self, later: Self) {
        self.works_until = self.works_until.max(later.works_until);
        self.kept_until = self.kept_until.max(later.kept_until);
    }
}

impl Claims {
    /// Whether a step's client has counted on it during a whole call.
    pub(super) fn has_run(&self, fence: Fence, id: StepId, visit: Visit) -> bool {
        let known = self.of_steps.get(&(fence, key_of(id)));
        known.is_some_and(|known| known.since < visit.arrived && known.claim.works_until > visit.decided)
    }

    /// Notes that a step has stopped, before its client sends its end.
    pub(super) fn give_up_step(&mut self, id: StepId) {
        self.of_steps.retain(|(_, key), _| *key != key_of(id));
    }

    /// Notes that all steps of a hold are dead, before an operator says so.
    pub(super) fn give_up_steps(&mut self, dead: Fence) {
        self.of_steps.retain(|(fence, _), _| *fence != dead);
    }

    /// The requests whose holders or steps are at work.
    fn working(&self) -> BTreeSet<Serial> {
        let of_steps = self.of_steps.values().map(|step| (&step.serial, &step.claim));
        let all = self.of_holders.iter().chain(of_steps);
        all.filter(|(_, claim)| claim.works_until > now()).map(|(serial, _)| *serial).collect()
    }
}

impl Judge {
    /// Notes that a client counts on the locks of its request.
    pub(crate) fn claim(&mut self, serial: Serial, claim: Claim) {
        self.claims.of_holders.retain(|_, claim| claim.kept_until > now());
        let known = self.claims.of_holders.entry(serial).or_insert(claim);
        if known.fence == claim.fence {
            known.extend(claim);
        } else if known.fence < claim.fence {
            *known = claim;
        }
        self.check_claim(serial, claim, &format!("request {serial}"), Rule::NoEarlyEnd);
    }

    /// Notes that a step counts on the locks of its request, unless it has stopped while the reply was on its way.
    pub(crate) fn claim_for_step(&mut self, serial: Serial, id: StepId, claim: Claim) {
        let fence = claim.fence.expect("a step is told its fence");
        if self.steps.is_end_sent(&key_of(id)) || self.asked.to_free(fence) {
            return;
        }
        self.claims.of_steps.retain(|_, step| step.claim.kept_until > now());
        let known =
            self.claims.of_steps.entry((fence, key_of(id))).or_insert(StepClaim { serial, claim, since: now() });
        if known.claim.works_until <= now() {
            known.since = now();
        }
        known.claim.extend(claim);
        self.check_claim(serial, claim, &format!("{} of request {serial}", short_step(id)), Rule::Steps);
    }

    /// Notes that a client counts on its lock no longer, before it sends a request that may end it. Its steps go on.
    pub(crate) fn give_up(&mut self, serial: Serial) {
        self.claims.of_holders.remove(&serial);
    }

    /// Checks a hold that has just ended.
    pub(super) fn check_end(&self, hold: &Hold) {
        let (serial, fence) = (serial_of(&hold.metadata), short(hold.fence));
        let early_ms = |claim: &Claim| claim.kept_until.checked_sub(now()).filter(|early_ms| *early_ms > 0);
        let of_holder = self.claims.of_holders.get(&serial).filter(|claim| is_claimed(hold, serial, **claim));
        if let Some(early_ms) = of_holder.and_then(early_ms) {
            fail(Rule::NoEarlyEnd, Some(&hold.lock), format!("{fence} of request {serial} ends {early_ms} ms early"));
        }
        let of_steps = self.claims.of_steps.values().filter(|step| step.claim.fence == Some(hold.fence));
        if let Some(early_ms) = of_steps.filter_map(|step| early_ms(&step.claim)).max() {
            let text = format!("{fence} of request {serial} ends while a step counts on it for {early_ms} ms more");
            fail(Rule::Steps, Some(&hold.lock), text);
        }
    }

    /// Checks a new claim against the others. It breaks `rule` if the log has no such hold.
    fn check_claim(&self, serial: Serial, claim: Claim, who: &str, rule: Rule) {
        let (locks, working) = (&self.requests[serial].locks, self.claims.working());
        note(Topic::Locks(locks.clone()), format!("{who} counts on its lock until {}", Seconds(claim.works_until)));
        for lock in locks {
            let holders: Vec<_> =
                working.iter().filter(|serial| self.requests[**serial].locks.contains(lock)).collect();
            if !fit(holders.iter().map(|serial| self.requests[**serial].share)) {
                let named: Vec<_> = holders.iter().map(|serial| format!("request {serial}")).collect();
                fail(Rule::Exclusion, Some(lock), format!("{} count on {}", named.join(" and "), lock.name()));
            }
        }
        if claim.kept_until > now() && !self.log.holds.values().any(|hold| is_claimed(hold, serial, claim)) {
            let until = Seconds(claim.kept_until);
            fail(rule, locks.first(), format!("{who} counts on a lock until {until}, but does not hold it"));
        }
    }
}

fn is_claimed(hold: &Hold, serial: Serial, claim: Claim) -> bool {
    serial_of(&hold.metadata) == serial && claim.fence.is_none_or(|fence| fence == hold.fence)
}
