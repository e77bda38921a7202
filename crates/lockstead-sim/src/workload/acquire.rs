//! One call that takes a lock: its tries, polls and copies, and the cancel that follows them.

use futures::future::join;
use lockstead_core::{Acquire, Cancel, Fence, Grant, HeldBy, Op, Outcome};
use lockstead_raft::Reply;

use super::client::{Call, Client, Undecided};
use super::holder::TRIES_MAX;
use super::wish::Wish;
use super::{Kind, request_id};
use crate::tally::Rare;
use crate::trace::{count, now};
use crate::world::sleep_ms;

impl Client {
    /// A second caller with the same owner may ask at about the same time. It counts on its grant too.
    pub(super) async fn acquire_beside_twin(&self, wish: &mut Wish) -> Option<Grant> {
        if wish.acquire.owner.is_none() || self.dice.percent(50) {
            return self.acquire(wish).await;
        }
        let mut twin = self.twin_of(wish);
        let of_twin = async {
            self.pause(1..=200).await;
            self.acquire(&mut twin).await
        };
        let (own, of_twin) = join(self.acquire(wish), of_twin).await;
        if own.as_ref().zip(of_twin.as_ref()).is_some_and(|(own, of_twin)| own.fence == of_twin.fence) {
            count(Rare::SharedByOwner);
        }
        own.or(of_twin)
    }

    pub(super) async fn acquire(&self, wish: &mut Wish) -> Option<Grant> {
        let asked = wish.acquire.clone();
        let grant = self.keep_trying(wish).await;
        let cancel_percent = if grant.is_none() || wish.has_late_copy { 70 } else { 15 };
        if !wish.has_chosen_id && self.sometimes(Kind::Cancel, cancel_percent) {
            self.cancel(wish, asked, grant.as_ref().map(|grant| grant.fence)).await;
        }
        grant
    }

    async fn keep_trying(&self, wish: &mut Wish) -> Option<Grant> {
        let (first_sent, first_choice, mut is_refused) = (now(), wish.acquire.lock.clone(), !wish.has_late_copy);
        let polls = wish.acquire.request_id.is_some() && self.sometimes(Kind::Poll, 40);
        let poll_ms = if polls { self.dice.pick(&[0, 100, 300, 1_000]) } else { wish.acquire.wait_ms };
        let may_repeat = wish.acquire.request_id.is_some() || wish.acquire.owner.is_some();
        for _ in 0..TRIES_MAX {
            let wait_ms = wish.acquire.wait_ms.saturating_sub(queued_ms(first_sent));
            let (mut call, leaves) = (self.any_call(wait_ms), self.sometimes(Kind::Leave, 20));
            if leaves {
                let limit = if self.dice.percent(50) { &mut call.patience_ms } else { &mut call.time_left_ms };
                // Half of the callers leave while a grant without a wait would be on its way.
                let way_ms = 5 * self.world.plan.latency_ms + 3 * self.world.plan.sync_ms;
                *limit = self.dice.pick(&[self.dice.magnitude(1..=500), self.dice.within(1..=way_ms)]);
            }
            // A second copy goes to any node, and its caller soon closes it, as a client does that asks two nodes at once.
            let (copy, has_copy) = (wish.clone(), may_repeat && self.sometimes(Kind::Copy, 25));
            is_refused &= !has_copy;
            let of_copy = async {
                if has_copy {
                    let call = Call { patience_ms: self.dice.magnitude(1..=300), ..self.any_call(wait_ms) };
                    let _unread = self.send_acquire(call, &copy, first_sent).await;
                }
            };
            match join(self.poll(call, poll_ms, wish, first_sent), of_copy).await.0 {
                Ok(outcome) => {
                    let Some(grant) = outcome.grant() else { break };
                    if !grant.fresh && !is_refused {
                        let is_further = wish.acquire.lock != first_choice;
                        count(if is_further { Rare::RetryFoundPoolGrant } else { Rare::RetryFoundGrant });
                    }
                    return Some(grant.clone());
                }
                Err(why) => is_refused &= why == Undecided::NoEffect,
            }
            if !(is_refused || may_repeat) || (leaves && self.dice.percent(70)) || !self.pause(1..=200).await {
                break;
            }
        }
        // An earlier call with the same owner or request id may have been granted.
        if is_refused && !wish.is_repeatable() {
            self.world.judge.lock().refused(wish.serial);
        }
        None
    }

    pub(super) async fn send_acquire(&self, call: Call, wish: &Wish, first_sent: u64) -> Result<Reply, Undecided> {
        let queued_ms = queued_ms(first_sent);
        let acquire =
            Acquire { wait_ms: wish.acquire.wait_ms.saturating_sub(queued_ms), queued_ms, ..wish.acquire.clone() };
        self.send(call, Some(wish.serial), &wish.by, Op::Acquire(acquire)).await
    }

    /// Cancels an acquire that has returned. A caller that asks again needs a new request id then.
    async fn cancel(&self, wish: &mut Wish, asked: Acquire, kept: Option<Fence>) {
        let Acquire { lock, extent, owner, request_id: Some(id), .. } = asked else { return };
        // An owner's hold stays, whether or not the cancel names it.
        let except_fence = kept.filter(|_| owner.is_none() || self.dice.percent(50));
        let op = Op::Cancel(Cancel { lock, extent, request_id: id, except_fence });
        for _ in 0..TRIES_MAX {
            if self.ask(Some(wish.serial), &wish.by, op.clone()).await.is_some() {
                break;
            }
        }
        if owner.is_some() {
            wish.acquire.request_id = Some(request_id(wish.serial, self.dice.within(2..=1 << 40)));
        }
    }

    /// Sends the copy that a proxy has held back. Its response reaches the proxy, so no grant is given back.
    pub(super) async fn send_late_copy(&self, copy: &Wish, first_sent: u64) {
        sleep_ms(self.dice.magnitude(1..=3_000)).await;
        let _unread = self.send_acquire(self.any_call(copy.acquire.wait_ms), copy, first_sent).await;
    }

    /// As [`Client::try_acquire`], in polls of this length.
    async fn poll(&self, call: Call, poll_ms: u64, wish: &mut Wish, first_sent: u64) -> Result<Outcome, Undecided> {
        while wish.acquire.wait_ms > queued_ms(first_sent) + poll_ms {
            let mut poll = wish.clone();
            (poll.acquire.wait_ms, poll.acquire.continued) = (queued_ms(first_sent) + poll_ms, true);
            match self.try_acquire(self.any_call(poll_ms), &mut poll, first_sent).await? {
                Outcome::Held(HeldBy { is_done: false, .. }) | Outcome::Paused(..) => {
                    self.world.judge.lock().poll_ends(wish.serial);
                }
                other => {
                    (wish.acquire.lock, wish.acquire.extent) = (poll.acquire.lock, poll.acquire.extent);
                    return Ok(other);
                }
            }
            if !self.pause(1..=200).await {
                return Err(Undecided::NoEffect);
            }
        }
        self.try_acquire(call, wish, first_sent).await
    }
}

/// The time that a request has waited. No clock runs so slow that this would be more than the client has counted.
fn queued_ms(first_sent: u64) -> u64 {
    (now() - first_sent) * 98 / 100
}
