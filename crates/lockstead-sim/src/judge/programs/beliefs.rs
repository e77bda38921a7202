//! The checks of what guards and leases tell their programs, in each millisecond.

use std::ops::Range;
use std::sync::Weak;

use lockstead_core::{Cooldown, Fence, LockKey};
use lockstead_sim_client::{Guard, Lease, LostReason};

use super::calls::Call;
use super::ends::End;
use super::{Ending, UseId};
use crate::judge::{Judge, fit, serial_of, short};
use crate::report::{Rule, Seconds};
use crate::tally::Rare;
use crate::trace::{count, now};

/// Timers and steps each round to a millisecond.
const ROUNDING_MS: u64 = 4;
/// After a suspend, a guard looks at its clock within this time.
const RESUME_MS: u64 = 1_010;

/// The thing that tells a program how long it may use its lock.
pub(crate) enum Claimant {
    /// Its caller waits for [`Guard::lost`].
    Guard(Weak<Guard>),
    BareToken(Lease),
}

pub(super) struct Belief {
    pub(super) call: Call,
    claimant: Claimant,
    pub(super) fence: Fence,
    locks: Vec<LockKey>,
    since: u64,
    /// The lease at the last look, and the true time at which that ends.
    lease: Option<Lease>,
    until: u64,
    lost_at: Option<u64>,
    has_heard_loss: bool,
}

impl Judge {
    pub(crate) fn call_is_granted(&mut self, number: UseId, fence: Fence, locks: Vec<LockKey>, claimant: Claimant) {
        let call = self.end_call(number);
        self.say(call.serial, &format!("gets {}", short(fence)));
        if call.intent.is_repeatable {
            self.note_repeatable_grant(call);
        }
        let since = now();
        let belief =
            Belief { call, claimant, fence, locks, since, lease: None, until: 0, lost_at: None, has_heard_loss: false };
        self.programs.beliefs.insert(number, belief);
    }

    pub(crate) fn token_is_renewed(&mut self, number: UseId, lease: Lease) {
        self.programs.beliefs.get_mut(&number).expect("an open use").claimant = Claimant::BareToken(lease);
    }

    /// Notes that [`Guard::lost`] has returned.
    pub(crate) fn loss_is_heard(&mut self, number: UseId, guard: &Guard) {
        let mut belief = self.programs.beliefs.remove(&number).expect("an open use");
        belief.has_heard_loss = true;
        self.check_guard(&mut belief, guard);
        self.programs.beliefs.insert(number, belief);
    }

    /// Notes that a caller has stopped its work, and is about to end its hold.
    pub(crate) fn use_ends(&mut self, number: UseId, ending: Ending) -> End {
        let belief = self.programs.beliefs.remove(&number).expect("an open use");
        self.say(belief.call.serial, &format!("is done with {}: {ending:?}", short(belief.fence)));
        self.note_ending(belief.call.serial, belief.fence, ending);
        let is_guard = matches!(belief.claimant, Claimant::Guard(_));
        End { call: belief.call, fence: belief.fence, is_guard, ending, began: now(), until: belief.until }
    }

    /// Whether a program has asked for a guard with this TTL before a time, and has renewed it after that time.
    pub(crate) fn has_kept(&self, program: usize, ttl_ms: u64, time: Range<u64>) -> bool {
        self.programs.beliefs.values().any(|Belief { call, until, .. }| {
            let is_the_guard =
                call.intent.program == program && call.intent.ttl_ms == ttl_ms && call.began < time.start;
            is_the_guard && *until > time.end + ttl_ms
        })
    }

    pub(super) fn check_beliefs(&mut self, program: usize, rate: u64) {
        let mut beliefs = std::mem::take(&mut self.programs.beliefs);
        let mut changed = Vec::new();
        for (number, belief) in beliefs.iter_mut().filter(|(_, belief)| belief.call.intent.program == program) {
            let lease = match &belief.claimant {
                Claimant::BareToken(lease) => *lease,
                Claimant::Guard(guard) => {
                    let guard = guard.upgrade().expect("a use ends before its guard");
                    self.check_guard(belief, &guard);
                    guard.lease()
                }
            };
            // The end is computed again each time, because a clock may have missed some time.
            let left_ms = u64::try_from(lease.valid_for().as_nanos() / u128::from(rate)).expect("a TTL");
            belief.until = now() + left_ms;
            let before = belief.lease.replace(lease);
            if left_ms > 0 {
                self.check_holds(belief);
                changed.extend((before != Some(lease)).then_some((*number, before.is_some())));
            }
        }
        self.programs.beliefs = beliefs;
        for (number, is_renewal) in changed {
            let Belief { call, fence, until, .. } = self.programs.beliefs[&number];
            self.say(call.serial, &format!("counts on {} until {}", short(fence), Seconds(until)));
            self.check_exclusion(number);
            self.note_promise(fence, until);
            if is_renewal {
                let moments = self.programs.machines.entry(program).or_default();
                moments.served = moments.served.max(call.began);
            }
        }
    }

