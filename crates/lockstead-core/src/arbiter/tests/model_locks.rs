//! The model's holds and queues. It follows the queue rule word for word.

use std::collections::{BTreeSet, VecDeque};

use super::model_notes::Noted;
use super::model_steps::Pipeline;
use super::*;
use crate::terms::Via;

/// An answer, as far as the model predicts it.
#[derive(Clone, Debug)]
pub(super) enum Said {
    Granted {
        fence: Fence,
        renewed: bool,
    },
    GrantedFromPool(Fence, LockKey),
    Held {
        running_period: Option<WallTime>,
    },
    Renewed,
    Broken,
    Noted(Noted),
    Paused(LockKey),
    Superseded(LockKey, u64),
    /// The right descriptions of each lock of a swap.
    Seen(Vec<Vec<Found>>),
    Exactly(Outcome),
}

#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) fence: Fence,
    pub(super) asked: Acquire,
    pub(super) since: u64,
    pub(super) deadline: u64,
    pub(super) is_cooldown: bool,
    pub(super) pipeline: Pipeline,
    pub(super) use_number: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Queued {
    pub(super) position: (i64, u64),
    pub(super) asked: Acquire,
    /// Its requests, each with the end of its wait.
    requests: Vec<(u64, u64)>,
}

/// The new fences in the log. They are all that the model takes from the arbiter, because no rule orders the grants of
/// one moment on different locks. If the arbiter made no such hold, the model gets fence 0, and the comparison fails.
///
/// Nor does a rule order the ends of one moment. So the model also takes the lock that a waiter got from its pool, and
/// only checks that it fitted there. The same goes for which of an owner's equal waiters made the hold that they share.
#[derive(Default)]
pub(super) struct Fences {
    pub(super) last: Fence,
    /// The fences of acquires that the model has not used yet.
    granted: BTreeSet<Fence>,
    by_request: BTreeMap<u64, Fence>,
    pool_locks: BTreeMap<u64, LockKey>,
    /// The requests that were told that their grant was no renewal.
    takers: BTreeSet<u64>,
    /// The fences of swaps that the model has not used yet, oldest first.
    taken: VecDeque<Fence>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) now: u64,
    pub(super) holds: Vec<Holder>,
    pub(super) queue: Vec<Queued>,
    pub(super) jobs: BTreeMap<LockKey, Job>,
    /// The paused locks, each with the end of its pause.
    pub(super) pauses: BTreeMap<LockKey, u64>,
    /// The grants with a sequence number that were neither given back nor reset.
    pub(super) numbers: Vec<(LockKey, u64, Fence)>,
    pub(super) fences: Fences,
    pub(super) cancelled: Vec<RequestId>,
    /// The steps whose end this leader has seen.
    pub(super) ended_steps: Vec<StepId>,
    /// The requests of this round that are left. Each has the fence that its script line names, which stands for the token too.
    pub(super) undecided: BTreeMap<u64, (Op, Fence)>,
    /// The arrival of each request.
    arrived: BTreeMap<u64, u64>,
    /// The answers since the last comparison.
    pub(super) said: BTreeMap<u64, Said>,
}

fn overlap(one: &Acquire, other: &Acquire) -> bool {
    one.terms().locks().any(|lock| takes(other, lock))
}

pub(super) fn takes(asked: &Acquire, lock: &LockKey) -> bool {
    asked.terms().locks().any(|taken| taken == lock)
}

/// What a request for a pool holds once it has got `lock`.
fn narrowed(asked: &Acquire, lock: &LockKey) -> Acquire {
    Acquire { lock: lock.clone(), extent: Extent::new(asked.terms().share, Vec::new()), ..asked.clone() }
}

fn is_named(asked: &Acquire, cancel: &Cancel) -> bool {
    asked.request_id.as_ref() == Some(&cancel.request_id) && cancel.terms().locks().any(|lock| takes(asked, lock))
}

fn has_same_owner(one: &Acquire, other: &Acquire) -> bool {
    one.owner.is_some() && one.owner == other.owner
}

