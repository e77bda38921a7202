//! The queue of renewals: which locks go together, and when. It has no clock: time is passed in.
//!
//! Locks that were taken together, or that an outage has held up, are all due in the same instant. So the queue also
//! gives out full batches at a steady pace, the earliest first, at which each lock comes up once in a period. That
//! spreads any bunch within one period.
//!
//! Invariants:
//! 1. No renewal is put off past its due time.
//! 2. Each lock that leaves the queue counts against the pace, also if it was due or is released. So the pace moves
//!    renewals but adds none in the long run, and locks that are held briefly are not renewed at all.
//! 3. As long as all locks fit into one batch, none is early by more than a beat.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_api::BATCH_OPERATIONS_MAX;

use crate::transport::batch_request::BYTES_MAX;

/// A renewal that is due takes along those that are due within a beat, which is this part of their TTL.
const BEATS_PER_TTL: u32 = 64;
/// The period of the pace. It is a little less than the quarter of a TTL, so a lock comes up before it is due.
const BEATS_PER_PERIOD: u32 = 15;
/// A caller that is late may catch up with this part of the locks. More would make a bunch.
const CATCH_UP_PARTS: usize = 64;

/// The locks that wait for their next renewal.
pub(crate) struct RenewerQueue<T> {
    locks: BTreeMap<Place, Entry<T>>,
    ttl_sum: Duration,
    /// The time since the start.
    now: Duration,
    /// How many locks the pace allows to go now.
    credit: f64,
    inserted: u64,
}

pub(crate) struct Entry<T> {
    pub(crate) lock: T,
    pub(crate) ttl: Duration,
    /// The most that its renewal takes of a batch.
    pub(crate) bytes: usize,
}

/// The place of a lock. No place is given twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    due: Duration,
    number: u64,
}

impl<T> RenewerQueue<T> {
    pub(crate) fn new() -> Self {
        Self { locks: BTreeMap::new(), ttl_sum: Duration::ZERO, now: Duration::ZERO, credit: 0.0, inserted: 0 }
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.now += time;
        let credit_max = count(BATCH_OPERATIONS_MAX + self.locks.len() / CATCH_UP_PARTS);
        self.credit = credit_max.min(self.credit + self.pace().unwrap_or(0.0) * time.as_secs_f64());
    }

    pub(crate) fn insert(&mut self, entry: Entry<T>, due_in: Duration) -> Place {
        let place = Place { due: self.now.saturating_add(due_in), number: self.inserted };
        self.inserted += 1;
        self.ttl_sum += entry.ttl;
        self.locks.insert(place, entry);
        place
    }

    /// Does nothing if the lock has left this place.
    pub(crate) fn remove(&mut self, place: Place) {
        if let Some(Entry { ttl, .. }) = self.locks.remove(&place) {
            self.note_leaving(ttl);
        }
    }

    /// The time until there is a batch to take; `None` without locks.
    pub(crate) fn next_in(&self) -> Option<Duration> {
        let due_in = self.locks.first_key_value()?.0.due.saturating_sub(self.now);
        let lacking = (count(BATCH_OPERATIONS_MAX) - self.credit).max(0.0);
        let paced_in = self.pace().and_then(|pace| Duration::try_from_secs_f64(lacking / pace).ok());
        Some(paced_in.map_or(due_in, |paced_in| paced_in.min(due_in)))
    }

    /// Takes the locks that are to be renewed together now, if there are any.
    pub(crate) fn take(&mut self) -> Vec<T> {
        let (mut batch, mut batch_bytes) = (Vec::new(), 0);
        let is_due = self.locks.first_key_value().is_some_and(|(place, _)| place.due <= self.now);
        let is_paced = self.pace().is_some() && self.credit >= count(BATCH_OPERATIONS_MAX);
        if !is_due && !is_paced {
            return batch;
        }
        while batch.len() < BATCH_OPERATIONS_MAX
            && let Some(first) = self.locks.first_entry()
            && (is_paced || first.key().due <= self.now + first.get().ttl / BEATS_PER_TTL)
            && (batch_bytes + first.get().bytes <= BYTES_MAX || batch.is_empty())
        {
            let Entry { lock, ttl, bytes } = first.remove();
            batch_bytes += bytes;
            self.note_leaving(ttl);
            batch.push(lock);
        }
        batch
    }

