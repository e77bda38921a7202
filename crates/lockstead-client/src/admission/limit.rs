//! The limit on the acquires that a client has under way.
//!
//! Like TCP's congestion window, it grows while answers are quick, and is halved when they are slow. The time is passed
//! in, so a test can run a fleet of clients without a clock.

use std::time::Duration;

use tokio::time::Instant;

const SIZE_MIN: usize = 16;
pub(crate) const SIZE_FIRST: usize = 64;
const SIZE_MAX: usize = 2_048;
/// A quick answer adds one step, so the limit grows by a quarter in each round trip.
const STEPS_PER_PLACE: usize = 4;
/// An answer may always take this long. That leaves room for a route that gets longer, and is well below the second
/// after which a request is sent again.
const SLOW_FROM: Duration = Duration::from_millis(500);
/// An answer may also exceed the quickest one by this or by half, plus some commits. These don't add to
/// [`SLOW_FROM`]: nodes that lack CPU commit slowly too, and would get far too much work.
const DELAY_MIN: Duration = Duration::from_millis(100);
/// From this multiple of the quickest time, an answer shows load and not distance.
const LOADED_FROM: u32 = 3;
/// The commits that an answer may take. On a slow disk an acquire waits for a free request, for the commit before
/// its own, and for that, however few are under way.
const COMMITS_PER_ANSWER: u32 = 3;
/// The longest commit that counts. A repeated grant looks like a longer one.
const COMMIT_MAX: Duration = Duration::from_millis(400);

/// How many acquires may have a place.
#[derive(Clone, Debug)]
pub(crate) struct AdmissionLimit {
    steps: usize,
    quickest: Option<Duration>,
    /// The time that the last answer took.
    last: Duration,
    /// The time that the commit of the last grant took.
    commit: Duration,
    halved_at: Option<Instant>,
}

impl Default for AdmissionLimit {
    fn default() -> Self {
        Self {
            steps: SIZE_FIRST * STEPS_PER_PLACE,
            quickest: None,
            last: Duration::ZERO,
            commit: Duration::ZERO,
            halved_at: None,
        }
    }
}

impl AdmissionLimit {
    pub(crate) fn size(&self) -> usize {
        self.steps / STEPS_PER_PLACE
    }

    /// Takes in how long a commit takes: that much of the TTL is gone when the node responds.
    pub(crate) fn note_grant(&mut self, ttl_ms: u64, expires_in_ms: u64) {
        self.commit = Duration::from_millis(ttl_ms.saturating_sub(expires_in_ms)).min(COMMIT_MAX);
    }

    /// Adapts to an acquire that got its place at `began`, and its answer `now`. The limit grows beyond its first size
    /// only while callers are `queued`, because only then do the answers show that the cluster can take so much.
    pub(crate) fn note_answer(&mut self, began: Instant, now: Instant, blocked: Duration, queued: usize) {
        let took = now - began;
        self.last = took;
        self.quickest = Some(self.quickest.map_or(took, |quickest| quickest.min(took)));
        if self.is_slow(took) {
            self.halve_if_slow(began, now, blocked);
        } else if queued > 0 || self.size() < SIZE_FIRST {
            self.steps = (self.steps + 1).min(SIZE_MAX * STEPS_PER_PLACE);
        }
    }

    /// The time in which the program was `blocked` is not the cluster's fault. All acquires that were under way together
    /// halve the limit only once.
    pub(crate) fn halve_if_slow(&mut self, began: Instant, now: Instant, blocked: Duration) {
        if self.is_slow((now - began).saturating_sub(blocked)) && self.halved_at.is_none_or(|at| began >= at) {
            self.steps = (self.steps / 2).max(SIZE_MIN * STEPS_PER_PLACE);
            self.halved_at = Some(now);
        }
    }

    /// The time that the quickest answer took; zero before the first, and while answers show load.
    pub(crate) fn distance(&self) -> Duration {
        self.quickest.filter(|quickest| self.last < LOADED_FROM * *quickest).unwrap_or_default()
    }

