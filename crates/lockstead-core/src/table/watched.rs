//! The part of the table that a list or a watch selects.

use super::{Holders, Table};
use crate::base::name::LockKey;
use crate::base::watched::Watched;
use crate::state::hold::Hold;
use crate::state::notes::LockNotes;

impl Watched {
    /// Their holds, by name and then by fence. A hold of several locks comes once for each, and a latch not at all.
    pub fn holds<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = (&'a LockKey, &'a Hold)> {
        let holds = self.locks(table, "").flat_map(|(lock, holders)| holders.by_fence().map(move |hold| (lock, hold)));
        holds.filter(|(_, hold)| !hold.is_latch())
    }

    /// Those of them that are held and come after the name `after`, in order.
    pub fn locks<'a>(
        &'a self,
        table: &'a Table,
        after: &str,
    ) -> impl Iterator<Item = (&'a LockKey, &'a Holders)> + use<'a> {
        let (prefix, locks_max) = self.range();
        table.locks(prefix, after).take(locks_max).filter(|(lock, _)| self.has(lock))
    }

    /// Those of them that have notes and come after the name `after`, in order.
    pub fn notes<'a>(
        &'a self,
        table: &'a Table,
        after: &str,
    ) -> impl Iterator<Item = (&'a LockKey, &'a LockNotes)> + use<'a> {
        let (prefix, locks_max) = self.range();
        table.notes().list(prefix, after).take(locks_max).filter(|(lock, _)| self.has(lock))
    }

    /// The start of their names, and the most that they can be.
    fn range(&self) -> (&str, usize) {
        match self {
            Self::Name(name) => (name.as_str(), 1),
            Self::Prefix(prefix) => (prefix.as_str(), usize::MAX),
        }
    }
}
