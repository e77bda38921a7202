//! The requests of clients, and the checks of each grant against them.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::jobs::RunResult;
use lockstead_core::swap::{Change, Standing};
use lockstead_core::{Fence, Hold, Key, KeyName, LockKey, Metadata, NodeId, Op, Share, StepChange, Ttl, WallTime};

use super::{Judge, fit, short};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};

/// The waves that may follow a caller's leaving, until its grant is given back: the one in flight, one that was decided
/// before the leader task heard of it, and the one with the give-back. A wave is a batch and those in flight behind it.
const GIVE_BACK_WAVES: u64 = 3;
/// If a cluster is this prompt, the next poll comes while its place is kept.
const POLL_GAP_MS_MAX: u64 = 600;
pub(crate) const LABEL: &str = "request";

/// The number of a request. It stands in a label of its hold, and of its waiter.
pub(crate) type Serial = usize;

/// An acquire, over all its tries. The callers that share an owner share one.
#[derive(Default)]
pub(crate) struct Request {
    /// For a pool, this is its first lock, until the client is told which it has got.
    pub(crate) locks: Vec<LockKey>,
    /// Empty unless it asks for any one of these.
    pub(crate) pool: Vec<LockKey>,
    pub(crate) share: Share,
    pub(crate) key: Option<KeyName>,
    pub(crate) delay_ms: u64,
    /// The period of a run.
    pub(crate) period: Option<WallTime>,
    pub(crate) sequence: Option<u64>,
    /// The requests that were waiting before this one was sent, and the term in which they were.
    pub(crate) behind: Vec<(Serial, u64)>,
    pub(crate) facts: Facts,
}

/// What has become of a request.
#[derive(Default)]
pub(crate) struct Facts {
    pub(super) made_at: u64,
    tries: u64,
    /// The tries that were polls, and that the client has seen refused.
    polls: u64,
    pub(super) ttls: Vec<Ttl>,
    /// A guard keeps its lock for what is left of this time, and only its client knows how much that is.
    pub(super) keep_ms: u64,
    pub(super) has_reported_done: bool,
    /// Every try was answered so that it surely had no effect.
    is_refused: bool,
    grants: Vec<Granted>,
}

struct Granted {
    fence: Fence,
    term: u64,
    index: u64,
    /// The shares on each lock of the request, just after the grant.
    shares: Vec<(LockKey, Vec<Share>)>,
}

/// The ends of holds that clients have asked for.
#[derive(Default)]
pub(super) struct Asked {
    /// By token.
    releases: BTreeMap<[u8; 16], Option<RunResult>>,
    /// The releases of Redis clients and of pipelines.
    releases_by_fence: BTreeSet<Fence>,
    breaks: BTreeSet<Fence>,
    /// The breaks that say that the holder is dead.
    frees: BTreeSet<Fence>,
}

#[derive(PartialEq, Eq)]
pub(super) struct Unasked;

pub(super) struct Abandoned {
    pub(super) serial: Serial,
    node: NodeId,
    pub(super) at: u64,
    /// The whole try lay in a calm.
    pub(super) was_calm: bool,
    waves: u64,
    /// The index of the last entry of the present wave.
    wave_end: u64,
}

pub(crate) fn label_of(serial: Serial) -> Metadata {
    Metadata::parse(vec![(LABEL.to_owned(), serial.to_string())]).expect("one short label")
}

pub(crate) fn serial_of(metadata: &Metadata) -> Serial {
    let labels = metadata.labels();
    labels.iter().find(|(key, _)| *key == LABEL).and_then(|(_, serial)| serial.parse().ok()).expect("a client's label")
}

impl Asked {
    /// The result with which a client has released a hold.
    pub(super) fn to_release(&self, hold: &Hold) -> Result<Option<RunResult>, Unasked> {
        let by_fence = self.releases_by_fence.contains(&hold.fence).then_some(None);
        self.releases.get(&hold.token.0).copied().or(by_fence).ok_or(Unasked)
    }

    pub(super) fn to_break(&self, fence: Fence) -> bool {
        self.breaks.contains(&fence)
    }

    pub(super) fn to_free(&self, fence: Fence) -> bool {
        self.frees.contains(&fence)
    }
}

impl Abandoned {
    pub(super) fn new(serial: Serial, node: NodeId, was_calm: bool) -> Self {
        Self { serial, node, at: now(), was_calm, waves: 0, wave_end: 0 }
    }
}

impl Judge {
    pub(crate) fn register(&mut self, mut request: Request) -> Serial {
        request.facts.made_at = now();
        request.behind.extend(self.surely_queued().map(|earlier| (earlier, self.term())));
        self.requests.push(request);
        self.requests.len() - 1
    }

