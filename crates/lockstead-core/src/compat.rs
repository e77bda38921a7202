//! Items that exist only for programs written against an earlier release.

use serde::{Deserialize, Serialize};

use crate::base::name::LockKey;
use crate::requests::request::Op;
use crate::state::hold::Hold;
use crate::table::Table;

/// The id of a session. No hold has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub u64);

impl Hold {
    /// The earlier name of [`Hold::is_redis`].
    #[doc(hidden)]
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_redis()
    }
}

impl Op {
    /// The first of [`Op::locks`], or a made-up lock if there is none.
    ///
    /// # Panics
    /// For a swap without steps.
    #[must_use]
    pub fn lock(&self) -> &LockKey {
        match self {
            Self::Acquire(acquire) => &acquire.lock,
            Self::Release(release) => &release.lock,
            Self::Renew(renew) => &renew.lock,
            Self::Get(get) => &get.lock,
            Self::GiveBack(give_back) => &give_back.lock,
            Self::Break(breaking) => &breaking.lock,
            Self::Key(change) => &change.lock,
            Self::Job(change) => &change.lock,
            Self::SetJob(lock, _) | Self::Note(lock, _) => lock,
            Self::Cancel(cancel) => &cancel.lock,
            Self::Swap(swap) => &swap.steps.first().expect("a swap has a step").lock,
        }
    }
}

impl Table {
    /// The earlier name of [`Table::snapshot_index`].
    #[doc(hidden)]
    #[must_use]
    pub fn label(&self, last_applied: u64) -> u64 {
        self.snapshot_index(last_applied)
    }

    /// The holds of each lock of [`Table::locks`].
    pub fn list(&self, prefix: &str, after: &str) -> impl Iterator<Item = &[Hold]> {
        self.locks(prefix, after).map(|(_, holders)| holders.as_slice())
    }
}
