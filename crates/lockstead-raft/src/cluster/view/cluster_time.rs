//! Cluster time: the median of the voters' wall clocks. API keys expire by it, so that one wrong clock changes nothing.

use lockstead_core::WallTime;

/// With this many clocks, a single wrong clock can't move the median outside the range of the correct ones.
const CLOCKS_MIN: usize = 3;
/// A node uses its own clock while it is this close to the median, because the median jitters with network delays.
const TOLERANCE_MS: u64 = 1_000;

/// The wall clocks that a node knows, all at one moment.
pub(crate) struct WallClocks {
    pub(crate) own: WallTime,
    /// The voters' clocks, in ascending order.
    voters: Vec<WallTime>,
    /// The median as another node knows it. It helps a node that has started while a voter is down.
    reported: Option<WallTime>,
}

impl WallClocks {
    pub(crate) fn new(own: WallTime, mut voters: Vec<WallTime>, reported: Option<WallTime>) -> Self {
        voters.sort_unstable();
        Self { own, voters, reported }
    }

    /// The time by which API keys expire.
    pub(crate) fn time(&self) -> WallTime {
        let median = self.median();
        if median.0.abs_diff(self.own.0) <= TOLERANCE_MS { self.own } else { median }
    }

    /// The median of the voters' clocks. With an even number of clocks, it is the time between the middle two that is
    /// nearest to the reported median, or to this node's clock if none was reported.
    pub(crate) fn median(&self) -> WallTime {
        let preferred = self.reported.unwrap_or(self.own);
        match self.voters.len() {
            0 => preferred,
            count => preferred.clamp(self.voters[(count - 1) / 2], self.voters[count / 2]),
        }
    }

    /// The median to report to other nodes. It is `None` unless this node has read enough clocks itself, so that a
    /// report is never taken from another report alone.
    pub(crate) fn to_report(&self) -> Option<WallTime> {
        (self.voters.len() >= CLOCKS_MIN).then(|| self.median())
    }

    /// Whether enough clocks are known to outvote a wrong one. A cluster of fewer than three `voters` can't do that,
    /// and needs only one clock for each voter.
    pub(crate) fn are_enough(&self, voters: usize) -> bool {
        self.voters.len() + usize::from(self.reported.is_some()) >= voters.min(CLOCKS_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: u64 = 100_000;

    fn clocks(own: u64, others: &[u64], reported: Option<u64>) -> WallClocks {
        let voters = others.iter().copied().chain([own]).map(WallTime).collect();
        WallClocks::new(WallTime(own), voters, reported.map(WallTime))
    }

    #[test]
    fn one_wrong_clock_is_outvoted_wherever_it_is() {
        for wrong in [0, RIGHT - 1_001, RIGHT + 1_001, u64::MAX] {
            for known in [
                clocks(wrong, &[RIGHT, RIGHT], None),
                clocks(RIGHT, &[wrong, RIGHT], Some(wrong)),
                clocks(wrong, &[RIGHT, RIGHT, RIGHT], None),
                clocks(wrong, &[RIGHT], Some(RIGHT)),
                clocks(RIGHT, &[wrong], Some(RIGHT)),
            ] {
                assert_eq!((known.time().0, known.are_enough(5)), (RIGHT, true), "{:?}", known.voters);
            }
        }
    }

    #[test]
    fn a_node_keeps_its_own_clock_if_that_is_close_or_nothing_outvotes_it() {
        assert_eq!(clocks(RIGHT + 1_000, &[RIGHT, RIGHT], None).time().0, RIGHT + 1_000);
        assert_eq!(WallClocks::new(WallTime(7), Vec::new(), None).time().0, 7);
        let two = clocks(7, &[RIGHT], None);
        assert_eq!((two.time().0, two.are_enough(2), two.are_enough(3)), (7, true, false));
        assert_eq!(clocks(7, &[RIGHT], Some(RIGHT)).to_report(), None);
    }
}
