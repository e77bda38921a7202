//! The facts that a node knows of each member, from its own measurements and from the members' reports. Here each sign
//! is compared with the time after which it counts. [`Verdict`] draws the conclusions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use lockstead_api::{MemberBody, UnhealthyMember};
use lockstead_core::{Level, NodeId};
use openraft::async_runtime::WatchReceiver as _;

use super::VitalsPoll;
use super::progress::LeaderLog;
use super::verdict::{Facts, Trouble, Verdict};
use crate::cluster::consensus::{Voters, member, silent, voters_in_force};
use crate::host::millis;
use crate::transport::peer::{Signs, lock};
use crate::types::{LogId, RaftMetrics};

/// The recent signs of members, this node's included, each with its age.
type Reports = BTreeMap<NodeId, (Signs, Duration)>;

impl VitalsPoll {
    /// The health of all members.
    pub(crate) fn verdict(&self) -> Verdict {
        self.verdict_on(voters_in_force(&self.node.raft))
    }

    /// The members that are not healthy. If this node's own dials fail, the message names their error.
    pub(crate) fn unhealthy(&self) -> Vec<UnhealthyMember> {
        let error_of = |id| self.node.dialer.failure(id).filter(|_| self.node.contacts.is_lost(id));
        let verdict = self.verdict();
        let mut unhealthy = verdict.unhealthy();
        for member in &mut unhealthy {
            let error = match verdict.trouble(member.id) {
                Some(Trouble::Silent | Trouble::NotCalledBy(_)) => error_of(member.id),
                Some(Trouble::CannotCall(_)) if member.id == self.node.id() => {
                    verdict.able_voters.iter().copied().find_map(error_of)
                }
                _ => None,
            };
            member.message.extend(error.map(|error| format!(": {error}")));
        }
        unhealthy
    }

    /// The health of all members, if these were the voters.
    pub(crate) fn verdict_on(&self, voters: Vec<Voters>) -> Verdict {
        Verdict::new(self.facts(voters))
    }

    /// The voters whose links to this new process have yet to prove that they work.
    ///
    /// A failed call counts only after a while, and a call to an old address may take seconds to fail. So here a link counts
    /// as broken until it has been used. The result is empty unless the verdict then blames this node, beside a healthy
    /// quorum.
    pub(crate) fn unproven_links(&self) -> Voters {
        let (me, contacts) = (self.node.id(), &self.node.contacts);
        let mut facts = self.facts(voters_in_force(&self.node.raft));
        // The leader may still report the earlier process as silent, which would hide any other trouble.
        facts.troubles.remove(&me);
        // A voter below level 3 may never call a follower.
        let probes =
            |id| member(&self.node.raft, id).is_some_and(|it| Level::announced_in(&it.version) >= Level::THREE);
        let awaits_call = |id| probes(id) && !contacts.has_called(id);
        let awaits_answer = |id| !contacts.is_reached(id) && !facts.failed_calls.contains(&(me, id));
        let others = facts.voters.iter().flatten().copied().filter(|id| *id != me);
        let unproven: Voters = others.filter(|id| awaits_call(*id) || awaits_answer(*id)).collect();
        facts.failed_calls.extend(unproven.iter().map(|id| (*id, me)));
        let verdict = Verdict::new(facts);
        let is_blamed = verdict.has_quorum() && !verdict.able_voters.contains(&me);
        if is_blamed { &unproven & &verdict.able_voters } else { Voters::new() }
    }

    fn facts(&self, voters: Vec<Voters>) -> Facts {
        let metrics = self.node.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.filter(|leader| self.node.is_active(*leader));
        let (members, reports, limit) =
            (self.node.members(&metrics, leader), self.reports(&metrics), self.sign_limit());
        let applied = reports.values().map(|(signs, _)| signs.applied).max().unwrap_or(0);
        lock(&self.progress).note_committed(applied.max(committed(&metrics)), limit + self.node.timing.contact() * 2);
        let silent = match leader.and_then(|leader| self.missed_by(leader)) {
            Some(missed) => missed,
            None if metrics.state.is_leader() => silent(&members),
            None => silent_for_all(silent(&members), &reports),
        };
        let troubles = members.iter().filter_map(|member| {
            let report = reports.get(&member.id);
            let loss = self.node.host.anchor.loss().filter(|_| member.id == self.node.id());
            let trouble = loss.map(|loss| Trouble::DataLost(loss.to_owned()));
            let trouble = trouble.or_else(|| report.and_then(|(signs, _)| reported_trouble(signs, limit)));
            let trouble = trouble.or_else(|| silent.contains(&member.id).then(|| self.why_silent(member.id)));
            let lag = || self.lag(member, report, limit).filter(|_| leader.is_some());
            Some((member.id, trouble.or_else(lag)?))
        });
        let names = members.iter().map(|member| (member.id, self.node.named(member.id))).collect();
        let narrow_calls = failed_calls(&reports, limit, |signs| &signs.narrow);
        // Calls to an earlier process don't count.
        let is_new = |id: &NodeId| reports.get(id).is_some_and(|(signs, _)| signs.up_ms < millis(limit));
        let mut failed_calls = failed_calls(&reports, limit, |signs| &signs.lost);
        failed_calls.retain(|(_, to)| !is_new(to));
        failed_calls.extend(&narrow_calls);
        Facts { members: names, voters, leader, troubles: troubles.collect(), failed_calls, narrow_calls }
    }