/// Whether a waiter shares the grant to `taker`.
fn shares_grant(waiter: &Acquire, taker: &Acquire) -> bool {
    let has_same_number = waiter.sequence.is_none() || waiter.sequence == taker.sequence;
    has_same_owner(waiter, taker) && waiter.terms() == taker.terms() && has_same_number
}

pub(super) fn respects_all_limits(shares: &[Share]) -> bool {
    let taken: u32 = shares.iter().map(|share| share.permits()).sum();
    shares.iter().filter_map(|share| share.limit()).all(|limit| taken <= limit)
}

impl Holder {
    pub(super) fn new(fence: Fence, asked: Acquire, since: u64, deadline: u64) -> Self {
        Self { fence, asked, since, deadline, is_cooldown: false, pipeline: Pipeline::default(), use_number: 0 }
    }

    /// Whether a client can renew or release it by its token.
    pub(super) fn accepts_token(&self) -> bool {
        !(self.is_cooldown || self.is_of_swap() || self.pipeline.is_released)
    }

    fn join(&mut self, asked: &Acquire) {
        self.use_number = (self.use_number + 1) * u64::from(asked.new_use);
    }

    fn extend(&mut self, now: u64, ttl: Ttl) {
        self.asked.ttl = if now + ttl.as_ms() > self.deadline { ttl } else { ttl.max(self.asked.ttl) };
        self.deadline = self.deadline.max(now + ttl.as_ms());
    }

    pub(super) fn left_ms(&self, now: u64) -> u64 {
        let is_within_ttl = !self.is_cooldown && !self.is_of_swap();
        (self.deadline - now).min(if is_within_ttl { self.asked.ttl.as_ms() } else { u64::MAX })
    }

    fn ends_by(&self, cancel: &Cancel) -> bool {
        let stays = self.is_cooldown || self.is_of_swap() || self.asked.owner.is_some();
        is_named(&self.asked, cancel) && !stays && Some(self.fence) != cancel.except_fence
    }

    pub(super) fn is_of_swap(&self) -> bool {
        self.asked.terms().via == Via::Redis
    }
}

impl Fences {
    pub(super) fn learn(&mut self, records: &[Record], answers: &[Answer]) {
        for record in records {
            let Record::Hold(hold) = record else { continue };
            if hold.fence > self.last {
                self.last = hold.fence;
                if hold.terms().via == Via::Redis {
                    self.taken.push_back(hold.fence);
                } else {
                    self.granted.insert(hold.fence);
                }
            }
        }
        for answer in answers {
            if let Some(grant) = answer.outcome.grant() {
                self.by_request.insert(answer.number.0, grant.fence);
                self.takers.extend((!grant.renewed).then_some(answer.number.0));
            }
            if let Outcome::GrantedFromPool(_, lock) = &answer.outcome {
                self.pool_locks.insert(answer.number.0, lock.clone());
            }
        }
    }

    pub(super) fn of_next_take(&mut self) -> Fence {
        self.taken.pop_front().unwrap_or_default()
    }

    pub(super) fn are_all_used(&self) -> bool {
        self.granted.is_empty() && self.taken.is_empty()
    }

    fn of_grant(&mut self, number: u64) -> Fence {
        self.by_request.get(&number).and_then(|fence| self.granted.take(fence)).unwrap_or_default()
    }
}

