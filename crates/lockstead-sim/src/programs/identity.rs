//! The owners and the request ids that outlast a program, as they do in its configuration.

use lockstead_core::LockKey;

use super::habits::{common_locks, new_lock};
use crate::judge::{Intent, Request, Serial, SharedJudge};
use crate::workload::TTL_MS_MAX;
use crate::world::World;

/// A request that a program makes again and again. Its owner or its request id follows from its serial.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(super) serial: Serial,
    pub(super) lock: LockKey,
    pub(super) ttl_ms: u64,
}

/// The identities of all programs that run on one machine, one after the other.
#[derive(Clone)]
pub(super) struct Identities {
    pub(super) as_owner: Option<Identity>,
    pub(super) by_request_id: Option<Identity>,
}

impl Identity {
    pub(crate) fn register(judge: &SharedJudge, program: usize, lock: LockKey, ttl_ms: u64) -> Self {
        let request = Request { locks: vec![lock.clone()], ..Request::default() };
        let intent = Intent { program, ttl_ms, is_repeatable: true, is_private: false };
        Self { serial: judge.lock().register_for_program(request, intent), lock, ttl_ms }
    }
}

impl Identities {
    pub(super) fn draw(world: &World, program: usize) -> Self {
        let dice = &world.dice;
        let any = || {
            let lock = if dice.percent(30) { common_locks(dice).remove(0) } else { new_lock(dice) };
            Identity::register(&world.judge, program, lock, dice.within(1_000..=TTL_MS_MAX))
        };
        Self { as_owner: dice.percent(60).then(any), by_request_id: dice.percent(60).then(any) }
    }
}
