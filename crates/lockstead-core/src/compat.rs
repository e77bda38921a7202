//! Items that exist only for programs written against an earlier release.

use serde::{Deserialize, Serialize};

use crate::name::LockKey;
use crate::record::Hold;
use crate::request::Op;
use crate::table::Table;

/// The id of a session. No hold has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub u64);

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
            Self::Swap(swap) => &swap.steps.first().expect("a swap has a step").lock,
        }
    }
}

impl Table {
    /// The holds of each lock of [`Table::locks`].
    pub fn list(&self, prefix: &str, after: &str) -> impl Iterator<Item = &[Hold]> {
        self.locks(prefix, after).map(|(_, holders)| holders.as_slice())
    }
}
