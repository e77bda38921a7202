//! The terms of a hold: as they were asked for, and as a response showed them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What a hold takes, seen from one of its locks. The default is that lock alone, exclusively.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Terms {
    /// Its other locks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
    /// The permits that it takes of each lock.
    pub permits: u64,
    /// The most permits that may be taken while it lives: 1 if it is exclusive, none if it is shared without a limit.
    pub limit: Option<u64>,
}

impl Default for Terms {
    fn default() -> Self {
        Self { also: Vec::new(), permits: 1, limit: Some(1) }
    }
}

impl Terms {
    /// Whether it is one exclusive lock.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.limit == Some(1)
    }

    /// The whole of it, if it is seen from `lock`.
    pub(crate) fn with<'a>(&'a self, lock: &'a str) -> Extent<'a> {
        let locks = self.also.iter().map(String::as_str).chain([lock]).collect();
        Extent { locks, permits: self.permits, limit: self.limit }
    }
}

/// Terms that are the same from whichever lock they are seen, and in whatever order the locks were named.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Extent<'a> {
    pub(crate) locks: BTreeSet<&'a str>,
    pub(crate) permits: u64,
    pub(crate) limit: Option<u64>,
}

/// The holders of one lock, as a get or a `held` showed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shown {
    /// The lock. In a `held` it is the one in the way, which need not be the first that was asked for.
    pub lock: String,
    /// Its oldest holders.
    pub holders: Vec<Holder>,
    /// How many holders it has in all.
    pub holder_count: u64,
    /// The permits that they take in all.
    pub permits_taken: u64,
}

/// One holder in a response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Holder {
    /// Its fence.
    pub fence: u64,
    /// What it takes.
    #[serde(default, skip_serializing_if = "Terms::is_plain")]
    pub terms: Terms,
    /// The hold is lost, and still takes its permits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cooldown: bool,
}
