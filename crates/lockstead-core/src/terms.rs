//! The terms of a hold: which locks it takes, and how much of each.
//!
//! A lock has no size of its own. Each hold takes some permits and names a limit, and for every hold of a lock the
//! permits taken there stay within that hold's limit. Exclusive, shared and semaphore are three cases of this one rule.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::name::LockKey;
use crate::record::Mode;

/// The highest limit of a semaphore.
pub const LIMIT_MAX: u32 = 1_000_000;
/// The most locks of one hold.
pub const NAMES_MAX: usize = 64;
/// The most bytes that the names of one hold take together, so that its record stays within
/// [`REQUEST_BYTES_MAX`](crate::record::REQUEST_BYTES_MAX).
pub const NAMES_BYTES_MAX: usize = 20 * 1_024;

/// How many permits of a lock a hold takes, and how many may be taken in all while it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    permits: u32,
    limit: u32,
}

impl Share {
    /// One of one.
    pub const EXCLUSIVE: Self = Self { permits: 1, limit: 1 };
    /// One of any number.
    pub const SHARED: Self = Self { permits: 1, limit: u32::MAX };

    /// `permits` of `limit`; `None` unless 1 ≤ `permits` ≤ `limit` ≤ [`LIMIT_MAX`].
    #[must_use]
    pub fn semaphore(permits: u32, limit: u32) -> Option<Self> {
        (1 <= permits && permits <= limit && limit <= LIMIT_MAX).then_some(Self { permits, limit })
    }

    /// The permits taken.
    #[must_use]
    pub fn permits(self) -> u32 {
        self.permits
    }

    /// The most permits that may be taken in all; `None` for a shared hold.
    #[must_use]
    pub fn limit(self) -> Option<u32> {
        (self != Self::SHARED).then_some(self.limit)
    }

    /// A semaphore counts as shared.
    #[must_use]
    pub fn mode(self) -> Mode {
        if self == Self::EXCLUSIVE { Mode::Exclusive } else { Mode::Shared }
    }

    /// The limit as a number that can be compared.
    pub(crate) fn bound(self) -> u32 {
        self.limit
    }
}

impl Default for Share {
    fn default() -> Self {
        Self::EXCLUSIVE
    }
}

/// The permits that are taken of one lock, and the lowest limit of those who take them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) permits: u64,
    pub(crate) bound: u32,
}

impl Load {
    /// Nothing fits beside this.
    pub(crate) const FULL: Self = Self { permits: 1, bound: 0 };

    /// The load with one more hold, or with another load.
    pub(crate) fn with(self, more: impl Into<Self>) -> Self {
        let more = more.into();
        Self { permits: self.permits + more.permits, bound: self.bound.min(more.bound) }
    }

    /// Whether every limit is respected.
    pub(crate) fn fits(self) -> bool {
        self.permits <= u64::from(self.bound)
    }
}

impl From<Share> for Load {
    fn from(share: Share) -> Self {
        Self { permits: share.permits.into(), bound: share.limit }
    }
}

/// The protocol through which a hold was taken. Any client can set any label, but none can set this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Via {
    /// The HTTP API.
    #[default]
    Native,
    /// A Redis client.
    Redis,
    /// Terraform's state lock.
    Terraform,
}

/// The terms that a first lock and a [`Mode`] can't express: a semaphore's share, further locks, and the protocol.
///
/// Most holds have none of these, so this is a single pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredExtent", into = "StoredExtent")]
pub struct Extent(Option<Arc<Parts>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Parts {
    semaphore: Option<Share>,
    /// Sorted, each name once.
    further: Vec<LockKey>,
    via: Via,
}

#[derive(Serialize, Deserialize)]
enum StoredExtent {
    Empty,
    Native { semaphore: Option<Share>, further: Vec<LockKey> },
    Foreign(Via),
}

impl Extent {
    /// The extent of a hold with this share that also takes the `further` locks.
    ///
    /// For equal sets of locks to be equal terms, the first lock of a hold has to be its lowest.
    #[must_use]
    pub fn new(share: Share, further: Vec<LockKey>) -> Self {
        let semaphore = Some(share).filter(|share| ![Share::EXCLUSIVE, Share::SHARED].contains(share));
        StoredExtent::Native { semaphore, further }.into()
    }

    /// The extent of a hold of one lock that was taken through this protocol.
    #[must_use]
    pub fn via(via: Via) -> Self {
        Self((via != Via::Native).then(|| Arc::new(Parts { via, ..Parts::default() })))
    }

    /// Whether it adds nothing to a lock and a mode.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn terms<'a>(&'a self, first: &'a LockKey, mode: Mode) -> Terms<'a> {
        let of_mode = match mode {
            Mode::Exclusive => Share::EXCLUSIVE,
            Mode::Shared => Share::SHARED,
        };
        let share = self.0.as_ref().and_then(|parts| parts.semaphore).unwrap_or(of_mode);
        let via = self.0.as_ref().map_or(Via::Native, |parts| parts.via);
        Terms { first, further: self.0.as_ref().map_or(&[], |parts| &parts.further), share, via }
    }
}

impl From<StoredExtent> for Extent {
    fn from(stored: StoredExtent) -> Self {
        match stored {
            StoredExtent::Native { semaphore, mut further } if semaphore.is_some() || !further.is_empty() => {
                further.sort();
                further.dedup();
                Self(Some(Arc::new(Parts { semaphore, further, via: Via::Native })))
            }
            StoredExtent::Empty | StoredExtent::Native { .. } => Self(None),
            StoredExtent::Foreign(via) => Self::via(via),
        }
    }
}

impl From<Extent> for StoredExtent {
    fn from(extent: Extent) -> Self {
        match extent.0.map(Arc::unwrap_or_clone) {
            None => Self::Empty,
            Some(Parts { semaphore, further, via: Via::Native }) => Self::Native { semaphore, further },
            Some(Parts { via, .. }) => Self::Foreign(via),
        }
    }
}

/// The terms of a hold or of a request for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms<'a> {
    first: &'a LockKey,
    further: &'a [LockKey],
    /// What it takes of each lock.
    pub share: Share,
    /// Through which protocol. A request id finds its hold only through the same.
    pub via: Via,
}

impl<'a> Terms<'a> {
    /// One lock, alone.
    pub(crate) fn exclusive(lock: &'a LockKey) -> Self {
        Self { first: lock, further: &[], share: Share::EXCLUSIVE, via: Via::Native }
    }

    /// Its locks, in the order of their names.
    pub fn locks(self) -> impl Iterator<Item = &'a LockKey> + Clone {
        std::iter::once(self.first).chain(self.further())
    }

    /// Its locks but the first.
    pub fn further(self) -> impl Iterator<Item = &'a LockKey> + Clone {
        self.further.iter().filter(move |lock| *lock != self.first)
    }

    /// Whether it has more than one lock.
    #[must_use]
    pub fn has_several(self) -> bool {
        !self.further.is_empty()
    }

    /// How many places of the table it takes: one for each lock.
    #[must_use]
    pub fn places(self) -> u64 {
        self.locks().count() as u64
    }
}