    /// The time after which a sign counts. A commit takes as long as the slowest voter of the fastest majority.
    pub(crate) fn sign_limit(&self) -> Duration {
        let (voters, readings) = (self.node.raft.voter_ids(), self.readings());
        let time_of = |id| match readings.get(&id) {
            _ if id == self.node.id() => self.node.metrics.store.sync_time.usual(),
            Some(reading) => {
                self.node.dialer.round_trip(id).usual() + Duration::from_micros(reading.vitals.sync_us.unwrap_or(0))
            }
            None => Duration::ZERO,
        };
        let mut times: Vec<_> = voters.map(time_of).collect();
        times.sort_unstable();
        self.node.timing.sign(times.get(times.len() / 2).copied().unwrap_or_default())
    }

    /// The answer to [`crate::transport::peer::PeerCall::Signs`].
    pub(crate) fn own_signs(&self) -> Signs {
        let metrics = self.node.raft.metrics().borrow_watched().clone();
        self.signs(&metrics)
    }

    fn signs(&self, metrics: &RaftMetrics) -> Signs {
        let log = LeaderLog { term: metrics.current_term, last: metrics.last_log_index.unwrap_or(0) };
        let (up, uncommitted) = {
            let mut progress = lock(&self.progress);
            let log = Some(log).filter(|_| metrics.state.is_leader());
            (progress.started.elapsed(), progress.uncommitted_age(log, committed(metrics)))
        };
        let lost = self.node.contacts.get().into_iter().filter(|(_, contact)| contact.is_lost());
        Signs {
            up_ms: millis(up),
            unsynced_ms: millis(self.node.log.unsynced_age()),
            uncommitted_ms: millis(uncommitted),
            applied: metrics.last_applied.as_ref().map_or(0, LogId::index),
            start_point: self.node.start_point.index().unwrap_or(0),
            lost: lost.map(|(id, contact)| (id, contact.age_ms())).collect(),
            narrow: self.narrow.lasted_ms(),
            doubt: self.node.may_vote.doubt().filter(|_| !self.node.may_vote.votes()),
        }
    }

    fn reports(&self, metrics: &RaftMetrics) -> Reports {
        let mut reports = Reports::from([(self.node.id(), (self.signs(metrics), Duration::ZERO))]);
        let readings = self.readings();
        let fresh = readings.iter().filter(|(_, reading)| self.is_fresh(reading));
        reports.extend(fresh.filter_map(|(id, reading)| Some((*id, (reading.signs.clone()?, self.age(reading))))));
        reports
    }

    fn why_silent(&self, id: NodeId) -> Trouble {
        self.links.refusal(id).or_else(|| self.node.dialer.refusal(id)).map_or(Trouble::Silent, Trouble::Refused)
    }

    /// Whether a member lacks entries that it should have by now. The leader's `matched` is newer than any report, and
    /// is all that is known of a member below level 3.
    fn lag(&self, member: &MemberBody, report: Option<&(Signs, Duration)>, limit: Duration) -> Option<Trouble> {
        let reported = report.map(|(signs, age)| (signs.applied, *age));
        let positions: Vec<_> =
            member.matched.map(|index| (index, Duration::ZERO)).into_iter().chain(reported).collect();
        let index = positions.iter().map(|(index, _)| *index).max()?;
        if report.is_some_and(|(signs, _)| index < signs.start_point) {
            return Some(Trouble::CatchingUp);
        }
        let progress = lock(&self.progress);
        if positions.iter().all(|(index, age)| *index < progress.committed_before(limit + *age)) {
            return Some(Trouble::Behind { limit_ms: millis(limit) });
        }
        let waited_ms = report?.0.uncommitted_ms;
        (waited_ms >= millis(limit)).then_some(Trouble::NoCommit { waited_ms })
    }
}

fn committed(metrics: &RaftMetrics) -> u64 {
    metrics.local_committed.as_ref().map_or(0, LogId::index)
}

/// These come before silence: a follower whose disk hangs answers no heartbeat.
fn reported_trouble(signs: &Signs, limit: Duration) -> Option<Trouble> {
    let disk = (signs.unsynced_ms >= millis(limit)).then_some(Trouble::Disk { waited_ms: signs.unsynced_ms });
    disk.or_else(|| signs.doubt.clone().map(Trouble::Doubted))
}

/// Of the members that don't answer this node, those that answer no other member either, as far as it knows.
fn silent_for_all(silent_here: BTreeSet<NodeId>, reports: &Reports) -> BTreeSet<NodeId> {
    let witnesses: Vec<_> = reports.iter().filter(|(id, _)| !silent_here.contains(id)).collect();
    let is_lost = |id: &NodeId| witnesses.iter().all(|(_, (signs, _))| signs.lost.contains_key(id));
    silent_here.into_iter().filter(is_lost).collect()
}

/// The pairs of a caller and a member that it has failed to call for `limit`.
fn failed_calls(
    reports: &Reports,
    limit: Duration,
    failures: fn(&Signs) -> &BTreeMap<NodeId, u64>,
) -> BTreeSet<(NodeId, NodeId)> {
    let calls = reports.iter().flat_map(|(by, (signs, _))| failures(signs).iter().map(move |(id, ms)| (*by, *id, *ms)));
    calls.filter(|(.., lost_ms)| *lost_ms >= millis(limit)).map(|(by, id, _)| (by, id)).collect()
}
