//! A selection of locks by their names, for lists and watches.

use super::name::{LockKey, LockName};

/// The locks that somebody watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// One lock.
    Name(LockName),
    /// All locks whose names begin with this.
    Prefix(String),
}

impl Watched {
    /// Whether this lock is one of them.
    #[must_use]
    pub fn has(&self, lock: &LockKey) -> bool {
        match self {
            Self::Name(name) => lock.name() == name.as_str(),
            Self::Prefix(prefix) => lock.name().starts_with(prefix.as_str()),
        }
    }
}
