//! One call that releases a lock, the copies of it that a proxy delivers late, and the acquire that follows it.

use futures::future::{join, join_all};
use lockstead_core::jobs::RunResult;
use lockstead_core::{Fence, Grant, Op, Outcome, Release};

use super::client::{Call, Client, Undecided};
use super::holder::TRIES_MAX;
use super::request_id;
use super::wish::Wish;
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail};
use crate::world::sleep_ms;

/// The end of a call that was meant to end a hold.
pub(super) struct Ended {
    /// The client was told that it has the hold no longer.
    pub(super) is_over: bool,
    /// The releases that a proxy still has.
    pub(super) late: Vec<Op>,
    /// The hold, if the call may still end it after the client has acquired it again.
    pub(super) at_risk: Option<Fence>,
}

pub(crate) fn release_by_token(wish: &Wish, grant: &Grant, result: Option<RunResult>, use_number: u64) -> Op {
    Op::Release(Release { lock: wish.acquire.lock.clone(), token: Some(grant.token), result, use_number })
}

/// Whether the outcome of a release or a break says that the holder has its hold no longer.
pub(super) fn says_over(outcome: &Outcome) -> bool {
    !matches!(outcome, Outcome::OtherUse(_) | Outcome::Denied(_))
}

impl Client {
    /// Sends the release that `op_for` makes for a use number, and repeats it with the number that it is told.
    ///
    /// A proxy keeps a copy of each try with a chance of `late_percent`. Most often that is the only copy, and the client
    /// gives up.
    pub(super) async fn release_call(
        &self,
        wish: &Wish,
        fence: Fence,
        late_percent: u64,
        op_for: impl Fn(u64) -> Op,
    ) -> Ended {
        let mut ended = Ended { is_over: false, late: Vec::new(), at_risk: (!wish.acquire.new_use).then_some(fence) };
        let mut use_number = 0;
        self.world.judge.lock().release_call_begins(wish.serial, fence);
        for _ in 0..=TRIES_MAX {
            let op = op_for(use_number);
            if self.dice.percent(late_percent) {
                ended.late.push(op.clone());
                if self.dice.percent(70) {
                    break;
                }
            }
            match self.send_release(self.any_call(0), wish, fence, op).await {
                Ok(Outcome::OtherUse(told)) => {
                    count(Rare::ReleaseRepeated);
                    use_number = told;
                }
                Ok(outcome) => {
                    ended.is_over = says_over(&outcome);
                    break;
                }
                // A try that has timed out may arrive late by itself.
                Err(_) if self.dice.percent(late_percent) => break,
                Err(_) => {}
            }
        }
        self.world.judge.lock().release_call_ends(fence);
        ended
    }

    /// A release call of one try, which names the use number 0.
    pub(crate) async fn release(
        &self,
        call: Call,
        wish: &Wish,
        grant: &Grant,
        result: Option<RunResult>,
    ) -> Result<Outcome, Undecided> {
        self.world.judge.lock().release_call_begins(wish.serial, grant.fence);
        let outcome = self.send_release(call, wish, grant.fence, release_by_token(wish, grant, result, 0)).await;
        self.world.judge.lock().release_call_ends(grant.fence);
        outcome
    }

    /// Sends one copy of a release, by token or by fence.
    pub(crate) async fn send_release(
        &self,
        call: Call,
        wish: &Wish,
        fence: Fence,
        op: Op,
    ) -> Result<Outcome, Undecided> {
        let outcome = self.send(call, Some(wish.serial), &wish.by, op).await?.outcome;
        if says_over(&outcome) {
            self.world.judge.lock().check_gone(fence);
        }
        Ok(outcome)
    }

    /// Sends the releases that a proxy has kept. It tries for about as long as an election takes, and tells nobody the outcome.
    pub(super) async fn deliver_late(&self, wish: &Wish, fence: Fence, late: &[Op]) {
        let deliver = async |op: &Op| {
            sleep_ms(self.dice.magnitude(8..=2_000)).await;
            for _ in 0..2 * TRIES_MAX {
                let outcome = self.send_release(self.any_call(0), wish, fence, op.clone()).await;
                if outcome.is_ok() || !self.pause(20..=400).await {
                    break;
                }
            }
        };
        join_all(late.iter().map(deliver)).await;
    }

    /// A client acquires again after its release call, as a restarted program does. With `new_use` it counts on any grant,
    /// until all copies of that release have arrived.
    pub(super) async fn acquire_after_release(&self, wish: &mut Wish, old: &Grant) -> Option<Grant> {
        let earlier = wish.clone();
        let ended =
            self.release_call(&earlier, old.fence, 50, |number| release_by_token(&earlier, old, None, number)).await;
        wish.released = ended.at_risk;
        let acquire = async {
            self.pause(1..=100).await;
            self.acquire(wish).await
        };
        join(acquire, self.deliver_late(&earlier, old.fence, &ended.late)).await.0
    }

    /// An owner acquires again while its release call is still under way, so it can't count on the old hold.
    ///
    /// The release must not end a new hold. If it reaches the leader first, the owner must not get the old hold back.
    pub(super) async fn acquire_behind_release(&self, wish: &mut Wish, old: &Grant) -> Option<Grant> {
        let serial = wish.serial;
        let earlier = wish.clone();
        wish.released = Some(old.fence);
        wish.acquire.request_id = self.dice.percent(50).then(|| request_id(serial, self.dice.within(2..=1 << 40)));
        let is_ahead = || self.world.judge.lock().is_release_ahead(serial);
        let acquire = async {
            sleep_ms(self.dice.magnitude(2..=60)).await;
            let was_ahead = is_ahead();
            (was_ahead, self.acquire(wish).await)
        };
        let any_call = self.any_call(0);
        let leader = self.world.leader().filter(|_| self.dice.percent(60));
        let call = Call { number: leader.unwrap_or(any_call.number), ..any_call };
        let (released, (was_ahead, grant)) = join(self.release(call, &earlier, old, None), acquire).await;
        let grant = grant?;
        if was_ahead && is_ahead() && released == Ok(Outcome::Released) {
            count(Rare::AcquireBehindRelease);
            if grant.fence == old.fence {
                let text = format!("request {serial} gets its hold back, and its earlier release then ends it");
                fail(Rule::NoEarlyEnd, Some(&wish.acquire.lock), text);
            }
        }
        Some(grant)
    }
}
