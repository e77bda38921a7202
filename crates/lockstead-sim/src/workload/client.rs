//! A client: its clock, its dice, and its calls, each of which becomes two lines of the trace.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::rc::Rc;

use lockstead_core::{Acquire, Caller, Get, HolderView, LockKey, Op, Outcome, OutcomeView, StepChange};
use lockstead_raft::{Reply, SubmitError};

use super::serve::{Sent, Served, serve};
use super::{Kind, LOCK_PREFIX, lock, ttl};
use crate::dice::Dice;
use crate::judge::{Serial, short, short_step};
use crate::report::Topic;
use crate::tally::Rare;
use crate::trace::{count, note};
use crate::world::{NoResponse, World, sleep_ms};

/// The least chance of the run's favourite kind of request, in percent.
const FAVOURITE_PERCENT: u64 = 60;

pub(crate) struct Client {
    pub(super) world: Rc<World>,
    pub(super) dice: Dice,
    /// The microseconds of its clock in one true second.
    pub(crate) rate: u64,
    is_over: Rc<Cell<bool>>,
}

/// One try of a request.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) number: usize,
    /// The time that the node has for it.
    pub(crate) time_left_ms: u64,
    /// The time after which the client closes the connection.
    pub(crate) patience_ms: u64,
    /// The time for which the node holds the reply back, as it does until the rest of an HTTP batch is decided.
    pub(crate) held_back_ms: Option<u64>,
}

/// The end of a call without a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Undecided {
    NoEffect,
    Unknown,
}

impl Call {
    /// A call whose client outwaits the node.
    pub(crate) fn to(number: usize, time_left_ms: u64) -> Self {
        Self { number, time_left_ms, patience_ms: time_left_ms + 500, held_back_ms: None }
    }
}

impl Client {
    pub(crate) fn new(world: Rc<World>, is_over: Rc<Cell<bool>>) -> Self {
        let dice = world.dice.fork();
        Self { rate: world.plan.clock_rate(&dice), dice, world, is_over }
    }

    /// Pauses, and says whether there is more to do.
    pub(super) async fn pause(&self, length_ms: RangeInclusive<u64>) -> bool {
        sleep_ms(self.dice.magnitude(length_ms)).await;
        !self.is_over.get()
    }

    /// True with this chance in percent, if the run has this kind of request.
    pub(super) fn sometimes(&self, kind: Kind, chance: u64) -> bool {
        match self.world.plan.kinds.iter().position(|planned| *planned == kind) {
            None => false,
            Some(0) => self.dice.percent(chance.max(FAVOURITE_PERCENT)),
            Some(_) => self.dice.percent(chance),
        }
    }

    /// The true time that passes while the client's clock counts this much.
    pub(super) fn true_ms(&self, own_ms: u64) -> u64 {
        own_ms * 1_000_000 / self.rate
    }

    pub(super) fn any_lock(&self) -> LockKey {
        if self.sometimes(Kind::Notes, 25) {
            return self.noted_lock();
        }
        lock(&format!("{LOCK_PREFIX}{}", self.dice.within(1..=self.world.plan.locks)))
    }

    /// Up to this many different locks, and at least one.
    pub(super) fn some_locks(&self, most: usize) -> Vec<LockKey> {
        let mut locks = Vec::new();
        for lock in std::iter::repeat_with(|| self.any_lock()).take(most) {
            if !locks.contains(&lock) {
                locks.push(lock);
            }
        }
        locks
    }

    /// A call to any node. Half of them go to the leader, as those of clients that follow its hints do.
    pub(super) fn any_call(&self, wait_ms: u64) -> Call {
        let leader = self.world.leader().filter(|_| self.dice.percent(50));
        let number = leader.unwrap_or_else(|| self.dice.pick(&self.world.in_use()));
        let held_back_ms = self.sometimes(Kind::Batch, 15).then(|| self.dice.magnitude(1..=400));
        Call { held_back_ms, ..Call::to(number, wait_ms + self.dice.pick(&[300, 1_000, 5_000])) }
    }