    /// Notes what a client is about to send, for this request if it has one.
    pub(crate) fn note_sent(&mut self, serial: Option<Serial>, op: &Op) {
        self.jobs.note_sent(op);
        self.notes.note_sent(op);
        self.uses.note_sent(serial, op);
        if let (Op::Step(_, _, change), Some(serial)) = (op, serial) {
            self.steps.note_sent(serial, *change);
        }
        match (op, serial.map(|serial| &mut self.requests[serial].facts)) {
            (Op::Acquire(acquire), Some(facts)) => {
                facts.tries += 1;
                facts.ttls.push(acquire.ttl);
            }
            (Op::Renew(renew), Some(facts)) => {
                facts.ttls.extend(renew.ttl);
                facts.has_reported_done |= renew.done;
            }
            (Op::Release(release), _) => self.asked.releases.extend(release.token.map(|it| (it.0, release.result))),
            (Op::Cancel(cancel), _) => drop(self.cancels.sent.insert(cancel.request_id.clone())),
            (Op::Break(breaking), _) => {
                self.asked.breaks.insert(breaking.fence);
                if breaking.holder_is_dead {
                    self.asked.frees.insert(breaking.fence);
                    self.claims.give_up_steps(breaking.fence);
                }
            }
            (Op::Step(_, _, StepChange::Release(fence, _)), _) => drop(self.asked.releases_by_fence.insert(*fence)),
            (Op::Step(_, _, StepChange::End(id)), _) => self.claims.give_up_step(*id),
            (Op::Swap(swap), _) => {
                for step in &swap.steps {
                    match (&step.change, &step.expected) {
                        (Some(Change::Take(ttl, label) | Change::Retime(ttl, label)), _) => {
                            self.requests[serial_of(label)].facts.ttls.push(*ttl);
                        }
                        (Some(Change::End), Standing::Open { fence, .. }) => {
                            self.asked.releases_by_fence.insert(*fence);
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    pub(crate) fn poll_ends(&mut self, serial: Serial) {
        self.requests[serial].facts.polls += 1;
    }

    pub(crate) fn granted_from_pool(&mut self, serial: Serial, lock: &LockKey) {
        self.requests[serial].locks = vec![lock.clone()];
    }

    /// Notes that every try of a request has ended with an answer that says: nothing was changed.
    pub(crate) fn refused(&mut self, serial: Serial) {
        self.requests[serial].facts.is_refused = true;
        self.check_no_effect(serial);
    }

    /// Checks that the locks of one swap were taken in the same entries.
    pub(crate) fn check_together(&self, serials: &[Serial]) {
        let entries = |serial: &Serial| self.requests[*serial].facts.grants.iter().map(|granted| granted.index);
        if let Some(other) = serials.iter().find(|other| !entries(other).eq(entries(&serials[0]))) {
            let text = format!("request {} and request {other} are one swap, but not granted together", serials[0]);
            fail(Rule::Terms, self.requests[*other].locks.first(), text);
        }
    }

    /// Checks that a hold that was granted or renewed is what its client has asked for.
    pub(super) fn check_terms(&self, hold: &Hold) {
        let (serial, terms) = (serial_of(&hold.metadata), hold.terms());
        let Request { locks, pool, share, key, delay_ms, facts, .. } = &self.requests[serial];
        let has_locks = terms.locks().eq(locks) || !terms.has_several() && pool.contains(&hold.lock);
        let has_terms = (terms.share, &hold.key, hold.delay_ms) == (*share, key, *delay_ms) && !terms.is_pool;
        let has_ttl = facts.ttls.contains(&hold.ttl) || hold.ttl.as_ms() <= facts.keep_ms;
        if !(has_locks && has_terms && has_ttl) || hold.done && !facts.has_reported_done {
            fail(Rule::Terms, Some(&hold.lock), format!("request {serial} gets other terms: {hold:?}"));
        }
    }

    /// Checks a grant that was just committed. `revoked` are the keys that its own entry has revoked before it.
    pub(super) fn check_grant(&mut self, hold: &Hold, revoked: &[KeyName]) {
        self.check_terms(hold);
        let (serial, term, index) = (serial_of(&hold.metadata), self.term(), self.committed());
        let shares = |lock: &LockKey| (lock.clone(), self.log.holds_of(lock).map(|hold| hold.terms().share).collect());
        let granted = Granted { fence: hold.fence, term, index, shares: hold.terms().locks().map(shares).collect() };
        self.requests[serial].facts.grants.push(granted);
        let request = &self.requests[serial];
        let broken = |rule, what: &str| fail(rule, Some(&hold.lock), format!("request {serial} {what}"));
        let is_twin = |other: &&Hold| {
            let has_same = |of: fn(&Hold) -> Option<&str>| of(hold).is_some() && of(other) == of(hold);
            other.cooldown.is_none()
                && (has_same(|it| Some(it.owner.as_ref()?.as_str()))
                    || !hold.is_redis() && has_same(|it| Some(it.request_id.as_ref()?.as_str())))
        };
        if self.log.holds.values().filter(is_twin).count() > 1 {
            broken(Rule::Terms, "gets a second hold");
        }
        if let Some(key) = &request.key
            && (revoked.contains(key) || self.table().keys().get(key).is_some_and(Key::is_revoked))
        {
            broken(Rule::Keys, &format!("is granted after its key {key:?} was revoked"));
        }
        if hold.owner.is_some() && request.sequence.is_some() {
            count(Rare::OwnerWithSequence);
        }
        if self.is_job_closed(&hold.lock, request.period) {
            broken(Rule::OneSuccess, "runs a job that is paused, or a period that is done");
        }
        self.check_no_effect(serial);
        self.check_not_cancelled(hold);
        // A retry may have lost its place, and then the first try says nothing about it. A poll keeps it if it comes in time.
        let Facts { tries, polls, made_at, .. } = request.facts;
        if tries == polls + 1 && (polls == 0 || self.is_calm_since(made_at) && self.plan.prompt_ms() <= POLL_GAP_MS_MAX)
        {
            if polls > 0 {
                count(Rare::PollsJudged);
            }
            let is_behind = |later: &Serial| self.requests[*later].behind.contains(&(serial, term));
            (serial..self.requests.len()).filter(is_behind).for_each(|later| self.check_order(serial, later));
        }
    }

    fn check_no_effect(&self, serial: Serial) {
        let Request { locks, facts, .. } = &self.requests[serial];
        if let Some(granted) = facts.grants.first().filter(|_| facts.is_refused) {
            let text = format!("request {serial} was told that it had no effect, and got {}", short(granted.fence));
            fail(Rule::NoGhostHolds, locks.first(), text);
        }
    }

    /// Checks that a later request has left room for a waiter that was granted just now, if it went first. A run
    /// for a later period need not, and nobody need while one of the waiter's several locks is paused.
    fn check_order(&self, waiter: Serial, later: Serial) {
        count(Rare::OrderJudged);
        let Request { locks, pool, share, period, .. } = &self.requests[waiter];
        let since = self.log.index_before(self.requests[later].facts.made_at);
        let was_parked = pool.is_empty() && locks.len() > 1 && locks.iter().any(|it| self.notes.was_paused(it, since));
        if was_parked || period.is_some() && self.requests[later].period > *period {
            return;
        }
        let grants = self.requests[later].facts.grants.iter().filter(|granted| granted.term == self.term());
        for (lock, shares) in grants.flat_map(|granted| &granted.shares) {
            if (locks.contains(lock) || pool.contains(lock)) && !fit(shares.iter().copied().chain([*share])) {
                let text = format!("request {later} has passed request {waiter}, which waited first");
                fail(Rule::Order, Some(lock), text);
            }
        }
    }

    /// The hold of a request whose only try was abandoned, and the time of its grant. Another try, or a step, could have
    /// claimed it.
    pub(super) fn unread_grant(&self, serial: Serial) -> Option<(&Hold, u64)> {
        let facts = &self.requests[serial].facts;
        let is_unclaimed = facts.tries == 1 && !self.steps.pipelines.contains(&serial);
        let granted = facts.grants.first().filter(|granted| is_unclaimed && granted.term == self.term())?;
        let hold = self.log.holds.get(&granted.fence).filter(|hold| hold.cooldown.is_none())?;
        Some((hold, self.log.times[super::position(granted.index)]))
    }

    /// Checks, after a batch, that the leader gives back the grants of its own callers that have left, faults or not.
    pub(super) fn check_give_backs(&mut self) {
        let leader = self.quorums.leaders.get(&self.term()).copied().filter(|_| self.plan.is_unhindered());
        let mut abandoned = std::mem::take(&mut self.abandoned);
        abandoned.retain_mut(|Abandoned { serial, node, waves, wave_end, .. }| {
            let facts = &self.requests[*serial].facts;
            let Some((hold, _)) = self.unread_grant(*serial) else {
                return facts.tries == 1 && facts.grants.is_empty();
            };
            if leader == Some(*node) && self.committed() > *wave_end {
                (*waves, *wave_end) = (*waves + 1, self.quorums.log_ends.get(node).copied().unwrap_or(0));
            }
            if *waves > GIVE_BACK_WAVES {
                let text = format!("request {serial} has left, and {} is not given back", short(hold.fence));
                fail(Rule::NoGhostHolds, Some(&hold.lock), text);
            }
            true
        });
        self.abandoned = abandoned;
    }
}
