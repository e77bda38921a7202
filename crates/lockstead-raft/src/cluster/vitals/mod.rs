//! The members' vitals: their wall clocks, their sync times, and the members that don't answer the leader.
//!
//! This file polls every other member for its vitals. `cluster_time` computes the median of the clocks, `facts` and
//! `verdict` judge health, and `reach` checks that an election can succeed.
//!
//! A node advances each clock reading by its own elapsed time. So a reading still counts while its member is down, and
//! a step of this node's own wall clock is outvoted at once.

mod cluster_time;
mod facts;
mod narrow;
mod progress;
mod reach;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, join3};
use futures::stream::FuturesUnordered;
use lockstead_api::{ClusterAnswer, MemberBody, MemberVitals};
use lockstead_core::{NodeId, WallTime};
use openraft::async_runtime::WatchReceiver as _;

use self::cluster_time::WallClocks;
use self::narrow::NarrowLinks;
use self::progress::Progress;
pub(crate) use self::reach::Unanswered;
pub(crate) use self::verdict::{Trouble, Verdict};
use crate::cluster::consensus::{SLOW_SYNC, Voters, are_quorums, members, silent};
use crate::cluster::node::Node;
use crate::host::{Beat, millis};
use crate::transport::peer::{CallLinks, PeerAnswer, PeerCall, Signs, Standing, Vitals, lock};
use crate::types::Member;

/// The interval between two polls of a member.
const POLL_AGAIN: Duration = Beat::CALM;

/// The last vitals of each other member.
pub(crate) struct VitalsPoll {
    node: Arc<Node>,
    /// The polls have links of their own, because a clock reading would be late if it queued behind forwarded requests.
    links: CallLinks,
    readings: Mutex<BTreeMap<NodeId, Reading>>,
    /// Whether all members were polled while there was a quorum. From then on, it is pointless to wait for more clocks.
    has_asked_all: AtomicBool,
    progress: Mutex<Progress>,
    narrow: NarrowLinks,
}

struct Reading {
    vitals: Vitals,
    /// `None` for a member below level 3.
    signs: Option<Signs>,
    /// `None` for a member below level 4.
    standing: Option<Standing>,
    /// The moment halfway between the call and its answer, on `CLOCK_BOOTTIME`.
    taken_us: u64,
}

impl VitalsPoll {
    pub(crate) fn new(node: Arc<Node>, links: CallLinks) -> Self {
        let (progress, narrow) = (Mutex::new(Progress::new()), NarrowLinks::default());
        Self { node, links, readings: Mutex::default(), has_asked_all: AtomicBool::new(false), progress, narrow }
    }

    /// The median of the voters' wall clocks.
    pub(crate) fn cluster_time(&self) -> WallTime {
        self.clocks().time()
    }

    /// Reads the other members' clocks, if this node has just started and knows too few of them.
    pub(crate) async fn learn_cluster_time(&self) {
        let is_known = || self.clocks().are_enough(self.node.raft.voter_ids().count());
        if self.has_asked_all.load(Ordering::SeqCst) || is_known() {
            return;
        }
        let (_, others) = members(&self.node.raft);
        let mut polls: FuturesUnordered<_> = others.iter().map(|(id, member)| self.poll(*id, member)).collect();
        while polls.next().await.is_some() && !is_known() {}
    }

    /// Whether a member has missed its last polls.
    pub(crate) fn is_silent(&self, id: NodeId) -> bool {
        let age = |reading: &Reading| Duration::from_micros(self.boottime_us().saturating_sub(reading.taken_us));
        let silence_max = self.node.timing.answer() + POLL_AGAIN;
        self.readings().get(&id).map_or(self.has_asked_all.load(Ordering::SeqCst), |reading| age(reading) > silence_max)
    }

