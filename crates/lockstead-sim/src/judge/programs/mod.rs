//! The checks of the real client. The judge sees only what a program sees, and never a request on the wire.
//!
//! A *use* of a lock is one acquire, which `calls.rs` checks, and then the time with its grant, which `beliefs.rs`
//! checks. `ends.rs` checks the result of its release or keep, and `orphans.rs` that no hold outlasts it.
//! `repeats.rs` follows the uses that share a hold, by an owner or a chosen request id.

mod beliefs;
mod calls;
mod ends;
mod orphans;
mod repeats;

use std::collections::BTreeMap;

use self::beliefs::Belief;
pub(crate) use self::beliefs::Claimant;
pub(crate) use self::calls::Acquiring;
use self::calls::Call;
pub(crate) use self::orphans::Ending;
use self::orphans::Fate;
use super::{Judge, Request, Serial};
use crate::report::{Rule, Topic};
use crate::trace::{fail, note, now};
use crate::workload::ttl;
use crate::world::Freeze;

pub(crate) type UseId = u64;

/// The facts of a program's request that a [`Request`] lacks.
#[derive(Clone, Copy)]
pub(crate) struct Intent {
    pub(crate) program: usize,
    pub(crate) ttl_ms: u64,
    /// It has an owner or the program's own request id, and is used many times, also after a restart.
    pub(crate) is_repeatable: bool,
    /// No other request wants its lock.
    pub(crate) is_private: bool,
}

#[derive(Default)]
pub(super) struct Programs {
    intents: BTreeMap<Serial, Intent>,
    fates: BTreeMap<Serial, Fate>,
    uses: UseId,
    calls: BTreeMap<UseId, Call>,
    beliefs: BTreeMap<UseId, Belief>,
    machines: BTreeMap<usize, Moments>,
    /// For the rest of this calm, each program may be cut off from one node.
    pub(super) has_detour: bool,
}

/// The last moments at which something happened to a program.
#[derive(Clone, Copy, Default)]
struct Moments {
    started: u64,
    frozen: u64,
    suspended: u64,
    /// The start of the newest use whose guard was renewed.
    served: u64,
}

impl Judge {
    pub(crate) fn register_for_program(&mut self, mut request: Request, intent: Intent) -> Serial {
        request.facts.ttls.push(ttl(intent.ttl_ms));
        let serial = self.register(request);
        let fate = Fate::new(intent, self.term());
        self.programs.intents.insert(serial, intent);
        self.programs.fates.insert(serial, fate);
        self.uses.raising.extend(intent.is_repeatable.then_some(serial));
        serial
    }

    /// Checks a program after a step. It must be called within that program's process. `rate` is that of its clock.
    pub(crate) fn look_at_program(&mut self, program: usize, rate: u64, freeze: Option<Freeze>) {
        let moments = self.programs.machines.entry(program).or_default();
        if freeze.is_some() {
            moments.frozen = now();
        }
        if freeze == Some(Freeze::Suspended) {
            moments.suspended = now();
        }
        self.check_beliefs(program, rate);
        self.check_open_calls(program);
    }

    /// Notes that a program was killed. Its locks are left to expire, or to the next program on its machine.
    pub(crate) fn forget_program(&mut self, program: usize) {
        let Programs { intents, fates, calls, beliefs, machines, .. } = &mut self.programs;
        machines.entry(program).or_default().started = now();
        calls.retain(|_, call| call.intent.program != program);
        beliefs.retain(|_, belief| belief.call.intent.program != program);
        for (_, fate) in fates.iter_mut().filter(|(serial, _)| intents[serial].program == program) {
            fate.may_stay = true;
        }
    }

    pub(crate) fn begin_detour(&mut self) {
        self.programs.has_detour = true;
    }

    /// Whether a program has acquired a lock since this moment, and has renewed it.
    pub(crate) fn was_served_since(&self, program: usize, time_ms: u64) -> bool {
        self.programs.machines.get(&program).is_some_and(|moments| moments.served >= time_ms)
    }

    pub(crate) fn are_programs_idle(&self) -> bool {
        self.programs.calls.is_empty() && self.programs.beliefs.is_empty()
    }

    /// Whether nothing has been in any program's way for this long.
    fn is_clear_for(&self, length_ms: u64) -> bool {
        self.is_calm_since(now().saturating_sub(length_ms)) && !self.programs.has_detour
    }

    /// The time for one request in a calm, with a new connection, and the way from a follower to the leader.
    fn request_ms(&self) -> u64 {
        self.plan.prompt_ms() + 8 * (self.plan.latency_ms + 1)
    }

    fn say(&self, serial: Serial, what: &str) {
        note(Topic::Locks(self.requests[serial].locks.clone()), self.about(serial, what));
    }

    fn blame(&self, rule: Rule, serial: Serial, what: &str) {
        fail(rule, self.requests[serial].locks.first(), self.about(serial, what));
    }

    fn about(&self, serial: Serial, what: &str) -> String {
        format!("request {serial} on m{} {what}", self.programs.intents[&serial].program)
    }
}
