//! The locks of a Redis client, which are taken, retimed and ended by swaps on the same names as all other locks.
//!
//! The client stands in for the server's evaluation of commands. Each swap goes through the server's own loop, which sends
//! it again and finds out what has become of it.

use lockstead_api::REQUEST_GRACE_MS;
use lockstead_core::swap::{Change, Standing, Step, Swap};
use lockstead_core::{Caller, LockKey, Op, Outcome, Share};

use super::client::{Call, Client, Undecided};
use super::holder::at_least_ms;
use super::wish::TTL_MS_MAX;
use super::{request_id, ttl};
use crate::judge::{Claim, Request, Serial, label_of};
use crate::tally::Rare;
use crate::trace::{count, now};

impl Client {
    /// Each lock becomes a hold of its own, so it is a request of its own.
    pub(super) async fn hold_as_redis(&self) {
        let locks = self.some_locks(self.dice.pick(&[1, 1, 3]));
        let request =
            |lock: &LockKey| Request { locks: vec![lock.clone()], share: Share::EXCLUSIVE, ..Request::default() };
        let serials: Vec<_> = locks.iter().map(|lock| self.world.judge.lock().register(request(lock))).collect();
        let mut expected = vec![Standing::Free; locks.len()];
        for number in 0..3 {
            let (sent, ttl_ms) = (now(), self.dice.magnitude(100..=TTL_MS_MAX));
            let is_end = number == 2 || number == 1 && self.dice.percent(50);
            let change = |serial: Serial| match number {
                _ if is_end => Change::End,
                0 => Change::Take(ttl(ttl_ms), label_of(serial)),
                _ => Change::Retime(ttl(ttl_ms), label_of(serial)),
            };
            // A new time may be shorter than the old one.
            for serial in &serials {
                self.world.judge.lock().give_up(*serial);
            }
            let steps = locks.iter().zip(expected).zip(&serials);
            let steps = steps.map(|((lock, expected), serial)| Step {
                lock: lock.clone(),
                expected,
                change: Some(change(*serial)),
            });
            let outcome = self.swap(serials[0], number, steps.collect()).await;
            self.world.judge.lock().check_together(&serials);
            if outcome != Some(Outcome::Swapped) || is_end {
                return;
            }
            count(if locks.len() > 1 { Rare::SwapOfSeveral } else { Rare::Swap });
            let until = sent + at_least_ms(ttl_ms);
            for serial in &serials {
                self.world.judge.lock().claim(*serial, Claim { fence: None, works_until: until, kept_until: until });
            }
            let Some(standings) = self.own_standings(serials[0], number, &locks).await else { return };
            expected = standings;
            // After a long pause, somebody else may have the locks.
            self.pause(ttl_ms / 8..=3 * ttl_ms).await;
        }
    }

    /// Looks at the locks, and returns how they stand if this step was the last to change them.
    async fn own_standings(&self, serial: Serial, number: u64, locks: &[LockKey]) -> Option<Vec<Standing>> {
        let steps = locks.iter().map(|lock| Step { lock: lock.clone(), expected: Standing::Free, change: None });
        let Outcome::Seen(found) = self.swap(serial, 9, steps.collect()).await? else { return None };
        let own = request_id(serial, number);
        let is_own = |standing: &Standing| matches!(standing, Standing::Open { request_id, .. } if *request_id == own);
        found.into_iter().map(|found| Some(found.standing).filter(is_own)).collect()
    }

    /// Has any node settle a swap. Returns the outcome if there is one.
    async fn swap(&self, serial: Serial, number: u64, steps: Vec<Step>) -> Option<Outcome> {
        let swap = Swap { request_id: request_id(serial, number), steps };
        self.swap_at(self.any_call(0).number, serial, swap).await.ok()
    }

    pub(crate) async fn swap_at(&self, machine: usize, serial: Serial, swap: Swap) -> Result<Outcome, Undecided> {
        let call = Call::to(machine, REQUEST_GRACE_MS);
        let reply = self.send(call, Some(serial), &Caller::Trusted, Op::Swap(swap.clone())).await;
        if reply == Err(Undecided::NoEffect) {
            self.world.judge.lock().check_not_applied(&swap);
        }
        reply.map(|reply| reply.outcome)
    }
}
