//! One drain: the order of its work, the room in its batch, and every operation but acquire.

use super::view::{View, is_expired};
use super::{Arbiter, Decided, Drain, Now, Undo};
use crate::keys::{Caller, Denied, KeyChange, Target, Verb};
use crate::name::{KeyName, LockKey};
use crate::record::{BATCH_BYTES_MAX, BatchEncoder, Cooldown, DropReason, Hold, Record};
use crate::request::{
    Answer, Break, Broken, GiveBack, Grant, HeldBy, HolderView, LockView, Op, Outcome, Proof, Release, Renew, Renewal,
    Request, RequestNumber, WaiterView,
};
use crate::table::Table;
use crate::units::{Fence, LeaseTime, Token, Ttl};

/// The most waiters that a reader is shown.
const WAITERS_SHOWN_MAX: usize = 100;

/// A drain in the making.
pub(super) struct Deciding<'a> {
    pub(super) arbiter: &'a mut Arbiter,
    pub(super) view: View<'a>,
    pub(super) now: Now,
    pub(super) token: &'a mut dyn FnMut() -> Token,
    pub(super) batch: BatchEncoder,
    /// Records at the head of the batch that no request asked for.
    pub(super) head_records: usize,
    /// The batch takes on nothing more once it has this many bytes.
    full_bytes: usize,
    answers: Vec<Answer>,
    decided: Vec<Decided>,
    overdue: Vec<RequestNumber>,
    undo: Vec<Undo>,
    expired: u64,
    pub(super) restated: u64,
}

impl<'a> Deciding<'a> {
    pub(super) fn new(
        arbiter: &'a mut Arbiter,
        table: &'a Table,
        now: Now,
        token: &'a mut dyn FnMut() -> Token,
    ) -> Self {
        let batch = BatchEncoder::at_level(table.level(), arbiter.term, now.lease);
        let full_bytes = arbiter.limits.batch_full_bytes;
        Self {
            arbiter,
            view: View::new(table),
            now,
            token,
            batch,
            head_records: 0,
            full_bytes,
            answers: Vec::new(),
            decided: Vec::new(),
            overdue: Vec::new(),
            undo: Vec::new(),
            expired: 0,
            restated: 0,
        }
    }

    /// Waiters whose request is over leave silently.
    pub(super) fn end_overdue(&mut self) {
        for number in self.arbiter.queues.due(self.now.local) {
            if self.is_overdue(number) {
                self.end_handle(number);
                self.overdue.push(number);
            }
        }
    }

    /// Serves free locks whose waiters could not be served when they became free.
    pub(super) fn serve_put_off(&mut self) {
        while !self.is_held_off()
            && let Some(lock) = self.arbiter.put_off.first().cloned()
        {
            if !self.serve(&lock) {
                return;
            }
        }
    }

    /// Waiters whose wait is over are refused, unless the lock's last hold has just expired.
    pub(super) fn end_waits(&mut self) {
        for number in self.arbiter.queues.due(self.now.local) {
            if !self.has_room() {
                return;
            }
            self.end_wait(number);
        }
    }

    /// Decides the pending requests in order of arrival until the batch is full. If holds have expired, a quarter of the
    /// batch is left for the sweep: under constant load it would never have room.
    pub(super) fn decide_pending(&mut self) {
        if self.view.table().expired(self.now.lease).next().is_some() {
            self.full_bytes -= self.full_bytes / 4;
        }
        while !self.arbiter.pending.is_empty() && self.has_room() {
            let Some(request) = self.arbiter.pop_pending() else { return };
            if request.ends <= self.now.local {
                self.overdue.push(request.number);
            } else if !self.decide_one(&request) {
                self.arbiter.submit(request);
                return;
            }
            self.undo.push(Undo::Pending(request));
        }
    }

    /// Drops holds past their deadline that no request touched, and grants to their waiters.
    pub(super) fn sweep(&mut self) {
        self.full_bytes = self.arbiter.limits.batch_full_bytes;
        let table = self.view.table();
        let mut swept = 0;
        for (lock, fence) in table.expired(self.now.lease) {
            if !self.has_expired(lock, fence) {
                continue;
            }
            if swept == self.arbiter.limits.sweep_max || !self.has_room() {
                self.arbiter.cut = self.batch.records() > 0;
                return;
            }
            self.touch(lock);
            swept += 1;
        }
    }

    /// Closes the drain.
    pub(super) fn finish(mut self, tick_due: bool) -> Drain {
        assert!(self.batch.len_bytes() <= BATCH_BYTES_MAX, "invariant 5 of the arbiter: a batch is too large");
        for answer in &mut self.answers {
            if let Outcome::Granted(grant) = &mut answer.outcome {
                grant.fresh &= !self.arbiter.claims.contains(&grant.fence);
            }
        }
        let tick = self.hold_off_ends() || (tick_due && self.view.table().needs_ticks());
        Drain {
            batch: (self.batch.records() > 0 || tick).then_some(self.batch),
            answers: self.answers,
            decided: self.decided,
            overdue: self.overdue,
            undo: self.undo,
            expired: self.expired,
            restated: self.restated,
        }
    }