impl Model {
    /// Decides the requests of one round: first the owners that renew, then the other holders, then the rest.
    pub(super) fn decide_all(&mut self, requests: BTreeMap<(i64, u64), (Op, Fence)>) {
        let class = |op: &Op| match op {
            Op::Acquire(asked) if asked.owner.is_some() => 0,
            Op::Renew(_) | Op::Release(_) | Op::Cancel(_) | Op::Step(..) => 1,
            Op::Swap(swap) => {
                let mut changes = swap.steps.iter().filter_map(|step| step.change.as_ref()).peekable();
                if changes.peek().is_some() && changes.all(|it| matches!(it, Change::Retime(..))) { 1 } else { 2 }
            }
            _ => 2,
        };
        self.undecided = requests.iter().map(|((_, number), request)| (*number, request.clone())).collect();
        let (mut first, rest): (Vec<_>, Vec<_>) = requests.into_iter().partition(|(_, (op, _))| class(op) < 2);
        let mut rest = BTreeMap::from_iter(rest);
        first.sort_by_key(|((_, number), (op, _))| (class(op), *number));
        for (usual @ (_, number), (op, fence)) in first {
            self.decide_earlier_ends(number);
            if !self.undecided.contains_key(&number) {
                continue;
            }
            let live = self.holds.iter().filter(|hold| !hold.is_cooldown);
            let behind_waiters = |ended: Vec<&Acquire>| {
                let waiters = self.queue.iter().filter(|it| ended.iter().any(|ended| overlap(&it.asked, ended)));
                let later = usual.min((waiters.map(|it| it.position).max()?.0 + 1, number));
                rest.keys().any(|other| *other < later && self.undecided.contains_key(&other.1)).then_some(later)
            };
            let later = match &op {
                Op::Acquire(asked) => (self.is_cancelled(asked) || self.own_hold(asked).is_none()).then_some(usual),
                Op::Step(lock, owner, change) => behind_waiters(self.may_end_by_step(lock, owner, *change)),
                Op::Release(_) => behind_waiters(
                    live.filter(|hold| hold.fence == fence && hold.accepts_token()).map(|hold| &hold.asked).collect(),
                ),
                Op::Cancel(cancel) => {
                    let waiting = self.queue.iter().map(|waiter| &waiter.asked).filter(|it| is_named(it, cancel));
                    behind_waiters(
                        live.filter(|hold| hold.ends_by(cancel)).map(|it| &it.asked).chain(waiting).collect(),
                    )
                }
                _ => None,
            };
            match later {
                Some(later) => drop(rest.insert(later, (op, fence))),
                None => self.decide(number),
            }
        }
        for (_, number) in rest.into_keys() {
            self.decide_earlier_ends(number);
            self.decide(number);
        }
    }

    /// Decides a request, unless that has happened already.
    pub(super) fn decide(&mut self, number: u64) {
        let Some((op, fence)) = self.undecided.remove(&number) else { return };
        let op = &op;
        self.arrived.insert(number, self.now);
        let said = match op {
            Op::Acquire(asked) if self.is_cancelled(asked) => Some(Said::Exactly(Outcome::Cancelled)),
            Op::Cancel(cancel) => Some(Said::Exactly(self.cancel(cancel))),
            Op::Acquire(asked) => self.acquire(number, asked.clone()),
            Op::Release(_) | Op::Renew(_) | Op::Break(_) => Some(self.change_hold(op, fence)),
            Op::Job(change) => Some(Said::Exactly(self.change_job(change))),
            Op::SetJob(lock, setting) => Some(Said::Exactly(self.set_job(lock, setting))),
            Op::Note(lock, change) => Some(self.change_notes(lock, change)),
            Op::Swap(swap) => Some(self.swap(swap)),
            Op::Step(lock, owner, change) => Some(Said::Exactly(self.change_steps(lock, owner, *change))),
            Op::Get(_) | Op::GiveBack(_) | Op::Key(_) => unreachable!("{op:?} is never drawn"),
        };
        self.said.extend(said.map(|said| (number, said)));
        self.serve();
        self.end_waits();
    }

    pub(super) fn position(&self, number: u64, asked: &Acquire) -> (i64, u64) {
        (i64::try_from(self.now).unwrap() - i64::try_from(asked.queued_ms).unwrap(), number)
    }

    fn earlier(&self, position: (i64, u64)) -> impl Iterator<Item = &Acquire> {
        self.queue
            .iter()
            .filter(move |other| other.position < position && self.counts(&other.asked))
            .map(|other| &other.asked)
    }

    fn fits_on(&self, Queued { position, asked, .. }: &Queued, lock: &LockKey) -> bool {
        let all = self.holds.iter().map(|hold| &hold.asked).chain(self.earlier(*position)).chain([asked]);
        !self.pauses.contains_key(lock)
            && respects_all_limits(
                &all.filter(|other| takes(other, lock)).map(|other| other.terms().share).collect::<Vec<_>>(),
            )
    }