    /// The latest measurements of the members in `view`.
    pub(crate) fn of_members(&self, view: &ClusterAnswer) -> Vec<MemberVitals> {
        let (clocks, contacts) = (self.clocks(), self.node.contacts.get());
        let missed = self.missed_here(view).or_else(|| self.missed_by(view.leader?));
        let of_member = |&MemberBody { id, .. }| {
            let mut shown = MemberVitals::new(id);
            shown.answers_leader = missed.as_ref().map(|missed| !missed.contains(&id));
            if id == self.node.id() {
                (shown.round_trip_us, shown.sync_us) = (Some(0), self.sync_us());
                shown.clock_skew_ms = clocks.own.0.checked_signed_diff(clocks.median().0);
                return shown;
            }
            let answers = contacts.get(&id).is_some_and(|contact| !contact.is_lost());
            shown.round_trip_us = measured_us(self.node.dialer.round_trip(id).usual()).filter(|_| answers);
            if let Some(reading) = self.readings().get(&id) {
                shown.sync_us = reading.vitals.sync_us.filter(|_| answers && self.is_fresh(reading));
                // The clock of a member that is down still counts, so it is still shown.
                shown.clock_skew_ms =
                    self.advance(reading, reading.vitals.wall).0.checked_signed_diff(clocks.median().0);
            }
            shown
        };
        view.members.iter().map(of_member).collect()
    }

    /// The members that don't answer `leader`, if that node has reported them recently.
    fn missed_by(&self, leader: NodeId) -> Option<BTreeSet<NodeId>> {
        self.readings().get(&leader).filter(|reading| self.is_fresh(reading))?.vitals.missed.clone()
    }

    /// The answer to [`PeerCall::Vitals`].
    pub(crate) fn own(&self) -> Vitals {
        let (metrics, me) = (self.node.raft.metrics().borrow_watched().clone(), self.node.id());
        let leads = metrics.current_leader == Some(me) && self.node.is_active(me);
        let (missed, clocks) = (leads.then(|| silent(&self.node.members(&metrics, Some(me)))), self.clocks());
        Vitals { wall: clocks.own, median: clocks.to_report(), sync_us: self.sync_us(), missed }
    }

    /// The answer to [`PeerCall::Standing`].
    pub(crate) fn own_standing(&self) -> Standing {
        let is_willing = !self.node.stand_back.get() && !self.node.draining.is_cancelled();
        Standing { priority: self.node.config.leader_priority, is_willing }
    }

    /// Whether a member has said recently that it would lead. One of an earlier release always would.
    pub(crate) fn is_willing(&self, id: NodeId) -> bool {
        let readings = self.readings();
        let reading = readings.get(&id).filter(|reading| self.is_fresh(reading));
        reading.is_some_and(|reading| reading.standing.is_none_or(|standing| standing.is_willing))
    }

    /// Whether a member's syncs are what `status` calls slow, while this node's are not.
    pub(crate) fn has_slower_disk(&self, id: NodeId) -> bool {
        let is_slow = |sync_us: Option<u64>| sync_us.is_some_and(|us| Duration::from_micros(us) > SLOW_SYNC);
        !is_slow(self.sync_us()) && self.readings().get(&id).is_some_and(|reading| is_slow(reading.vitals.sync_us))
    }

    /// Whether this node knows that the cluster has no leader: every voter has said recently that it doesn't lead, except
    /// for a minority that none of those can call.
    pub(crate) fn nobody_leads(&self) -> bool {
        let (me, (sets, _)) = (self.node.id(), members(&self.node.raft));
        if self.node.active_leader().is_some() {
            return false;
        }
        let readings = self.readings();
        let heard: BTreeMap<_, _> = readings.iter().filter(|(_, reading)| self.is_fresh(reading)).collect();
        let unheard: Voters =
            sets.iter().flatten().copied().filter(|id| *id != me && !heard.contains_key(id)).collect();
        let agrees = |reading: &&Reading| {
            let is_lost = |id| reading.signs.as_ref().is_some_and(|signs| signs.lost.contains_key(id));
            reading.vitals.missed.is_none() && unheard.iter().all(is_lost)
        };
        !heard.is_empty() && heard.values().all(agrees) && !are_quorums(&sets, &unheard)
    }

    /// Polls and probes all other members until the future is dropped.
    pub(crate) async fn run(&self) {
        join(self.keep_polling(), self.narrow.keep_probing(&self.node)).await;
    }

