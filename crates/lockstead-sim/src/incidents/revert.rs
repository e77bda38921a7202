//! All disks are put back to copies from separate moments, and the nodes boot in any order.
//!
//! If a quorum boots before the node with the latest copy, it writes a second history. That node must then stop, or take
//! the new history as a whole.

use std::rc::Rc;

use futures::future::join;
use lockstead_raft::sim::MemoryDisk;

use super::may_vote;
use crate::faults;
use crate::operator::{replace_voter, say};
use crate::report::Rule;
use crate::script::{CHANGE_MS, GRANT_MS, until, within};
use crate::tally::Rare;
use crate::trace::{count, fail};
use crate::workload::{HOLD_MS_MAX, Workload};
use crate::world::{Death, World, sleep_ms};

/// The longest time between two copies, and between two boots.
const COPY_GAP_MS_MAX: u64 = 1_500;
const BOOT_GAP_MS_MAX: u64 = 8_000;

/// The copy of a machine's disk.
struct DiskCopy {
    machine: usize,
    disk: MemoryDisk,
    /// The index of the last entry that any node had applied by then.
    committed: u64,
}

pub(super) async fn put_all_back(world: &Rc<World>, workload: Workload) -> Workload {
    let voters = faults::voters(world);
    let (term, members) = {
        let judge = world.judge.lock();
        (judge.term(), judge.members().clone())
    };
    // Left to chance, a second history is so rare that 200 seeds can miss it.
    let aims_at_fork = world.dice.percent(60);
    let gap_ms = |max| if aims_at_fork { max } else { world.dice.magnitude(1..=max) };
    let mut copies = Vec::new();
    for machine in world.dice.shuffled(voters.clone()) {
        let disk = world.machine(machine).disk.copy();
        copies.push(DiskCopy { machine, disk, committed: world.judge.lock().committed() });
        sleep_ms(gap_ms(COPY_GAP_MS_MAX)).await;
    }
    // After an election between the copies, two histories may have the same log ids. No node can tell those apart.
    let has_one_term = copies.iter().all(|copy| copy.disk.durable().vote_term == term);
    if !has_one_term || members.all.len() > voters.len() {
        return workload;
    }

    drop(workload);
    for DiskCopy { machine, disk, .. } in &copies {
        say(&format!("puts the disk of m{machine} back to entry {}", disk.durable().last_entry.1));
        world.stop(*machine, Death::PowerCut);
        world.machine(*machine).disk = disk.copy();
        allow_exit(world, *machine, true);
    }
    world.judge.lock().expect_revert(term);
    let oldest_first = copies.iter().map(|copy| copy.machine).collect();
    let order = if aims_at_fork { oldest_first } else { world.dice.shuffled(oldest_first) };
    let ((), workload) = join(boot(world, order, gap_ms), start_clients(world, voters.len())).await;
    within(GRANT_MS, "each node has stopped or follows", until(|| voters.iter().all(|it| has_settled(world, *it))))
        .await;
    count(Rare::Revert);
    replace_stopped(world, &copies).await;
    workload
}

fn allow_exit(world: &World, machine: usize, may_exit: bool) {
    world.machine(machine).node.as_mut().expect("a voter has a node").is_leaving = may_exit;
}

async fn boot(world: &World, machines: Vec<usize>, gap_ms: impl Fn(u64) -> u64) {
    for machine in machines {
        say(&format!("boots m{machine}"));
        world.start(machine);
        sleep_ms(gap_ms(BOOT_GAP_MS_MAX)).await;
    }
}

async fn start_clients(world: &Rc<World>, nodes: usize) -> Workload {
    let bound_ms = nodes as u64 * BOOT_GAP_MS_MAX + GRANT_MS + HOLD_MS_MAX;
    within(bound_ms, "the holds of the lost clients end", until(|| world.judge.lock().judges_records())).await;
    Workload::start(world)
}

fn has_stopped(world: &World, machine: usize) -> bool {
    world.machine(machine).process.is_none()
}

fn has_settled(world: &World, machine: usize) -> bool {
    let follows = world.replica(machine).is_some_and(|replica| !world.judge.lock().is_before_fork(&replica));
    has_stopped(world, machine) || (follows && may_vote(world, machine))
}

async fn replace_stopped(world: &Rc<World>, copies: &[DiskCopy]) {
    let shortest_log = copies.iter().map(|copy| copy.disk.durable().last_entry.1).min().unwrap_or(0);
    let (stopped, running): (Vec<_>, Vec<_>) = copies.iter().partition(|copy| has_stopped(world, copy.machine));
    for copy in running {
        allow_exit(world, copy.machine, false);
    }
    for DiskCopy { machine, disk, committed } in stopped {
        if *committed <= shortest_log {
            fail(Rule::NoExit, None, format!("m{machine} has stopped, though every disk has what it had committed"));
        }
        if world.machine(*machine).disk.durable().last_entry != disk.durable().last_entry {
            fail(Rule::Durable, None, format!("m{machine} has changed its log before it stopped"));
        }
        count(Rare::Divergence);
        let id = world.machine(*machine).node.expect("a voter has a node").id;
        within(CHANGE_MS, "the node with the lost history is replaced", replace_voter(world, id)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dice::Dice;
    use crate::incidents::until_all_vote;
    use crate::plan::Plan;
    use crate::script::calm;

    /// Few seeds have this incident, so it is played by itself too.
    #[test]
    fn the_judge_stays_on_after_a_revert() {
        let first: u64 = std::env::var("LOCKSTEAD_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
        let has_stopped_a_node = |seed| {
            let dice = Dice::new(seed);
            let plan = Plan { nodes: dice.pick(&[3, 3, 5]), ..Plan::draw(&dice) };
            let report = crate::play(seed, "", plan, dice, async |world| {
                crate::operator::found(&world).await;
                let workload = Workload::start(&world);
                until_all_vote(&world, &faults::voters(&world)).await;
                let workload = put_all_back(&world, workload).await;
                within(GRANT_MS, "a lock is granted", workload.probe(&world.in_use())).await;
                calm(&world).await;
            });
            assert!(report.violation.is_none(), "{}", report.failure().unwrap_or_default());
            !report.tally.unreached().contains(&"a node that stopped because its log differs")
        };
        assert!((first..first + 40).any(has_stopped_a_node));
    }
}
