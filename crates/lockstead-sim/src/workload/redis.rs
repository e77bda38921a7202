//! A lock of a Redis client, which is taken, retimed and ended by swaps on the same names as all other locks.

use lockstead_core::swap::{Change, Found, Standing, Step, Swap};
use lockstead_core::{Caller, LockKey, Op, Outcome, Share};

use super::client::Client;
use super::holder::{TTL_MS_MAX, at_least_ms};
use super::{request_id, ttl};
use crate::judge::{Claim, Request, Serial, label_of};
use crate::tally::Rare;
use crate::trace::{count, now};

impl Client {
    pub(super) async fn hold_as_redis(&self) {
        let lock = self.any_lock();
        let request = Request { locks: vec![lock.clone()], share: Share::EXCLUSIVE, ..Request::default() };
        let serial = self.world.judge.lock().register(request);
        let mut expected = Standing::Free;
        for number in 0..3 {
            let (sent, ttl_ms) = (now(), self.dice.magnitude(100..=TTL_MS_MAX));
            let change = match number {
                0 => Change::Take(ttl(ttl_ms), label_of(serial)),
                1 if self.dice.percent(50) => Change::Retime(ttl(ttl_ms), label_of(serial)),
                _ => Change::End,
            };
            // A new time may be shorter than the old one.
            self.world.judge.lock().give_up(serial);
            let step = Step { lock: lock.clone(), expected, change: Some(change.clone()) };
            if self.swap(serial, number, step).await != Some(Outcome::Swapped) || change == Change::End {
                return;
            }
            count(Rare::Swap);
            let until = sent + at_least_ms(ttl_ms);
            self.world.judge.lock().claim(serial, Claim { fence: None, works_until: until, kept_until: until });
            self.pause(1..=2 * ttl_ms).await;
            let Some(standing) = self.own_standing(serial, number, &lock).await else { return };
            expected = standing;
        }
    }

    /// Looks at the lock, and returns how it stands if this step was the last to change it.
    async fn own_standing(&self, serial: Serial, number: u64, lock: &LockKey) -> Option<Standing> {
        let step = Step { lock: lock.clone(), expected: Standing::Free, change: None };
        let Outcome::Seen(mut found) = self.swap(serial, 9, step).await? else { return None };
        let Found { standing, .. } = found.pop()?;
        matches!(&standing, Standing::Open { request_id: last, .. } if *last == request_id(serial, number))
            .then_some(standing)
    }

    /// Sends a swap, and once more if its outcome is unknown.
    async fn swap(&self, serial: Serial, number: u64, step: Step) -> Option<Outcome> {
        let op = Op::Swap(Swap { request_id: request_id(serial, number), steps: vec![step] });
        match self.ask(Some(serial), &Caller::Trusted, op.clone()).await {
            None => self.ask(Some(serial), &Caller::Trusted, op).await,
            outcome => outcome,
        }
    }
}
