//! The acquires of clients, and the checks of each grant against them.

use lockstead_core::{Fence, Hold, Key, KeyName, LockKey, Metadata, NodeId, Share, WallTime};

use super::{Judge, fit, short};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail};

/// The waves that may follow a caller's leaving, until its grant is given back: the one in flight, one that was decided
/// before the leader task heard of it, and the one with the give-back. A wave is a batch and those in flight behind it.
const GIVE_BACK_WAVES: u64 = 3;
const LABEL: &str = "request";

/// The number of a request. It stands in a label of its hold, and of its waiter.
pub(crate) type Serial = usize;

/// An acquire, over all its tries.
#[derive(Default)]
pub(crate) struct Request {
    /// For a pool, this is its first lock, until the client is told which it has got.
    pub(crate) locks: Vec<LockKey>,
    /// Empty unless it asks for any one of these.
    pub(crate) pool: Vec<LockKey>,
    pub(crate) share: Share,
    pub(crate) key: Option<KeyName>,
    /// The period of a run.
    pub(crate) period: Option<WallTime>,
    /// Its job is reset now and then, so a period may succeed twice.
    pub(crate) is_of_reset_job: bool,
    /// The requests that were seen waiting before this one was sent, and the term in which they were.
    pub(crate) behind: Vec<(Serial, u64)>,
    pub(crate) facts: Facts,
}

/// What has become of a request.
#[derive(Default)]
pub(crate) struct Facts {
    tries: u64,
    /// Every try was answered so that it surely had no effect.
    is_refused: bool,
    /// The fence of a run whose success was acknowledged.
    success: Option<Fence>,
    grants: Vec<Granted>,
}

struct Granted {
    fence: Fence,
    term: u64,
    /// The shares on each lock of the request, just after the grant.
    shares: Vec<(LockKey, Vec<Share>)>,
}

pub(super) struct Abandoned {
    serial: Serial,
    node: NodeId,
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

impl Judge {
    pub(crate) fn register(&mut self, request: Request) -> Serial {
        self.requests.push(request);
        self.requests.len() - 1
    }

    pub(crate) fn tries(&mut self, serial: Serial) {
        self.requests[serial].facts.tries += 1;
    }

    pub(crate) fn granted_from_pool(&mut self, serial: Serial, lock: &LockKey) {
        self.requests[serial].locks = vec![lock.clone()];
    }

    /// Notes that every try of a request has ended with an answer that says: nothing was changed.
    pub(crate) fn refused(&mut self, serial: Serial) {
        self.requests[serial].facts.is_refused = true;
        self.check_no_effect(serial);
    }

    /// Notes that a node has dropped a try without passing a decision on.
    pub(crate) fn abandoned(&mut self, serial: Serial, node: NodeId) {
        self.abandoned.push(Abandoned { serial, node, waves: 0, wave_end: 0 });
    }

    /// Notes that the success of a run was acknowledged.
    pub(crate) fn succeeded(&mut self, serial: Serial, fence: Fence) {
        self.requests[serial].facts.success = Some(fence);
        (0..self.requests.len()).for_each(|later| self.check_period(serial, later));
    }

