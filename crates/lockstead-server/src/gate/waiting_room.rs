//! The limit on requests that keep their connection busy for long: waiters and watches.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lockstead_api::{ErrorBody, ErrorCode};
use lockstead_core::KeyName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The permits for requests that wait. A request needs one for each of its locks. One API key gets at most half of
/// them, so that one program can't keep out all others.
#[derive(Debug)]
pub(super) struct WaitingRoom {
    permits: Arc<Semaphore>,
    per_key_max: usize,
    /// How many permits each key has taken.
    taken_by_key: Mutex<HashMap<KeyName, usize>>,
}

/// The permits of one request. Dropping this returns them.
#[derive(Debug)]
pub(crate) struct WaitPermit {
    room: Arc<WaitingRoom>,
    key: Option<KeyName>,
    permit: OwnedSemaphorePermit,
}

impl WaitingRoom {
    pub(super) fn new(permits: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            per_key_max: permits.div_ceil(2),
            taken_by_key: Mutex::default(),
        }
    }

    /// Takes the permits for a request with this key and this many locks. If it refuses the request, it takes none.
    pub(super) fn enter(self: &Arc<Self>, key: Option<KeyName>, locks: usize) -> Result<WaitPermit, ErrorBody> {
        let full = |what| {
            let message = format!("too many {what} wait at this node: try another node, try later, or don't wait");
            ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000)
        };
        // Cap the permits, so that any request fits into an empty waiting room, however small that is.
        let permits = locks.min(self.per_key_max).max(1);
        let permit = Arc::clone(&self.permits)
            .try_acquire_many_owned(u32::try_from(permits).unwrap_or(u32::MAX))
            .map_err(|_| full("requests"))?;
        if let Some(key) = &key {
            let mut taken_by_key = self.taken_by_key();
            let taken = taken_by_key.entry(key.clone()).or_default();
            if *taken + permits > self.per_key_max {
                return Err(full("requests with this key"));
            }
            *taken += permits;
        }
        Ok(WaitPermit { room: Arc::clone(self), key, permit })
    }

    /// A poisoned mutex is safe to use here, because the map is consistent after each statement.
    fn taken_by_key(&self) -> MutexGuard<'_, HashMap<KeyName, usize>> {
        self.taken_by_key.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WaitPermit {
    fn drop(&mut self) {
        let Some(key) = &self.key else { return };
        let mut taken_by_key = self.room.taken_by_key();
        if let Some(taken) = taken_by_key.get_mut(key) {
            *taken -= self.permit.num_permits();
            if *taken == 0 {
                taken_by_key.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_key_gets_half_of_the_room_and_all_together_the_whole() {
        let room = Arc::new(WaitingRoom::new(4));
        let [one, other] = ["one", "other"].map(|name| KeyName::parse(name).ok());
        let first = room.enter(one.clone(), 1).unwrap();
        let permits = [room.enter(one.clone(), 1).unwrap(), room.enter(other.clone(), 1).unwrap()];
        assert!(room.enter(one.clone(), 1).unwrap_err().error.message.contains("with this key"));
        drop(first);
        let permits = (permits, room.enter(one, 1).unwrap(), room.enter(None, 1).unwrap());
        assert!(room.enter(other, 1).unwrap_err().error.message.starts_with("too many requests wait"));
        drop(permits);
        assert!(room.taken_by_key().is_empty());
    }

    #[test]
    fn a_request_takes_a_permit_for_each_of_its_locks() {
        let room = Arc::new(WaitingRoom::new(6));
        let key = KeyName::parse("one").ok();
        let permits = room.enter(key.clone(), 2).unwrap();
        assert!(room.enter(key.clone(), 2).unwrap_err().error.message.contains("with this key"));
        let permits = (permits, room.enter(None, 3).unwrap());
        assert!(room.enter(None, 2).is_err());
        drop(permits);
        assert!(room.enter(key, 64).is_ok());
    }
}