    /// In locks per second; `None` if all fit into one batch.
    fn pace(&self) -> Option<f64> {
        let locks = count(self.locks.len());
        let period_s = self.ttl_sum.as_secs_f64() / locks * f64::from(BEATS_PER_PERIOD) / f64::from(BEATS_PER_TTL);
        (self.locks.len() > BATCH_OPERATIONS_MAX).then(|| locks / period_s)
    }

    fn note_leaving(&mut self, ttl: Duration) {
        self.ttl_sum -= ttl;
        self.credit = (self.credit - 1.0).max(0.0);
    }
}

fn count(locks: usize) -> f64 {
    u32::try_from(locks).unwrap_or(u32::MAX).into()
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TTL: Duration = Duration::from_secs(30);
    /// A quarter of the TTL, less the margin of a lease.
    const DUE_IN: Duration = Duration::from_millis(7_200);
    const STEP: Duration = Duration::from_millis(10);

    /// Each lock is the time at which it is due.
    type Locks = RenewerQueue<Duration>;

    fn add(locks: &mut Locks) -> Place {
        locks.insert(Entry { lock: locks.now + DUE_IN, ttl: TTL, bytes: 120 }, DUE_IN)
    }

    fn taken_together(count: usize) -> Locks {
        let mut locks = Locks::new();
        for _ in 0..count {
            add(&mut locks);
        }
        locks
    }

    /// Renews what comes up. Returns the sizes of the batches in each second.
    fn run(locks: &mut Locks, seconds: usize) -> Vec<Vec<usize>> {
        let mut batches = vec![Vec::new(); seconds];
        for step in 0..seconds * 100 {
            while locks.next_in() == Some(Duration::ZERO) {
                let batch = locks.take();
                batches[step / 100].push(batch.len());
                for due in batch {
                    assert!(step == 0 || locks.now < due + STEP, "a renewal is late");
                    add(locks);
                }
            }
            locks.advance(STEP);
        }
        batches
    }

    /// 5,000 locks that are renewed only when they are due take 694 renewals per second.
    fn check_steady(batches: &[Vec<usize>]) {
        let per_second: Vec<usize> = batches.iter().map(|second| second.iter().sum()).collect();
        assert!(per_second.iter().all(|renewals| (512..=1_024).contains(renewals)), "{per_second:?}");
        assert!(per_second.iter().sum::<usize>() <= 720 * batches.len(), "{per_second:?}");
    }

    #[test]
    fn locks_that_were_taken_together_are_spread_without_more_renewals() {
        check_steady(&run(&mut taken_together(5_000), 30));
    }

    #[test]
    fn the_bunch_after_a_pause_goes_in_full_batches_and_is_spread_again() {
        let mut locks = taken_together(5_000);
        locks.advance(Duration::from_secs(10));
        let batches = run(&mut locks, 31);
        assert_eq!(batches[0][..19], [256; 19]);
        check_steady(&batches[1..]);
    }

    #[test]
    fn a_few_locks_go_together_when_they_are_due() {
        let batches = run(&mut taken_together(200), 8);
        assert_eq!((batches[..7].concat(), &batches[7]), (vec![], &vec![200]));
    }

    #[test]
    fn a_few_hundred_locks_share_batches_although_they_were_taken_one_by_one() {
        let mut locks = Locks::new();
        for _ in 0..360 {
            add(&mut locks);
            locks.advance(STEP * 2);
        }
        let batches = run(&mut locks, 72).concat();
        assert!(batches.len() <= 16 * 10 && batches.iter().sum::<usize>() <= 360 * 11, "{batches:?}");
    }

    #[test]
    fn locks_that_are_released_before_they_are_due_are_not_renewed() {
        let (mut locks, mut held) = (Locks::new(), VecDeque::new());
        let mut renewals = 0;
        // Each is held for 5 s.
        for step in 0..3_000 {
            held.extend([add(&mut locks), add(&mut locks)]);
            if step >= 500 {
                held.drain(..2).for_each(|place| locks.remove(place));
            }
            locks.advance(STEP);
            renewals += locks.take().len();
        }
        assert!(renewals <= 256, "only the pace at the start may renew some, not {renewals}");
    }
}
