//! The rule for when a round may start while earlier rounds are in flight.
//!
//! A full round always may. A smaller one gains only if a commit mostly waits for the network. If it mostly waits for a
//! disk or a CPU, the round would only queue there, and would split callers that could share one sync.

use std::time::Duration;

/// The most small rounds that are spread over one commit. It leaves a quarter of the flights free for full rounds.
const SMALL_ROUNDS_MAX: u32 = 24;
/// Small rounds overlap only if a commit takes as long as this many gaps between two of them.
const OVERLAP_MIN: u32 = 3;
/// The shortest gap between two small rounds. Timers are no finer.
const GAP_MIN: Duration = Duration::from_millis(1);

/// An estimate of the time of a commit.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// It falls at once and rises slowly, so that it is close to the time of a commit that nothing has held up.
    commit: Option<Duration>,
}

impl Pace {
    /// Records the time from a proposal until its entry was applied.
    pub(super) fn committed(&mut self, took: Duration) {
        self.commit = Some(self.commit.map_or(took, |commit| took.min(commit + commit / 16 + GAP_MIN / 64)));
    }

    /// Returns the least time between two rounds that are not full; `None` if they should not overlap. `sync` is the
    /// usual time of a sync.
    pub(super) fn gap(&self, sync: Duration) -> Option<Duration> {
        let (commit, gap_min) = (self.commit?, sync.max(GAP_MIN));
        (commit >= OVERLAP_MIN * gap_min).then(|| gap_min.max(commit / SMALL_ROUNDS_MAX))
    }

    /// Whether an entry of this age is so late that the quorum may be lost. Further entries would only give more callers
    /// an unknown outcome, while a request that was not proposed can go to the next leader. Before the first commit,
    /// every entry counts as late.
    pub(super) fn is_overdue(&self, age: Duration) -> bool {
        self.commit.is_none_or(|commit| age > 2 * commit + Duration::from_millis(20))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap_us(commits_us: &[u64], sync_us: u64) -> Option<u128> {
        let mut pace = Pace::default();
        for took in commits_us {
            pace.committed(Duration::from_micros(*took));
        }
        pace.gap(Duration::from_micros(sync_us)).map(|gap| gap.as_micros())
    }

    #[test]
    fn small_rounds_overlap_only_where_the_network_takes_most_of_a_commit() {
        assert_eq!(gap_us(&[], 400), None);
        assert_eq!(gap_us(&[900], 400), None, "on one machine");
        assert_eq!(gap_us(&[22_000], 10_000), None, "on a slow disk");
        assert_eq!(gap_us(&[72_000], 400), Some(3_000));
        assert_eq!(gap_us(&[72_000], 10_000), Some(10_000), "no round queues for the sync before it");
    }

    #[test]
    fn one_stall_does_not_pass_for_a_slow_link_but_a_lasting_change_does() {
        assert_eq!(gap_us(&[900, 500_000], 400), None);
        assert_eq!(gap_us(&[[900].as_slice(), &[72_000; 100]].concat(), 400), Some(3_000));
    }

    #[test]
    fn an_entry_is_overdue_after_twice_the_usual_time() {
        let mut pace = Pace::default();
        assert!(pace.is_overdue(Duration::ZERO), "nothing says yet that a quorum answers");
        pace.committed(Duration::from_millis(80));
        assert_eq!([160, 200].map(|ms| pace.is_overdue(Duration::from_millis(ms))), [false, true]);
    }
}