    /// Sends one try of a request, and has the judge check its reply.
    pub(crate) async fn send(
        &self,
        call: Call,
        serial: Option<Serial>,
        by: &Caller,
        op: Op,
    ) -> Result<Reply, Undecided> {
        let mut requests = self.companions(call, by, &op);
        let position = self.dice.pick(&(0..=requests.len()).collect::<Vec<_>>());
        requests.insert(position, (serial, op));
        self.send_together(call, by, requests).await.swap_remove(position)
    }

    /// The other requests of a batch: reads, which are repeated after an unknown outcome, and acquires, which are not. All
    /// of them need only the floor.
    fn companions(&self, call: Call, by: &Caller, op: &Op) -> Vec<Sent> {
        let may_wait = matches!(op, Op::Swap(_) | Op::Acquire(Acquire { wait_ms: 1.., .. }));
        if call.held_back_ms.is_none()
            || !self.world.plan.kinds.contains(&Kind::Batch)
            || *by != Caller::Trusted
            || may_wait
        {
            return Vec::new();
        }
        let companion = |_| {
            if self.dice.percent(50) {
                return (None, Op::Get(Get { lock: self.any_lock() }));
            }
            let acquire = Acquire { wait_ms: 0, ttl: ttl(self.dice.magnitude(100..=1_000)), ..self.any_acquire() };
            let wish = self.register(acquire, (Caller::Trusted, None), Vec::new());
            (Some(wish.serial), Op::Acquire(wish.acquire))
        };
        (0..self.dice.within(0..=3)).map(companion).collect()
    }

    /// Sends one try of each of these requests. Several need a call that is held back.
    pub(crate) async fn send_together(
        &self,
        call: Call,
        by: &Caller,
        requests: Vec<Sent>,
    ) -> Vec<Result<Reply, Undecided>> {
        let (Call { number, patience_ms, .. }, judge) = (call, &self.world.judge);
        for (serial, op) in &requests {
            note(topic_of(op), format!("{} to m{number}: {}", who(*serial), asked(op)));
            judge.lock().note_sent(*serial, op);
        }
        let work = |replica| serve(replica, judge.clone(), call, by.clone(), requests.clone());
        let responses = match self.world.call(number, patience_ms, work).await {
            Ok(responses) => responses.into_iter().map(Ok).collect(),
            Err(why) => vec![Err(why); requests.len()],
        };
        if responses.iter().filter(|it| matches!(it, Ok(Ok((reply, _))) if reply.outcome.grant().is_some())).count() > 1
        {
            count(Rare::SeveralTogether);
        }
        requests.iter().zip(responses).map(|(sent, response)| self.take_in(number, sent, response)).collect()
    }

    fn take_in(
        &self,
        number: usize,
        (serial, op): &Sent,
        response: Result<Served, NoResponse>,
    ) -> Result<Reply, Undecided> {
        let judge = &self.world.judge;
        let (text, result) = match response {
            Ok(Ok((reply, visit))) => {
                judge.lock().check_reply(op, visit, &reply.outcome);
                (answered(&reply), Ok(reply))
            }
            Ok(Err(why @ SubmitError::OutcomeUnknown)) => {
                count(Rare::UnknownOutcome);
                (format!("{why:?}"), Err(Undecided::Unknown))
            }
            Ok(Err(why)) => (format!("{why:?}"), Err(Undecided::NoEffect)),
            Err(why @ NoResponse::ConnectionLost) => (format!("{why:?}"), Err(Undecided::Unknown)),
            Err(why) => (format!("{why:?}"), Err(Undecided::NoEffect)),
        };
        if result != Err(Undecided::Unknown) {
            judge.lock().note_settled(op);
        }
        // A retry must find its grant under any name of a pool, so these responses are lost more often.
        let is_lost = self.dice.percent(self.world.plan.mishap_percent * if is_for_pool(op) { 20 } else { 2 });
        note(
            topic_of(op),
            format!("m{number} to {}: {text}{}", who(*serial), if is_lost { ", which is lost" } else { "" }),
        );
        if is_lost { Err(Undecided::Unknown) } else { result }
    }

    /// Sends a request to any node, and returns the outcome if there is one.
    pub(crate) async fn ask(&self, serial: Option<Serial>, by: &Caller, op: Op) -> Option<Outcome> {
        self.send(self.any_call(0), serial, by, op).await.ok().map(|reply| reply.outcome)
    }
}

