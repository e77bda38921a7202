//! The released forms of calls and answers.
//!
//! A released variant can't gain a field, so some have twins, such as `Lock2` and `Lock4`. Only this file builds or matches
//! them: a sender gets a form that the other node knows, and a receiver gets a [`Request`].

use std::sync::Arc;

use lockstead_api::MemberRequest;
use lockstead_core::insight::{Link, QueueReport, QueuesAsk, TopAsk};
use lockstead_core::{Caller, GiveBack, Level, LockKey, NodeId, Op, Outcome, Target};

use super::calls::{Forwarded, NoDecision, OpExtra, PeerAnswer, PeerCall, ScriptCall};
use crate::types::Member;

/// An older leader is asked for this many queues if the caller may read only some.
const FILTERED_MAX: usize = 1_000;

/// A [`PeerCall`] without twins. The variants without a comment are those of the same name there.
pub(crate) enum Request {
    /// One or more requests of a client.
    Decide(Caller, Vec<Op>),
    /// A question about the queues, and the form in which its caller can read the answer.
    Queues(QueuesAsk, fn(QueueReport) -> PeerAnswer),
    Change(MemberRequest),
    Record {
        node_id: NodeId,
        member: Member,
    },
    Restate,
    Eligibility,
    ReadPoint,
    Raise(Level),
    Mark(Level),
    Status,
    Progress,
    History {
        upto: u64,
        offset: u64,
    },
    Dial(NodeId),
    Promote(NodeId),
    Priority,
    Top(TopAsk),
    Script(ScriptCall),
    Refusals(Vec<(LockKey, u64)>),
}

impl From<PeerCall> for Request {
    fn from(call: PeerCall) -> Self {
        match call {
            PeerCall::Lock(by, op) | PeerCall::Lock2(by, op) => Self::Decide(by, vec![op]),
            PeerCall::Lock4(by, op, extras) => Self::Decide(by, vec![OpExtra::put_back(&extras, op)]),
            PeerCall::Locks(by, ops) => {
                Self::Decide(by, ops.into_iter().map(|(op, extras)| OpExtra::put_back(&extras, op)).collect())
            }
            PeerCall::Waits { shown_max } => {
                Self::Queues(QueuesAsk::of_all(shown_max), |report| PeerAnswer::Waits(report.into()))
            }
            PeerCall::Queues(ask) => Self::Queues(ask, PeerAnswer::Queues),
            PeerCall::Chains(ask) => Self::Queues(ask, PeerAnswer::chains),
            PeerCall::Change(request) => Self::Change(request),
            PeerCall::Record { node_id, member } => Self::Record { node_id, member },
            PeerCall::Restate => Self::Restate,
            PeerCall::Eligibility => Self::Eligibility,
            PeerCall::ReadPoint => Self::ReadPoint,
            PeerCall::Raise(level) => Self::Raise(level),
            PeerCall::Mark(level) => Self::Mark(level),
            PeerCall::Status => Self::Status,
            PeerCall::Progress => Self::Progress,
            PeerCall::History { upto, offset } => Self::History { upto, offset },
            PeerCall::Dial(id) => Self::Dial(id),
            PeerCall::Promote(id) => Self::Promote(id),
            PeerCall::Priority => Self::Priority,
            PeerCall::Top(ask) => Self::Top(ask),
            PeerCall::Script(call) => Self::Script(call),
            PeerCall::Refusals(counts) => Self::Refusals(counts),
        }
    }
}

impl OpExtra {
    /// Takes the fields out of a request that its released bytes have no room for.
    fn take_out(mut op: Op) -> (Op, Vec<Self>) {
        let mut extras = Vec::new();
        if let Op::Acquire(acquire) = &mut op {
            extras.extend(std::mem::take(&mut acquire.continued).then_some(Self::Continued));
            extras.extend(acquire.sequence.take().map(Self::Sequence));
            extras.extend(acquire.holds.take().map(|holds| Self::Holds(Arc::unwrap_or_clone(holds))));
        }
        (op, extras)
    }

