//! A cluster whose data is of level 1, which its first leader raises while nodes die.
//!
//! A sole founder would raise the level before any fault or follower could interfere. So it stalls until the others have
//! joined. Meanwhile it acts as a leader of 0.5 to 0.7 whose cluster has never finished its upgrade.
//!
//! The cluster then works at the floor, and refuses steps, until the operator finishes the upgrade.

use futures::future::join;
use lockstead_core::Level;
use lockstead_raft::sim::StallPoint;

use crate::faults::{self, Damage};
use crate::operator::try_to_finish_upgrade;
use crate::report::Rule;
use crate::script::{GRANT_MS, until, within};
use crate::tally::Rare;
use crate::trace::{count, fail};
use crate::world::{Death, World, sleep_ms};

/// Longer than any founding takes.
const STALL_MS: u64 = 3_600_000;

/// Keeps the next leader on this machine from raising the level, until its process ends.
pub(crate) fn stall_raise(world: &World, number: usize) {
    *world.machine(number).next_stall.lock().expect("no thread panics with it") = Some((StallPoint::Raise, STALL_MS));
}

/// Restarts all nodes, and then strikes each new leader at about the time of its raise.
pub(crate) async fn raise_under_faults(world: &World) {
    let (dice, all) = (&world.dice, faults::voters(world));
    let is_raised = || world.judge.lock().table().level() >= Level::FLOOR;
    // A sole founder may not have reached its stall yet, and its next process must not find it.
    for &number in &all {
        *world.machine(number).next_stall.lock().expect("no thread panics with it") = None;
    }
    let mut victims = all.clone();
    for _ in 0..dice.within(1..=4) {
        let mut damage = Damage::default();
        damage.stop(world, &victims, dice.pick(&[Death::Kill, Death::PowerCut]));
        sleep_ms(dice.magnitude(1..=3_000)).await;
        damage.undo(world);

        until(|| world.leader().is_some()).await;
        sleep_ms(dice.magnitude(1..=100)).await;
        if is_raised() {
            break;
        }
        count(Rare::RaiseUnderWay);
        victims = if dice.percent(30) { all.clone() } else { world.leader().into_iter().collect() };
    }
    until(is_raised).await;
}

/// Checks that the cluster has stayed at the floor. In some runs the operator then tries to finish the upgrade, and nodes die
/// at about the time of their marks or of the raise. What is left to do falls into the storm.
pub(crate) async fn begin_to_finish(world: &World) {
    if !world.plan.starts_at_level_one {
        return;
    }
    let (dice, all) = (&world.dice, faults::voters(world));
    let level = || world.judge.lock().table().level();
    if level() != Level::FLOOR {
        fail(
            Rule::Agreement,
            None,
            format!("the cluster is at level {}, and nobody has finished the upgrade", level()),
        );
    }
    for _ in 0..dice.pick(&[0, 1, 2, 3]) {
        within(GRANT_MS, "a leader is elected", until(|| world.leader().is_some())).await;
        let strike = async {
            sleep_ms(dice.within(1..=20 * world.plan.latency_ms + 6 * world.plan.sync_ms)).await;
            if level() == Level::FLOOR {
                count(Rare::FinishInterrupted);
            }
            let victims = if dice.percent(50) { dice.some_of(&all, 50) } else { world.leader().into_iter().collect() };
            let mut damage = Damage::default();
            damage.stop(world, &victims, dice.pick(&[Death::Kill, Death::PowerCut]));
            sleep_ms(dice.magnitude(1..=1_000)).await;
            damage.undo(world);
        };
        join(try_to_finish_upgrade(world, dice.pick(&all)), strike).await;
        if level() == Level::NEWEST {
            break;
        }
    }
}