    /// Whether the batch takes on another piece of work: a request, an expiry or a grant. If not, the next drain follows
    /// at once. The first that is asked for always has room.
    pub(super) fn has_room(&mut self) -> bool {
        let is_full = self.batch.len_bytes() >= self.full_bytes;
        let has_room = !is_full || self.batch.records() == self.head_records;
        self.arbiter.cut |= !has_room;
        has_room
    }

    /// Decides a request, and serves whoever waits for its lock. Not if the batch is full with what had expired on the
    /// lock: then the request stays the next.
    fn decide_one(&mut self, request: &Request) -> bool {
        let lock = request.op.lock();
        let judged = request.op.needs().map_or(Ok(None), |(verb, target)| self.judge(&request.by, verb, target));
        let key = match judged {
            Ok(key) => key,
            Err(denied) => {
                self.answer(request.number, self.waited_ms(request), Outcome::Denied(denied));
                return true;
            }
        };
        let is_ready = matches!(request.op, Op::Get(_)) || (self.expire(lock) && self.has_room());
        if is_ready {
            match &request.op {
                Op::Acquire(acquire) => self.acquire(request, acquire, key.as_ref()),
                Op::Release(release) => self.release(request, release),
                Op::Renew(renew) => self.renew(request, renew, key.as_ref()),
                Op::GiveBack(give_back) => self.give_back(request, give_back),
                Op::Break(breaking) => self.break_hold(request, breaking),
                Op::Get(get) => self.get(request, &get.lock),
                Op::Key(change) => self.change_key(request, change),
            }
        }
        self.serve(lock);
        is_ready
    }

    /// Whether somebody may have this now; the key that allows it, if one is needed.
    pub(super) fn judge(&self, by: &Caller, verb: Verb, target: Target<'_>) -> Result<Option<KeyName>, Denied> {
        self.view.keys().judge(by, verb, target, self.now.wall)
    }

    fn change_key(&mut self, request: &Request, change: &KeyChange) {
        let waited_ms = self.waited_ms(request);
        let held = self.view.held_with(&change.name);
        match change.apply_to(self.view.keys(), held, self.now.wall) {
            Ok(Some(key)) => {
                self.batch.push(&Record::Key(key.clone()));
                self.view.put_key(key);
                self.answer_logged(request.number, waited_ms, Outcome::KeyChanged);
            }
            Ok(None) => self.answer(request.number, waited_ms, Outcome::KeyChanged),
            Err(refusal) => self.answer(request.number, waited_ms, Outcome::KeyRefused(refusal)),
        }
    }

    fn release(&mut self, request: &Request, release: &Release) {
        let holds = self.view.holds(&release.lock);
        match holds.iter().find(|hold| Some(hold.token) == release.token).map(|hold| hold.fence) {
            Some(fence) => {
                self.end(&release.lock, fence, DropReason::Released);
                self.answer_logged(request.number, self.waited_ms(request), Outcome::Released);
            }
            None => self.answer(request.number, self.waited_ms(request), Outcome::NotHolder),
        }
    }

    fn renew(&mut self, request: &Request, renew: &Renew, key: Option<&KeyName>) {
        let proven = |hold: &&Hold| match &renew.proof {
            Proof::Token(token) => Some(hold.token) == *token,
            Proof::Owner(owner) => hold.belongs_to(owner, key),
        };
        if let Some(hold) = self.view.holds(&renew.lock).iter().find(proven).cloned() {
            let terms = (renew.ttl.unwrap_or(hold.ttl), hold.delay_ms, renew.done);
            self.prolong(request, &hold, terms, key, |Grant { fence, ttl, left_ms, .. }| {
                Outcome::Renewed(Renewal { fence, ttl, left_ms })
            });
            self.refuse_if_done(&renew.lock);
        } else {
            self.answer(request.number, self.waited_ms(request), Outcome::NotHolder);
        }
    }

    fn give_back(&mut self, request: &Request, give_back: &GiveBack) {
        let GiveBack { lock, fence, term } = give_back;
        let waited_ms = self.waited_ms(request);
        let mine = *term == self.arbiter.term && !self.arbiter.is_claimed(*fence);
        if mine && self.view.hold(lock, *fence).is_some() {
            self.end(lock, *fence, DropReason::GivenBack);
            self.answer_logged(request.number, waited_ms, Outcome::GaveBack);
        } else {
            self.answer(request.number, waited_ms, Outcome::GaveBack);
        }
    }

