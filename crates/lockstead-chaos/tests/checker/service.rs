//! A lock service in one copy, as the design describes it, with the faults that a checker has to find.

use std::collections::VecDeque;

use lockstead_chaos::dice::Dice;
use lockstead_chaos::history::{Answer, Op, Proof};

/// What is wrong with a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    None,
    /// Holds end after a third of their TTL.
    EarlyEnd,
    /// A renewal with a shorter TTL lets a hold end sooner.
    ShortRenewal,
    /// Now and then a lock is granted although it is held.
    SecondHolder,
    /// Now and then a grant has a lower fence than the last.
    LowerFence,
    /// Now and then a hold forgets the request that it was granted to.
    RequestForgotten,
    /// Holds end seconds after their TTL.
    LateEnd,
    /// Waiters whose clients went away keep their place.
    DeadWaiter,
    /// Reads and denials now and then show the hold before the present one.
    StaleRead,
    /// A hold that expires frees its lock at once, whatever its delay.
    DelayForgotten,
    /// A hold that is broken frees its lock at once, although its holder may count on it.
    BreakFrees,
    /// A hold that is broken can be renewed and released as before.
    BreakForgotten,
}

/// A request at the service.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) call: usize,
    pub(crate) op: Op,
    pub(crate) arrived_us: u64,
}

#[derive(Clone, Debug)]
struct Hold {
    fence: u64,
    token: String,
    owner: Option<String>,
    request_id: Option<String>,
    ttl_ms: u64,
    /// In lease time.
    end_us: u64,
    delay_ms: u64,
    granted_to: usize,
    claimed: bool,
    is_cooldown: bool,
}

/// One lock of the service. All times are lease times, but for `arrived_us` and `at_us`.
#[derive(Debug)]
pub(crate) struct Lock {
    bug: Bug,
    hold: Option<Hold>,
    previous_fence: Option<u64>,
    queue: VecDeque<Vec<Request>>,
}

/// The moment of a decision, in real time and in lease time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) at_us: u64,
    pub(crate) lease_us: u64,
}

/// What every decision can use.
pub(crate) struct Desk<'a> {
    pub(crate) now: Moment,
    pub(crate) dice: &'a mut Dice,
    pub(crate) last_fence: &'a mut u64,
    /// The answers given, by call.
    pub(crate) answers: Vec<(usize, Answer)>,
}

impl Lock {
    pub(crate) fn new(bug: Bug) -> Self {
        Self { bug, hold: None, previous_fence: None, queue: VecDeque::new() }
    }

    /// Ends what is past its end, and serves the queue.
    pub(crate) fn sweep(&mut self, desk: &mut Desk<'_>) {
        let is_over = |hold: &Hold| match self.bug {
            Bug::LateEnd => hold.end_us + 3_000_000 <= desk.now.lease_us,
            Bug::EarlyEnd => hold.end_us <= desk.now.lease_us + hold.ttl_ms * 667,
            _ => hold.end_us <= desk.now.lease_us,
        };
        if let Some(hold) = self.hold.clone().filter(is_over) {
            self.end();
            let is_delayed = hold.delay_ms > 0 && self.bug != Bug::DelayForgotten;
            self.hold = is_delayed.then(|| cooldown(&hold, desk.now.lease_us + hold.delay_ms * 1_000));
        }
        self.serve(desk);
    }

    pub(crate) fn decide(&mut self, request: Request, desk: &mut Desk<'_>) {
        if self.bug == Bug::RequestForgotten && desk.dice.chance(30) {
            self.hold.iter_mut().for_each(|hold| hold.request_id = None);
        }
        if !matches!(request.op, Op::Get) {
            self.sweep(desk);
        }
        match &request.op {
            Op::Acquire { .. } => self.acquire(request, desk),
            Op::GetJob => unreachable!("these clients run no jobs"),
            Op::Release { token, .. } => {
                let is_mine = self.hold.as_ref().is_some_and(|hold| hold.token == *token);
                desk.answers.push((request.call, if is_mine { Answer::Released } else { Answer::NotHolder }));
                if is_mine {
                    self.end();
                }
                self.serve(desk);
            }
            Op::Renew { by, ttl_ms } => {
                let is_mine = self.hold.as_ref().is_some_and(|hold| match by {
                    Proof::Token(token) => hold.token == *token,
                    Proof::Owner(owner) => hold.owner.as_ref() == Some(owner),
                });
                let answer = if is_mine { self.renew(*ttl_ms, desk.now) } else { Answer::NotHolder };
                desk.answers.push((request.call, answer));
            }
            Op::Get => {
                let ((holders, cooldown), waiters) = (self.shown(desk.dice), self.queue.len() as u64);
                let nobody = holders.is_empty() && waiters == 0;
                let answer = if nobody { Answer::NotHeld } else { Answer::Got { holders, cooldown, waiters } };
                desk.answers.push((request.call, answer));
            }
            Op::Break { fence, holder_is_dead } => {
                let answer = self.break_hold(*fence, *holder_is_dead, desk.now.lease_us);
                desk.answers.push((request.call, answer));
                self.serve(desk);
            }
        }
    }

