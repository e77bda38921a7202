//! Scripted scenarios: tests that say what happens to a cluster, step by step, while the judge checks all its rules.
//!
//! A seed does something else after each change of the code, and a scenario doesn't. So each fault that a seed finds gets one.
//! Nodes are named by their machines, and all times are true milliseconds.

mod clocks;
mod elections;
mod hung_followers;
mod members;
mod requests;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use lockstead_core::{Acquire, Caller, Get, Grant, LockView, Op, Outcome};
use lockstead_raft::Replica;
use lockstead_raft::sim::StallPoint;

use crate::dice::Dice;
use crate::faults::{self, Damage};
use crate::operator;
use crate::plan::{DRIFT_PPM_MAX, Plan};
use crate::script::{until, within};
use crate::trace::now;
use crate::workload::{Call, Client, Undecided, Wish, lock, plain_acquire};
use crate::world::{Death, Freeze, World, sleep_ms};

/// The time that a node has for a request, beside its wait.
const TIME_LEFT_MS: u64 = 5_000;
const LONG_TTL_MS: u64 = 600_000;
const FAST: u64 = 1_000_000 + DRIFT_PPM_MAX;
const SLOW: u64 = 1_000_000 - DRIFT_PPM_MAX;

/// A founded cluster, and one client.
struct Stage {
    world: Rc<World>,
    client: Client,
}

/// A lock that the client counts on.
struct Held {
    wish: Wish,
    grant: Grant,
}

/// Plays a scenario. Its seed only picks the small differences in time, and `LOCKSTEAD_TEST_SEED` picks another.
fn play(plan: Plan, scenario: impl AsyncFnOnce(Stage) + 'static) {
    play_with_bug("", plan, scenario);
}

fn play_with_bug(bug: &'static str, plan: Plan, scenario: impl AsyncFnOnce(Stage) + 'static) {
    let seed = std::env::var("LOCKSTEAD_TEST_SEED").map_or(1, |seed| seed.parse().expect("a seed is a number"));
    let report = crate::play(seed, bug, plan, Dice::new(seed), async |world| {
        within(120_000, "the scenario ends", async {
            operator::found(&world).await;
            let stage = Stage { client: Client::new(world.clone(), Rc::new(Cell::new(false))), world };
            stage.until("all nodes are ready", 10_000, || stage.voters().iter().all(|at| stage.is_ready(*at))).await;
            scenario(stage).await;
        })
        .await;
    });
    if let Some(violation) = &report.violation {
        let trace: Vec<_> = report.trace.iter().map(ToString::to_string).collect();
        panic!("{}\nseed {seed}: {violation:?}", trace[trace.len().saturating_sub(60)..].join("\n"));
    }
}

impl Stage {
    // ---- the cluster

    fn voters(&self) -> Vec<usize> {
        faults::voters(&self.world)
    }

    fn leader(&self) -> usize {
        self.world.leader().expect("a node leads")
    }

    fn followers(&self) -> Vec<usize> {
        self.voters().into_iter().filter(|at| *at != self.leader()).collect()
    }

    fn term(&self) -> u64 {
        self.world.judge.lock().term()
    }

    /// Calls a method of a replica that doesn't wait, on that replica's clock.
    fn look<T>(&self, at: usize, show: impl FnOnce(&Replica) -> T) -> Option<T> {
        let machine = self.world.machine(at);
        let process = machine.process.as_ref()?;
        let _own_clock = process.runtime().enter();
        process.replica().map(|replica| show(replica))
    }

    fn is_ready(&self, at: usize) -> bool {
        self.look(at, |replica| replica.readiness().is_ok()) == Some(true)
    }

    /// Whether the committed log has a hold of this lock.
    fn is_held(&self, name: &str) -> bool {
        !self.world.judge.lock().table().holds(&lock(name)).is_empty()
    }

    async fn until(&self, what: &str, bound_ms: u64, is_so: impl Fn() -> bool) {
        within(bound_ms, what, until(is_so)).await;
    }

    /// Waits until an entry of a later term is committed, and returns the leader.
    async fn next_leader(&self, after_term: u64, bound_ms: u64) -> usize {
        self.until("another term begins", bound_ms, || self.term() > after_term).await;
        self.leader()
    }

    // ---- faults

