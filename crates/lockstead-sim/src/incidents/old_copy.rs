//! A follower that starts on an old copy of its disk. It has forgotten what it acknowledged, so it must not vote.

use std::rc::Rc;

use super::{may_vote, until_all_vote};
use crate::faults;
use crate::operator::{replace_voter, say};
use crate::report::Rule;
use crate::script::{CHANGE_MS, within};
use crate::tally::Rare;
use crate::trace::{count, fail};
use crate::world::{Death, World, sleep_ms};

/// The time in which a node that has started gets the verdicts of the others.
const VERDICTS_MS: u64 = 1_500;

pub(super) async fn put_back(world: &Rc<World>) {
    let term = world.judge.lock().term();
    let mut followers = faults::voters(world);
    followers.retain(|number| Some(*number) != world.leader());
    let victim = world.dice.pick(&followers);
    let copy = world.machine(victim).disk.copy();
    let copied_index = copy.durable().last_entry.1.max(world.judge.lock().committed());
    // After a restart, the number of starts gives the copy away too. Otherwise only the end of its log does.
    if world.dice.percent(30) {
        world.stop(victim, Death::Kill);
        world.start(victim);
        until_all_vote(world, &[victim]).await;
    }
    sleep_ms(world.dice.within(300..=1_000)).await;
    let has_grown = world.machine(victim).disk.durable().last_entry.1 > copied_index;
    sleep_ms(world.plan.prompt_ms()).await;
    // Only a leader that has got the acknowledgements can recognise the copy.
    if !has_grown || world.judge.lock().term() != term {
        return;
    }

    let Some(mut node) = world.machine(victim).node else { return };
    say(&format!("puts the disk of node {} back to entry {}", node.id, copy.durable().last_entry.1));
    world.stop(victim, world.dice.pick(&[Death::Kill, Death::PowerCut]));
    node.is_leaving = true;
    world.machine(victim).node = Some(node);
    world.machine(victim).disk = copy;
    world.start(victim);
    for _ in 0..VERDICTS_MS {
        sleep_ms(1).await;
        if may_vote(world, victim) {
            return fail(Rule::Durable, None, format!("node {} may vote on an old copy of its disk", node.id));
        }
    }
    count(Rare::OldCopy);
    within(CHANGE_MS, "the node with the old copy is replaced", replace_voter(world, node.id)).await;
}