    /// The wait of a request is over.
    pub(crate) fn wait_ends(&mut self, call: usize, desk: &mut Desk<'_>) {
        self.sweep(desk);
        if self.forget(call) {
            let answer = self.held(desk.dice);
            desk.answers.push((call, answer));
        }
    }

    /// The connection of a request is gone. A grant that nobody claimed may be given back.
    pub(crate) fn cancel(&mut self, call: usize, desk: &mut Desk<'_>) {
        let is_unclaimed = |hold: &Hold| hold.granted_to == call && !hold.claimed;
        if self.bug == Bug::DeadWaiter {
            return;
        }
        if !self.forget(call) && self.hold.as_ref().is_some_and(is_unclaimed) && desk.dice.chance(50) {
            self.end();
        }
        self.sweep(desk);
    }

    fn acquire(&mut self, request: Request, desk: &mut Desk<'_>) {
        let Op::Acquire { ttl_ms, wait_ms, owner, request_id, delay_ms, .. } = &request.op else { return };
        let (ttl_ms, wait_ms, delay_ms) = (*ttl_ms, *wait_ms, *delay_ms);
        if let Some(place) = request_id.as_ref().and_then(|_| self.place_of(request_id.as_ref())) {
            self.queue[place].push(request);
            return;
        }
        let hold = self.hold.as_mut();
        if let Some(hold) = hold.filter(|hold| request_id.is_some() && hold.request_id == *request_id) {
            hold.claimed = true;
            let answer = granted(hold, desk.now.lease_us, 0, false);
            desk.answers.push((request.call, answer));
        } else if self.hold.as_ref().is_some_and(|hold| owner.is_some() && hold.owner == *owner) {
            self.renew(ttl_ms, desk.now);
            let hold = self.hold.as_mut().expect("it was just renewed");
            hold.delay_ms = hold.delay_ms.max(delay_ms);
            let answer = granted(hold, desk.now.lease_us, 0, true);
            desk.answers.push((request.call, answer));
        } else if self.hold.is_none() || self.bug == Bug::SecondHolder && desk.dice.chance(20) {
            self.grant(&[request], desk);
        } else if wait_ms > 0 {
            self.queue.push_back(vec![request]);
        } else {
            let answer = self.held(desk.dice);
            desk.answers.push((request.call, answer));
        }
    }

    fn serve(&mut self, desk: &mut Desk<'_>) {
        while self.hold.is_none() {
            let Some(waiter) = self.queue.pop_front() else { return };
            self.grant(&waiter, desk);
        }
    }

    /// One grant for all tries of a request, and for the waiters of the same owner.
    fn grant(&mut self, tries: &[Request], desk: &mut Desk<'_>) {
        let first = tries.last().expect("a request has one try at least");
        let Op::Acquire { ttl_ms, owner, request_id, delay_ms, .. } = first.op.clone() else { return };
        let is_same = |waiter: &Vec<Request>| owner.is_some() && owner_of(&waiter[0].op) == owner.as_ref();
        let others: Vec<Request> = self.queue.iter().filter(|waiter| is_same(waiter)).flatten().cloned().collect();
        self.queue.retain(|waiter| !is_same(waiter));
        let ttl_ms = others.iter().map(|other| ttl_of(&other.op)).fold(ttl_ms, u64::max);
        let delay_ms = others.iter().map(|other| delay_of(&other.op)).fold(delay_ms, u64::max);
        let step = 1 + desk.dice.below(3);
        let is_lower = self.bug == Bug::LowerFence && desk.dice.chance(20);
        let fence = if is_lower { desk.last_fence.saturating_sub(step) } else { *desk.last_fence + step };
        *desk.last_fence = fence;
        let token = format!("{:032x}", desk.dice.next());
        let claimed = tries.len() > 1 || !others.is_empty();
        let end_us = desk.now.lease_us + ttl_ms * 1_000;
        let (granted_to, is_cooldown) = (tries[0].call, false);
        let hold = Hold { fence, token, owner, request_id, ttl_ms, end_us, delay_ms, granted_to, claimed, is_cooldown };
        let mut answer = |request: &Request, renewed| {
            let waited_ms = (desk.now.at_us - request.arrived_us) / 1_000;
            desk.answers.push((request.call, granted(&hold, desk.now.lease_us, waited_ms, renewed)));
        };
        for request in tries {
            answer(request, false);
        }
        for request in &others {
            answer(request, true);
        }
        self.hold = Some(hold);
    }