    /// Undoes [`OpExtra::take_out`].
    fn put_back(extras: &[Self], mut op: Op) -> Op {
        if let Op::Acquire(acquire) = &mut op {
            for extra in extras {
                match extra {
                    Self::Continued => acquire.continued = true,
                    Self::Sequence(number) => acquire.sequence = Some(*number),
                    Self::Holds(holds) => acquire.holds = Some(Arc::new(holds.clone())),
                }
            }
        }
        op
    }
}

impl PeerCall {
    /// Returns the call for a request, in the oldest form that can carry all of it.
    pub(crate) fn decide(by: Caller, op: Op) -> Self {
        match OpExtra::take_out(op) {
            (op, extras) if !extras.is_empty() => Self::Lock4(by, op, extras),
            (op, _) if op.level() == Level::ONE => Self::Lock(by, op),
            (op, _) => Self::Lock2(by, op),
        }
    }

    /// Returns the call for one or more requests. Several need level 4.
    pub(crate) fn decide_all(by: Caller, ops: Vec<Op>) -> Self {
        match <[Op; 1]>::try_from(ops) {
            Ok([op]) => Self::decide(by, op),
            Err(ops) => Self::Locks(by, ops.into_iter().map(OpExtra::take_out).collect()),
        }
    }

    /// Returns the call about the queues that tells the most, for a leader of this level. `None` if it can't tell anything.
    pub(crate) fn queues(ask: &QueuesAsk, level: Level) -> Option<Self> {
        match level {
            _ if level >= Level::FIVE => Some(Self::Chains(ask.clone())),
            _ if level >= Level::FOUR => Some(Self::Queues(ask.clone())),
            _ if ask.lock.is_some() => None,
            _ if ask.readable.has(Target::Cluster) => Some(Self::Waits { shown_max: ask.shown_max }),
            _ => Some(Self::Waits { shown_max: FILTERED_MAX }),
        }
    }

    /// Leaves out the hints that a node of this level doesn't know. They decide nothing, so the request goes on.
    pub(super) fn without_hints_above(mut self, level: Level) -> Self {
        if level >= Level::FIVE {
            return self;
        }
        let is_known = |extra: &OpExtra| !matches!(extra, OpExtra::Holds(_));
        match &mut self {
            Self::Lock4(_, _, extras) => extras.retain(is_known),
            Self::Locks(_, ops) => ops.iter_mut().for_each(|(_, extras)| extras.retain(is_known)),
            _ => {}
        }
        match self {
            Self::Lock4(by, op, extras) if extras.is_empty() => Self::decide(by, op),
            call => call,
        }
    }

    /// The level that the other node must have announced. A node closes the whole connection if it gets a call that it
    /// doesn't know.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::Lock(..)
            | Self::Change(_)
            | Self::Record { .. }
            | Self::Restate
            | Self::Eligibility
            | Self::ReadPoint
            | Self::Waits { .. } => Level::ONE,
            Self::Raise(_) | Self::Mark(_) | Self::Status => Level::TWO,
            Self::Lock2(_, op) => op.level().max(Level::TWO),
            Self::Progress | Self::History { .. } => Level::THREE,
            Self::Lock4(_, op, _) => op.level().max(Level::FOUR),
            Self::Locks(_, ops) => ops.iter().map(|(op, _)| op.level()).fold(Level::FOUR, Level::max),
            Self::Dial(_) | Self::Promote(_) | Self::Priority | Self::Queues(_) | Self::Top(_) | Self::Script(_) => {
                Level::FOUR
            }
            Self::Chains(_) | Self::Refusals(_) => Level::FIVE,
        }
    }

    /// For each request of the call its lock, if it is an acquire.
    pub(super) fn acquired_locks(&self) -> AcquiredLocks {
        match self {
            Self::Lock(_, op) | Self::Lock2(_, op) | Self::Lock4(_, op, _) => vec![op.acquired_lock().cloned()],
            Self::Locks(_, ops) => ops.iter().map(|(op, _)| op.acquired_lock().cloned()).collect(),
            _ => Vec::new(),
        }
    }
}

