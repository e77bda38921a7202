//! The model's rules for steps: a released hold lasts as long as one of its steps may still work.

use super::model_locks::{Model, takes};
use super::*;
use crate::request::{Renewal, StepReport};

/// The steps of one hold, and whether it was released.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pipeline {
    /// The deadline of each step, by the name that scripts give it.
    pub(super) steps: BTreeMap<String, u64>,
    pub(super) is_released: bool,
}

impl Pipeline {
    pub(super) fn of(hold: &Hold) -> Self {
        let steps = hold.running_steps().iter().map(|step| (show_step_id(step.id), step.deadline.0));
        Self { steps: steps.collect(), is_released: hold.is_released() }
    }
}

impl Model {
    pub(super) fn change_steps(&mut self, lock: &LockKey, owner: &OwnerName, change: StepChange) -> Outcome {
        if let StepChange::End(id) = change {
            self.ended_steps.push(id);
        }
        let Some(at) = self.stepped_hold(lock, owner, change) else { return Outcome::NotHolder };
        let mut live = self.live_steps(at);
        let hold = &mut self.holds[at];
        let (fence, was_released) = (hold.fence, hold.pipeline.is_released);
        let report = |is_released, steps| Outcome::Steps(StepReport { fence, is_released, steps: steps as u64 });
        match change {
            StepChange::Find => report(was_released, live.len()),
            StepChange::Begin(id, asked_ttl) | StepChange::Renew(id, asked_ttl) => {
                let ttl = asked_ttl.filter(|ttl| *ttl < hold.asked.ttl).unwrap_or(hold.asked.ttl);
                let deadline = live.entry(show_step_id(id)).or_default();
                *deadline = (self.now + ttl.as_ms()).max(*deadline);
                let hold_ttl = if was_released { ttl } else { hold.asked.ttl };
                hold.deadline = hold.deadline.max(self.now + hold_ttl.as_ms());
                hold.pipeline.steps = live;
                Outcome::Renewed(Renewal { fence, ttl, left_ms: ttl.as_ms() })
            }
            StepChange::End(id) => {
                live.remove(&show_step_id(id));
                hold.pipeline.steps.clone_from(&live);
                if was_released {
                    self.release(at);
                }
                report(was_released, live.len())
            }
            StepChange::Release(_, number) if number != hold.use_number => Outcome::OtherUse(hold.use_number),
            StepChange::Release(..) => {
                self.release(at);
                report(true, live.len())
            }
        }
    }

    /// Ends a hold, or leaves it to its live steps.
    pub(super) fn release(&mut self, at: usize) {
        let steps = self.live_steps(at);
        if let Some(latest) = steps.values().max() {
            let hold = &mut self.holds[at];
            hold.deadline = *latest;
            hold.asked.request_id = None;
            hold.pipeline = Pipeline { steps, is_released: true };
        } else {
            self.holds.remove(at);
        }
    }

    /// The index of the owner's hold, unless the change is refused.
    pub(super) fn stepped_hold(&self, lock: &LockKey, owner: &OwnerName, change: StepChange) -> Option<usize> {
        let at = self.holds.iter().position(|hold| {
            !hold.is_cooldown && takes(&hold.asked, lock) && hold.asked.owner.as_ref() == Some(owner)
        })?;
        let Pipeline { steps, is_released } = &self.holds[at].pipeline;
        let is_running = |id| steps.get(&show_step_id(id)).map(|deadline| self.now < *deadline);
        let is_accepted = match change {
            StepChange::Find => true,
            StepChange::Begin(id, _) => is_running(id).unwrap_or(!is_released && !self.ended_steps.contains(&id)),
            StepChange::Renew(id, _) => is_running(id) == Some(true),
            StepChange::End(id) => is_running(id).is_some(),
            StepChange::Release(fence, _) => fence == self.holds[at].fence,
        };
        is_accepted.then_some(at)
    }

    /// The request of the hold that this change may end, if there is one.
    pub(super) fn may_end_by_step(&self, lock: &LockKey, owner: &OwnerName, change: StepChange) -> Vec<&Acquire> {
        let hold = self.stepped_hold(lock, owner, change).map(|at| &self.holds[at]);
        let ended = hold.filter(|hold| match change {
            StepChange::Release(..) => true,
            StepChange::End(_) => hold.pipeline.is_released,
            _ => false,
        });
        ended.map(|hold| &hold.asked).into_iter().collect()
    }

    pub(super) fn has_expired_step(&self) -> bool {
        self.holds.iter().flat_map(|hold| hold.pipeline.steps.values()).any(|deadline| *deadline <= self.now)
    }

    fn live_steps(&self, at: usize) -> BTreeMap<String, u64> {
        let hold = &self.holds[at];
        let mut steps = hold.pipeline.steps.clone();
        steps.retain(|_, deadline| *deadline + hold.asked.delay_ms > self.now);
        steps
    }
}
