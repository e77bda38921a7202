//! The random work of a program. Each habit is a task, and a program has only some of them.

use std::ops::RangeInclusive;
use std::time::Duration;

use lockstead_core::{LockKey, Share};

use super::caller::{Caller, Manner, Order};
use super::identity::Identities;
use crate::dice::Dice;
use crate::judge::{Ending, Intent, Request};
use crate::workload::{DELAY_MS_MAX, LOCK_PREFIX, TTL_MS_MAX, lock, request_id};
use crate::world::sleep_ms;

/// A lock with this TTL outlasts all faults, so its expiry can't hide that a client has left it behind.
const LONG_TTL_MS: u64 = 600_000;
/// A guard with this TTL outlasts any failover.
pub(super) const LEADER_TTL_MS: u64 = 20_000;
/// More than one poll.
const WAIT_MS_MAX: u64 = 8_000;
/// More than a client admits at first.
const BURST_MAX: u64 = 80;
/// A program begins with a use of each identity that lasts until a late release of the program before it has arrived.
const FIRST_USE_MS: RangeInclusive<u64> = 600..=1_200;

impl Caller {
    pub(super) fn start_habits(self, Identities { as_owner, by_request_id }: Identities) {
        tokio::spawn(self.clone().keep_serving());
        tokio::spawn(self.clone().keep_leading());
        for _ in 0..self.dice.within(1..=4) {
            tokio::spawn(self.clone().keep_locking());
        }
        if let Some(identity) = as_owner {
            tokio::spawn(self.clone().keep_owning(self.order_of(&identity)));
        }
        if self.dice.percent(30) {
            tokio::spawn(self.clone().keep_bursting());
        }
        if let Some(identity) = by_request_id {
            let mut order = self.order_of(&identity);
            order.lock = order.lock.request_id(request_id(order.serial, 0).as_str());
            for _ in 0..self.dice.within(1..=3) {
                tokio::spawn(self.clone().keep_repeating(order.clone()));
            }
        }
    }

    /// A patient caller whose work outlasts a renewal, so that each program shows whether it makes progress.
    async fn keep_serving(self) {
        while self.pause(100).await {
            let ttl_ms = self.dice.within(TTL_MS_MAX / 2..=TTL_MS_MAX);
            let order = self.private_order(ttl_ms, 0);
            let work_ms = self.dice.within(ttl_ms / 2..=2 * ttl_ms);
            if let Some(held) = self.work_with_guard(&order, 0, Manner::Patient, work_ms).await {
                self.release(held, Manner::Patient).await;
            }
        }
    }

    /// Holds one lock for as long as it can, as an elected leader does.
    async fn keep_leading(self) {
        while self.pause(100).await {
            let order = self.private_order(LEADER_TTL_MS, 0);
            if let Some(held) = self.work_with_guard(&order, 0, Manner::Patient, LONG_TTL_MS).await {
                self.release(held, Manner::Patient).await;
            }
        }
    }

    async fn keep_locking(self) {
        while self.pause(1_000).await {
            let delay_ms = if self.dice.percent(20) { self.dice.within(1..=DELAY_MS_MAX) } else { 0 };
            match self.dice.within(1..=10) {
                1 => self.do_once().await,
                2..=4 => self.use_guard(&self.private_order(LONG_TTL_MS, delay_ms)).await,
                _ => self.use_guard(&self.contended_order(delay_ms)).await,
            }
        }
    }

    /// Many callers at once, so that requests queue in the client and travel in batches.
    async fn keep_bursting(self) {
        while !self.is_over() {
            let ttl_ms = self.dice.pick(&[self.any_ttl_ms(), self.any_ttl_ms(), LONG_TTL_MS]);
            for _ in 0..self.dice.magnitude(8..=BURST_MAX) {
                let caller = self.clone();
                tokio::spawn(async move { caller.use_guard(&caller.private_order(ttl_ms, 0)).await });
            }
            sleep_ms(self.dice.within(3_000..=15_000)).await;
        }
    }

    /// Takes guards with a request id that other tasks use too.
    async fn keep_repeating(self, order: Order) {
        if let Some(held) = self.work_with_guard(&order, 0, Manner::Patient, self.dice.within(FIRST_USE_MS)).await {
            self.release(held, self.any_manner()).await;
        }
        while self.pause(2_000).await {
            self.use_guard(&order).await;
        }
    }

    async fn keep_owning(self, order: Order) {
        self.work_as_owner(&order, Manner::Patient, self.dice.within(FIRST_USE_MS), self.any_manner()).await;
        while self.pause(500).await {
            self.work_as_owner(&order, self.any_manner(), self.dice.magnitude(8..=1_000), self.any_manner()).await;
        }
    }

    /// Keeps a lock after its work.
    async fn do_once(&self) {
        let order = self.private_order(self.any_ttl_ms(), 0);
        let work = self.work_with_guard(&order, 0, self.any_manner(), self.dice.magnitude(1..=1_000));
        if let Some((number, guard)) = work.await {
            let length_ms = self.any_ttl_ms();
            let end = self.judge.lock().use_ends(number, Ending::Keep { length_ms });
            if let Some(result) = self.any_manner().drive(guard.keep(Duration::from_millis(length_ms))).await {
                self.judge.lock().end_returns(&end, &result);
            }
        }
    }

    async fn use_guard(&self, order: &Order) {
        let wait_ms = self.dice.pick(&[0, self.dice.magnitude(10..=WAIT_MS_MAX), WAIT_MS_MAX]);
        let work_ms = self.dice.magnitude(8..=TTL_MS_MAX);
        if let Some(held) = self.work_with_guard(order, wait_ms, self.any_manner(), work_ms).await {
            self.release(held, self.any_manner()).await;
        }
    }

    fn any_manner(&self) -> Manner {
        let after_ms = self.dice.magnitude(1..=2_000);
        match self.dice.within(1..=10) {
            1..=3 => Manner::Drops { after_ms },
            4 => Manner::Stalls { after_ms, length_ms: self.dice.magnitude(10..=8_000) },
            _ => Manner::Patient,
        }
    }

    fn any_ttl_ms(&self) -> u64 {
        self.dice.magnitude(300..=TTL_MS_MAX)
    }

    fn intent(&self, ttl_ms: u64) -> Intent {
        Intent { program: self.program, ttl_ms, is_repeatable: false, is_private: false }
    }

    fn private_order(&self, ttl_ms: u64, delay_ms: u64) -> Order {
        let request = Request { locks: vec![new_lock(&self.dice)], delay_ms, ..Request::default() };
        self.order(request, Intent { is_private: true, ..self.intent(ttl_ms) })
    }

    fn contended_order(&self, delay_ms: u64) -> Order {
        let common = common_locks(&self.dice);
        let mut request = Request { locks: common[..1].to_vec(), delay_ms, ..Request::default() };
        match self.dice.within(1..=8) {
            1 => request.share = Share::SHARED,
            2 => request.share = Share::semaphore(1, 2).expect("within the limit"),
            3 => request.locks = common[..2].to_vec(),
            4 => request.pool = common[..2].to_vec(),
            _ => {}
        }
        // A node sorts the names of one hold.
        request.locks.sort();
        self.order(request, self.intent(self.any_ttl_ms()))
    }
}

pub(super) fn new_lock(dice: &Dice) -> LockKey {
    lock(&format!("{LOCK_PREFIX}private-{:x}", dice.within(0..=1 << 48)))
}

pub(super) fn common_locks(dice: &Dice) -> Vec<LockKey> {
    dice.shuffled(["a", "b", "c"].map(|name| lock(&format!("{LOCK_PREFIX}common-{name}"))).into())
}
