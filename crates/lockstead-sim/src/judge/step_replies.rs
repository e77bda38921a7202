//! The checks of the replies about steps. As in `replies.rs`, each must fit the owner's hold at some moment of its call.
//!
//! A reply that writes nothing has no lease time in the log. So the judge takes a step for running only while its client counts
//! on it, and otherwise allows that it has expired.

use lockstead_core::steps::STEPS_MAX;
use lockstead_core::{Hold, HolderView, Outcome, OwnerName, Renewal, StepChange, StepId, StepReport};

use super::steps::key_of;
use super::{Judge, Visit, position};
use crate::tally::Rare;
use crate::trace::count;

fn has_step(hold: &Hold, id: StepId) -> bool {
    hold.running_steps().iter().any(|step| step.id == id)
}

impl Judge {
    pub(super) fn was_step_so(&self, owner: &OwnerName, change: StepChange, visit: Visit, outcome: &Outcome) -> bool {
        let since = self.log.index_before(visit.arrived);
        let key = visit.serial.and_then(|serial| self.requests[serial].key.as_ref());
        self.steps.was_hold(owner, since, |hold| match (hold, outcome) {
            (None, _) => *outcome == Outcome::NotHolder,
            // To the caller with another API key, a released hold is as good as over.
            (Some(hold), _) if hold.key.is_some() && hold.key.as_ref() != key => match outcome {
                Outcome::OwnedWith(other) => hold.key.as_ref() == Some(other) && !hold.is_released(),
                _ => *outcome == Outcome::NotHolder && hold.is_released(),
            },
            (Some(hold), Outcome::NotHolder) => self.may_refuse(hold, change, visit),
            (Some(hold), &Outcome::OtherUse(told)) => {
                let is_other =
                    matches!(change, StepChange::Release(fence, named) if fence == hold.fence && named != told);
                is_other && told == hold.use_number
            }
            (Some(hold), Outcome::Renewed(renewal)) => shows_renewal(hold, change, renewal),
            (Some(hold), Outcome::Steps(report)) => {
                hold.fence == report.fence && self.shows_report(hold, change, visit, report)
            }
            _ => false,
        })
    }

    /// Whether an owner's hold had no room for a further step at some moment since an entry.
    pub(super) fn had_most_steps(&self, owner: &OwnerName, since: u64) -> bool {
        self.steps.was_hold(owner, since, |hold| hold.is_some_and(|hold| hold.running_steps().len() == STEPS_MAX))
    }

    /// Whether a read is right about the release of a hold.
    pub(super) fn shows_release(&self, holder: &HolderView, since: u64) -> bool {
        match self.steps.releases.get(&holder.fence).filter(|_| holder.cooldown.is_none()) {
            Some(released) => holder.terms.is_released || released.index > since,
            None => !holder.terms.is_released,
        }
    }

    /// Notes that a leader has answered the end of a step. Only that leader has to refuse a late copy of its beginning.
    pub(super) fn note_step_ended(&mut self, id: StepId, visit: Visit) {
        if self.log.entries[position(self.log.index_before(visit.arrived))].term == self.term() {
            self.steps.ends_seen.insert(key_of(id), self.term());
        }
    }

    fn may_refuse(&self, hold: &Hold, change: StepChange, visit: Visit) -> bool {
        match change {
            StepChange::Find => false,
            StepChange::Begin(id, _) if !has_step(hold, id) => {
                let is_late = self.steps.is_end_sent(&key_of(id));
                if is_late && !hold.is_released() {
                    count(Rare::LateStepRefused);
                }
                is_late || hold.is_released()
            }
            StepChange::Begin(id, _) | StepChange::Renew(id, _) => !self.claims.has_run(hold.fence, id, visit),
            StepChange::End(id) => !has_step(hold, id),
            StepChange::Release(fence, _) => fence != hold.fence,
        }
    }

    fn shows_report(&self, hold: &Hold, change: StepChange, visit: Visit, report: &StepReport) -> bool {
        let steps = hold.running_steps();
        let is_shown = report.is_released == hold.is_released() && report.steps == steps.len() as u64;
        let has_ended = report.is_released && report.steps == 0 && !self.log.holds.contains_key(&hold.fence);
        match change {
            StepChange::Find => {
                let running = steps.iter().filter(|step| self.claims.has_run(hold.fence, step.id, visit)).count();
                report.is_released == hold.is_released()
                    && (running as u64..=steps.len() as u64).contains(&report.steps)
            }
            StepChange::End(id) if has_step(hold, id) => hold.is_released() && has_ended,
            StepChange::End(_) => is_shown,
            StepChange::Release(fence, named) => {
                (fence, named) == (hold.fence, hold.use_number) && (has_ended || is_shown && report.is_released)
            }
            StepChange::Begin(..) | StepChange::Renew(..) => false,
        }
    }
}

/// Whether a hold has this step, and the renewal has the TTL that is due.
fn shows_renewal(hold: &Hold, change: StepChange, renewal: &Renewal) -> bool {
    let (StepChange::Begin(id, asked) | StepChange::Renew(id, asked)) = change else { return false };
    let ttl = asked.map_or(hold.ttl, |asked| asked.min(hold.ttl));
    (renewal.fence, renewal.ttl) == (hold.fence, ttl) && has_step(hold, id)
}
