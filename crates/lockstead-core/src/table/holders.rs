//! The live holds of one lock.
//!
//! Nearly every lock has one hold, which is stored inline. A shared lock may have thousands, so several holds get an
//! index, and no request has to scan all of them.
//!
//! Invariant: an [`Indexed`] has at least two holds, and its index lists each hold once for each [`Lookup`] that
//! matches it.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::name::{OwnerName, RequestId};
use crate::base::units::{Fence, LeaseTime, Ttl};
use crate::requests::shown::{HolderView, MayRead, Unshown, show_holds};
use crate::state::hold::Hold;
use crate::state::terms::Load;

/// The live holds of one lock: at least one.
#[derive(Clone, Debug)]
pub struct Holders(Stored);

/// Each hold comes with the log index at which it was last stated.
#[derive(Clone, Debug)]
enum Stored {
    One(Hold, u64),
    Indexed(Box<Indexed>),
}

#[derive(Clone, Debug, Default)]
struct Indexed {
    /// In no order, so that taking one out moves only one other.
    holds: Vec<Hold>,
    /// The position in `holds`, and the log index.
    by_fence: BTreeMap<Fence, (usize, u64)>,
    index: BTreeSet<(Lookup, Fence)>,
    permits: u64,
}

/// A property by which holds are looked up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lookup {
    Deadline(LeaseTime),
    Bound(u32),
    Token(TokenBytes),
    Owner(OwnerName),
    RequestId(RequestId),
    Done,
}

/// A token that can be ordered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TokenBytes(pub(crate) [u8; 16]);

/// A secret is not for logs.
impl std::fmt::Debug for TokenBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenBytes(..)")
    }
}

impl Lookup {
    fn all_of(hold: &Hold) -> impl Iterator<Item = Self> {
        let always = [
            Self::Deadline(hold.deadline),
            Self::Bound(hold.terms().share.bound()),
            Self::Token(TokenBytes(hold.token.0)),
        ];
        let named = [hold.owner.clone().map(Self::Owner), hold.request_id.clone().map(Self::RequestId)];
        always.into_iter().chain(named.into_iter().flatten()).chain(hold.done.then_some(Self::Done))
    }

    fn matches(&self, hold: &Hold) -> bool {
        match self {
            Self::Deadline(deadline) => hold.deadline == *deadline,
            Self::Bound(bound) => hold.terms().share.bound() == *bound,
            Self::Token(token) => hold.token.0 == token.0,
            Self::Owner(owner) => hold.owner.as_ref() == Some(owner),
            Self::RequestId(id) => hold.request_id.as_ref() == Some(id),
            Self::Done => hold.done,
        }
    }
}

impl Holders {
    pub(crate) fn new(hold: Hold, index: u64) -> Self {
        Self(Stored::One(hold, index))
    }

    /// The hold with this fence.
    #[must_use]
    pub fn get(&self, fence: Fence) -> Option<&Hold> {
        self.stated(fence).map(|(hold, _)| hold)
    }

    /// The oldest holders as a reader sees them at `now`, and how many more there are.
    #[must_use]
    pub fn show(&self, now: LeaseTime, may_read: MayRead<'_>) -> (Vec<HolderView>, Unshown) {
        self.show_of(self.by_fence(), now, may_read)
    }

