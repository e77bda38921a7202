//! Pipelines: an owner's hold, steps that work under it, and a release that doesn't wait for them.
//!
//! The jobs of a pipeline know nothing of each other. So a step may begin before the grant or after the release, and a proxy
//! may deliver a copy of any request late.

use futures::future::{join, join_all, join3};
use lockstead_core::{Acquire, Break, Caller, Fence, Grant, Op, Outcome, Renew, Renewal, StepChange, StepId, Token};
use lockstead_raft::sim::Entropy as _;

use super::client::{Call, Client, Undecided};
use super::holder::{Promise, TRIES_MAX, at_least_ms, break_of};
use super::release::{Ended, release_by_token, says_over};
use super::wish::{TTL_MS_MAX, Wish, any_sequence, owner_of, plain_acquire};
use super::{Kind, ttl};
use crate::report::Rule;
use crate::trace::{fail, now};
use crate::world::sleep_ms;

/// The chance that a request about a step has a late copy.
const LATE_COPY_PERCENT: u64 = 15;
/// The same for a release.
const LATE_RELEASE_PERCENT: u64 = 30;

impl Client {
    pub(super) async fn run_pipeline(&self) {
        let wish = self.pipeline_wish();
        // This step races with the grant, and with its give-back.
        let early_step = async {
            if self.dice.percent(20) {
                self.run_step(&wish, 4 * self.world.plan.prompt_ms()).await;
            }
        };
        join(self.hold_for_steps(wish.clone()), early_step).await;
    }

    pub(crate) fn new_step_id(&self) -> StepId {
        let mut bytes = [0; 16];
        self.dice.fill(&mut bytes);
        StepId(Token(bytes))
    }

    /// Sends one try of a request about the owner's hold. A step counts on the lease that it is told of.
    pub(crate) async fn send_step(&self, call: Call, wish: &Wish, change: StepChange) -> Result<Outcome, Undecided> {
        let sent = now();
        let outcome = self.send(call, Some(wish.serial), &wish.by, self.step_op(wish, change)).await?.outcome;
        if let StepChange::Begin(id, _) | StepChange::Renew(id, _) = change
            && let Outcome::Renewed(Renewal { fence, ttl, left_ms }) = outcome
        {
            let lasts_until = sent + at_least_ms(ttl.as_ms());
            let claim = self.claim_of(wish, fence, &Promise { sent, waited_ms: 0, left_ms, ttl, lasts_until });
            let mut judge = self.world.judge.lock();
            judge.note_promise_to_step(wish.serial, (fence, id), lasts_until);
            judge.claim_for_step(wish.serial, id, claim);
        }
        Ok(outcome)
    }

    /// A request through any of the hold's locks.
    pub(crate) fn step_op(&self, wish: &Wish, change: StepChange) -> Op {
        let lock = self.dice.pick(&wish.acquire.terms().locks().collect::<Vec<_>>()).clone();
        Op::Step(lock, owner_of(wish.serial), change)
    }

    fn pipeline_wish(&self) -> Wish {
        let any = self.any_acquire();
        let acquire = if any.due.is_some() || any.terms().is_pool || self.dice.percent(20) {
            let numbered = plain_acquire(self.noted_lock(), any.ttl.as_ms());
            Acquire {
                wait_ms: any.wait_ms,
                delay_ms: any.delay_ms,
                sequence: Some(any_sequence(&self.dice)),
                ..numbered
            }
        } else {
            any
        };
        // Only a long TTL outlasts an election.
        let ttl = if self.dice.percent(60) { ttl(self.dice.within(1_000..=TTL_MS_MAX)) } else { acquire.ttl };
        let mut wish = self.register(Acquire { ttl, ..acquire }, self.any_key(), Vec::new());
        wish.acquire.owner = Some(owner_of(wish.serial));
        wish.acquire.new_use = self.knows_uses();
        wish.acquire.request_id.take_if(|_| self.dice.percent(50));
        wish
    }

    async fn hold_for_steps(&self, mut wish: Wish) {
        let Some(grant) = self.acquire(&mut wish).await else { return };
        let ttl_ms = grant.ttl.as_ms();
        let steps = join_all((0..self.dice.pick(&[1, 1, 2, 3, 5])).map(|_| self.run_step(&wish, ttl_ms / 4)));
        join3(steps, self.look(&wish, ttl_ms), self.finish(wish.clone(), grant)).await;
    }

    /// Begins a step within this time, and renews it a few times. Then it ends, or falls silent.
    async fn run_step(&self, wish: &Wish, within_ms: u64) {
        let id = self.new_step_id();
        let asked = self.dice.percent(50).then(|| ttl(self.dice.magnitude(100..=TTL_MS_MAX)));
        let (begin, renew, end) = (StepChange::Begin(id, asked), StepChange::Renew(id, asked), StepChange::End(id));
        sleep_ms(self.dice.magnitude(1..=within_ms)).await;
        let work = async {
            let mut outcome = self.insist(wish, begin).await;
            for _ in 0..self.dice.pick(&[0, 1, 2, 4, 8]) {
                let Some(Outcome::Renewed(Renewal { ttl, left_ms, .. })) = outcome else { break };
                if self.dice.percent(10) {
                    // A renewal at the last moment races with the expiry.
                    sleep_ms(left_ms.saturating_sub(self.dice.within(0..=4 * self.world.plan.latency_ms + 8))).await;
                } else if !self.pause(ttl.as_ms() / 16..=ttl.as_ms() / 2).await {
                    break;
                }
                outcome = self.insist(wish, renew).await;
            }
            self.pause(1..=500).await;
            if !self.dice.percent(self.world.plan.abandoned_percent) {
                join(self.insist(wish, end), self.maybe_send_late(wish, self.step_op(wish, end))).await;
            }
        };
        let copied = self.dice.pick(&[begin, begin, renew]);
        join(work, self.maybe_send_late(wish, self.step_op(wish, copied))).await;
    }

