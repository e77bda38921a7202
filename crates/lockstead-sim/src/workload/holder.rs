//! The life of one hold: its grant, some renewals, and one of its ends.

use futures::future::join;
use lockstead_core::jobs::RunResult;
use lockstead_core::{
    Acquire, Break, BreakReason, Caller, Extent, Fence, Grant, LockKey, Op, Outcome, OutcomeView, Proof, Renew,
    Renewal, Share, Ttl,
};
use lockstead_raft::Reply;

use super::client::{Call, Client, Undecided};
use super::release::release_by_token;
use super::wish::{TTL_MS_MAX, Wish, owner_of, plain_acquire};
use super::{Kind, LOCK_PREFIX, lock, ttl};
use crate::judge::Claim;
use crate::plan::DRIFT_PPM_MAX;
use crate::report::Rule;
use crate::trace::{fail, now};
use crate::world::sleep_ms;

pub(super) const TRIES_MAX: u64 = 4;

/// The parts of an answer from which a client computes its deadline.
pub(super) struct Promise {
    pub(super) sent: u64,
    pub(super) waited_ms: u64,
    pub(super) left_ms: u64,
    pub(super) ttl: Ttl,
    /// The moment until which the hold surely lasts, by the TTL that was asked for.
    pub(super) lasts_until: u64,
}

/// The least true time in which the fastest clock counts this much, less its rounding.
pub(crate) fn at_least_ms(length_ms: u64) -> u64 {
    (length_ms * 1_000_000 / (1_000_000 + DRIFT_PPM_MAX)).saturating_sub(1)
}

pub(crate) fn break_of(lock: LockKey, fence: Fence) -> Break {
    Break { lock, fence, reason: BreakReason::parse("a test").expect("a short reason"), holder_is_dead: false }
}

impl Client {
    pub(super) async fn hold(&self) {
        let mut wish = self.wish().await;
        if wish.acquire.request_id.is_some() && self.sometimes(Kind::Cancel, 20) {
            wish.has_late_copy = true;
            join(self.hold_as(wish.clone()), self.send_late_copy(&wish, now())).await;
        } else {
            self.hold_as(wish).await;
        }
    }

    /// An owner on locks that nobody else wants. It never waits, so it renews and releases often even beside a crowd.
    pub(super) async fn keep_owning(self) {
        while self.pause(50..=400).await {
            let name = format!("{LOCK_PREFIX}owned-{}", now());
            let acquire = plain_acquire(lock(&name), self.dice.magnitude(300..=TTL_MS_MAX));
            let mut wish = self.register(acquire, (Caller::Trusted, None), Vec::new());
            wish.acquire.owner = Some(owner_of(wish.serial));
            wish.acquire.new_use = self.knows_uses();
            self.hold_as(wish).await;
        }
    }

    async fn hold_as(&self, mut wish: Wish) {
        let Some(mut grant) = self.acquire_beside_twin(&mut wish).await else { return };
        for _ in 0..self.dice.pick(&[0, 0, 1, 2, 6]) {
            if self.dice.percent(10) {
                // A renewal at the last moment races with the expiry.
                sleep_ms(grant.left_ms.saturating_sub(self.dice.within(0..=4 * self.world.plan.latency_ms + 8))).await;
            } else if !self.pause(1..=grant.ttl.as_ms() / 2).await {
                break;
            }
            if wish.may_come_back() && self.dice.percent(40) {
                // An earlier client may take over. It gives up the protection, so it comes before any release.
                wish.acquire.new_use &= self.dice.percent(85);
                grant = self.acquire(&mut wish).await.unwrap_or(grant);
            } else {
                let asked = self.dice.percent(50).then(|| ttl(self.dice.magnitude(100..=TTL_MS_MAX)));
                let renew = Renew { ttl: asked, ..self.any_renewal(&wish, &grant) };
                if let Ok(Outcome::Renewed(renewal)) = self.renew(self.any_call(0), &wish, grant.fence, renew).await {
                    grant.left_ms = renewal.left_ms;
                }
            }
        }
        self.pause(1..=500).await;
        let returns = if wish.may_come_back() { self.dice.pick(&[0, 0, 1, 1, 1, 3]) } else { 0 };
        for earlier_returns in 0..returns {
            // The judge knows only of a request's first release whether it is ahead.
            let next = if earlier_returns == 0 && wish.acquire.owner.is_some() && self.dice.percent(60) {
                self.acquire_behind_release(&mut wish, &grant).await
            } else {
                self.acquire_after_release(&mut wish, &grant).await
            };
            let Some(next) = next else { return };
            grant = next;
            self.pause(1..=500).await;
        }
        self.end(&wish, &grant).await;
    }

