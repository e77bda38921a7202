//! The three timing options of the first release, which `--election-ms` has replaced. They are hidden from the help.

use clap::Args;

use super::integer_in;

/// Raft's timers, in milliseconds, with the ranges that they had.
#[derive(Args, Clone, Debug)]
#[expect(clippy::struct_field_names, reason = "the fields are the names of the options")]
pub(crate) struct OldTiming {
    #[arg(long, hide = true, value_name = "MS", value_parser = integer_in(5..=10_000))]
    heartbeat_ms: Option<u64>,
    #[arg(long, hide = true, value_name = "MS", value_parser = integer_in(10..=60_000))]
    election_min_ms: Option<u64>,
    #[arg(long, hide = true, value_name = "MS", value_parser = integer_in(20..=120_000))]
    election_max_ms: Option<u64>,
}

impl OldTiming {
    /// The lowest `--election-ms` that makes no timer shorter than it was; `None` if no option is set.
    ///
    /// The timers are a sixth, a third and a half of `--election-ms`. A shorter one could keep a cluster on a slow
    /// network from electing a leader.
    pub(crate) fn election_ms(&self) -> Option<u64> {
        self.heartbeat_ms.or(self.election_min_ms).or(self.election_max_ms)?;
        let (min_ms, max_ms) = (self.election_min_ms.unwrap_or(150), self.election_max_ms.unwrap_or(300));
        let heartbeat_ms = self.heartbeat_ms.unwrap_or(min_ms / 3);
        [6 * heartbeat_ms, 3 * min_ms, 2 * max_ms, super::ELECTION_MS_MIN].into_iter().max()
    }
}