    fn fits(&self, waiter @ Queued { position, asked, .. }: &Queued) -> bool {
        if asked.terms().is_pool {
            let granted = self.fences.pool_locks.get(&waiter.requests[0].0);
            return granted.is_some_and(|lock| takes(asked, lock) && self.fits_on(waiter, lock));
        }
        let live = self.holds.iter().filter(|hold| !hold.is_cooldown).map(|hold| &hold.asked);
        let mut rivals = live.chain(self.earlier(*position).filter(|other| other.terms() != asked.terms()));
        asked.terms().locks().all(|lock| self.fits_on(waiter, lock))
            && !rivals.any(|other| has_same_owner(asked, other) && overlap(asked, other))
    }

    /// The first lock of its pool on which a request fits.
    fn first_fitting(&self, waiter: &Queued) -> Option<LockKey> {
        let terms = waiter.asked.terms();
        terms.locks().find(|lock| terms.is_pool && self.fits_on(waiter, lock)).cloned()
    }

    /// The next waiter to be granted. If the arbiter has left a waiter for a pool waiting although it fits, it is granted
    /// here, and the comparison fails.
    fn next_grant(&mut self) -> Option<usize> {
        self.queue.iter().position(|waiter| self.fits(waiter)).or_else(|| {
            let (at, lock) = (0..self.queue.len()).find_map(|at| Some((at, self.first_fitting(&self.queue[at])?)))?;
            self.fences.pool_locks.insert(self.queue[at].requests[0].0, lock);
            Some(at)
        })
    }

    /// `first`, or a later waiter with its owner and terms that fits too and has made the hold.
    fn taker_for(&self, first: usize) -> usize {
        let asked = &self.queue[first].asked;
        let has_taken = |other: &Queued| self.fences.takers.contains(&other.requests[0].0) && self.fits(other);
        self.queue.iter().position(|other| shares_grant(asked, &other.asked) && has_taken(other)).unwrap_or(first)
    }

    /// Of the runs that wait in a row from `first` on, the first with the latest period. `first` itself if it is no run.
    fn latest_run_from(&self, first: usize) -> usize {
        let asked = |at: &usize| &self.queue[*at].asked;
        let of_lock =
            (first..self.queue.len()).filter(|at| takes(asked(at), &asked(&first).lock) && self.counts(asked(at)));
        let runs = of_lock.take_while(|at| asked(at).due.is_some());
        runs.min_by_key(|at| std::cmp::Reverse(asked(at).period())).unwrap_or(first)
    }

    pub(super) fn serve(&mut self) {
        self.queue.sort_by_key(|waiter| waiter.position);
        while let Some(at) = self.next_grant() {
            let mut waiter = self.queue.remove(self.latest_run_from(self.taker_for(at)));
            if let Some(refusal) = self.run_refusal(&waiter.asked).or_else(|| self.sequence_refusal(&waiter.asked)) {
                self.tell(&waiter, &refusal);
                continue;
            }
            let fence = self.fences.of_grant(waiter.requests[0].0);
            if waiter.asked.terms().is_pool {
                waiter.asked = narrowed(&waiter.asked, &self.fences.pool_locks[&waiter.requests[0].0]);
                self.tell(&waiter, &Said::GrantedFromPool(fence, waiter.asked.lock.clone()));
            } else {
                self.tell(&waiter, &Said::Granted { fence, renewed: false });
            }
            let (mut asked, mut answered) = (waiter.asked, waiter.requests);
            let is_twin = |other: &mut Queued| shares_grant(&other.asked, &asked);
            for twin in self.queue.extract_if(.., is_twin).collect::<Vec<_>>() {
                (asked.ttl, asked.delay_ms) = (asked.ttl.max(twin.asked.ttl), asked.delay_ms.max(twin.asked.delay_ms));
                self.tell(&twin, &Said::Granted { fence, renewed: true });
                answered.extend(twin.requests);
            }
            self.start_run(&asked, fence);
            self.numbers.extend(asked.terms().locks().filter_map(|lock| Some((lock.clone(), asked.sequence?, fence))));
            let waited_ms = answered.iter().map(|(number, _)| self.now - self.arrived[number]).max().unwrap();
            let deadline = self.now + asked.ttl.as_ms() + waited_ms * 9 / 1_000;
            self.holds.push(Holder::new(fence, asked, self.now, deadline));
        }
    }

