//! The timeouts between nodes.
//!
//! Noticing a dead leader should be quick, and waiting for an answer should be patient. `--election-ms` sets the first.
//! The second has floors that cover round trips of 200 ms and syncs of 300 ms, and grows only with a long `--election-ms`.

use std::time::Duration;

/// A heartbeat may wait for a round trip and two syncs, and a quorum's answer counts from when it was asked for.
const LEASE_MIN: Duration = Duration::from_millis(1_500);

/// The timeouts that follow from `--election-ms`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) election: Duration,
}

impl Timing {
    /// The time between two heartbeats. Followers of earlier releases count on it.
    pub(crate) fn heartbeat(self) -> Duration {
        self.election / 6
    }

    /// A leader that no quorum has answered for this long takes no writes, and lets its followers go.
    pub(crate) fn lease(self) -> Duration {
        LEASE_MIN.max(self.election / 2)
    }

    /// How long a vote may take.
    pub(crate) fn vote(self) -> Duration {
        self.lease() * 4 / 5
    }

    /// How long a heartbeat may take. openraft wants less than for a vote.
    pub(crate) fn heartbeat_answer(self) -> Duration {
        self.lease() * 3 / 4
    }

    /// How long a question to other members may take.
    pub(crate) fn answer(self) -> Duration {
        LEASE_MIN.max(self.election * 3 / 2)
    }

    /// A node that has been silent for this long is shown as unreachable.
    pub(crate) fn contact(self) -> Duration {
        self.answer() * 4 / 3
    }

    /// A follower gives its leader up after this silence.
    pub(crate) fn silence(self, round_trip: Duration) -> Duration {
        self.election * 2 / 3 + round_trip * 2
    }

    /// The time before the first campaign: enough for the other followers to give the leader up too.
    pub(crate) fn first_turn(self, round_trip: Duration) -> Duration {
        self.election / 6 + round_trip
    }

    /// The time between the campaigns of two followers: enough for the first one's vote request to reach the second.
    pub(crate) fn turn(self, round_trip: Duration, sync: Duration) -> Duration {
        self.election / 6 + round_trip * 2 + sync
    }
}
