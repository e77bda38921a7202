//! The times in which clients count on their locks, in true time.

use lockstead_core::{Fence, Hold};

use super::{Judge, Serial, fit, serial_of, short};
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

impl Judge {
    /// Notes that a client counts on the locks of its request. What it was promised for the same hold before stays valid,
    /// because no renewal shortens a lock.
    pub(crate) fn claim(&mut self, serial: Serial, claim: Claim) {
        let (now, locks) = (now(), &self.requests[serial].locks);
        note(
            Topic::Locks(locks.clone()),
            format!("request {serial} counts on its lock until {}", Seconds(claim.works_until)),
        );
        self.claims.retain(|_, claim| claim.kept_until > now);
        let known = self.claims.entry(serial).or_insert(claim);
        if known.fence == claim.fence {
            known.works_until = known.works_until.max(claim.works_until);
            known.kept_until = known.kept_until.max(claim.kept_until);
        } else if known.fence < claim.fence {
            *known = claim;
        }
        for lock in locks {
            let working = self.claims.iter().filter(|(_, claim)| claim.works_until > now).map(|(serial, _)| *serial);
            let holders: Vec<_> = working.filter(|serial| self.requests[*serial].locks.contains(lock)).collect();
            if !fit(holders.iter().map(|serial| self.requests[*serial].share)) {
                let named: Vec<_> = holders.iter().map(|serial| format!("request {serial}")).collect();
                fail(Rule::Exclusion, Some(lock), format!("{} count on {}", named.join(" and "), lock.name()));
            }
        }
        if claim.kept_until > now && !self.log.holds.values().any(|hold| is_claimed(hold, serial, claim)) {
            let until = Seconds(claim.kept_until);
            fail(
                Rule::NoEarlyEnd,
                locks.first(),
                format!("request {serial} counts on a lock until {until}, but does not hold it"),
            );
        }
    }

    /// Notes that a client counts on its lock no longer, before it sends a request that may end it.
    pub(crate) fn give_up(&mut self, serial: Serial) {
        self.claims.remove(&serial);
    }

    /// Checks a hold that has just ended.
    pub(super) fn check_end(&self, hold: &Hold) {
        let serial = serial_of(&hold.metadata);
        let Some(claim) = self.claims.get(&serial).filter(|claim| is_claimed(hold, serial, **claim)) else { return };
        if claim.kept_until > now() {
            let (fence, early_ms) = (short(hold.fence), claim.kept_until - now());
            fail(Rule::NoEarlyEnd, Some(&hold.lock), format!("{fence} of request {serial} ends {early_ms} ms early"));
        }
    }
}

fn is_claimed(hold: &Hold, serial: Serial, claim: Claim) -> bool {
    serial_of(&hold.metadata) == serial && claim.fence.is_none_or(|fence| fence == hold.fence)
}
