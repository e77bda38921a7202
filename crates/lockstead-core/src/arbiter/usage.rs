//! The use of the limits that the arbiter enforces, so that operators hear of one before it is reached.

use super::Limits;
use crate::base::name::KeyName;
use crate::state::jobs::JOBS_BYTES_MAX;
use crate::state::keys::KEYS_MAX;
use crate::state::notes::{Account, PAUSES_MAX, SEQUENCES_MAX};
use crate::table::Table;

impl Table {
    /// The name, the use and the bound of each limit of the whole cluster.
    #[must_use]
    pub fn usage(&self, limits: &Limits) -> Vec<(&'static str, u64, u64)> {
        vec![
            ("locks", self.places(), limits.locks_max),
            ("bytes", self.live_bytes(), limits.bytes_max),
            ("jobs", self.jobs().count(), limits.jobs_max),
            ("job_bytes", self.jobs().reserved_bytes(), JOBS_BYTES_MAX),
            ("sequences", self.notes().sequences(), limits.jobs_max.min(SEQUENCES_MAX)),
            ("pauses", self.notes().pauses(), PAUSES_MAX),
            ("keys", self.keys().len() as u64, KEYS_MAX as u64),
        ]
    }

    /// The use of an API key's `locks_max`, which bounds its locks, its job records and its sequence numbers alike.
    #[must_use]
    pub fn usage_of(&self, key: &KeyName) -> u64 {
        let sequences = self.notes().count_in(&Account::Sequences(Some(key.clone())));
        self.held_with(key).max(self.jobs().made_with(key)).max(sequences)
    }
}
