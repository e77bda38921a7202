//! The limit on requests that keep their connection busy for long: waiters and watches.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lockstead_api::{ErrorBody, ErrorCode};
use lockstead_core::KeyName;

/// How many locks the requests in the room may name, apart from the first of each. The leader keeps a waiter in the queue
/// of each of its locks, so this bounds its memory and work.
const FURTHER_LOCKS_MAX: usize = 65_536;

/// The room for requests that wait. Each takes one place. Its further locks have a budget of their own, so that waiters
/// for large pools can't keep out the others. One API key gets at most half of both, so that one program can't either.
#[derive(Debug)]
pub(super) struct WaitingRoom {
    size: Space,
    taken: Mutex<Taken>,
}

/// An amount of the room.
#[derive(Clone, Copy, Debug, Default)]
struct Space {
    places: usize,
    further_locks: usize,
}

#[derive(Debug, Default)]
struct Taken {
    by_all: Space,
    by_key: HashMap<KeyName, Space>,
    places_of_senders: HashMap<(IpAddr, Option<KeyName>), u64>,
}

/// The space of one request. Dropping this returns it.
#[derive(Debug)]
pub(crate) struct WaitPermit {
    room: Arc<WaitingRoom>,
    address: Option<IpAddr>,
    key: Option<KeyName>,
    space: Space,
}

impl Space {
    fn half(self) -> Self {
        Self { places: self.places.div_ceil(2), further_locks: self.further_locks.div_ceil(2) }
    }

    /// The sum, if it is within `size`.
    fn plus_within(self, more: Self, size: Self) -> Option<Self> {
        let sum = Self { places: self.places + more.places, further_locks: self.further_locks + more.further_locks };
        (sum.places <= size.places && sum.further_locks <= size.further_locks).then_some(sum)
    }

    fn take_off(&mut self, less: Self) {
        self.places -= less.places;
        self.further_locks -= less.further_locks;
    }

    fn percent_of(self, size: Self) -> usize {
        (100 * self.places / size.places).max(100 * self.further_locks / size.further_locks)
    }
}

impl WaitingRoom {
    pub(super) fn new(places: usize) -> Self {
        Self { size: Space { places, further_locks: FURTHER_LOCKS_MAX }, taken: Mutex::default() }
    }

    /// Takes the space for a request with this key and this many locks. If it refuses the request, it takes none.
    pub(super) fn enter(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        key: Option<KeyName>,
        locks: usize,
    ) -> Result<WaitPermit, ErrorBody> {
        let full = |what| {
            let message = format!("too many {what} wait at this node: try another node, try later, or don't wait");
            ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000)
        };
        let (space, mut taken) = (Space { places: 1, further_locks: locks.saturating_sub(1) }, self.taken());
        let by_all = taken.by_all.plus_within(space, self.size).ok_or_else(|| full("requests"))?;
        if let Some(key) = &key {
            let by_key = taken.by_key.get(key).copied().unwrap_or_default().plus_within(space, self.size.half());
            taken.by_key.insert(key.clone(), by_key.ok_or_else(|| full("requests with this key"))?);
        }
        taken.by_all = by_all;
        let address = address.map(|address| address.to_canonical());
        if let Some(address) = address {
            *taken.places_of_senders.entry((address, key.clone())).or_default() += 1;
        }
        Ok(WaitPermit { room: Arc::clone(self), address, key, space })
    }

    /// The places that each sender has.
    pub(super) fn senders(&self) -> Vec<((IpAddr, Option<KeyName>), u64)> {
        self.taken().places_of_senders.clone().into_iter().collect()
    }

    /// How near the room, or any key, is to its limit.
    pub(super) fn percent_used(&self) -> u64 {
        let taken = self.taken();
        let of_keys = taken.by_key.values().map(|space| space.percent_of(self.size.half()));
        of_keys.fold(taken.by_all.percent_of(self.size), usize::max) as u64
    }

    /// A poisoned mutex is safe to use here, because no update can panic halfway.
    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WaitPermit {
    fn drop(&mut self) {
        let mut taken = self.room.taken();
        taken.by_all.take_off(self.space);
        if let Some(address) = self.address
            && let Entry::Occupied(mut places) = taken.places_of_senders.entry((address, self.key.clone()))
        {
            *places.get_mut() -= 1;
            if *places.get() == 0 {
                places.remove();
            }
        }
        let Some(key) = &self.key else { return };
        if let Some(by_key) = taken.by_key.get_mut(key) {
            by_key.take_off(self.space);
            if by_key.places == 0 {
                taken.by_key.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENDER: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));

    #[test]
    fn one_key_gets_half_of_the_room_and_all_together_the_whole() {
        let room = Arc::new(WaitingRoom::new(4));
        let [one, other] = ["one", "other"].map(|name| KeyName::parse(name).ok());
        let first = room.enter(SENDER, one.clone(), 1).unwrap();
        let permits = [room.enter(SENDER, one.clone(), 1).unwrap(), room.enter(SENDER, other.clone(), 1).unwrap()];
        assert!(room.enter(SENDER, one.clone(), 1).unwrap_err().error.message.contains("with this key"));
        assert_eq!(room.percent_used(), 100);
        drop(first);
        assert_eq!(room.percent_used(), 50);
        let permits = (permits, room.enter(SENDER, one, 1).unwrap(), room.enter(SENDER, None, 1).unwrap());
        assert!(room.enter(SENDER, other, 1).unwrap_err().error.message.starts_with("too many requests wait"));
        drop(permits);
        assert!(room.taken().by_key.is_empty() && room.senders().is_empty());
    }

    #[test]
    fn waiters_for_large_pools_leave_room_for_the_others() {
        let room = Arc::new(WaitingRoom::new(3_750));
        let key = KeyName::parse("one").ok();
        let of_key: Vec<_> = std::iter::from_fn(|| room.enter(SENDER, key.clone(), 50).ok()).collect();
        let of_others: Vec<_> = std::iter::from_fn(|| room.enter(SENDER, None, 50).ok()).collect();
        assert_eq!((of_key.len(), of_others.len(), room.percent_used()), (668, 669, 99));
        room.enter(SENDER, key, 1).unwrap();
    }
}