    /// Looks at the hold a few times, also without the owner's API key.
    async fn look(&self, wish: &Wish, ttl_ms: u64) {
        for _ in 0..self.dice.within(0..=2) {
            self.pause(1..=ttl_ms / 2).await;
            let (serial, by) =
                if self.dice.percent(70) { (Some(wish.serial), &wish.by) } else { (None, &Caller::Trusted) };
            self.ask(serial, by, self.step_op(wish, StepChange::Find)).await;
        }
    }

    /// Ends the hold, whatever its steps do. The owner may then come back, although the hold may still be there.
    async fn finish(&self, mut wish: Wish, grant: Grant) {
        self.pause(20..=grant.ttl.as_ms() / 2).await;
        if self.dice.percent(25) {
            self.renew_as_owner(&wish, &grant).await;
        }
        if self.dice.percent(self.world.plan.abandoned_percent / 2) {
            return;
        }
        wish.released = Some(grant.fence);
        let ended = self.end_hold(&wish, &grant).await;
        let come_back = async {
            match self.dice.within(1..=5) {
                1 => self.renew_as_owner(&wish, &grant).await,
                2 | 3 => self.acquire_again(wish.clone(), grant.fence, &ended).await,
                _ => {}
            }
        };
        join(come_back, self.deliver_late(&wish, grant.fence, &ended.late)).await;
    }

    async fn renew_as_owner(&self, wish: &Wish, grant: &Grant) {
        let asked = self.dice.percent(50).then(|| ttl(self.dice.magnitude(100..=TTL_MS_MAX)));
        let renew = Renew { ttl: asked, ..self.any_renewal(wish, grant) };
        let _whatever_comes = self.renew(self.any_call(0), wish, grant.fence, renew).await;
    }

    /// Releases a hold by its fence or by its token, or has it broken.
    async fn end_hold(&self, wish: &Wish, grant: &Grant) -> Ended {
        let is_by_fence = self.dice.percent(60);
        let release = |use_number| {
            if is_by_fence {
                self.step_op(wish, StepChange::Release(grant.fence, use_number))
            } else {
                release_by_token(wish, grant, None, use_number)
            }
        };
        if !self.sometimes(Kind::Break, 20) {
            return self.release_call(wish, grant.fence, LATE_RELEASE_PERCENT, release).await;
        }
        let late = self.dice.percent(LATE_COPY_PERCENT).then(|| release(0)).into_iter().collect();
        Ended { is_over: self.break_hold(wish, grant.fence).await, late, at_risk: Some(grant.fence) }
    }

    /// Returns whether the owner was told that it has the hold no longer.
    async fn break_hold(&self, wish: &Wish, fence: Fence) -> bool {
        let op =
            Op::Break(Break { holder_is_dead: self.dice.percent(40), ..break_of(wish.acquire.lock.clone(), fence) });
        self.world.judge.lock().give_up(wish.serial);
        for _ in 0..TRIES_MAX {
            if let Some(outcome) = self.ask(None, &Caller::Trusted, op.clone()).await {
                return says_over(&outcome);
            }
        }
        false
    }

    /// The owner's next acquire. If the old hold is over, it has to wait for that hold's steps.
    async fn acquire_again(&self, mut wish: Wish, old: Fence, ended: &Ended) {
        wish.released = ended.at_risk;
        self.pause(1..=100).await;
        let Some(grant) = self.acquire(&mut wish).await else { return };
        if ended.is_over && grant.fence == old {
            let text = format!("request {} gets its released hold back", wish.serial);
            fail(Rule::Steps, Some(&wish.acquire.lock), text);
        }
        self.pause(20..=1_000).await;
        let ended = self.end_hold(&wish, &grant).await;
        self.deliver_late(&wish, grant.fence, &ended.late).await;
    }

    /// Repeats a request until it is decided, for about as long as an election takes.
    async fn insist(&self, wish: &Wish, change: StepChange) -> Option<Outcome> {
        for _ in 0..2 * TRIES_MAX {
            if let Ok(outcome) = self.send_step(self.any_call(0), wish, change).await {
                return Some(outcome);
            }
            if !self.pause(20..=400).await {
                break;
            }
        }
        None
    }

    /// Sometimes sends the copy of a request that a proxy has held back. Nobody reads its response.
    async fn maybe_send_late(&self, wish: &Wish, op: Op) {
        if self.dice.percent(LATE_COPY_PERCENT) {
            sleep_ms(self.dice.magnitude(8..=3_000)).await;
            self.ask(Some(wish.serial), &wish.by, op).await;
        }
    }
}
