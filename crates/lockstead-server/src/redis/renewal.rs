//! A script that renews many locks, with one swap for each.
//!
//! Redisson's watchdog renews 100 locks at once, while other threads release and take some of them. In one swap, a single
//! busy lock could keep all others from being renewed. So the script counts as having run when its keys were read. A
//! change that came after that also comes after the script, and overrides its TTL.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::decide::ROUNDS_MAX;
use super::draft::Draft;
use super::failure::Failure;
use super::key::Key;
use super::leader::{Decision, Leader, swap_of};
use crate::node::Locks;

/// Sets the TTLs of a draft that has no other changes. Its keys were read no earlier than `read_since`.
pub(super) async fn apply(leader: &Leader<'_, impl Locks>, draft: &Draft, read_since: Instant) -> Result<(), Failure> {
    let changed = draft.keys().iter().zip(draft.steps()?).filter(|(_, step)| step.change.is_some());
    let renewing: Vec<_> = changed.map(|(key, _)| renew(leader, draft, key, read_since)).collect();
    let results = join_all(renewing).await;
    match results.first() {
        Some(first) if results.iter().all(|result| result == first) => first.clone(),
        Some(_) => Err(Failure::OutcomeUnknown),
        None => Ok(()),
    }
}

async fn renew(leader: &Leader<'_, impl Locks>, draft: &Draft, read: &Key, read_since: Instant) -> Result<(), Failure> {
    let mut key = read.clone();
    for _ in 0..ROUNDS_MAX {
        let swap = swap_of(vec![key.step(draft.ttls, &draft.origin)?])?;
        let Decision::Found(mut known) = leader.send(&swap).await? else { return Ok(()) };
        let Some(found) = known.remove(&read.lock) else { break };
        let (passed, left) = (read_since.elapsed(), Duration::from_millis(found.left_ms));
        key = Key::new(read.lock.clone(), found);
        if key.fence() != read.fence() {
            // The hold has ended. If it may have expired, the script's reply that it was renewed would be false.
            if passed < Duration::from_millis(read.found.left_ms) {
                return Ok(());
            }
            break;
        }
        if read.left_ms().is_some_and(|ttl_ms| passed + left >= Duration::from_millis(ttl_ms)) {
            return Ok(());
        }
        key.expire(read.left_ms())?;
    }
    Err(Failure::OutcomeUnknown)
}