    /// As [`Holders::show`], for some of them.
    pub fn show_of<'a>(
        &'a self,
        holds: impl Iterator<Item = &'a Hold>,
        now: LeaseTime,
        may_read: MayRead<'_>,
    ) -> (Vec<HolderView>, Unshown) {
        show_holds(holds, self.totals(), now, may_read)
    }

    /// All holds, the oldest first.
    pub fn by_fence(&self) -> impl Iterator<Item = &Hold> {
        self.walk(|indexed| indexed.by_fence.values().map(|(position, _)| &indexed.holds[*position]))
    }

    /// The holds with this fence or a higher one, the oldest first.
    pub fn starting_at(&self, fence: Fence) -> impl Iterator<Item = &Hold> {
        self.walk(move |indexed| indexed.by_fence.range(fence..).map(|(_, (position, _))| &indexed.holds[*position]))
            .filter(move |hold| hold.fence >= fence)
    }

    /// All holds, in no order.
    pub(crate) fn as_slice(&self) -> &[Hold] {
        match &self.0 {
            Stored::One(hold, _) => std::slice::from_ref(hold),
            Stored::Indexed(indexed) => &indexed.holds,
        }
    }

    /// How many holds there are, and their permits.
    pub(crate) fn totals(&self) -> Unshown {
        match &self.0 {
            Stored::One(hold, _) => Unshown { holders: 1, permits: permits_of(hold) },
            Stored::Indexed(indexed) => Unshown { holders: indexed.holds.len() as u64, permits: indexed.permits },
        }
    }

    pub(crate) fn load(&self) -> Load {
        let bound = self.by_bound().next().map_or(u32::MAX, |hold| hold.terms().share.bound());
        Load { permits: self.totals().permits, bound }
    }

    /// The hold with this fence, and when it was stated.
    pub(crate) fn stated(&self, fence: Fence) -> Option<(&Hold, u64)> {
        match &self.0 {
            Stored::One(hold, index) => (hold.fence == fence).then_some((hold, *index)),
            Stored::Indexed(indexed) => indexed.by_fence.get(&fence).map(|(at, index)| (&indexed.holds[*at], *index)),
        }
    }

    /// The holds that match `lookup`.
    pub(crate) fn find<'a>(&'a self, lookup: &Lookup) -> impl Iterator<Item = &'a Hold> {
        self.walk(|indexed| indexed.between(lookup.clone(), lookup.clone())).filter(|hold| lookup.matches(hold))
    }

    /// The holds whose deadline is at or before `now`, the earliest first.
    pub(crate) fn expired(&self, now: LeaseTime) -> impl Iterator<Item = &Hold> {
        let until_now =
            self.walk(move |indexed| indexed.between(Lookup::Deadline(LeaseTime(0)), Lookup::Deadline(now)));
        until_now.filter(move |hold| hold.deadline <= now)
    }

    /// All holds, the one with the lowest limit first.
    pub(crate) fn by_bound(&self) -> impl Iterator<Item = &Hold> {
        self.walk(|indexed| indexed.between(Lookup::Bound(0), Lookup::Bound(u32::MAX)))
    }

    /// The only hold, or the holds that `select` returns from the index.
    fn walk<'a, I: Iterator<Item = &'a Hold>>(
        &'a self,
        select: impl FnOnce(&'a Indexed) -> I,
    ) -> impl Iterator<Item = &'a Hold> {
        let (mut one, mut selected) = match &self.0 {
            Stored::One(hold, _) => (Some(hold), None),
            Stored::Indexed(indexed) => (None, Some(select(indexed))),
        };
        std::iter::from_fn(move || one.take().or_else(|| selected.as_mut()?.next()))
    }

    /// Adds a hold. Gives the one that had its fence, and when that was stated.
    pub(crate) fn put(&mut self, hold: Hold, index: u64) -> Option<(Hold, u64)> {
        match &mut self.0 {
            Stored::One(before, stated_at) if before.fence == hold.fence => {
                Some((std::mem::replace(before, hold), std::mem::replace(stated_at, index)))
            }
            Stored::One(other, stated_at) => {
                let mut indexed = Box::new(Indexed { holds: Vec::with_capacity(2), ..Indexed::default() });
                indexed.insert(other.clone(), *stated_at);
                indexed.insert(hold, index);
                self.0 = Stored::Indexed(indexed);
                None
            }
            Stored::Indexed(indexed) => {
                let before = indexed.remove(hold.fence);
                indexed.insert(hold, index);
                before
            }
        }
    }

    /// Sets the TTL and the deadline of a hold, and returns it.
    pub(crate) fn retime(&mut self, fence: Fence, ttl: Ttl, deadline: LeaseTime) -> Option<&Hold> {
        let hold = match &mut self.0 {
            Stored::One(hold, _) => Some(hold).filter(|hold| hold.fence == fence)?,
            Stored::Indexed(indexed) => {
                let hold = &mut indexed.holds[indexed.by_fence.get(&fence)?.0];
                indexed.index.remove(&(Lookup::Deadline(hold.deadline), fence));
                indexed.index.insert((Lookup::Deadline(deadline), fence));
                hold
            }
        };
        (hold.ttl, hold.deadline) = (ttl, deadline);
        Some(hold)
    }

    /// All holds, each with the index at which it was stated.
    pub(crate) fn all_stated(&self) -> impl Iterator<Item = (&Hold, u64)> {
        self.as_slice().iter().filter_map(|hold| self.stated(hold.fence))
    }

    /// Takes a hold out of `holders`, which is `None` after the last. Gives it, and when it was stated.
    pub(crate) fn remove(holders: &mut Option<Self>, fence: Fence) -> Option<(Hold, u64)> {
        holders.as_ref()?.stated(fence)?;
        match holders.take()?.0 {
            Stored::One(hold, index) => Some((hold, index)),
            Stored::Indexed(mut indexed) => {
                let removed = indexed.remove(fence);
                *holders = match indexed.holds.as_slice() {
                    [last] => indexed.remove(last.fence).map(|(hold, index)| Self::new(hold, index)),
                    _ => Some(Self(Stored::Indexed(indexed))),
                };
                removed
            }
        }
    }
}

impl Indexed {
    fn between(&self, first: Lookup, last: Lookup) -> impl Iterator<Item = &Hold> {
        let range = self.index.range((first, Fence(0))..=(last, Fence(u64::MAX)));
        range.map(|(_, fence)| &self.holds[self.by_fence[fence].0])
    }

    fn insert(&mut self, hold: Hold, index: u64) {
        self.index.extend(Lookup::all_of(&hold).map(|lookup| (lookup, hold.fence)));
        self.permits += permits_of(&hold);
        self.by_fence.insert(hold.fence, (self.holds.len(), index));
        self.holds.push(hold);
    }

    fn remove(&mut self, fence: Fence) -> Option<(Hold, u64)> {
        let (position, index) = self.by_fence.remove(&fence)?;
        let hold = self.holds.swap_remove(position);
        if let Some(moved) = self.holds.get(position) {
            self.by_fence.entry(moved.fence).and_modify(|(at, _)| *at = position);
        }
        for lookup in Lookup::all_of(&hold) {
            self.index.remove(&(lookup, fence));
        }
        self.permits -= permits_of(&hold);
        // Give memory back after a peak in the number of holders.
        if self.holds.len() < self.holds.capacity() / 8 {
            self.holds.shrink_to(self.holds.capacity() / 4);
        }
        Some((hold, index))
    }
}

fn permits_of(hold: &Hold) -> u64 {
    hold.terms().share.permits().into()
}
