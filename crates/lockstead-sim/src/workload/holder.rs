//! The life of one hold: an acquire with its retries, some renewals, and one of its ends.

use lockstead_core::jobs::{Due, RunResult, Schedule};
use lockstead_core::name::{CronExpression, ZoneName};
use lockstead_core::{
    Acquire, Break, BreakReason, Caller, Extent, Fence, Grant, LockKey, Mode, Op, Outcome, OwnerName, Proof, Release,
    Renew, Share, Ttl, WallTime,
};

use super::client::{Client, Undecided};
use super::{Kind, OWNER_PREFIX, lock, request_id, ttl};
use crate::judge::{Claim, Request, Serial, label_of};
use crate::plan::DRIFT_PPM_MAX;
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};
use crate::world::EPOCH_MS;

pub(super) const TTL_MS_MAX: u64 = 4_000;
pub(super) const DELAY_MS_MAX: u64 = 800;
const WAIT_MS_MAX: u64 = 12_000;
const TRIES_MAX: u64 = 4;
const PERIOD_MS: u64 = 1_500;
/// The job whose record is reset and forgotten, so that its periods may succeed again.
pub(super) const RESET_JOB: &str = "job/reset";

/// A request, and the key that it is sent with.
struct Wish {
    serial: Serial,
    acquire: Acquire,
    by: Caller,
}

/// The parts of an answer from which a client computes its deadline.
struct Promise {
    sent: u64,
    waited_ms: u64,
    left_ms: u64,
    ttl: Ttl,
    /// The moment until which the hold surely lasts, by the TTL that was asked for.
    lasts_until: u64,
}

pub(super) fn plain_acquire(lock: LockKey, serial: Serial, ttl: Ttl) -> Acquire {
    Acquire {
        lock,
        ttl,
        wait_ms: 0,
        queued_ms: 0,
        owner: None,
        request_id: Some(request_id(serial, 0)),
        delay_ms: 0,
        metadata: label_of(serial),
        unless_done: false,
        mode: Mode::Exclusive,
        extent: Extent::default(),
        due: None,
    }
}

/// The least true time in which the fastest clock counts this much, less its rounding.
pub(super) fn at_least_ms(length_ms: u64) -> u64 {
    (length_ms * 1_000_000 / (1_000_000 + DRIFT_PPM_MAX)).saturating_sub(1)
}

pub(super) fn break_of(lock: LockKey, fence: Fence) -> Break {
    Break { lock, fence, reason: BreakReason::parse("a test").expect("a short reason"), holder_is_dead: false }
}

impl Client {
    pub(super) async fn hold(&self) {
        let mut wish = self.wish().await;
        let Some(mut grant) = self.acquire(&mut wish).await else { return };
        for _ in 0..self.dice.pick(&[0, 0, 1, 2, 6]) {
            if !self.pause(1..=grant.ttl.as_ms() / 2).await {
                break;
            }
            if wish.acquire.owner.is_some() && self.dice.percent(40) {
                grant = self.acquire(&mut wish).await.unwrap_or(grant);
            } else {
                self.renew(&wish, &grant, Ending::No).await;
            }
        }
        self.pause(1..=500).await;
        match self.dice.within(1..=16) {
            _ if self.dice.percent(self.world.plan.abandoned_percent) => {}
            1 if wish.acquire.delay_ms == 0 && wish.acquire.terms().share == Share::EXCLUSIVE => {
                self.renew(&wish, &grant, Ending::Done).await;
            }
            2 if self.sometimes(Kind::Break, 100) => {
                self.world.judge.lock().give_up(wish.serial);
                let op = Op::Break(Break { holder_is_dead: true, ..break_of(wish.acquire.lock, grant.fence) });
                self.ask(None, &Caller::Trusted, op).await;
            }
            _ => self.release(&wish, &grant).await,
        }
    }

