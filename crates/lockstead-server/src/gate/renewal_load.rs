//! How much of the leader's capacity renewals take.
//!
//! Holders don't slow down when the cluster does, so renewals are the one load that must never reach the limit. There
//! are two limits: the leader task, and the threads that it shares with the connections. The nearer one counts, times
//! the renewals' share of the requests. Time counts by the clock, so it includes what other programs take of the cores.

use std::collections::VecDeque;
use std::time::Duration;

use lockstead_raft::LeaderWork;
use tokio::time::Instant;

/// From this share on, the node warns. It is the threshold of deploy/prometheus/alerts.yml.
pub(super) const PERCENT_MAX: u64 = 70;
/// The load is the mean of this time. Guards that were taken together renew in waves, four in the default TTL.
const WINDOW: Duration = Duration::from_secs(30);

/// The totals at one moment.
#[derive(Clone, Copy)]
pub(super) struct Totals {
    pub(super) at: Instant,
    pub(super) work: LeaderWork,
    /// The busy time of the worker threads, divided by their number in one runtime.
    pub(super) threads_busy: Duration,
}

/// The totals of the last half minute.
#[derive(Default)]
pub(super) struct RenewalLoad(VecDeque<Totals>);

impl RenewalLoad {
    /// Adds the totals of now, and returns the load in percent.
    pub(super) fn percent_at(&mut self, now: Totals) -> u64 {
        while self.0.get(1).is_some_and(|second| now.at - second.at >= WINDOW) {
            self.0.pop_front();
        }
        self.0.push_back(now);
        let before = self.0[0];
        let busy =
            now.work.busy.saturating_sub(before.work.busy).max(now.threads_busy.saturating_sub(before.threads_busy));
        let (renewals, requests) = (now.work.renewals - before.work.renewals, now.work.requests - before.work.requests);
        let of_renewals = busy.as_millis() * u128::from(renewals.min(requests)) / u128::from(requests.max(1));
        u64::try_from(100 * of_renewals / (now.at - before.at).max(WINDOW).as_millis()).map_or(100, |it| it.min(100))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays seconds, each with the busy milliseconds of task and threads, and the renewals among 100 requests.
    fn percent_after(seconds: &[(u64, u64, u64)]) -> u64 {
        let mut now = Totals { at: Instant::now(), work: LeaderWork::default(), threads_busy: Duration::ZERO };
        let mut load = RenewalLoad::default();
        let mut percent = load.percent_at(now);
        for (task_ms, threads_ms, renewals) in seconds {
            now.at += Duration::from_secs(1);
            now.work.busy += Duration::from_millis(*task_ms);
            now.threads_busy += Duration::from_millis(*threads_ms);
            (now.work.requests, now.work.renewals) = (now.work.requests + 100, now.work.renewals + renewals);
            percent = load.percent_at(now);
        }
        percent
    }

    #[test]
    fn the_nearer_limit_counts_for_the_share_of_the_renewals() {
        assert_eq!(percent_after(&[(800, 100, 100); 40]), 80);
        assert_eq!(percent_after(&[(300, 900, 100); 40]), 90);
        assert_eq!(percent_after(&[(1_000, 1_000, 10); 40]), 10, "a flood of acquires");
        assert_eq!(percent_after(&[(0, 900, 0); 40]), 0);
    }

    #[test]
    fn a_wave_of_renewals_is_no_overload_and_an_overload_is_forgotten() {
        assert_eq!(percent_after(&[(1_000, 1_000, 100); 3]), 10, "right after the start");
        assert_eq!(percent_after(&[[(1_000, 0, 100); 30], [(50, 0, 100); 30]].concat()), 5);
    }
}