fn topic_of(op: &Op) -> Topic {
    Topic::Locks(op.locks().cloned().collect())
}

fn who(serial: Option<Serial>) -> String {
    serial.map_or("somebody".to_owned(), |serial| format!("request {serial}"))
}

fn is_for_pool(op: &Op) -> bool {
    matches!(op, Op::Acquire(acquire) if acquire.terms().is_pool)
}

fn asked(op: &Op) -> String {
    let names = op.locks().map(LockKey::name).collect::<Vec<_>>().join(if is_for_pool(op) { " or " } else { " and " });
    match op {
        Op::Acquire(acquire) => {
            let (share, ttl_ms, wait_ms) = (acquire.terms().share, acquire.ttl.as_ms(), acquire.wait_ms);
            let share = match share.limit() {
                None => "shared".to_owned(),
                Some(1) => "exclusive".to_owned(),
                Some(limit) => format!("{} of {limit} permits", share.permits()),
            };
            let verb = if acquire.continued { "poll" } else { "acquire" };
            let (delay_ms, new_use) = (acquire.delay_ms, if acquire.new_use { ", new use" } else { "" });
            format!("{verb} {names}, {share}, TTL {ttl_ms} ms, wait {wait_ms} ms, delay {delay_ms} ms{new_use}")
        }
        Op::Cancel(cancel) => format!("cancel {names}, except {:?}", cancel.except_fence.map(short)),
        Op::Renew(renew) => format!("renew {names}, {:?}, done: {}", renew.ttl, renew.done),
        Op::Step(_, _, StepChange::Find) => format!("look at the owner's hold of {names}"),
        Op::Step(_, _, StepChange::Begin(id, ttl)) => format!("begin {} under {names}, {ttl:?}", short_step(*id)),
        Op::Step(_, _, StepChange::Renew(id, ttl)) => format!("renew {} under {names}, {ttl:?}", short_step(*id)),
        Op::Step(_, _, StepChange::End(id)) => format!("end {} under {names}", short_step(*id)),
        Op::Step(_, _, StepChange::Release(fence, number)) => {
            format!("release {} of {names}, use {number}", short(*fence))
        }
        Op::Release(release) => format!("release {names}, use {}, result: {:?}", release.use_number, release.result),
        Op::Get(_) | Op::GiveBack(_) => format!("get {names}"),
        Op::Break(breaking) => format!("break {}, holder is dead: {}", short(breaking.fence), breaking.holder_is_dead),
        Op::Key(change) => format!("{} key {:?}", variant(&change.action), change.name),
        Op::Job(change) => format!("{:?} {names}", change.action),
        Op::SetJob(_, setting) => format!("{} job {names}", variant(setting)),
        Op::Note(_, change) => format!("{} {names}", variant(change)),
        Op::Swap(swap) => format!("swap {names}: {}", swap.steps[0].change.as_ref().map_or("Look".to_owned(), variant)),
    }
}

fn answered(Reply { outcome, waited_ms }: &Reply) -> String {
    let fences = |holders: &[HolderView]| holders.iter().map(|holder| short(holder.fence)).collect::<Vec<_>>();
    if let Outcome::Steps(report) = outcome {
        return format!("{} has {} steps, is released: {}", short(report.fence), report.steps, report.is_released);
    }
    if let Outcome::OtherUse(number) = outcome {
        return format!("the hold has use {number}");
    }
    match outcome.view() {
        OutcomeView::Granted { grant, .. } => {
            format!("granted {}, waited {waited_ms} ms, left {} ms", short(grant.fence), grant.left_ms)
        }
        OutcomeView::Renewed(renewal) => format!("renewed {}, left {} ms", short(renewal.fence), renewal.left_ms),
        OutcomeView::Held(held) => format!("held by {:?}", fences(&held.holders)),
        OutcomeView::Got { view, .. } => format!("held by {:?}, {} wait", fences(&view.holders), view.waiters.len()),
        other => variant(&other),
    }
}

/// The name of an enum's variant.
fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
