//! Locks as readers see them: bounded in size, and without tokens or request ids.

use serde::{Deserialize, Serialize};

use crate::base::name::{KeyName, LockKey, Metadata, OwnerName};
use crate::base::units::{Fence, LeaseTime, WallTime};
use crate::state::hold::{Cooldown, Hold};
use crate::state::record::Record;
use crate::state::terms::{Mode, Share, Terms, Via};

/// The most holders of one lock that are shown, and the most waiters.
pub const SHOWN_MAX: usize = 100;
/// No further holder is shown once those before it take this many bytes in the log. The same goes for the names of
/// waiters.
pub(crate) const SHOWN_BYTES_MAX: u64 = 64 * 1_024;

/// Why a lock could not be had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBy {
    /// Its oldest holders.
    pub holders: Vec<HolderView>,
    /// How many requests wait for it.
    pub queue_len: u64,
    /// For how long nothing at all is granted yet, in milliseconds: holders of an earlier lineage may still count on
    /// their holds. 0 without such a hold-off.
    pub hold_off_ms: u64,
    /// The lock is kept for work that is done, and the request was for work that isn't.
    pub is_done: bool,
    /// The holders that `holders` leaves out.
    pub unshown: Unshown,
    /// The lock that is in the way, if the request was for several. For a pool, it is the first.
    pub lock: Option<LockKey>,
    /// The period that the holder runs, if it runs one and the request was for a run too.
    pub running_period: Option<WallTime>,
}

/// The holders of a lock that a view has no room for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unshown {
    /// How many they are.
    pub holders: u64,
    /// The permits that they take.
    pub permits: u64,
}

/// What anybody may see of a hold: never its token or request id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolderView {
    /// The fence.
    pub fence: Fence,
    /// The owner.
    pub owner: Option<OwnerName>,
    /// The key that it was taken with.
    pub key: Option<KeyName>,
    /// How it shares the lock.
    pub mode: Mode,
    /// When it was granted, for people.
    pub acquired_at: WallTime,
    /// Deadline minus lease time at the reading, in milliseconds; 0 from the deadline until the hold is dropped.
    pub left_ms: u64,
    /// Labels of the caller.
    pub metadata: Metadata,
    /// The hold has ended, and the lock stays taken for `left_ms` more: why it ended.
    pub cooldown: Option<Cooldown>,
    /// The hold only keeps the lock: its work is done.
    pub done: bool,
    /// What it takes.
    pub terms: TermsView,
}

impl HolderView {
    /// What somebody who may read every lock sees of `hold` at `now`.
    #[must_use]
    pub fn of(hold: &Hold, now: LeaseTime) -> Self {
        Self::for_reader(hold, now, &|_| true)
    }

    /// What a reader sees of `hold` at `now`.
    #[must_use]
    pub fn for_reader(hold: &Hold, now: LeaseTime, may_read: MayRead<'_>) -> Self {
        Self {
            fence: hold.fence,
            owner: hold.owner.clone(),
            key: hold.key.clone(),
            mode: hold.mode,
            acquired_at: hold.acquired_at,
            left_ms: hold.left_ms(now),
            metadata: hold.metadata.clone(),
            cooldown: hold.cooldown.as_deref().cloned(),
            done: hold.done,
            terms: TermsView { is_released: hold.is_released(), ..TermsView::of(hold.terms(), may_read) },
        }
    }
}

/// Tells whether the reader may know of a lock.
pub type MayRead<'a> = &'a dyn Fn(&LockKey) -> bool;

/// The terms of a holder or a waiter. The default is one exclusive lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentTerms", into = "SentTerms")]
pub struct TermsView {
    /// What it takes of each lock.
    pub share: Share,
    /// If it has several locks or is for a pool, those that the reader may know of. Else empty.
    pub locks: Vec<LockKey>,
    /// Through which protocol it has come.
    pub via: Via,
    /// Whether it is a waiter for any one of `locks`.
    pub is_pool: bool,
    /// Whether it is a hold that was released, and lasts only for its running steps. The bytes of a [`HolderView`] have no
    /// other room for this.
    pub is_released: bool,
}

/// A [`TermsView`] between nodes. The form of level 2 can't gain a field, so the flags are further variants of its [`Via`].
#[derive(Serialize, Deserialize)]
struct SentTerms(Share, Vec<LockKey>, SentKind);

#[derive(PartialEq, Serialize, Deserialize)]
enum SentKind {
    Native,
    Redis,
    Terraform,
    Pool,
    /// Level 6.
    Released,
}

impl TermsView {
    pub(crate) fn of(terms: Terms<'_>, may_read: MayRead<'_>) -> Self {
        let locks = terms.locks().filter(|lock| (terms.has_several() || terms.is_pool) && may_read(lock));
        Self {
            share: terms.share,
            locks: locks.cloned().collect(),
            via: terms.via,
            is_pool: terms.is_pool,
            is_released: false,
        }
    }
}

impl From<TermsView> for SentTerms {
    fn from(TermsView { share, locks, via, is_pool, is_released }: TermsView) -> Self {
        let kind = match via {
            _ if is_released => SentKind::Released,
            Via::Native if is_pool => SentKind::Pool,
            Via::Native => SentKind::Native,
            Via::Redis => SentKind::Redis,
            Via::Terraform => SentKind::Terraform,
        };
        Self(share, locks, kind)
    }
}

impl From<SentTerms> for TermsView {
    fn from(SentTerms(share, locks, kind): SentTerms) -> Self {
        let via = match kind {
            SentKind::Native | SentKind::Pool | SentKind::Released => Via::Native,
            SentKind::Redis => Via::Redis,
            SentKind::Terraform => Via::Terraform,
        };
        Self { share, locks, via, is_pool: kind == SentKind::Pool, is_released: kind == SentKind::Released }
    }
}

/// What anybody may see of a waiter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiterView {
    /// The owner.
    pub owner: Option<OwnerName>,
    /// How long it has waited, in milliseconds, earlier tries included.
    pub waiting_ms: u64,
    /// Labels of the caller.
    pub metadata: Metadata,
    /// What it asks for.
    pub terms: TermsView,
}

/// A lock as a reader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockView {
    /// Its oldest holders, by fence.
    pub holders: Vec<HolderView>,
    /// Its waiters in the order in which they will be served, the first 100 of them.
    pub waiters: Vec<WaiterView>,
}

/// The first of a lock's holds, which are sorted by fence, and what they leave of `all`.
pub(crate) fn show_holds<'a>(
    holds: impl Iterator<Item = &'a Hold>,
    all: Unshown,
    now: LeaseTime,
    may_read: MayRead<'_>,
) -> (Vec<HolderView>, Unshown) {
    let (mut shown, mut unshown, mut bytes) = (Vec::with_capacity(1), all, 0);
    for hold in holds.take(SHOWN_MAX) {
        shown.push(HolderView::for_reader(hold, now, may_read));
        unshown.holders -= 1;
        unshown.permits -= u64::from(hold.terms().share.permits());
        bytes += Record::restated_bytes(hold);
        if bytes >= SHOWN_BYTES_MAX {
            break;
        }
    }
    (shown, unshown)
}