    fn damage(&self, cause: impl FnOnce(&mut Damage, &World)) -> Damage {
        let mut damage = Damage::default();
        cause(&mut damage, &self.world);
        damage
    }

    fn heal(&self, damage: Damage) {
        damage.undo(&self.world);
    }

    fn kill(&self, machines: &[usize]) -> Damage {
        self.damage(|damage, world| damage.stop(world, machines, Death::Kill))
    }

    /// Cuts the power of a machine, which loses all that it has not synced.
    fn cut_power(&self, at: usize) -> Damage {
        self.world.machine(at).disk.crash(|_| 0);
        faults::lose(&self.world, at)
    }

    fn isolate(&self, machines: &[usize]) -> Damage {
        self.damage(|damage, world| machines.iter().for_each(|at| damage.isolate(world, *at)))
    }

    fn freeze(&self, machines: &[usize], freeze: Freeze) -> Damage {
        self.damage(|damage, world| machines.iter().for_each(|at| damage.freeze(world, *at, freeze)))
    }

    fn slow_syncs(&self, machines: &[usize], extra_ms: u64) -> Damage {
        self.damage(|damage, world| damage.slow(world, machines, extra_ms))
    }

    fn hang_disks(&self, machines: &[usize]) -> Damage {
        self.damage(|damage, world| damage.hang(world, machines))
    }

    /// Delays all packets from and to a machine.
    fn delay(&self, at: usize, delay_ms: u64) -> Damage {
        let links = self.world.numbers().flat_map(|other| [(at, other), (other, at)]).collect();
        self.damage(|damage, world| damage.change(world, links, |link| &mut link.delay_ms, delay_ms))
    }

    fn stall_once(&self, at: usize, point: StallPoint, length_ms: u64) {
        *self.world.machine(at).next_stall.lock().unwrap() = Some((point, length_ms));
    }

    fn set_clock_rate(&self, at: usize, rate: u64) {
        self.world.machine(at).clocks.rate.store(rate, Relaxed);
    }

    // ---- requests

    fn wish(&self, name: &str, ttl_ms: u64, wait_ms: u64) -> Wish {
        let acquire = Acquire { wait_ms, ..plain_acquire(lock(name), ttl_ms) };
        self.client.register(acquire, (Caller::Trusted, None), Vec::new())
    }

    /// Sends the first try of an acquire.
    async fn ask(&self, call: Call, wish: &Wish) -> Result<Outcome, Undecided> {
        self.client.try_acquire(call, &mut wish.clone(), now()).await
    }

    /// Takes a lock, and waits for it if necessary.
    async fn take(&self, at: usize, name: &str, ttl_ms: u64) -> Held {
        let wish = self.wish(name, ttl_ms, 30_000);
        match self.ask(Call::to(at, 30_000 + TIME_LEFT_MS), &wish).await {
            Ok(Outcome::Granted(grant)) => Held { wish, grant },
            other => panic!("{name} is not granted: {other:?}"),
        }
    }

    async fn renew(&self, at: usize, Held { wish, grant }: &Held) {
        let renew = self.client.any_renewal(wish, grant);
        let outcome = self.client.renew(Call::to(at, TIME_LEFT_MS), wish, grant.fence, renew).await;
        assert!(matches!(outcome, Ok(Outcome::Renewed(_))), "{outcome:?}");
    }

    async fn release(&self, at: usize, Held { wish, grant }: &Held) {
        assert_eq!(self.client.release(Call::to(at, TIME_LEFT_MS), wish, grant, None).await, Ok(Outcome::Released));
    }

    async fn get(&self, call: Call, name: &str) -> Result<LockView, Undecided> {
        let reply = self.client.send(call, None, &Caller::Trusted, Op::Get(Get { lock: lock(name) })).await?;
        Ok(if let Outcome::Got(view) = reply.outcome { view } else { LockView::default() })
    }

    async fn until_waiting(&self, name: &str, waiters: usize) {
        while self.get(Call::to(self.leader(), TIME_LEFT_MS), name).await.unwrap().waiters.len() != waiters {
            sleep_ms(1).await;
        }
    }
}

fn is_granted(outcome: &Result<Outcome, Undecided>) -> bool {
    matches!(outcome, Ok(Outcome::Granted(_)))
}
