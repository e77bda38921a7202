//! Acquire: retries, owners, and the grant itself.

use super::Undo;
use super::decide::Deciding;
use super::queue::{Handle, Place, Waiter};
use crate::name::{KeyName, Metadata, OwnerName};
use crate::record::{Hold, Record};
use crate::request::{Acquire, Grant, Outcome, Request};
use crate::table::Clue;
use crate::units::{Fence, Ttl};

/// Whether an owner's acquire comes from the holder's own process, and says nothing new. Clients before 0.3.0 send their
/// host and pid in a nested acquire too, which must not remove the other labels of the outer one.
fn is_nested(sent: &Metadata, held: &Metadata) -> bool {
    if sent == held {
        return true;
    }
    let (sent, held) = (sent.labels(), held.labels());
    sent.iter().any(|(key, _)| *key == "pid") && sent.iter().all(|label| held.binary_search(label).is_ok())
}

impl Deciding<'_> {
    /// In this order: a queued request that this one repeats; waiters before it; a hold that it repeats; work or a period that is
    /// done; a hold of its owner; locks on which it fits; a place in the queue.
    ///
    /// False if the waiters before it filled the batch, so that it is not decided.
    pub(super) fn acquire(&mut self, request: &Request, acquire: &Acquire, key: Option<&KeyName>) -> bool {
        if self.take_over(request, acquire, key) {
            return true;
        }
        let place = Place::of(request);
        if !(self.serve_before(acquire.terms(), place) && self.has_room()) {
            return false;
        }
        if let Some(hold) = self.repeated_hold(acquire) {
            self.repeat(request, acquire, &hold, key);
        } else if let Some(done) = self.done(&request.by, acquire).or_else(|| self.job_refusal(acquire)) {
            self.answer(request.number, self.waited_ms(request), done);
        } else if let Some(hold) = self.own_hold(acquire, key) {
            // The longer delay wins.
            let delay_ms = hold.delay_ms.max(acquire.delay_ms);
            let asked = Hold { ttl: acquire.ttl, delay_ms, ..self.relabelled(&hold, &acquire.metadata) };
            self.prolong(request, &hold, asked, key, |grant| Outcome::Granted(Grant { renewed: true, ..grant }));
        } else if self.is_held_off() || self.in_the_way(acquire, place, key).is_some() {
            self.wait_or_refuse(place, request, acquire, key);
        } else if let Err(refusal) = self.grant(acquire, &[Handle::of(request, acquire)], key) {
            self.answer(request.number, self.waited_ms(request), refusal);
        }
        true
    }

    /// A retry shares the place of the request that it repeats, if that still waits: one grant answers both.
    fn take_over(&mut self, request: &Request, acquire: &Acquire, key: Option<&KeyName>) -> bool {
        let Some(request_id) = &acquire.request_id else { return false };
        let waiting_for = |lock| self.arbiter.queues.of_request_id(lock, request_id);
        let Some(waiting) = acquire.terms().locks().find_map(waiting_for) else { return false };
        let (place, asked) = (waiting.place, &waiting.acquire);
        let is_same =
            (&asked.owner, asked.terms(), asked.period()) == (&acquire.owner, acquire.terms(), acquire.period());
        match self.judge_acquire(&waiting.by, waiting.acquire.terms()) {
            Ok(of_waiting) if is_same && of_waiting.as_ref() == key => {}
            Ok(_) => {
                self.answer(request.number, self.waited_ms(request), Outcome::RequestIdReused);
                return true;
            }
            Err(denied) => {
                if let Some(waiter) = self.arbiter.queues.remove(place) {
                    self.turn_away(waiter, &denied);
                }
                // Another of its locks may have a waiter with this id too.
                return self.take_over(request, acquire, key);
            }
        }
        self.join(place, request, acquire);
        if self.serve_put_off() && self.is_waited_out(&Handle::of(request, acquire)) {
            self.refuse_waiting(request.number);
        }
        true
    }

    fn join(&mut self, place: Place, request: &Request, acquire: &Acquire) {
        let Some(before) = self.arbiter.queues.remove(place) else { return };
        let mut handles = before.handles.clone();
        handles.push(Handle::of(request, acquire));
        let (now_at, by) = (place.min(Place::of(request)), request.by.clone());
        // Its turn may have come while its place was kept.
        let may_fit_now = now_at < place || before.kept_until.is_some();
        self.remember(Undo::Waiter { now_at: Some(now_at), before: Some(before) });
        self.arbiter.queues.insert(Waiter { place: now_at, by, acquire: acquire.clone(), handles, kept_until: None });
        if may_fit_now {
            self.put_off_whole(acquire.terms());
        }
    }

    fn wait_or_refuse(&mut self, place: Place, request: &Request, acquire: &Acquire, key: Option<&KeyName>) {
        let handle = Handle::of(request, acquire);
        if self.is_waited_out(&handle) {
            let held = self.held(&request.by, acquire, place, key);
            self.answer(request.number, self.waited_ms(request), held);
            return;
        }
        let (by, handles) = (request.by.clone(), vec![handle]);
        self.arbiter.queues.insert(Waiter { place, by, acquire: acquire.clone(), handles, kept_until: None });
        self.remember(Undo::Waiter { now_at: Some(place), before: None });
        self.start_unused_times(acquire.terms());
        if self.is_held_off() {
            self.put_off_whole(acquire.terms());
        }
    }

    fn is_waited_out(&self, handle: &Handle) -> bool {
        handle.wait_ends <= self.now.local
    }

    /// The hold that an earlier try of this request made, on whichever of its locks.
    fn repeated_hold(&self, acquire: &Acquire) -> Option<Hold> {
        let clue = Clue::RequestId(acquire.request_id.clone()?);
        acquire.terms().locks().find_map(|lock| self.view.of(lock).find(&clue).next()).cloned()
    }

    fn repeat(&mut self, request: &Request, acquire: &Acquire, hold: &Hold, key: Option<&KeyName>) {
        let is_same =
            (&hold.owner, hold.terms(), self.period_of(hold)) == (&acquire.owner, acquire.terms(), acquire.period());
        if !is_same || !hold.is_of(key) {
            self.answer(request.number, self.waited_ms(request), Outcome::RequestIdReused);
            return;
        }
        self.claim(hold.fence);
        // The grant reported was decided before this try counts as waiting.
        self.answer(request.number, 0, Outcome::Granted(self.grant_of(hold)));
    }

    /// The hold of the same owner on the same terms. On other terms it counts as a stranger's.
    fn own_hold(&self, acquire: &Acquire, key: Option<&KeyName>) -> Option<Hold> {
        let hold = self.hold_of_owner(&acquire.lock, acquire.owner.as_ref()?, key)?;
        (hold.terms() == acquire.terms()).then(|| hold.clone())
    }

    /// The hold with the labels of its owner's new request. It keeps its own if the request has none, or if the cluster has
    /// no room for longer ones: that must not cost the owner its lock.
    fn relabelled(&self, hold: &Hold, labels: &Metadata) -> Hold {
        let relabelled = Hold { metadata: labels.clone(), ..hold.clone() };
        let more_bytes = Record::restated_bytes(&relabelled).saturating_sub(Record::restated_bytes(hold));
        let has_room = more_bytes == 0 || self.view.live_bytes() + more_bytes <= self.arbiter.limits.bytes_max;
        if has_room && labels.len_bytes().is_some() && !is_nested(labels, &hold.metadata) {
            relabelled
        } else {
            hold.clone()
        }
    }

    /// Grants to a request that fits, and to every waiter of the same owner and terms with it: for them it is renewed at
    /// once, so the longest TTL, the longest delay and the latest labels count.
    ///
    /// # Errors
    /// The refusal, if a limit or its job record forbids the hold. Nobody was answered.
    pub(super) fn grant(
        &mut self,
        acquire: &Acquire,
        handles: &[Handle],
        key: Option<&KeyName>,
    ) -> Result<(), Outcome> {
        self.job_refusal(acquire).map_or(Ok(()), Err)?;
        let others = acquire.owner.as_ref().map_or_else(Vec::new, |owner| self.waiters_like(acquire, owner, key));
        let asked = || others.iter().filter_map(|place| self.arbiter.queues.at(*place)).map(|waiter| &waiter.acquire);
        let ttl = asked().map(|other| other.ttl).fold(acquire.ttl, Ttl::max);
        let delay_ms = asked().map(|other| other.delay_ms).fold(acquire.delay_ms, u64::max);
        let labels = asked().map(|other| &other.metadata).rfind(|labels| labels.len_bytes().is_some());
        let metadata = labels.unwrap_or(&acquire.metadata).clone();
        let hold = Hold { delay_ms, metadata, key: key.cloned(), ..self.new_hold(acquire, ttl) };
        self.check_limits(&hold)?;
        if let Some(due) = &acquire.due {
            self.put_job(self.started_job(due, &hold)?);
        }
        if handles.len() > 1 || !others.is_empty() {
            self.claim(hold.fence);
        }
        let grant = self.grant_of(&hold);
        self.put(hold);
        self.answer_granted(handles, &Grant { fresh: true, ..grant.clone() });
        for place in others {
            let Some(waiter) = self.arbiter.queues.remove(place) else { continue };
            self.answer_granted(&waiter.handles, &Grant { renewed: true, ..grant.clone() });
            // It was counted, and takes nothing of its own.
            self.put_off(acquire.terms(), None);
            self.remember(Undo::Waiter { now_at: None, before: Some(waiter) });
        }
        Ok(())
    }

    fn waiters_like(&self, acquire: &Acquire, owner: &OwnerName, key: Option<&KeyName>) -> Vec<Place> {
        let is_same = |waiter: &&Waiter| {
            waiter.acquire.terms() == acquire.terms()
                && self.judge_acquire(&waiter.by, acquire.terms()).is_ok_and(|of_waiter| of_waiter.as_ref() == key)
        };
        self.arbiter.queues.of_owner(&acquire.lock, owner).filter(is_same).map(|waiter| waiter.place).collect()
    }

    fn answer_granted(&mut self, handles: &[Handle], grant: &Grant) {
        for handle in handles {
            let waited_ms = self.now.local.ms_since(handle.arrived);
            self.answer_logged(handle.number, waited_ms, Outcome::Granted(grant.clone()));
        }
    }

    fn new_hold(&mut self, acquire: &Acquire, ttl: Ttl) -> Hold {
        Hold {
            lock: acquire.lock.clone(),
            fence: Fence(self.view.last_fence().0 + 1),
            token: (self.token)(),
            owner: acquire.owner.clone(),
            request_id: acquire.request_id.clone(),
            key: None,
            mode: acquire.mode,
            extent: acquire.extent.clone(),
            ttl,
            deadline: self.now.lease_latest.plus_ms(ttl.as_ms()),
            delay_ms: acquire.delay_ms,
            acquired_at: self.now.wall,
            metadata: acquire.metadata.clone(),
            cooldown: None,
            done: false,
        }
    }

    /// What an answer says of a hold: `fresh` and `renewed` are for the caller to set.
    pub(super) fn grant_of(&self, hold: &Hold) -> Grant {
        Grant {
            fence: hold.fence,
            token: hold.token,
            ttl: hold.ttl,
            left_ms: hold.left_ms(self.now.lease_latest),
            renewed: false,
            term: self.arbiter.term,
            fresh: false,
        }
    }
}