    fn renew(&mut self, ttl_ms: u64, now: Moment) -> Answer {
        let end_us = now.lease_us + ttl_ms * 1_000;
        let Some(hold) = &mut self.hold else { return Answer::NotHolder };
        hold.claimed = true;
        if end_us > hold.end_us || self.bug == Bug::ShortRenewal {
            (hold.ttl_ms, hold.end_us) = (ttl_ms, end_us);
        }
        let expires_in_ms = hold.end_us.saturating_sub(now.lease_us) / 1_000;
        Answer::Renewed { fence: hold.fence, ttl_ms: hold.ttl_ms, expires_in_ms, waited_ms: 0 }
    }

    fn break_hold(&mut self, fence: u64, holder_is_dead: bool, lease_us: u64) -> Answer {
        let Some(hold) = self.hold.as_mut().filter(|hold| hold.fence == fence) else { return Answer::NotHolder };
        if holder_is_dead || self.bug == Bug::BreakFrees {
            self.end();
            return Answer::Broken { free_in_ms: 0 };
        }
        let free_us = hold.end_us + hold.delay_ms * 1_000;
        if !hold.is_cooldown && self.bug != Bug::BreakForgotten {
            *hold = cooldown(hold, free_us);
        }
        Answer::Broken { free_in_ms: free_us.saturating_sub(lease_us) / 1_000 }
    }

    fn end(&mut self) {
        self.previous_fence = self.hold.take().map(|hold| hold.fence).or(self.previous_fence);
    }

    fn held(&self, dice: &mut Dice) -> Answer {
        let (holders, cooldown) = self.shown(dice);
        Answer::Held { holders, cooldown, queue_len: self.queue.len() as u64 }
    }

    /// The fences of the holders, and whether they are cooldowns.
    fn shown(&self, dice: &mut Dice) -> (Vec<u64>, bool) {
        match (self.bug, self.previous_fence) {
            (Bug::StaleRead, Some(fence)) if dice.chance(20) => (vec![fence], false),
            _ => {
                let fences = self.hold.iter().map(|hold| hold.fence).collect();
                (fences, self.hold.as_ref().is_some_and(|hold| hold.is_cooldown))
            }
        }
    }

    fn place_of(&self, request_id: Option<&String>) -> Option<usize> {
        self.queue.iter().position(|tries| request_of(&tries[0].op) == request_id)
    }

    /// Takes one try out of the queue; whether it was there.
    fn forget(&mut self, call: usize) -> bool {
        let Some(place) = self.queue.iter().position(|tries| tries.iter().any(|request| request.call == call)) else {
            return false;
        };
        self.queue[place].retain(|request| request.call != call);
        self.queue.retain(|tries| !tries.is_empty());
        true
    }
}

/// What is left of a hold that was lost: it belongs to nobody.
fn cooldown(hold: &Hold, end_us: u64) -> Hold {
    let (token, owner, request_id) = (String::new(), None, None);
    Hold { token, owner, request_id, end_us, delay_ms: 0, claimed: true, is_cooldown: true, ..*hold }
}

fn granted(hold: &Hold, lease_us: u64, waited_ms: u64, renewed: bool) -> Answer {
    let expires_in_ms = hold.end_us.saturating_sub(lease_us) / 1_000;
    let (token, ttl_ms) = (hold.token.clone(), hold.ttl_ms);
    Answer::Granted { token, fence: hold.fence, ttl_ms, expires_in_ms, waited_ms, renewed }
}

fn owner_of(op: &Op) -> Option<&String> {
    match op {
        Op::Acquire { owner, .. } => owner.as_ref(),
        _ => None,
    }
}

fn delay_of(op: &Op) -> u64 {
    match op {
        Op::Acquire { delay_ms, .. } => *delay_ms,
        _ => 0,
    }
}

fn request_of(op: &Op) -> Option<&String> {
    match op {
        Op::Acquire { request_id, .. } => request_id.as_ref(),
        _ => None,
    }
}

fn ttl_of(op: &Op) -> u64 {
    match op {
        Op::Acquire { ttl_ms, .. } | Op::Renew { ttl_ms, .. } => *ttl_ms,
        _ => 0,
    }
}
