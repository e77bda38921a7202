//! A cluster whose data is of level 1, which is raised to the floor while nodes die.
//!
//! A sole founder would raise the level before any fault or follower could interfere. So it stalls until the others have
//! joined. Meanwhile it acts as a leader of the last release whose cluster has never finished its upgrade. That ends when the
//! operator finishes the upgrade, or with the next leader.

use futures::future::join;
use lockstead_core::Level;
use lockstead_raft::sim::StallPoint;

use crate::faults::{self, Damage};
use crate::operator::try_to_finish_upgrade;
use crate::script::until;
use crate::tally::Rare;
use crate::trace::count;
use crate::world::{Death, World, sleep_ms};

/// Longer than any founding takes.
const STALL_MS: u64 = 3_600_000;

/// Keeps the next leader on this machine from raising the level, until its process ends.
pub(crate) fn stall_raise(world: &World, number: usize) {
    *world.machine(number).next_stall.lock().expect("no thread panics with it") = Some((StallPoint::Raise, STALL_MS));
}

/// Restarts all nodes, and then strikes each new leader at about the time of its raise. In some runs the operator tries to
/// finish the upgrade first.
pub(crate) async fn raise_under_faults(world: &World) {
    let (dice, all) = (&world.dice, faults::voters(world));
    // A sole founder may not have reached its stall yet, and its next process must not find it.
    for &number in &all {
        *world.machine(number).next_stall.lock().expect("no thread panics with it") = None;
    }
    if dice.percent(40) {
        finish_under_a_fault(world).await;
    }
    let mut victims = all.clone();
    for _ in 0..dice.within(1..=4) {
        let mut damage = Damage::default();
        damage.stop(world, &victims, dice.pick(&[Death::Kill, Death::PowerCut]));
        sleep_ms(dice.magnitude(1..=3_000)).await;
        damage.undo(world);

        until(|| world.leader().is_some()).await;
        sleep_ms(dice.magnitude(1..=100)).await;
        if is_raised(world) {
            break;
        }
        count(Rare::RaiseUnderWay);
        victims = if dice.percent(30) { all.clone() } else { world.leader().into_iter().collect() };
    }
    until(|| is_raised(world)).await;
}

/// The operator finishes the upgrade, and nodes die at about the time of their marks or of the raise.
async fn finish_under_a_fault(world: &World) {
    let dice = &world.dice;
    let all = faults::voters(world);
    let strike = async {
        sleep_ms(dice.within(1..=20 * world.plan.latency_ms + 6 * world.plan.sync_ms)).await;
        if !is_raised(world) {
            count(Rare::FinishInterrupted);
        }
        let victims = if dice.percent(50) { dice.some_of(&all, 50) } else { world.leader().into_iter().collect() };
        let mut damage = Damage::default();
        damage.stop(world, &victims, dice.pick(&[Death::Kill, Death::PowerCut]));
        sleep_ms(dice.magnitude(1..=1_000)).await;
        damage.undo(world);
    };
    join(try_to_finish_upgrade(world, dice.pick(&all)), strike).await;
}

fn is_raised(world: &World) -> bool {
    world.judge.lock().table().level() >= Level::FLOOR
}
