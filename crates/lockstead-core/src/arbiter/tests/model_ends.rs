//! The model's rule for the order within a round: no request is promised a hold that an earlier request would end.

use super::model_locks::{Holder, Model, takes};
use super::*;

/// The fence of the hold that a step expects.
fn expected_fence(step: &Step) -> Option<Fence> {
    if let Standing::Open { fence, .. } = step.expected { Some(fence) } else { None }
}

impl Model {
    /// Decides the earlier requests that would end a hold which this request would confirm.
    pub(super) fn decide_earlier_ends(&mut self, number: u64) {
        while let Some(mut end) = self.earlier_end(number) {
            while let Some(before) = self.earlier_end(end) {
                end = before;
            }
            self.decide(end);
        }
    }

    fn earlier_end(&self, number: u64) -> Option<u64> {
        let (op, fence) = self.undecided.get(&number)?;
        let hold = self.confirmed_hold(op, *fence);
        let is_confirmed = |fence: Fence| match op {
            Op::Swap(swap) => swap.steps.iter().any(|step| expected_fence(step) == Some(fence)),
            _ => hold.is_some_and(|hold| hold.fence == fence),
        };
        let is_end = |(earlier, fence): &(Op, Fence)| match earlier {
            Op::Release(_) => hold.is_some_and(|hold| hold.fence == *fence && !hold.is_of_swap()),
            Op::Cancel(cancel) => hold.is_some_and(|hold| hold.asked.request_id.as_ref() == Some(&cancel.request_id)),
            Op::Break(_) => is_confirmed(*fence),
            Op::Step(_, _, StepChange::Release(fence, _)) => is_confirmed(*fence),
            Op::Swap(swap) => swap.steps.iter().any(|step| {
                matches!(step.change, Some(Change::End | Change::Take(..)))
                    && expected_fence(step).is_some_and(is_confirmed)
            }),
            _ => false,
        };
        self.undecided.range(..number).find(|(_, request)| is_end(request)).map(|(number, _)| *number)
    }

    fn confirmed_hold(&self, op: &Op, fence: Fence) -> Option<&Holder> {
        let live = || self.holds.iter().filter(|hold| !hold.is_cooldown);
        match op {
            Op::Renew(_) => live().find(|hold| hold.fence == fence && hold.accepts_token()),
            Op::Step(lock, owner, change @ (StepChange::Begin(..) | StepChange::Renew(..))) => {
                self.stepped_hold(lock, owner, *change).map(|at| &self.holds[at])
            }
            Op::Acquire(asked) if !self.is_cancelled(asked) => {
                let is_repeated =
                    |hold: &&Holder| asked.request_id.is_some() && hold.asked.request_id == asked.request_id;
                let repeated_on = |lock| live().filter(is_repeated).find(|hold| takes(&hold.asked, lock));
                asked.terms().locks().find_map(repeated_on).or_else(|| self.own_hold(asked).map(|at| &self.holds[at]))
            }
            _ => None,
        }
    }
}