    async fn wish(&self) -> Wish {
        let (dice, due) = (&self.dice, self.sometimes(Kind::Job, 20).then(|| self.due()));
        let (mut locks, mut share) = (vec![self.any_lock()], Share::EXCLUSIVE);
        if due.is_some() {
            locks = vec![lock(dice.pick(&["job/once", "job/once", RESET_JOB]))];
        } else if self.sometimes(Kind::Shared, 30) {
            share = Share::SHARED;
        } else if self.sometimes(Kind::Semaphore, 40) {
            share = Share::semaphore(dice.pick(&[1, 1, 2]), dice.pick(&[2, 3, 3, 4])).expect("within the limit");
        }
        let mut pool = Vec::new();
        if due.is_none() && self.sometimes(Kind::Pool, 30) {
            for lock in [locks[0].clone(), self.any_lock(), self.any_lock()] {
                if !pool.contains(&lock) {
                    pool.push(lock);
                }
            }
        } else if due.is_none() && self.sometimes(Kind::Set, 25) {
            locks.extend([self.any_lock(), self.any_lock()]);
            locks.sort();
            locks.dedup();
        }
        let behind = if dice.percent(40) { self.waiters_of(&locks[0]).await } else { Vec::new() };
        let (by, key) = self.any_key();
        let (period, is_of_reset_job) = (due.as_ref().map(|due| due.period), locks[0].name() == RESET_JOB);
        let request = Request {
            locks: locks.clone(),
            pool: pool.clone(),
            share,
            key,
            period,
            is_of_reset_job,
            behind,
            ..Request::default()
        };
        let serial = self.world.judge.lock().register(request);
        let has_owner = due.is_none() && pool.is_empty() && self.sometimes(Kind::Owner, 25);
        let plain = plain_acquire(locks.remove(0), serial, ttl(dice.magnitude(100..=TTL_MS_MAX)));
        let acquire = Acquire {
            wait_ms: if dice.percent(25) { 0 } else { dice.magnitude(50..=WAIT_MS_MAX) },
            owner: has_owner.then(|| OwnerName::parse(&format!("{OWNER_PREFIX}{serial}")).expect("a short name")),
            request_id: plain.request_id.clone().filter(|_| dice.percent(if has_owner { 30 } else { 90 })),
            delay_ms: if self.sometimes(Kind::Delay, 30) { dice.within(1..=DELAY_MS_MAX) } else { 0 },
            mode: share.mode(),
            extent: if pool.is_empty() { Extent::new(share, locks) } else { Extent::of_pool(share, pool.split_off(1)) },
            due: due.map(Box::new),
            ..plain
        };
        Wish { serial, acquire, by }
    }

    /// A run of a job, by a wall clock that is up to two periods behind.
    fn due(&self) -> Due {
        let expression = CronExpression::parse("* * * * *").expect("a short text");
        let schedule = Schedule { expression, zone: ZoneName::parse("UTC").expect("a short text") };
        let at = EPOCH_MS + now() - self.dice.magnitude(1..=2 * PERIOD_MS);
        Due { schedule, at: WallTime(at), period: WallTime(at - at % PERIOD_MS), agreeing_zones: Vec::new() }
    }

    /// After a grant from a pool, the wish is for the lock that was granted.
    async fn acquire(&self, wish: &mut Wish) -> Option<Grant> {
        let (first_sent, mut is_refused) = (now(), true);
        let (serial, may_repeat) = (wish.serial, wish.acquire.request_id.is_some() || wish.acquire.owner.is_some());
        for _ in 0..TRIES_MAX {
            let (sent, since) = (now(), self.world.judge.lock().committed());
            // No clock runs so slow that this would be more than the client has waited.
            let queued_ms = (sent - first_sent) * 98 / 100;
            let wait_ms = wish.acquire.wait_ms.saturating_sub(queued_ms);
            let (mut call, leaves) = (self.any_call(wait_ms, Some(serial)), self.sometimes(Kind::Cancel, 20));
            if leaves {
                let limit = if self.dice.percent(50) { &mut call.patience_ms } else { &mut call.time_left_ms };
                *limit = self.dice.magnitude(1..=500);
            }
            match self.send(call, &wish.by, Op::Acquire(Acquire { wait_ms, queued_ms, ..wish.acquire.clone() })).await {
                Ok(reply) => {
                    if let Outcome::GrantedFromPool(grant, lock) = &reply.outcome {
                        if !grant.fresh && !is_refused && *lock != wish.acquire.lock {
                            count(Rare::RetryFoundPoolGrant);
                        }
                        self.world.judge.lock().granted_from_pool(serial, lock);
                        wish.acquire.extent = Extent::new(wish.acquire.terms().share, Vec::new());
                        wish.acquire.lock = lock.clone();
                    }
                    if let Some(grant) = reply.outcome.grant().cloned() {
                        if !grant.fresh && !is_refused {
                            count(Rare::RetryFoundGrant);
                        }
                        // An owner's hold may be older than this acquire, and a request id finds it without renewing it.
                        let asked_ms =
                            if wish.acquire.owner.is_some() && !grant.fresh { 0 } else { wish.acquire.ttl.as_ms() };
                        let lasts_until = first_sent + at_least_ms(asked_ms);
                        let (waited_ms, left_ms) = (reply.waited_ms, grant.left_ms);
                        self.count_on(wish, &grant, &Promise { sent, waited_ms, left_ms, ttl: grant.ttl, lasts_until });
                        return Some(grant);
                    }
                    self.world.judge.lock().check_refusal(serial, since, &reply.outcome);
                    break;
                }
                Err(why) => is_refused &= why == Undecided::NoEffect,
            }
            if !(is_refused || may_repeat) || (leaves && self.dice.percent(70)) || !self.pause(1..=200).await {
                break;
            }
        }
        // An owner acquires more than once, and an earlier time may have been granted.
        if is_refused && wish.acquire.owner.is_none() {
            self.world.judge.lock().refused(serial);
        }
        None
    }