    pub(super) fn tell(&mut self, waiter: &Queued, said: &Said) {
        self.said.extend(waiter.requests.iter().map(|(number, _)| (*number, said.clone())));
    }

    /// Returns `None` if the request has entered the queue.
    fn acquire(&mut self, number: u64, asked: Acquire) -> Option<Said> {
        let (position, request) = (self.position(number, &asked), (number, self.now + asked.wait_ms));
        let is_retry_of = |other: &Acquire| {
            asked.request_id.is_some() && asked.request_id == other.request_id && overlap(&asked, other)
        };
        let is_same = |other: &Acquire| {
            asked.owner == other.owner && asked.terms() == other.terms() && asked.period() == other.period()
        };
        let is_plain = |other: &Acquire| other.owner.is_none() && other.due.is_none();
        let reused = Said::Exactly(Outcome::RequestIdReused);
        if let Some(waiter) = self.queue.iter_mut().find(|waiter| is_retry_of(&waiter.asked)) {
            if !is_same(&waiter.asked) || waiter.asked.sequence != asked.sequence {
                return Some(reused);
            }
            (waiter.position, waiter.asked) = (waiter.position.min(position), asked);
            waiter.requests.push(request);
            None
        } else if let Some(at) = asked.terms().locks().find_map(|lock| {
            self.holds.iter().position(|hold| !hold.is_cooldown && takes(&hold.asked, lock) && is_retry_of(&hold.asked))
        }) {
            let Holder { fence, asked: held, .. } = &self.holds[at];
            let said = if held.sequence != asked.sequence && self.highest(&held.lock).is_some() {
                reused
            } else if asked.terms().is_pool && held.terms() == narrowed(&asked, &held.lock).terms() && is_plain(held) {
                Said::GrantedFromPool(*fence, held.lock.clone())
            } else if is_same(held) {
                Said::Granted { fence: *fence, renewed: false }
            } else {
                reused
            };
            if !matches!(said, Said::Exactly(_)) {
                self.holds[at].join(&asked);
            }
            Some(said)
        } else if let Some(refusal) = self.run_refusal(&asked).or_else(|| self.sequence_refusal(&asked)) {
            Some(refusal)
        } else if let Some(at) = self.own_hold(&asked) {
            let hold = &mut self.holds[at];
            hold.extend(self.now, asked.ttl);
            hold.join(&asked);
            hold.asked.delay_ms = hold.asked.delay_ms.max(asked.delay_ms);
            Some(Said::Granted { fence: hold.fence, renewed: true })
        } else {
            let waiter = Queued { position, asked, requests: vec![request] };
            // A request that needs no wait has no choice.
            self.fences.pool_locks.extend(self.first_fitting(&waiter).map(|lock| (number, lock)));
            self.queue.push(waiter);
            None
        }
    }

    /// The index of the hold that an owner's acquire renews.
    pub(super) fn own_hold(&self, asked: &Acquire) -> Option<usize> {
        self.holds.iter().position(|hold| {
            let has_number =
                asked.sequence.is_none_or(|number| self.highest(&asked.lock) == Some((number, hold.fence)));
            let is_own = has_same_owner(asked, &hold.asked) && asked.terms() == hold.asked.terms();
            is_own && has_number && hold.accepts_token()
        })
    }

    pub(super) fn is_cancelled(&self, asked: &Acquire) -> bool {
        asked.request_id.as_ref().is_some_and(|id| self.cancelled.contains(id))
    }

