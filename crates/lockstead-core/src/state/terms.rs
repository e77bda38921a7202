//! The terms of a hold: which locks it takes, and how much of each.
//!
//! A lock has no size of its own. Each hold takes some permits and names a limit, and for every hold of a lock the
//! permits taken there stay within that hold's limit. Exclusive, shared and semaphore are three cases of this one rule.
//!
//! A request may also ask for any one lock of a *pool*. Its hold is then an ordinary hold of that lock.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::name::LockKey;

/// The highest limit of a semaphore.
pub const LIMIT_MAX: u32 = 1_000_000;
/// The most locks of one hold, and of a pool.
pub const NAMES_MAX: usize = 64;
/// The most bytes that the names of one hold take together, so that its record stays within
/// [`REQUEST_BYTES_MAX`](crate::record::REQUEST_BYTES_MAX).
pub const NAMES_BYTES_MAX: usize = 20 * 1_024;

/// How a hold shares its lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Alone.
    #[default]
    Exclusive,
    /// With other shared holds.
    Shared,
}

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

    fn as_semaphore(self) -> Option<Self> {
        Some(self).filter(|share| ![Self::EXCLUSIVE, Self::SHARED].contains(share))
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
    /// That of a free lock.
    pub(crate) const NONE: Self = Self { permits: 0, bound: u32::MAX };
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
    /// Each name once: sorted, or for a pool in the order of preference.
    further: Vec<LockKey>,
    via: Via,
    is_pool: bool,
}

#[derive(Serialize, Deserialize)]
enum StoredExtent {
    Empty,
    Native { semaphore: Option<Share>, further: Vec<LockKey> },
    Foreign(Via),
    // Level 3. Only requests have it, so it never reaches the log.
    Pool { semaphore: Option<Share>, further: Vec<LockKey> },
}

impl Extent {
    /// The extent of a hold with this share that also takes the `further` locks.
    ///
    /// For equal sets of locks to be equal terms, the first lock of a hold has to be its lowest.
    #[must_use]
    pub fn new(share: Share, further: Vec<LockKey>) -> Self {
        StoredExtent::Native { semaphore: share.as_semaphore(), further }.into()
    }

    /// The extent of a request for any one lock: its first, or else one of `further`, in this order. The locks must all
    /// be different.
    #[must_use]
    pub fn of_pool(share: Share, further: Vec<LockKey>) -> Self {
        StoredExtent::Pool { semaphore: share.as_semaphore(), further }.into()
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
        let Some(Parts { semaphore, further, via, is_pool }) = self.0.as_deref() else {
            return Terms { share: of_mode, ..Terms::exclusive(first) };
        };
        Terms { first, further, share: semaphore.unwrap_or(of_mode), via: *via, is_pool: *is_pool }
    }
}

impl From<StoredExtent> for Extent {
    fn from(stored: StoredExtent) -> Self {
        match stored {
            StoredExtent::Native { semaphore, mut further } if semaphore.is_some() || !further.is_empty() => {
                further.sort();
                further.dedup();
                Self(Some(Arc::new(Parts { semaphore, further, ..Parts::default() })))
            }
            StoredExtent::Empty | StoredExtent::Native { .. } => Self(None),
            StoredExtent::Foreign(via) => Self::via(via),
            StoredExtent::Pool { semaphore, further } => {
                Self(Some(Arc::new(Parts { semaphore, further, via: Via::Native, is_pool: true })))
            }
        }
    }
}

impl From<Extent> for StoredExtent {
    fn from(extent: Extent) -> Self {
        match extent.0.map(Arc::unwrap_or_clone) {
            None => Self::Empty,
            Some(Parts { semaphore, further, is_pool: true, .. }) => Self::Pool { semaphore, further },
            Some(Parts { semaphore, further, via: Via::Native, .. }) => Self::Native { semaphore, further },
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
    /// Whether it asks for any one of its locks, instead of all. Never true for a hold.
    pub is_pool: bool,
}

impl<'a> Terms<'a> {
    /// One lock, alone.
    pub(crate) fn exclusive(lock: &'a LockKey) -> Self {
        Self { first: lock, further: &[], share: Share::EXCLUSIVE, via: Via::Native, is_pool: false }
    }

    /// The terms of the hold that a request gets if it is granted under `lock`.
    pub(crate) fn granted_under(self, lock: &'a LockKey) -> Self {
        if self.is_pool { Self { first: lock, further: &[], is_pool: false, ..self } } else { self }
    }

    /// The lock under which a request can be granted, if `has_room` tells on which locks it fits. For a pool, that is
    /// the first with room. Any other request needs room on all, and is granted under its first lock.
    pub(crate) fn lock_to_grant(self, mut has_room: impl FnMut(&LockKey) -> bool) -> Option<&'a LockKey> {
        if self.is_pool {
            self.locks().find(|lock| has_room(lock))
        } else {
            self.locks().all(has_room).then_some(self.first)
        }
    }

    /// Its locks, in the order of their names. Those of a pool are in the order of preference.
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
