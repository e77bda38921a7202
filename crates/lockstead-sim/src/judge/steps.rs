//! The checks of steps in the committed log. No hold ends before its live steps, unless a break says that they are dead.
//!
//! The judge keeps a step's lease until its client has sent its end, or until its deadline and the hold's delay have passed.
//! So it still knows the steps under a cooldown, whose record has none. `claims.rs` checks the same promise in true time.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::steps::{RunningStep, STEPS_MAX};
use lockstead_core::{DropReason, Fence, Hold, LeaseTime, OwnerName, StepChange, StepId, Ttl};

use super::calm::at_most_ms;
use super::history::History;
use super::{Judge, Serial, serial_of, short};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};

/// The bytes of a [`StepId`], which have an order.
pub(super) type StepKey = [u8; 16];

#[derive(Default)]
pub(super) struct Steps {
    /// The request and the TTL of each step whose beginning was sent.
    begun: BTreeMap<StepKey, (Serial, Option<Ttl>)>,
    /// The requests that those steps belong to.
    pub(super) pipelines: BTreeSet<Serial>,
    /// The steps whose end was sent.
    ends_sent: BTreeSet<StepKey>,
    /// The term in which a leader has surely seen the end of each step.
    pub(super) ends_seen: BTreeMap<StepKey, u64>,
    leases: BTreeMap<Fence, BTreeMap<StepKey, Lease>>,
    /// The holds that were ever released under a step.
    pub(super) releases: BTreeMap<Fence, Released>,
    /// The hold of each owner. A cooldown belongs to nobody.
    holds: BTreeMap<OwnerName, History<Option<Hold>>>,
}

#[derive(Clone, Copy)]
struct Lease {
    deadline: LeaseTime,
    /// The true time at which this deadline was committed.
    renewed_at: u64,
    ttl_ms: u64,
}

pub(super) struct Released {
    pub(super) serial: Serial,
    pub(super) index: u64,
    term: u64,
}

pub(super) fn key_of(id: StepId) -> StepKey {
    id.0.0
}

/// A step's id for people.
pub(crate) fn short_step(id: StepId) -> String {
    named(&key_of(id))
}

fn named([first, second, ..]: &StepKey) -> String {
    format!("step {first:02x}{second:02x}")
}

impl Steps {
    pub(super) fn note_sent(&mut self, serial: Serial, change: StepChange) {
        match change {
            StepChange::Begin(id, ttl) => {
                self.begun.insert(key_of(id), (serial, ttl));
                self.pipelines.insert(serial);
            }
            StepChange::End(id) => drop(self.ends_sent.insert(key_of(id))),
            StepChange::Find | StepChange::Renew(..) | StepChange::Release(..) => {}
        }
    }

    pub(super) fn is_end_sent(&self, key: &StepKey) -> bool {
        self.ends_sent.contains(key)
    }

    pub(super) fn deadline_of(&self, fence: Fence, id: StepId) -> Option<LeaseTime> {
        Some(self.leases.get(&fence)?.get(&key_of(id))?.deadline)
    }

    /// Whether an owner's hold was like this at some moment since an entry.
    pub(super) fn was_hold(&self, owner: &OwnerName, since: u64, is_so: impl Fn(Option<&Hold>) -> bool) -> bool {
        self.holds.get(owner).map_or_else(|| is_so(None), |holds| holds.was(since, |hold| is_so(hold.as_ref())))
    }

    fn note_hold(&mut self, index: u64, hold: &Hold) {
        if let Some(owner) = &hold.owner {
            self.holds.entry(owner.clone()).or_default().set(index, Some(hold.clone()));
        }
    }

    /// Notes that a hold is no longer its owner's. The owner may have a later one by now.
    fn note_lost(&mut self, index: u64, lost: &Hold) {
        if let Some(holds) = lost.owner.as_ref().and_then(|owner| self.holds.get_mut(owner))
            && holds.last().as_ref().is_some_and(|hold| hold.fence == lost.fence)
        {
            holds.set(index, None);
        }
    }
}

impl Judge {
    /// Checks the steps of a grant, a renewal or a cooldown, and takes them in.
    pub(super) fn check_steps(&mut self, index: u64, hold: &Hold, before: Option<&Hold>) {
        if let Some(before) = before {
            self.count_changes(hold, before);
        }
        if hold.cooldown.is_some() {
            return self.steps.note_lost(index, hold);
        }
        self.steps.note_hold(index, hold);
        if hold.steps.is_none() && !self.steps.leases.contains_key(&hold.fence) {
            return;
        }
        let is_kept = |key: &StepKey| hold.running_steps().iter().any(|step| key_of(step.id) == *key);
        if let Some(lost) = self.live_steps(hold).find(|key| !is_kept(key)) {
            self.blame_steps(hold, &format!("loses {}, which is live", named(lost)));
        }
        let leases = hold.running_steps().iter().map(|step| (key_of(step.id), self.check_step(hold, step))).collect();
        self.steps.leases.insert(hold.fence, leases);
        let has_more = hold.running_steps().len() > before.map_or(0, |before| before.running_steps().len());
        if has_more && (hold.running_steps().len() > STEPS_MAX || *self.log.bytes.last() > self.plan.bytes_max) {
            fail(Rule::Limits, Some(&hold.lock), format!("entry {index} begins a step for which there is no room"));
        }
        self.check_release(index, hold);
    }