    /// Nobody gets the lock while the holder may still count on it. What was broken before, or has expired, stays as it
    /// is.
    fn break_hold(&mut self, request: &Request, Break { lock, fence, reason, holder_is_dead }: &Break) {
        let waited_ms = self.waited_ms(request);
        let Some(hold) = self.view.hold(lock, *fence).cloned() else {
            return self.answer(request.number, waited_ms, Outcome::NotHolder);
        };
        let broken = |left_ms| Outcome::Broken(Broken { fence: *fence, left_ms });
        let free_in_ms = hold.left_ms(self.now.lease) + hold.delay_ms;
        if *holder_is_dead {
            self.end(lock, *fence, DropReason::Broken);
            self.answer_logged(request.number, waited_ms, broken(0));
        } else if hold.cooldown.is_some() {
            self.answer(request.number, waited_ms, broken(free_in_ms));
        } else {
            let free_at = hold.deadline.plus_ms(hold.delay_ms);
            self.cool_down(hold, Cooldown::Broken(reason.clone()), free_at);
            self.answer_logged(request.number, waited_ms, broken(free_in_ms));
        }
    }

    /// A read changes nothing: an expired hold is shown until it is dropped.
    fn get(&mut self, request: &Request, lock: &LockKey) {
        let waiters = self.arbiter.queues.in_order(lock).take(WAITERS_SHOWN_MAX);
        let view = LockView {
            holders: self.holders(lock),
            waiters: waiters
                .map(|waiter| WaiterView {
                    owner: waiter.acquire.owner.clone(),
                    waiting_ms: waiter.place.waiting_ms(self.now.local),
                    metadata: waiter.acquire.metadata.clone(),
                })
                .collect(),
        };
        let nobody = view.holders.is_empty() && view.waiters.is_empty();
        let outcome = if nobody { Outcome::NotHeld } else { Outcome::Got(view) };
        self.answer(request.number, self.waited_ms(request), outcome);
    }

    /// A wait that is over: refused, unless the lock just became free for it or is served in the next drain.
    fn end_wait(&mut self, number: RequestNumber) {
        let lock = self.arbiter.queues.of_request(number).map(|waiter| waiter.acquire.lock.clone());
        if lock.is_some_and(|lock| self.touch(&lock)) {
            self.refuse_waiting(number);
        }
    }

    /// Answers a request that still waits: the lock is held, unless its key was revoked meanwhile.
    pub(super) fn refuse_waiting(&mut self, number: RequestNumber) {
        let Some(waiter) = self.arbiter.queues.of_request(number) else { return };
        let Some(handle) = waiter.handle(number) else { return };
        let (waited_ms, lock) = (self.now.local.ms_since(handle.arrived), waiter.acquire.lock.clone());
        let judged = self.judge(&waiter.by, Verb::Acquire, Target::Lock(lock.name()));
        self.end_handle(number);
        let outcome = judged.map_or_else(Outcome::Denied, |_| Outcome::Held(self.held(&lock)));
        self.answer(number, waited_ms, outcome);
    }

    fn is_overdue(&self, number: RequestNumber) -> bool {
        let handle = self.arbiter.queues.of_request(number).and_then(|waiter| waiter.handle(number));
        handle.is_some_and(|handle| handle.ends <= self.now.local)
    }

    fn end_handle(&mut self, number: RequestNumber) {
        let Some(before) = self.arbiter.queues.of_request(number).cloned() else { return };
        let (lock, place) = (before.acquire.lock.clone(), before.place);
        if let Some(lock) = self.arbiter.leave(number) {
            self.undo.push(Undo::Served(lock));
        }
        let now_at = (before.handles.len() > 1).then_some(place);
        self.undo.push(Undo::Waiter { lock, now_at, before: Some(before) });
    }

    /// Ends what has expired on a lock and serves its waiters; whether the batch had room for all of it.
    fn touch(&mut self, lock: &LockKey) -> bool {
        let all_ended = self.expire(lock);
        self.serve(lock) && all_ended
    }

    /// Ends what has expired on a lock; whether the batch had room for all of it.
    fn expire(&mut self, lock: &LockKey) -> bool {
        let expired = |hold: &&Hold| is_expired(hold, self.now.lease);
        let fences: Vec<_> = self.view.holds(lock).iter().filter(expired).map(|hold| hold.fence).collect();
        fences.into_iter().all(|fence| {
            let has_room = self.has_room();
            if has_room {
                self.end_expired(lock, fence);
            }
            has_room
        })
    }

    /// Whether this hold is still there and past its deadline.
    pub(super) fn has_expired(&self, lock: &LockKey, fence: Fence) -> bool {
        self.view.hold(lock, fence).is_some_and(|hold| is_expired(hold, self.now.lease))
    }