    /// Checks that the cluster keeps the locks that a program counts on. A broken lock is kept until its time is over.
    fn check_holds(&self, belief: &Belief) {
        let is_kept = self.log.holds.get(&belief.fence).is_some_and(|hold| {
            serial_of(&hold.metadata) == belief.call.serial
                && hold.terms().locks().eq(&belief.locks)
                && matches!(hold.cooldown.as_deref(), None | Some(Cooldown::Broken(_)))
        });
        if !is_kept {
            let what =
                format!("counts on {} until {}, but does not hold it", short(belief.fence), Seconds(belief.until));
            self.blame(Rule::NoEarlyEnd, belief.call.serial, &what);
        }
    }

    /// Checks that all who count on a lock fit. The guards of one repeatable request may share a hold.
    fn check_exclusion(&self, number: UseId) {
        let own = &self.programs.beliefs[&number];
        for lock in &own.locks {
            let rivals = self.programs.beliefs.values().filter(|it| it.until > now() && it.locks.contains(lock));
            let mut holds: Vec<_> = rivals.map(|it| (it.call.serial, it.fence)).collect();
            let guards = holds.len();
            holds.sort_unstable();
            holds.dedup();
            if holds.len() < guards {
                count(Rare::GuardsShare);
            }
            if !fit(holds.iter().map(|(serial, _)| self.requests[*serial].share)) {
                self.blame(Rule::Exclusion, own.call.serial, &format!("is one too many on {}", lock.name()));
            }
        }
    }

    fn check_guard(&self, belief: &mut Belief, guard: &Guard) {
        let serial = belief.call.serial;
        if guard.is_held() == guard.lease().valid_for().is_zero() || guard.is_held() == guard.lost_reason().is_some() {
            self.blame(Rule::Losses, serial, "disagrees with its own lease about whether it is held");
        }
        let Some(reason) = guard.lost_reason() else {
            if belief.lost_at.is_some() || belief.has_heard_loss {
                self.blame(Rule::Losses, serial, "is held after it was lost");
            }
            return;
        };
        if belief.lost_at.is_none() {
            self.say(serial, &format!("has lost {}: {reason}", short(belief.fence)));
            if !self.is_true_loss(belief, &reason) {
                self.blame(Rule::Losses, serial, &format!("is lost without a reason: {reason}"));
            }
        }
        let lost_at = *belief.lost_at.get_or_insert_with(now);
        let moments = self.programs.machines[&belief.call.intent.program];
        let due = lost_at.max(moments.frozen).max(moments.suspended + RESUME_MS);
        if !belief.has_heard_loss && now() > due + ROUNDING_MS {
            self.blame(Rule::Losses, serial, &format!("was lost at {}, and its caller is not told", Seconds(lost_at)));
        }
    }

    fn is_true_loss(&self, belief: &Belief, reason: &LostReason) -> bool {
        match reason {
            LostReason::NotHolder => {
                count(Rare::GuardBroken);
                self.is_gone(belief.fence)
            }
            LostReason::Expired { .. } => {
                count(Rare::GuardExpired);
                !self.had_time_to_renew(belief)
            }
            _ => false,
        }
    }

    /// A grant may be old when its guard is made, if an earlier call has got it, or if its response has lain somewhere.
    fn had_time_to_renew(&self, belief: &Belief) -> bool {
        let Call { intent, how, began, .. } = belief.call;
        let was_fresh = !intent.is_repeatable && !how.stalls && self.is_clear_for(now() - began);
        let lease_began = now().saturating_sub(intent.ttl_ms);
        let had_whole_ttl = belief.since <= lease_began && self.is_calm_since(lease_began);
        (was_fresh || had_whole_ttl) && intent.ttl_ms >= 3 * self.request_ms()
    }
}
