//! Programs that use the real Rust client. They reach the nodes' HTTP servers over the simulated network.
//!
//! The judge doesn't see their requests, so they contend only with each other, on locks of their own.

mod caller;
mod faults;
mod habits;
mod identity;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use futures::future::join_all;
use lockstead_core::{Break, Hold, Op};
use tokio_util::sync::CancellationToken;

pub(crate) use self::caller::Caller;
#[cfg(test)]
pub(crate) use self::caller::{Manner, Order};
use self::habits::LEADER_TTL_MS;
use self::identity::Identities;
#[cfg(test)]
pub(crate) use self::identity::Identity;
use crate::faults::Damage;
use crate::report::Topic;
use crate::script::{GRANT_MS, until, within};
use crate::tally::Rare;
use crate::trace::{count, note, now};
use crate::workload::{Client, TTL_MS_MAX, break_of};
use crate::world::{Route, World, sleep_ms};

/// The time for which one node is silent. It is longer than most TTLs.
const DETOUR_MS: u64 = 5_000;

/// The programs of a run. Most runs have none.
pub(crate) struct Programs {
    world: Rc<World>,
    identities: BTreeMap<usize, Identities>,
    is_over: CancellationToken,
    calm_end: Cell<u64>,
}

impl Programs {
    pub(crate) fn start(world: &Rc<World>) -> Self {
        let identities = world.programs().map(|number| (number, Identities::draw(world, number))).collect();
        let programs =
            Self { world: world.clone(), identities, is_over: CancellationToken::new(), calm_end: Cell::new(0) };
        world.programs().for_each(|number| programs.start_on(number));
        programs
    }

    fn start_on(&self, number: usize) {
        self.start_behind(number, self.world.dice.pick(&[Route::Direct, Route::Proxy, Route::ProxyThatKeepsOpen]));
    }

    fn start_behind(&self, number: usize, route: Route) {
        let timeout_ms = self.world.dice.pick(&[500, 2_000, 10_000, 10_000]);
        note(Topic::Cluster, format!("a program starts on m{number}: {route:?}"));
        let caller = Caller::connect(&self.world, number, timeout_ms, self.is_over.clone());
        let identities = self.identities[&number].clone();
        self.world.start_program(number, route, Box::pin(async { caller.await.start_habits(identities) }));
    }

    /// Has the judge check that the clients have got over the storm, and then that they get around one silent node.
    pub(crate) async fn calm(&self) {
        let world = &self.world;
        world.judge.lock().begin_calm();
        let clean_up_ms = world.judge.lock().clean_up_after_faults_ms();
        sleep_ms(clean_up_ms + 500).await;
        // After changes of the membership, most endpoints may have no node.
        if world.plan.nodes > 1 && !world.plan.changes_members {
            world.judge.lock().begin_detour();
            count(Rare::Detour);
            let mut damage = Damage::default();
            for number in world.programs() {
                let what = faults::silence(world, &mut damage, number, &[faults::one_node(world)]);
                note(Topic::Cluster, format!("fault: {what}"));
            }
            sleep_ms(DETOUR_MS).await;
            damage.undo(world);
        }
        world.judge.lock().end_calm();
        self.calm_end.set(now());
    }

    /// Checks that each program finds the nodes that work beside a lasting fault, for new locks and for an old one.
    pub(crate) async fn check_progress(&self) {
        let since = now();
        for number in self.world.programs() {
            let is_served = || self.world.judge.lock().was_served_since(number, since);
            within(2 * GRANT_MS, &format!("m{number} acquires a lock and renews it"), until(is_served)).await;
            let has_kept = || self.world.judge.lock().has_kept(number, LEADER_TTL_MS, self.calm_end.get()..since);
            within(LEADER_TTL_MS, &format!("m{number} renews its lock from before the fault"), until(has_kept)).await;
        }
    }

    /// Ends the work of the callers, and waits until they are done.
    pub(crate) async fn finish(&self) {
        self.is_over.cancel();
        until(|| self.world.judge.lock().are_programs_idle()).await;
    }

    /// Frees the locks with long TTLs that the programs were allowed to leave, until the future is dropped.
    pub(crate) async fn keep_freeing(&self) -> ! {
        loop {
            let free = |hold: &Hold| Break { holder_is_dead: true, ..break_of(hold.lock.clone(), hold.fence) };
            let is_long = |hold: &&Hold| hold.ttl.as_ms() > TTL_MS_MAX;
            let breaks: Vec<_> = self.world.judge.lock().holds_of_programs().filter(is_long).map(free).collect();
            join_all(breaks.into_iter().map(|breaking| self.send_break(breaking))).await;
            sleep_ms(100).await;
        }
    }

    async fn send_break(&self, breaking: Break) {
        let operator = Client::new(self.world.clone(), Rc::default());
        operator.ask(None, &lockstead_core::Caller::Trusted, Op::Break(breaking)).await;
    }
}
