//! The timeouts between nodes.
//!
//! A node should notice a dead leader quickly, but wait patiently for a slow answer. `--election-ms` sets the time to
//! notice a dead leader. The timeouts for answers have floors that cover round trips of 200 ms and syncs of 300 ms, and
//! they grow only if `--election-ms` is long.

use std::time::Duration;

use crate::host::Beat;

/// The interval between two polls of a member, and between two probes.
pub(crate) const POLL_EVERY: Duration = Beat::CALM;
/// The shortest leader lease. It has to cover a heartbeat's round trip and two syncs, because the lease counts from the
/// moment at which the heartbeat was sent.
const LEASE_MIN: Duration = Duration::from_millis(1_500);
const GRACE_PERIOD_MIN: Duration = Duration::from_secs(3);
/// The slowest network and disk that the timeouts cover.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(200);
pub(crate) const SLOW_SYNC: Duration = Duration::from_millis(300);
/// With seven voters, the last follower campaigns after this many turns.
const TURNS_MAX: u32 = 5;

/// The timeouts that follow from `--election-ms`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) election: Duration,
}

impl Timing {
    /// The time between two heartbeats. Followers rely on it, also those of the last release during an upgrade.
    pub(crate) fn heartbeat(self) -> Duration {
        self.election / 6
    }

    /// The leader's lease. If no quorum answers for this long, the leader takes no writes and pauses its heartbeats, so
    /// that its followers can elect another leader.
    pub(crate) fn lease(self) -> Duration {
        LEASE_MIN.max(self.election / 2)
    }

    /// The time for which a leader without a quorum pauses its heartbeats, before it sends them again for as long.
    ///
    /// The follower that it still reaches has the longest log, so that may be the only one that can win. The pause
    /// outlasts its campaign even if it goes last. Otherwise the heartbeats would stop every one of its campaigns.
    pub(crate) fn heartbeat_pause(self) -> Duration {
        let last_turn = self.first_turn(SLOW_ROUND_TRIP) + self.turn(SLOW_ROUND_TRIP, SLOW_SYNC) * TURNS_MAX;
        self.silence(SLOW_ROUND_TRIP) + last_turn.max(self.stand_back()) + self.vote()
    }

    /// The timeout of a vote request.
    pub(crate) fn vote(self) -> Duration {
        self.lease() * 4 / 5
    }

    /// The timeout of a heartbeat. openraft requires it to be shorter than that of a vote request.
    pub(crate) fn heartbeat_answer(self) -> Duration {
        self.lease() * 3 / 4
    }

    /// The timeout of a call to another member.
    pub(crate) fn answer(self) -> Duration {
        LEASE_MIN.max(self.election * 3 / 2)
    }

    /// A node that has been silent for this long is shown as unreachable.
    pub(crate) fn contact(self) -> Duration {
        self.answer() * 4 / 3
    }

    /// A sign of bad health counts once it has lasted this long, or longer in a cluster that is usually slow. A lock
    /// with a TTL of 10 s outlasts the default and an election.
    pub(crate) fn grace_period(self, usual_commit: Duration) -> Duration {
        GRACE_PERIOD_MIN.max(self.contact()).max(usual_commit * 6)
    }

    /// The time for which a voter that is not healthy leaves an election to the others. It covers one split vote.
    pub(crate) fn stand_back(self) -> Duration {
        self.contact() * 2
    }

    /// A follower treats its leader as gone after this much silence.
    pub(crate) fn silence(self, round_trip: Duration) -> Duration {
        self.election * 2 / 3 + round_trip * 2
    }

    /// The delay before the first campaign. It lets the other followers notice the leader's silence too.
    pub(crate) fn first_turn(self, round_trip: Duration) -> Duration {
        self.election / 6 + round_trip
    }

    /// The time between the campaigns of two followers. It lets the first one's vote request reach the second.
    ///
    /// Nothing is synced while there is no leader, so `sync` may be from a stall that is long over. It counts only up to
    /// the slowest that the timeouts cover.
    pub(crate) fn turn(self, round_trip: Duration, sync: Duration) -> Duration {
        self.election / 6 + round_trip * 2 + sync.min(SLOW_SYNC.max(self.vote() / 4))
    }
}