    /// Checks a hold or a cooldown that has just ended.
    pub(super) fn check_end_of_steps(&mut self, index: u64, hold: &Hold, reason: DropReason) {
        if let Some(live) = self.live_steps(hold).next().filter(|_| !self.asked.to_free(hold.fence)) {
            self.blame_steps(hold, &format!("ends before {}, which is live", named(live)));
        }
        if hold.is_released() {
            count(if reason == DropReason::Released { Rare::LastStepEnded } else { Rare::LastStepExpired });
        }
        self.steps.leases.remove(&hold.fence);
        self.steps.note_lost(index, hold);
    }

    /// The true time by which the steps of a released hold are over, if they were all renewed in this calm.
    pub(super) fn due_end_of_steps(&self, hold: &Hold) -> Option<u64> {
        let leases = self.steps.leases.get(&hold.fence).filter(|_| hold.is_released())?;
        let ends = leases.values().map(|lease| lease.renewed_at + at_most_ms(lease.ttl_ms));
        leases.values().all(|lease| self.is_calm_since(lease.renewed_at)).then(|| ends.fold(now(), u64::max))
    }

    /// The steps that may still work under a hold or a cooldown, at the time of the last entry.
    fn live_steps(&self, hold: &Hold) -> impl Iterator<Item = &StepKey> {
        // A cooldown has lost its delay too.
        let delay_ms = self.requests[serial_of(&hold.metadata)].delay_ms;
        let leases = self.steps.leases.get(&hold.fence).into_iter().flatten();
        let unexpired = leases.filter(move |(_, lease)| self.log.residue.time < lease.deadline.plus_ms(delay_ms));
        unexpired.map(|(key, _)| key).filter(|key| !self.steps.is_end_sent(key))
    }

    /// Checks one step of a record against the record before, and returns its lease.
    fn check_step(&self, hold: &Hold, step: &RunningStep) -> Lease {
        let key = key_of(step.id);
        let blame = |what: &str| self.blame_steps(hold, &format!("has {}, which {what}", named(&key)));
        let begun = self.steps.begun.get(&key).filter(|(serial, _)| *serial == serial_of(&hold.metadata));
        if step.deadline > hold.deadline {
            blame("outlasts the hold");
        }
        match self.steps.leases.get(&hold.fence).and_then(|leases| leases.get(&key)) {
            Some(known) if known.deadline == step.deadline => return *known,
            Some(known) if known.deadline > step.deadline => blame("is shortened"),
            Some(known) if known.deadline <= self.log.residue.time => blame("is renewed after it has expired"),
            None if begun.is_none() => blame("nobody has begun"),
            None if hold.is_released() => blame("begins after the release"),
            None if self.steps.ends_seen.get(&key) == Some(&self.term()) => blame("begins after its end"),
            Some(_) | None => {}
        }
        let ttl = begun.and_then(|(_, ttl)| *ttl).map_or(hold.ttl, |asked| asked.min(hold.ttl));
        Lease { deadline: step.deadline, renewed_at: now(), ttl_ms: ttl.as_ms() }
    }

    /// Checks that a hold is released only on request, stays so, and then lasts exactly as long as its steps.
    fn check_release(&mut self, index: u64, hold: &Hold) {
        if !hold.is_released() {
            if self.steps.releases.contains_key(&hold.fence) {
                self.blame_steps(hold, "is no longer released");
            }
            return;
        }
        if self.asked.to_release(hold).is_err() {
            self.blame_steps(hold, "is released, and nobody has asked for that");
        }
        if hold.running_steps().iter().map(|step| step.deadline).max() != Some(hold.deadline) {
            self.blame_steps(hold, "is released, and does not end with its last step");
        }
        let released = Released { serial: serial_of(&hold.metadata), index, term: self.term() };
        self.steps.releases.entry(hold.fence).or_insert(released);
    }

    fn count_changes(&self, hold: &Hold, before: &Hold) {
        if hold.is_released() && !before.is_released() {
            count(Rare::ReleaseUnderStep);
        }
        if hold.break_reason().is_some() && self.live_steps(before).next().is_some() {
            count(Rare::BreakUnderStep);
        }
        if hold.is_released() && self.steps.releases.get(&hold.fence).is_some_and(|it| it.term < self.term()) {
            count(Rare::ReleasedAcrossTerms);
        }
    }

    fn blame_steps(&self, hold: &Hold, what: &str) {
        let (index, fence, serial) = (self.committed(), short(hold.fence), serial_of(&hold.metadata));
        fail(Rule::Steps, Some(&hold.lock), format!("in entry {index}, {fence} of request {serial} {what}"));
    }
}
