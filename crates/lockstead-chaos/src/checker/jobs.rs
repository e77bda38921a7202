//! The periods of one scheduled job: at most one success in each, and none that is forgotten or made up.
//!
//! A `done` release of unknown outcome may have taken effect at any time after it was sent, or never. So it can explain
//! an answer, but proves nothing. Nobody resets or forgets a job during a run. Runs that overlap are found like any two
//! holders of one lock.

use std::collections::HashMap;

use super::report::{Kind, Violation};
use crate::history::{Answer, Call, Op, RunResult};

/// A call that tells of a success, or may have caused one.
#[derive(Clone, Copy)]
struct Done<'a> {
    call: &'a Call,
    /// The run. Without it, all that is known is that `period` or a later one has succeeded.
    fence: Option<u64>,
    period: &'a str,
}

impl Done<'_> {
    fn is_known_before(&self, call: &Call) -> bool {
        self.call.received_us.is_some_and(|received_us| received_us < call.sent_us)
    }
}

/// The violations in the calls of one lock: at most one of each kind.
pub(super) fn check(calls: &[&Call]) -> Vec<Violation> {
    let mut calls = calls.to_vec();
    calls.sort_by_key(|call| (call.sent_us, call.id));
    let releases = done_releases(&calls);
    let acknowledged = releases.iter().copied().filter(|release| release.call.answer == Answer::Released);
    let known: Vec<Done<'_>> = acknowledged.chain(calls.iter().copied().flat_map(reported)).collect();
    let found = [
        double_success(&known),
        calls.iter().find_map(|call| run_after_success(call, &known)),
        known.iter().find_map(|done| success_of_nobody(done, &releases)),
        calls.iter().find_map(|call| success_forgotten(call, &known)),
    ];
    found.into_iter().flatten().collect()
}

/// The `done` releases that took effect, or may have.
fn done_releases<'a>(calls: &[&'a Call]) -> Vec<Done<'a>> {
    let run_of = |call: &&'a Call| {
        let (token, fence) = call.answer.grant()?;
        Some((token, (fence, call.op.period()?)))
    };
    let runs: HashMap<&str, (u64, &str)> = calls.iter().filter_map(run_of).collect();
    let done = |call: &&'a Call| match (&call.op, &call.answer) {
        (Op::Release { token, result: Some(RunResult::Done) }, Answer::Released | Answer::Unknown { .. }) => {
            runs.get(token.as_str()).map(|(fence, period)| Done { call, fence: Some(*fence), period })
        }
        _ => None,
    };
    calls.iter().filter_map(done).collect()
}

/// The successes that a refusal or a record tells of.
fn reported(call: &Call) -> impl Iterator<Item = Done<'_>> {
    let (period, success) = match &call.answer {
        Answer::AlreadyDone => (call.op.period(), None),
        Answer::GotJob { done_period, last_success } => (done_period.as_deref(), last_success.as_ref()),
        _ => (None, None),
    };
    let success = success.map(|success| Done { call, fence: Some(success.fence), period: &success.period });
    success.into_iter().chain(period.map(|period| Done { call, fence: None, period }))
}

fn double_success(known: &[Done<'_>]) -> Option<Violation> {
    let mut by_period: HashMap<&str, (u64, &Call)> = HashMap::new();
    known.iter().find_map(|Done { call, fence, period }| {
        let fence = (*fence)?;
        let (first_fence, first) = *by_period.entry(period).or_insert((fence, call));
        (first_fence != fence).then(|| {
            let text = format!("the fences {first_fence} and {fence} both succeeded in period {period}");
            Violation::new(Kind::DoubleSuccess, &call.lock, text, &[first, call])
        })
    })
}

/// A success came before a grant if it was known before the acquire was sent, or if it has a lower fence.
fn run_after_success(call: &Call, known: &[Done<'_>]) -> Option<Violation> {
    let ((_, fence), period) = (call.answer.grant()?, call.op.period()?);
    let is_earlier = |done: &&Done<'_>| done.is_known_before(call) || done.fence.is_some_and(|other| other < fence);
    let done = known.iter().filter(is_earlier).find(|done| done.period >= period)?;
    let text = format!("call {} is granted period {period} after period {} was done", call.id, done.period);
    Some(Violation::new(Kind::RunAfterSuccess, &call.lock, text, &[done.call, call]))
}

fn success_of_nobody(done: &Done<'_>, releases: &[Done<'_>]) -> Option<Violation> {
    let Done { call, fence, period } = *done;
    let received_us = call.received_us?;
    let explains = |release: &Done<'_>| match fence {
        Some(_) => (release.fence, release.period) == (fence, period),
        None => release.period >= period,
    };
    if releases.iter().filter(|release| release.call.sent_us <= received_us).any(explains) {
        return None;
    }
    let text = format!("call {} says that period {period} is done, but no `done` release explains it", call.id);
    Some(Violation::new(Kind::SuccessOfNobody, &call.lock, text, &[call]))
}

fn success_forgotten(call: &Call, known: &[Done<'_>]) -> Option<Violation> {
    let Answer::GotJob { done_period, last_success } = &call.answer else { return None };
    let shown = done_period.as_deref().min(last_success.as_ref().map(|success| success.period.as_str()));
    let done = known.iter().find(|done| done.is_known_before(call) && Some(done.period) > shown)?;
    let text = format!("the record in call {} has forgotten that period {} is done", call.id, done.period);
    Some(Violation::new(Kind::SuccessForgotten, &call.lock, text, &[done.call, call]))
}