    fn count_on(&self, wish: &Wish, grant: &Grant, promise: &Promise) {
        let Promise { sent, waited_ms, left_ms, ttl, lasts_until } = *promise;
        if left_ms > ttl.as_ms() {
            let text = format!("request {} is told that {left_ms} ms are left of {} ms", wish.serial, ttl.as_ms());
            fail(Rule::Terms, Some(&wish.acquire.lock), text);
        }
        let margin_ms = (ttl.as_ms() / 100 + waited_ms / 1_000).max(10);
        let works_until = sent + self.true_ms((waited_ms + left_ms).saturating_sub(margin_ms));
        let kept_until = works_until.max(lasts_until) + at_least_ms(wish.acquire.delay_ms);
        self.world.judge.lock().claim(wish.serial, Claim { fence: Some(grant.fence), works_until, kept_until });
    }

    async fn renew(&self, wish: &Wish, grant: &Grant, ending: Ending) {
        let asked = self.dice.percent(50).then(|| ttl(self.dice.magnitude(100..=TTL_MS_MAX)));
        let owner = wish.acquire.owner.clone().filter(|_| self.dice.percent(50));
        let proof = owner.map_or(Proof::Token(Some(grant.token)), Proof::Owner);
        let lock = self.dice.pick(&wish.acquire.terms().locks().collect::<Vec<_>>()).clone();
        let (op, sent) = (Op::Renew(Renew { lock, proof, ttl: asked, done: ending == Ending::Done }), now());
        match self.ask(Some(wish.serial), &wish.by, op).await {
            // An owner may have a later hold by now, from a try that was still under way.
            Some(Outcome::Renewed(renewal)) if renewal.fence == grant.fence => {
                let lasts_until = sent + at_least_ms(asked.map_or(0, Ttl::as_ms));
                let (left_ms, ttl) = (renewal.left_ms, renewal.ttl);
                self.count_on(wish, grant, &Promise { sent, waited_ms: 0, left_ms, ttl, lasts_until });
            }
            Some(Outcome::NotHolder) => self.world.judge.lock().check_gone(grant.fence),
            _ => {}
        }
    }

    async fn release(&self, wish: &Wish, grant: &Grant) {
        let results = [Some(RunResult::Done), Some(RunResult::Done), Some(RunResult::Failed), None];
        let result = self.dice.pick(&results).filter(|_| wish.acquire.due.is_some());
        let op = Op::Release(Release { lock: wish.acquire.lock.clone(), token: Some(grant.token), result });
        self.world.judge.lock().give_up(wish.serial);
        for _ in 0..TRIES_MAX {
            let Some(outcome) = self.ask(Some(wish.serial), &wish.by, op.clone()).await else { continue };
            let mut judge = self.world.judge.lock();
            if matches!(outcome, Outcome::Released | Outcome::NotHolder) {
                judge.check_gone(grant.fence);
            }
            if outcome == Outcome::Released && result == Some(RunResult::Done) {
                judge.succeeded(wish.serial, grant.fence);
            }
            return;
        }
    }
}

/// Whether a renewal says that the work is done, so that the hold only keeps its lock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    No,
    Done,
}