    /// The polls are independent, so a silent member delays no other.
    async fn keep_polling(&self) {
        let (mut polls, mut busy, mut asked) = (FuturesUnordered::new(), BTreeSet::new(), BTreeSet::new());
        loop {
            let (has_quorum, (_, others)) = (self.node.active_leader().is_some(), members(&self.node.raft));
            self.readings().retain(|id, _| others.iter().any(|(other, _)| other == id));
            let has_asked_all = !others.is_empty() && others.iter().all(|(id, _)| asked.contains(id));
            self.has_asked_all.fetch_or(has_asked_all, Ordering::SeqCst);
            for (id, member) in others.into_iter().filter(|(id, _)| busy.insert(*id)) {
                polls.push(async move {
                    self.poll(id, &member).await;
                    (id, has_quorum)
                });
            }
            let mut pause = pin!(self.node.beat.next(POLL_AGAIN));
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    Some((id, counts)) = polls.next() => {
                        busy.remove(&id);
                        asked.extend(counts.then_some(id));
                    }
                }
            }
        }
    }

    /// Polls one member and stores its reading. The link sends no call that is above the member's level.
    async fn poll(&self, id: NodeId, member: &Member) {
        let (time_max, sent_us) = (self.node.timing.answer(), self.boottime_us());
        let ask = |call| self.links.ask(id, member, call, time_max, pending());
        let (answer, signs, standing) =
            join3(ask(PeerCall::Vitals), ask(PeerCall::Signs), ask(PeerCall::Standing)).await;
        let signs = if let Ok(PeerAnswer::Signs(signs)) = signs { Some(signs) } else { None };
        let standing = if let Ok(PeerAnswer::Standing(standing)) = standing { Some(standing) } else { None };
        let took_us = self.boottime_us().saturating_sub(sent_us);
        // A late answer is dropped: if this process was paused, the reading can be of any age.
        if let Ok(PeerAnswer::Vitals(vitals)) = answer
            && Duration::from_micros(took_us) <= time_max
        {
            self.node.contacts.note_poll(id, Duration::from_micros(took_us));
            self.node.priorities.set(id, standing.map(|standing| standing.priority));
            self.readings().insert(id, Reading { vitals, signs, standing, taken_us: sent_us + took_us / 2 });
        }
    }

    fn clocks(&self) -> WallClocks {
        let (voters, readings) = (self.node.raft.voter_ids(), self.readings());
        let own = self.node.host.clock.wall();
        let read = |id| readings.get(&id).map(|reading| self.advance(reading, reading.vitals.wall));
        let voters = voters.filter_map(|id| if id == self.node.id() { Some(own) } else { read(id) }).collect();
        let reports = readings.values().filter_map(|reading| Some((reading, reading.vitals.median?)));
        let newest = reports.max_by_key(|(reading, _)| reading.taken_us);
        WallClocks::new(own, voters, newest.map(|(reading, median)| self.advance(reading, median)))
    }

    fn missed_here(&self, view: &ClusterAnswer) -> Option<BTreeSet<NodeId>> {
        (view.leader == Some(self.node.id())).then(|| silent(&view.members))
    }

    /// Whether a reading is recent. The limit is longer than one timeout, because a busy machine may lose a poll.
    fn is_fresh(&self, reading: &Reading) -> bool {
        self.age(reading) <= self.node.timing.contact() * 2
    }

    fn age(&self, reading: &Reading) -> Duration {
        Duration::from_micros(self.boottime_us().saturating_sub(reading.taken_us))
    }

    /// The present time on a clock that showed `then` in this reading.
    fn advance(&self, reading: &Reading, then: WallTime) -> WallTime {
        WallTime(then.0.saturating_add(millis(self.age(reading))))
    }

    fn boottime_us(&self) -> u64 {
        self.node.host.clock.elapsed().boottime_us
    }

    fn sync_us(&self) -> Option<u64> {
        measured_us(self.node.metrics.store.sync_time.usual())
    }

    fn readings(&self) -> MutexGuard<'_, BTreeMap<NodeId, Reading>> {
        lock(&self.readings)
    }
}

/// Converts a measurement to microseconds. A duration of zero means that nothing was measured.
fn measured_us(usual: Duration) -> Option<u64> {
    u64::try_from(usual.as_micros()).ok().filter(|_| !usual.is_zero())
}