    fn is_slow(&self, took: Duration) -> bool {
        let quickest = self.quickest.unwrap_or_default();
        took > SLOW_FROM.max(quickest + DELAY_MIN.max(quickest / 2) + COMMITS_PER_ANSWER * self.commit)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs clients that always have callers for 90 s, against a cluster that decides 4,000 acquires per second. In the
    /// last 30 s they must use nine tenths of that, and no answer may be so slow that it causes a copy.
    fn check(clients: usize, round_trip_ms: fn(u64) -> u32) {
        let (start, mut limits, mut taken) =
            (Instant::now(), vec![AdmissionLimit::default(); clients], vec![0; clients]);
        let (mut under_way, mut free_at, mut answers) = (VecDeque::new(), start, 0);
        let (mut now, mut with_room) = (start, 0..clients);
        while (now - start).as_secs() < 90 {
            for client in with_room {
                while taken[client] < limits[client].size() {
                    (taken[client], free_at) = (taken[client] + 1, free_at.max(now) + MS / 4);
                    under_way.push_back((client, now, free_at + MS * round_trip_ms((now - start).as_secs())));
                }
            }
            let (client, began, answered) = under_way.pop_front().unwrap();
            limits[client].note_answer(began, answered, Duration::ZERO, 1);
            (taken[client], now, with_room) = (taken[client] - 1, answered, client..client + 1);
            if (now - start).as_secs() >= 60 {
                assert!(now - began < 1_000 * MS, "with {clients} clients an answer takes {:?}", now - began);
                answers += 1;
            }
        }
        assert!(answers >= 30 * 3_600, "{clients} clients get {answers} answers");
    }

    #[test]
    fn the_limit_fills_the_cluster_and_causes_no_copies() {
        for clients in [1, 32] {
            check(clients, |_| 1);
            check(clients, |_| 160);
            check(clients, |second| if second < 40 { 1 } else { 160 });
        }
    }

    #[test]
    fn one_pause_halves_the_limit_once_and_a_quiet_client_gets_it_back() {
        let (mut limit, start) = (AdmissionLimit::default(), Instant::now());
        limit.note_answer(start, start + MS, Duration::ZERO, 0);
        for _ in 0..SIZE_FIRST {
            limit.note_answer(start + 1_000 * MS, start + 5_000 * MS, Duration::ZERO, 1);
        }
        assert_eq!(limit.size(), SIZE_FIRST / 2);
        for _ in 0..1_000 {
            limit.note_answer(start + 5_000 * MS, start + 5_001 * MS, Duration::ZERO, 0);
        }
        assert_eq!(limit.size(), SIZE_FIRST);
    }

    #[test]
    fn a_slow_disk_is_no_overload_but_an_old_grant_excuses_little() {
        let (mut limit, start) = (AdmissionLimit::default(), Instant::now());
        limit.note_answer(start, start + MS, Duration::ZERO, 0);
        limit.note_grant(30_000, 29_700);
        limit.note_answer(start + 1_000 * MS, start + 1_950 * MS, Duration::ZERO, 1);
        assert_eq!(limit.size(), SIZE_FIRST);
        limit.note_grant(30_000, 20_000);
        limit.note_answer(start + 2_000 * MS, start + 4_000 * MS, Duration::ZERO, 1);
        assert_eq!(limit.size(), SIZE_FIRST / 2);
    }

    #[test]
    fn a_cluster_under_load_does_not_count_as_far() {
        let mut limit = AdmissionLimit::default();
        let start = Instant::now();
        for (took, distance) in [(30, 30), (60, 30), (200, 0), (31, 30)] {
            limit.note_answer(start, start + took * MS, Duration::ZERO, 0);
            assert_eq!(limit.distance(), distance * MS);
        }
    }

    #[test]
    fn slow_failures_halve_the_limit_down_to_its_minimum() {
        let (mut limit, start) = (AdmissionLimit::default(), Instant::now());
        limit.halve_if_slow(start, start + MS, Duration::ZERO);
        assert_eq!(limit.size(), SIZE_FIRST);
        for second in 0..10 {
            limit.halve_if_slow(start + second * 1_000 * MS, start + (second + 1) * 1_000 * MS, Duration::ZERO);
        }
        assert_eq!(limit.size(), SIZE_MIN);
    }
}
