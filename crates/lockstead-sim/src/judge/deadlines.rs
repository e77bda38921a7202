//! The checks of deadlines in lease time against true time.
//!
//! Most holds are renewed or released before their deadline, so one that is too early rarely ends a lock. The judge
//! therefore follows every deadline that a client was promised, also after its hold has gone.

use std::collections::BTreeMap;

use lockstead_core::{Fence, Hold, LeaseTime, StepId};

use super::steps::key_of;
use super::{Judge, Serial, serial_of, short};
use crate::report::Rule;
use crate::trace::{fail, now};

#[derive(Default)]
pub(super) struct Deadlines {
    /// The TTLs that each hold has had, in milliseconds, each after the true time of its commit.
    ttls: BTreeMap<Fence, Vec<(u64, u64)>>,
    /// For each deadline of a request, the true time before which lease time must not reach it.
    promised: BTreeMap<(LeaseTime, Serial), u64>,
    /// The true time at which a leader's log first ended at this term and index.
    appended: BTreeMap<(u64, u64), u64>,
}

impl Deadlines {
    pub(super) fn note_appended(&mut self, term: u64, last_index: u64) {
        self.appended.entry((term, last_index)).or_insert_with(now);
    }

    fn promise(&mut self, deadline: LeaseTime, serial: Serial, lasts_until: u64) {
        let known = self.promised.entry((deadline, serial)).or_default();
        *known = lasts_until.max(*known);
    }

    /// Takes in a grant, a renewal or a cooldown. Only a Redis client may shorten a hold, or a release under steps.
    pub(super) fn note_stated(&mut self, hold: &Hold, before: Option<&Hold>) {
        if hold.cooldown.is_some() || hold.is_redis() {
            return;
        }
        self.ttls.entry(hold.fence).or_default().push((now(), hold.ttl.as_ms()));
        if !hold.is_released() && before.is_some_and(|before| hold.deadline < before.deadline) {
            let text = format!("a renewal shortens {} of request {}", short(hold.fence), serial_of(&hold.metadata));
            fail(Rule::NoEarlyEnd, Some(&hold.lock), text);
        }
    }
}

impl Judge {
    /// The shortest TTL that a hold has had since a moment. A renewal without a TTL is owed at least that.
    pub(crate) fn shortest_ttl_ms(&self, fence: Fence, since_ms: u64) -> u64 {
        let Some(ttls) = self.deadlines.ttls.get(&fence) else { return 0 };
        let first = ttls.partition_point(|(committed, _)| *committed < since_ms).saturating_sub(1);
        ttls[first..].iter().map(|(_, ttl_ms)| *ttl_ms).min().unwrap_or(0)
    }

    /// Notes that the present deadline of a hold must not come before this true time. A released hold owes that
    /// only to its steps.
    pub(crate) fn note_promise(&mut self, fence: Fence, lasts_until: u64) {
        if let Some(hold) = self.log.holds.get(&fence).filter(|hold| hold.cooldown.is_none() && !hold.is_released()) {
            self.deadlines.promise(hold.deadline, serial_of(&hold.metadata), lasts_until);
        }
    }

    /// Notes that the present deadline of a step must not come before this true time.
    pub(crate) fn note_promise_to_step(&mut self, serial: Serial, (fence, id): (Fence, StepId), lasts_until: u64) {
        // After its end, a late copy may have begun the step again with a shorter TTL.
        if let Some(deadline) = self.steps.deadline_of(fence, id).filter(|_| !self.steps.is_end_sent(&key_of(id))) {
            self.deadlines.promise(deadline, serial, lasts_until);
        }
    }

    /// Checks that no deadline would come early if lease time went on from a committed entry at the speed of true time.
    pub(super) fn check_deadlines(&mut self, term: u64, index: u64, time: LeaseTime) {
        let appended = self.deadlines.appended.range((term, index)..(term + 1, 0)).next();
        let decided_by = appended.map_or(now(), |(_, at_ms)| *at_ms);
        for (&(deadline, serial), &lasts_until) in &self.deadlines.promised {
            let early_ms = lasts_until.saturating_sub(decided_by + deadline.ms_since(time));
            if early_ms > 0 {
                let text = format!(
                    "by the lease time of entry {index}, a deadline of request {serial} is {early_ms} ms early"
                );
                fail(Rule::NoEarlyEnd, self.requests[serial].locks.first(), text);
            }
        }
        self.deadlines.promised.retain(|_, lasts_until| *lasts_until > decided_by);
    }
}