    /// Checks a grant that was just committed. `revoked` are the keys that its own entry has revoked before it.
    pub(super) fn check_grant(&mut self, hold: &Hold, revoked: &[KeyName]) {
        let (serial, terms) = (serial_of(&hold.metadata), hold.terms());
        let shares = |lock: &LockKey| (lock.clone(), self.holds_of(lock).map(|hold| hold.terms().share).collect());
        let granted = Granted { fence: hold.fence, term: self.term(), shares: terms.locks().map(shares).collect() };
        self.requests[serial].facts.grants.push(granted);
        let request = &self.requests[serial];
        let is_from_pool = !terms.has_several() && request.pool.contains(&hold.lock);
        if !(is_from_pool || terms.locks().eq(&request.locks)) || terms.share != request.share || terms.is_pool {
            fail(Rule::Terms, Some(&hold.lock), format!("request {serial} gets other terms: {terms:?}"));
        }
        let has_same_id = |other: &&Hold| other.request_id.is_some() && other.request_id == hold.request_id;
        if is_from_pool && self.holds.values().filter(has_same_id).count() > 1 {
            fail(Rule::Terms, Some(&hold.lock), format!("request {serial} gets a second lock of its pool"));
        }
        if let Some(key) = &request.key
            && (revoked.contains(key) || self.table().keys().get(key).is_some_and(Key::is_revoked))
        {
            fail(
                Rule::Keys,
                Some(&hold.lock),
                format!("request {serial} is granted after its key {key:?} was revoked"),
            );
        }
        self.check_no_effect(serial);
        if request.period.is_some() {
            (0..self.requests.len()).for_each(|earlier| self.check_period(earlier, serial));
        }
        // A retry may have lost its place, and then the first try says nothing about it.
        if request.facts.tries == 1 {
            let place = (serial, self.term());
            let later = (serial..self.requests.len()).filter(|later| self.requests[*later].behind.contains(&place));
            later.for_each(|later| self.check_order(serial, later));
        }
    }

    fn check_no_effect(&self, serial: Serial) {
        let Request { locks, facts, .. } = &self.requests[serial];
        if let Some(granted) = facts.grants.first().filter(|_| facts.is_refused) {
            let text = format!("request {serial} was told that it had no effect, and got {}", short(granted.fence));
            fail(Rule::NoGhostHolds, locks.first(), text);
        }
    }

    fn check_period(&self, succeeded: Serial, other: Serial) {
        let (success, run) = (&self.requests[succeeded], &self.requests[other]);
        let (Some(fence), Some(done), Some(period)) = (success.facts.success, success.period, run.period) else {
            return;
        };
        if !run.is_of_reset_job
            && run.locks == success.locks
            && period <= done
            && run.facts.grants.iter().any(|run| run.fence > fence)
        {
            let text = format!("request {other} runs a period that the success of request {succeeded} has closed");
            fail(Rule::OneSuccess, run.locks.first(), text);
        }
    }

    /// Checks that a later request has left room for a waiter that was granted just now, if it went first. Only a run
    /// for a later period need not.
    fn check_order(&self, waiter: Serial, later: Serial) {
        count(Rare::OrderJudged);
        let Request { locks, pool, share, period, .. } = &self.requests[waiter];
        if period.is_some() && self.requests[later].period > *period {
            return;
        }
        let grants = self.requests[later].facts.grants.iter().filter(|granted| granted.term == self.term());
        for (lock, shares) in grants.flat_map(|granted| &granted.shares) {
            if (locks.contains(lock) || pool.contains(lock)) && !fit(shares.iter().copied().chain([*share])) {
                fail(
                    Rule::Order,
                    Some(lock),
                    format!("request {later} has passed request {waiter}, which waited first"),
                );
            }
        }
    }

    /// Checks, after a batch, that the leader gives back the grants of its own callers that have left.
    pub(super) fn check_give_backs(&mut self) {
        let term = self.term();
        let mut abandoned = std::mem::take(&mut self.abandoned);
        abandoned.retain_mut(|Abandoned { serial, node, waves, wave_end }| {
            let facts = &self.requests[*serial].facts;
            let Some(granted) = facts.grants.first() else { return facts.tries == 1 };
            let is_due = facts.tries == 1 && granted.term == term && self.leaders.get(&term) == Some(node);
            let Some(hold) = self.holds.get(&granted.fence).filter(|hold| is_due && hold.cooldown.is_none()) else {
                return false;
            };
            if self.committed() > *wave_end {
                (*waves, *wave_end) = (*waves + 1, self.log_ends.get(node).copied().unwrap_or(0));
            }
            if *waves > GIVE_BACK_WAVES {
                let text =
                    format!("the caller of request {serial} has left, and {} is not given back", short(hold.fence));
                fail(Rule::NoGhostHolds, Some(&hold.lock), text);
            }
            true
        });
        self.abandoned = abandoned;
    }
}
