//! A client: its clock, its dice, and its calls, each of which becomes two lines of the trace.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::{Caller, HolderView, LockKey, NodeId, Op, Outcome};
use lockstead_raft::{Replica, Reply, SubmitError};

use super::{Kind, LOCK_PREFIX, lock};
use crate::dice::Dice;
use crate::judge::{Serial, SharedJudge, short};
use crate::report::Topic;
use crate::tally::Rare;
use crate::trace::{count, note};
use crate::world::{NoResponse, World, sleep_ms};

pub(super) struct Client {
    pub(super) world: Rc<World>,
    pub(super) dice: Dice,
    /// The microseconds of its clock in one true second.
    rate: u64,
    is_over: Rc<Cell<bool>>,
}

/// One try of a request.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) number: usize,
    /// The time that the node has for it.
    pub(super) time_left_ms: u64,
    /// The time after which the client closes the connection.
    pub(super) patience_ms: u64,
    /// The request that it belongs to.
    pub(super) serial: Option<Serial>,
}

/// The end of a call without a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Undecided {
    NoEffect,
    Unknown,
}

/// Tells the judge when a node drops an acquire without having passed a decision on.
struct Unanswered(Option<(SharedJudge, Serial, NodeId)>);

impl Client {
    pub(super) fn new(world: Rc<World>, is_over: Rc<Cell<bool>>) -> Self {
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
        self.world.plan.kinds.contains(&kind) && self.dice.percent(chance)
    }

    /// The true time that passes while the client's clock counts this much.
    pub(super) fn true_ms(&self, own_ms: u64) -> u64 {
        own_ms * 1_000_000 / self.rate
    }

    pub(super) fn any_lock(&self) -> LockKey {
        lock(&format!("{LOCK_PREFIX}{}", self.dice.within(1..=self.world.plan.locks)))
    }

    /// A call to any node. Half of them go to the leader, as those of clients that follow its hints do.
    pub(super) fn any_call(&self, wait_ms: u64, serial: Option<Serial>) -> Call {
        let leader = self.world.leader().filter(|_| self.dice.percent(50));
        let number = leader.unwrap_or_else(|| self.dice.pick(&self.world.in_use()));
        let time_left_ms = wait_ms + self.dice.pick(&[300, 1_000, 5_000]);
        Call { number, time_left_ms, patience_ms: time_left_ms + 500, serial }
    }

    pub(super) async fn send(&self, call: Call, by: &Caller, op: Op) -> Result<Reply, Undecided> {
        let Call { number, time_left_ms, patience_ms, serial } = call;
        let topic = Topic::Locks(op.locks().cloned().collect());
        let who = serial.map_or("somebody".to_owned(), |serial| format!("request {serial}"));
        note(topic.clone(), format!("{who} to m{number}: {}", asked(&op)));
        let (by, judge, acquire) =
            (by.clone(), self.world.judge.clone(), serial.filter(|_| op.acquired_lock().is_some()));
        if let Some(serial) = acquire {
            judge.lock().tries(serial);
        }
        // A retry must find its grant under any name of a pool, so these responses are lost more often.
        let lost_percent = if is_for_pool(&op) { 20 } else { 2 };
        let submit = |replica: Arc<Replica>| async move {
            let mut unanswered = Unanswered(acquire.map(|serial| (judge, serial, replica.id())));
            let reply = replica.submit(by, op, Duration::from_millis(time_left_ms)).await;
            unanswered.0.take_if(|_| reply.is_ok());
            reply
        };
        let result = self.world.call(number, patience_ms, submit).await;
        let is_lost = self.dice.percent(lost_percent);
        let (text, result) = match result {
            Ok(_) if is_lost => ("the response is lost".to_owned(), Err(Undecided::Unknown)),
            Ok(Ok(reply)) => (answered(&reply), Ok(reply)),
            Ok(Err(why @ SubmitError::OutcomeUnknown)) => {
                count(Rare::UnknownOutcome);
                (format!("{why:?}"), Err(Undecided::Unknown))
            }
            Ok(Err(why)) => (format!("{why:?}"), Err(Undecided::NoEffect)),
            Err(why @ NoResponse::ConnectionLost) => (format!("{why:?}"), Err(Undecided::Unknown)),
            Err(why) => (format!("{why:?}"), Err(Undecided::NoEffect)),
        };
        note(topic, format!("m{number} to {who}: {text}"));
        result
    }

    /// Sends a request to any node, and returns the outcome if there is one.
    pub(super) async fn ask(&self, serial: Option<Serial>, by: &Caller, op: Op) -> Option<Outcome> {
        self.send(self.any_call(0, serial), by, op).await.ok().map(|reply| reply.outcome)
    }
}

impl Drop for Unanswered {
    fn drop(&mut self) {
        if let Some((judge, serial, node)) = &self.0 {
            judge.lock().abandoned(*serial, *node);
        }
    }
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
            format!("acquire {names}, {share}, TTL {ttl_ms} ms, wait {wait_ms} ms, delay {} ms", acquire.delay_ms)
        }
        Op::Renew(renew) => format!("renew {names}, {:?}, done: {}", renew.ttl, renew.done),
        Op::Release(release) => format!("release {names}, result: {:?}", release.result),
        Op::Get(_) | Op::GiveBack(_) => format!("get {names}"),
        Op::Break(breaking) => format!("break {}, holder is dead: {}", short(breaking.fence), breaking.holder_is_dead),
        Op::Key(change) => format!("{} key {:?}", variant(&change.action), change.name),
        Op::Job(change) => format!("{:?} {names}", change.action),
        Op::SetJob(_, setting) => format!("{} job {names}", variant(setting)),
        Op::Swap(swap) => format!("swap {names}: {}", swap.steps[0].change.as_ref().map_or("Look".to_owned(), variant)),
    }
}

fn answered(Reply { outcome, waited_ms }: &Reply) -> String {
    let fences = |holders: &[HolderView]| holders.iter().map(|holder| short(holder.fence)).collect::<Vec<_>>();
    match outcome {
        Outcome::Granted(grant) | Outcome::GrantedFromPool(grant, _) => {
            format!("granted {}, waited {waited_ms} ms, left {} ms", short(grant.fence), grant.left_ms)
        }
        Outcome::Renewed(renewal) => format!("renewed {}, left {} ms", short(renewal.fence), renewal.left_ms),
        Outcome::Held(held) => format!("held by {:?}", fences(&held.holders)),
        Outcome::Got(view) => format!("held by {:?}, {} wait", fences(&view.holders), view.waiters.len()),
        other => variant(other),
    }
}

/// The name of an enum's variant.
fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
