//! The checks of cluster time. One wrong wall clock must not change it, even if that is the leader's.
//!
//! A node that knows fewer than three clocks may use its own. So the judge excuses a leader with a wrong clock, unless that
//! process has surely read the others. Once two clocks have been wrong, it excuses every leader.

use std::collections::BTreeSet;

use lockstead_core::{Hold, NodeId, WallTime};

use super::{Judge, serial_of};
use crate::plan::DRIFT_PPM_MAX;
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};
use crate::world::{EPOCH_MS, machine_of};

/// More than the error of one node's reading of another's clock.
const READING_ERROR_MS: u64 = 1_000;
/// A node uses its own clock while that is this close to the median.
const TOLERANCE_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct WallClocks {
    /// The machines whose clocks were ever stepped. A reading of such a clock may outlast its error.
    stepped: BTreeSet<usize>,
    /// The nodes whose processes know the clocks of three or more of the present voters.
    pub(super) informed: BTreeSet<NodeId>,
}

impl Judge {
    pub(crate) fn note_stepped_clock(&mut self, machine: usize) {
        self.wall_clocks.stepped.insert(machine);
    }

    /// A machine whose clock was stepped, if there is one.
    pub(crate) fn stepped_clock(&self) -> Option<usize> {
        self.wall_clocks.stepped.first().copied()
    }

    /// Notes that there are at least three voters, and that each has read the clocks of the others.
    pub(crate) fn note_clocks_read(&mut self) {
        self.wall_clocks.informed.extend(&self.log.members.voters[0]);
    }

    /// The most by which the cluster time of the committed term's leader may be wrong. `None` if there is no bound.
    pub(super) fn wall_error_ms(&self) -> Option<u64> {
        let WallClocks { stepped, informed } = &self.wall_clocks;
        let error_ms = READING_ERROR_MS + now() * DRIFT_PPM_MAX / 1_000_000;
        if stepped.is_empty() {
            return Some(error_ms);
        }
        let leader = self.quorums.leaders.get(&self.term())?;
        let votes = self.log.members.voters.iter().all(|voters| voters.contains(leader));
        let knows_better = informed.contains(leader) || !stepped.contains(&machine_of(*leader));
        (stepped.len() == 1 && votes && knows_better).then_some(error_ms + TOLERANCE_MS)
    }

    /// Whether the leader may have read this cluster time between a moment and now.
    pub(super) fn was_cluster_time(&self, time: WallTime, since_ms: u64) -> bool {
        let is_within =
            |error_ms: u64| (EPOCH_MS + since_ms - error_ms..=EPOCH_MS + now() + error_ms).contains(&time.0);
        self.wall_error_ms().is_none_or(is_within)
    }

    pub(super) fn check_time_of_grant(&self, hold: &Hold) {
        if self.stepped_clock().is_some() && self.wall_error_ms().is_some() {
            count(Rare::WrongClockJudged);
        }
        let serial = serial_of(&hold.metadata);
        if !self.was_cluster_time(hold.acquired_at, self.requests[serial].facts.made_at) {
            let error_ms = hold.acquired_at.0.abs_diff(EPOCH_MS + now());
            let text = format!("request {serial} is granted by a wall clock that is wrong by {error_ms} ms");
            fail(Rule::Terms, Some(&hold.lock), text);
        }
    }
}