    async fn end(&self, wish: &Wish, grant: &Grant) {
        let Acquire { delay_ms, due, lock, .. } = &wish.acquire;
        if self.dice.percent(self.world.plan.abandoned_percent) {
            return;
        }
        if *delay_ms == 0
            && due.is_none()
            && wish.acquire.terms().share == Share::EXCLUSIVE
            && self.sometimes(Kind::Done, 15)
        {
            let renew = Renew { done: true, ..self.any_renewal(wish, grant) };
            let _whatever_comes = self.renew(self.any_call(0), wish, grant.fence, renew).await;
        } else if self.sometimes(Kind::Break, 6) {
            self.world.judge.lock().give_up(wish.serial);
            let op = Op::Break(Break { holder_is_dead: true, ..break_of(lock.clone(), grant.fence) });
            self.ask(None, &Caller::Trusted, op).await;
        } else {
            let results = [Some(RunResult::Done), Some(RunResult::Done), Some(RunResult::Failed), None];
            let result = self.dice.pick(&results).filter(|_| due.is_some());
            self.release_call(wish, grant.fence, 0, |number| release_by_token(wish, grant, result, number)).await;
        }
    }

    /// Sends one try, and counts on its grant. After a grant from a pool, the wish is for the lock that was granted.
    pub(crate) async fn try_acquire(&self, call: Call, wish: &mut Wish, first_sent: u64) -> Result<Outcome, Undecided> {
        let sent = now();
        let Reply { outcome, waited_ms } = self.send_acquire(call, wish, first_sent).await?;
        if let OutcomeView::Granted { from_pool: Some(lock), .. } = outcome.view() {
            self.world.judge.lock().granted_from_pool(wish.serial, lock);
            wish.acquire.extent = Extent::new(wish.acquire.terms().share, Vec::new());
            wish.acquire.lock = lock.clone();
        }
        if let Some(&Grant { fence, ttl, left_ms, fresh, renewed, .. }) = outcome.grant() {
            self.world.judge.lock().note_use(wish.serial, fence, sent);
            // The hold may be older than this call, and a request id finds it without renewing it.
            let asked_ms = if !wish.is_repeatable() || fresh || renewed { wish.acquire.ttl.as_ms() } else { 0 };
            let lasts_until = first_sent + at_least_ms(asked_ms);
            self.count_on(wish, fence, &Promise { sent, waited_ms, left_ms, ttl, lasts_until });
        }
        Ok(outcome)
    }

    fn count_on(&self, wish: &Wish, fence: Fence, promise: &Promise) {
        let claim = self.claim_of(wish, fence, promise);
        self.world.judge.lock().note_promise(fence, promise.lasts_until);
        if wish.released != Some(fence) {
            self.world.judge.lock().claim(wish.serial, claim);
        }
    }

    pub(super) fn claim_of(&self, wish: &Wish, fence: Fence, promise: &Promise) -> Claim {
        let Promise { sent, waited_ms, left_ms, ttl, lasts_until } = *promise;
        if left_ms > ttl.as_ms() {
            let text = format!("request {} is told that {left_ms} ms are left of {} ms", wish.serial, ttl.as_ms());
            fail(Rule::Terms, Some(&wish.acquire.lock), text);
        }
        let margin_ms = (ttl.as_ms() / 100 + waited_ms / 1_000).max(10);
        let works_until = sent + self.true_ms((waited_ms + left_ms).saturating_sub(margin_ms));
        let kept_until = works_until.max(lasts_until) + at_least_ms(wish.acquire.delay_ms);
        Claim { fence: Some(fence), works_until, kept_until }
    }

    /// A renewal through any of the hold's locks, by its token or its owner.
    pub(crate) fn any_renewal(&self, wish: &Wish, grant: &Grant) -> Renew {
        let owner = wish.acquire.owner.clone().filter(|_| self.dice.percent(50));
        let lock = self.dice.pick(&wish.acquire.terms().locks().collect::<Vec<_>>()).clone();
        Renew { lock, proof: owner.map_or(Proof::Token(Some(grant.token)), Proof::Owner), ttl: None, done: false }
    }

    pub(crate) async fn renew(
        &self,
        call: Call,
        wish: &Wish,
        fence: Fence,
        renew: Renew,
    ) -> Result<Outcome, Undecided> {
        let sent = now();
        let asked = renew.ttl;
        let outcome = self.send(call, Some(wish.serial), &wish.by, Op::Renew(renew)).await?.outcome;
        match &outcome {
            // An owner may have a later hold by now, from a try that was still under way.
            Outcome::Renewed(renewal) if renewal.fence == fence => {
                let owed_ms = asked.map_or_else(|| self.world.judge.lock().shortest_ttl_ms(fence, sent), Ttl::as_ms);
                let lasts_until = sent + at_least_ms(owed_ms);
                let Renewal { left_ms, ttl, .. } = *renewal;
                self.count_on(wish, fence, &Promise { sent, waited_ms: 0, left_ms, ttl, lasts_until });
            }
            Outcome::Renewed(_) | Outcome::NotHolder => self.world.judge.lock().check_gone(fence),
            _ => {}
        }
        Ok(outcome)
    }
}