    fn cancel(&mut self, cancel: &Cancel) -> Outcome {
        self.cancelled.push(cancel.request_id.clone());
        for waiter in self.queue.extract_if(.., |waiter| is_named(&waiter.asked, cancel)).collect::<Vec<_>>() {
            self.tell(&waiter, &Said::Exactly(Outcome::Cancelled));
        }
        let ended: Vec<_> = self.holds.extract_if(.., |hold| hold.ends_by(cancel)).map(|hold| hold.fence).collect();
        self.numbers.retain(|(.., fence)| !ended.contains(fence));
        if ended.is_empty() { Outcome::CancelNoted } else { Outcome::GaveBack }
    }

    fn change_hold(&mut self, op: &Op, fence: Fence) -> Said {
        // Only a break needs no token.
        let is_found = |hold: &Holder| hold.fence == fence && (matches!(op, Op::Break(_)) || hold.accepts_token());
        let Some(at) = self.holds.iter().position(is_found) else { return Said::Exactly(Outcome::NotHolder) };
        match op {
            Op::Release(release) if release.use_number != self.holds[at].use_number => {
                Said::Exactly(Outcome::OtherUse(self.holds[at].use_number))
            }
            Op::Release(Release { result, .. }) => {
                if let Some(result) = result {
                    self.end_run(&self.holds[at].clone(), *result);
                }
                self.release(at);
                Said::Exactly(Outcome::Released)
            }
            Op::Renew(Renew { ttl: Some(ttl), .. }) => {
                self.holds[at].extend(self.now, *ttl);
                Said::Renewed
            }
            Op::Break(Break { holder_is_dead, .. }) => {
                self.cool_down(at, Failure::Broken);
                if *holder_is_dead {
                    self.holds.remove(at);
                }
                Said::Broken
            }
            _ => unreachable!("{op:?} is never drawn for a hold"),
        }
    }

    /// Ends a hold against its will, which fails its run. A cooldown stays as it is.
    fn cool_down(&mut self, at: usize, why: Failure) {
        self.end_run(&self.holds[at].clone(), RunResult::FailedAs(why));
        let hold = &mut self.holds[at];
        if !hold.is_cooldown {
            (hold.deadline, hold.is_cooldown) = (hold.deadline + hold.asked.delay_ms, true);
            hold.pipeline = Pipeline::default();
        }
    }

    pub(super) fn leave(&mut self, number: u64) {
        self.queue.retain_mut(|waiter| {
            waiter.requests.retain(|(waiting, _)| *waiting != number);
            !waiter.requests.is_empty()
        });
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = (u64, u64)> {
        self.queue.iter().flat_map(|waiter| waiter.requests.iter().copied())
    }

    /// The requests whose wait ends at `then`, if a hold does too and somebody waits for a pool. No rule says which ends
    /// first, but the order decides which lock that waiter gets, and which queues it leaves. With a sequence number, it
    /// decides the refusal.
    pub(super) fn unordered_wait_ends(&self, then: u64) -> Vec<u64> {
        let matters = self.holds.iter().any(|hold| hold.deadline <= then)
            && self.queue.iter().any(|waiter| waiter.asked.terms().is_pool || waiter.asked.sequence.is_some());
        self.waiting().filter(|(_, ends)| matters && *ends <= then).map(|(number, _)| number).collect()
    }

    fn end_waits(&mut self) {
        while let Some((number, _)) = self.waiting().filter(|(_, ends)| *ends <= self.now).min() {
            let has_it = |waiter: &&Queued| waiter.requests.iter().any(|(waiting, _)| *waiting == number);
            let Queued { asked, .. } = self.queue.iter().find(has_it).unwrap();
            let running_period = asked.period().and(self.running_period(&asked.lock));
            let refusal = self.sequence_refusal(asked).or_else(|| self.pause_refusal(asked));
            self.leave(number);
            self.said.insert(number, refusal.unwrap_or(Said::Held { running_period }));
            self.serve();
        }
    }

    pub(super) fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.pauses.retain(|_, end| *end > self.now);
        for at in 0..self.holds.len() {
            if self.holds[at].deadline <= self.now {
                // A delay counts from the round that finds the hold expired.
                self.holds[at].deadline = self.now;
                self.cool_down(at, Failure::Expired);
            }
        }
        self.holds.retain(|hold| hold.deadline > self.now);
        self.serve();
        self.end_waits();
    }
}