    /// Ends a hold past its deadline; its delay keeps the lock taken for a while.
    pub(super) fn end_expired(&mut self, lock: &LockKey, fence: Fence) {
        let Some(hold) = self.view.hold(lock, fence) else { return };
        self.expired += u64::from(hold.cooldown.is_none() && !hold.done);
        if hold.delay_ms > 0 {
            let (hold, free_at) = (hold.clone(), self.now.lease_latest.plus_ms(hold.delay_ms));
            self.cool_down(hold, Cooldown::Expired, free_at);
        } else {
            self.end(lock, fence, DropReason::Expired);
        }
    }

    /// Leaves a hold's cooldown in its place, which nobody can renew, release, repeat, resume or give back.
    fn cool_down(&mut self, hold: Hold, why: Cooldown, free_at: LeaseTime) {
        self.claim(hold.fence);
        let token = (self.token)();
        self.put(hold.cooled_down(why, free_at, token));
    }

    /// Ends a hold, and the claim to it.
    pub(super) fn end(&mut self, lock: &LockKey, fence: Fence, reason: DropReason) {
        self.batch.push(&Record::Drop { lock: lock.clone(), fence, reason });
        self.view.remove(lock, fence);
        if self.arbiter.claims.remove(&fence) {
            self.undo.push(Undo::Unclaimed(fence));
        }
    }

    /// Lets a hold go on for a TTL from now, with this delay, and answers with what is left of it. One that lasts longer
    /// already keeps its TTL: the request may be a late copy of one that was overtaken. Its fence is claimed: another
    /// answer carries it.
    pub(super) fn prolong(
        &mut self,
        request: &Request,
        hold: &Hold,
        (ttl, delay_ms, done): (Ttl, u64, bool),
        key: Option<&KeyName>,
        outcome: impl Fn(Grant) -> Outcome,
    ) {
        self.claim(hold.fence);
        let waited_ms = self.waited_ms(request);
        let deadline = self.now.lease_latest.plus_ms(ttl.as_ms());
        let (ttl, deadline) = if deadline > hold.deadline { (ttl, deadline) } else { (hold.ttl, hold.deadline) };
        let (key, done) = (hold.key.as_ref().or(key).cloned(), hold.done || done);
        let prolonged = Hold { key, ttl, deadline, delay_ms, done, ..hold.clone() };
        let said = outcome(self.grant_of(&prolonged));
        if prolonged == *hold {
            self.answer(request.number, waited_ms, said);
        } else {
            self.answer_logged(request.number, waited_ms, said);
            self.put(prolonged);
        }
    }

    pub(super) fn put(&mut self, hold: Hold) {
        self.batch.push(&Record::Hold(hold.clone()));
        self.view.put(hold);
    }

    pub(super) fn claim(&mut self, fence: Fence) {
        if self.arbiter.claims.insert(fence) {
            self.undo.push(Undo::Claimed(fence));
        }
    }

    pub(super) fn remember(&mut self, undo: Undo) {
        self.undo.push(undo);
    }

    /// Whether nothing is granted yet, since holders of an earlier lineage may still count on their TTLs.
    pub(super) fn is_held_off(&self) -> bool {
        self.now.lease < self.view.table().no_grant_before()
    }

    /// Whether lease time has passed the end of the hold-off and the log does not say so yet.
    fn hold_off_ends(&self) -> bool {
        self.view.table().hold_off_end().is_some() && !self.is_held_off()
    }

    pub(super) fn held(&self, lock: &LockKey) -> HeldBy {
        let (holders, queue_len) = (self.holders(lock), self.arbiter.queues.len(lock));
        let hold_off_ms = self.view.table().no_grant_before().ms_since(self.now.lease);
        HeldBy { holders, queue_len, hold_off_ms, is_done: false }
    }

    fn holders(&self, lock: &LockKey) -> Vec<HolderView> {
        let show = |hold: &Hold| HolderView::of(hold, self.now.lease);
        self.view.holds(lock).iter().map(show).collect()
    }

    pub(super) fn waited_ms(&self, request: &Request) -> u64 {
        self.now.local.ms_since(request.arrived)
    }

    /// Answers a request that changes nothing itself.
    pub(super) fn answer(&mut self, number: RequestNumber, waited_ms: u64, outcome: Outcome) {
        self.answers.push(Answer { number, outcome, waited_ms });
        self.decided.push(Decided { number, logged: false });
    }

    /// Answers a request whose effect is in the batch.
    pub(super) fn answer_logged(&mut self, number: RequestNumber, waited_ms: u64, outcome: Outcome) {
        self.answers.push(Answer { number, outcome, waited_ms });
        self.decided.push(Decided { number, logged: true });
    }
}