/// See [`PeerCall::acquired_locks`].
pub(super) type AcquiredLocks = Vec<Option<LockKey>>;

fn links_of(report: &mut QueueReport) -> impl Iterator<Item = &mut Link> {
    report.shown.iter_mut().flat_map(|queue| &mut queue.chain)
}

impl PeerAnswer {
    pub(crate) fn chains(mut report: QueueReport) -> Self {
        let extras = links_of(&mut report).map(|link| std::mem::take(&mut link.extras)).collect();
        Self::Chains(report, extras)
    }

    /// Whether this is what a read has asked the leader for, and no reason to ask again.
    pub(crate) fn is_result_of_read(&self) -> bool {
        matches!(self, Self::ReadPoint { .. } | Self::Waits(_) | Self::Queues(_) | Self::Chains(..) | Self::Top(_))
    }

    /// The answer to [`PeerCall::queues`], in any of its forms.
    pub(crate) fn into_queues(self, ask: &QueuesAsk) -> Option<QueueReport> {
        match self {
            Self::Waits(waits) => Some(QueueReport::of_summary(waits, ask)),
            answer => answer.into_report(),
        }
    }

    /// The whole report on the queues, which a leader of level 4 or higher sends.
    pub(super) fn into_report(self) -> Option<QueueReport> {
        match self {
            Self::Queues(report) => Some(report),
            Self::Chains(mut report, extras) => {
                links_of(&mut report).zip(extras).for_each(|(link, extras)| link.extras = extras);
                Some(report)
            }
            _ => None,
        }
    }

    /// Returns the answer for an outcome, in the oldest form that can carry all of it.
    pub(crate) fn decided(outcome: Outcome, waited_ms: u64) -> Self {
        if outcome.level() == Level::ONE {
            Self::Decided { outcome, waited_ms }
        } else {
            Self::Decided2 { outcome, waited_ms }
        }
    }

    /// Returns the answer to a call that [`PeerCall::decide_all`] has made.
    pub(crate) fn of_all(each: Vec<Forwarded>) -> Self {
        match <[Forwarded; 1]>::try_from(each) {
            Ok([Ok((outcome, waited_ms))]) => Self::decided(outcome, waited_ms),
            Ok([Err(NoDecision::NotLeader)]) => Self::NotLeader,
            Ok([Err(NoDecision::NoQuorum)]) => Self::NoQuorum,
            Ok([Err(NoDecision::OutcomeUnknown)]) => Self::OutcomeUnknown,
            Ok([Err(NoDecision::Founding)]) => Self::Founding,
            Err(each) => Self::Each(each),
        }
    }

    /// Undoes [`PeerAnswer::of_all`] for a call with `count` requests.
    pub(crate) fn into_each(self, count: usize) -> Vec<Forwarded> {
        let why = match self {
            Self::Each(each) if each.len() == count => return each,
            Self::Decided { outcome, waited_ms } | Self::Decided2 { outcome, waited_ms } if count == 1 => {
                return vec![Ok((outcome, waited_ms))];
            }
            Self::NotLeader => NoDecision::NotLeader,
            Self::NoQuorum => NoDecision::NoQuorum,
            Self::Founding => NoDecision::Founding,
            _ => NoDecision::OutcomeUnknown,
        };
        vec![Err(why); count]
    }

    /// Returns the give-backs to send for its fresh grants if this answer never reaches its caller.
    pub(super) fn give_backs(&self, locks: &AcquiredLocks) -> Vec<GiveBack> {
        let give_back = |outcome: &Outcome, lock: &Option<LockKey>| outcome.give_back(lock.as_ref()?);
        match self {
            Self::Decided { outcome, .. } | Self::Decided2 { outcome, .. } => {
                locks.iter().filter_map(|lock| give_back(outcome, lock)).collect()
            }
            Self::Each(each) => {
                each.iter().zip(locks).filter_map(|(one, lock)| give_back(&one.as_ref().ok()?.0, lock)).collect()
            }
            _ => Vec::new(),
        }
    }
}
