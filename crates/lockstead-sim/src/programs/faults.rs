//! The faults of programs and of their links. Each program has one at a time, beside those of the cluster.

use futures::future::{join, join_all};

use super::Programs;
use crate::faults::{Damage, links};
use crate::report::Topic;
use crate::trace::{note, now};
use crate::workload::break_of;
use crate::world::{Freeze, World, sleep_ms};

impl Programs {
    /// Causes random faults for the planned time, and returns when all are undone.
    pub(crate) async fn storm(&self) {
        let ends = now() + self.world.plan.storm_ms;
        let keep_striking = async |number| {
            while now() < ends {
                sleep_ms(self.world.dice.magnitude(10..=3_000)).await;
                self.strike(number).await;
            }
        };
        join(join_all(self.world.programs().map(keep_striking)), self.keep_breaking(ends)).await;
    }

    async fn strike(&self, number: usize) {
        let world = &*self.world;
        let dice = &world.dice;
        let nodes = if dice.percent(60) { world.numbers().collect() } else { vec![one_node(world)] };
        let out = links(&[number], &nodes);
        let back = links(&nodes, &[number]);
        let mut damage = Damage::default();
        let mut length_ms = dice.magnitude(50..=8_000);
        let what = match dice.within(1..=20) {
            1 => return self.start_on(number),
            2 | 3 => {
                note(Topic::Cluster, format!("fault: the connections of m{number} are reset"));
                return world.net.reset_all(number);
            }
            4..=7 => {
                let freeze = dice.pick(&[Freeze::Stopped, Freeze::Suspended]);
                world.program(number).freeze = Some(freeze);
                format!("m{number} is {freeze:?}")
            }
            8..=10 => {
                let delay_ms = dice.magnitude(20..=1_500);
                let (slow, what) = dice.pick(&[(out, "requests"), (back, "responses")]);
                damage.change(world, slow, |link| &mut link.delay_ms, delay_ms);
                format!("the {what} between m{number} and {nodes:?} take {delay_ms} ms more")
            }
            11..=15 => {
                length_ms = dice.within(2_000..=8_000);
                damage.change(world, [out, back].concat(), |link| &mut link.straggler_percent, dice.pick(&[10, 30]));
                format!("some packets between m{number} and {nodes:?} are late")
            }
            _ => silence(world, &mut damage, number, &nodes),
        };
        note(Topic::Cluster, format!("fault: {what}, for {length_ms} ms"));
        sleep_ms(length_ms).await;
        damage.undo(world);
        world.program(number).freeze = None;
        note(Topic::Cluster, format!("over: {what}"));
    }

    /// An operator breaks some of the programs' locks.
    async fn keep_breaking(&self, ends: u64) {
        while now() < ends && self.world.plan.programs > 0 {
            sleep_ms(self.world.dice.within(0..=3_000)).await;
            let holds: Vec<_> = self.world.judge.lock().holds_of_programs().cloned().collect();
            if let Some(hold) = self.world.dice.pick_any(&holds) {
                self.send_break(break_of(hold.lock, hold.fence)).await;
            }
        }
    }
}

/// A node's machine. Most often it is the leader's, because clients prefer that.
pub(super) fn one_node(world: &World) -> usize {
    world.leader().filter(|_| world.dice.percent(80)).unwrap_or_else(|| world.dice.pick(&world.in_use()))
}

/// Lets a program get no responses from some nodes. Returns how, in words.
pub(super) fn silence(world: &World, damage: &mut Damage, program: usize, nodes: &[usize]) -> String {
    let back = links(nodes, &[program]);
    if world.dice.percent(40) {
        damage.change(world, back, |link| &mut link.mutes, 1);
        format!("the responses of {nodes:?} don't reach m{program}")
    } else {
        damage.cut(world, [links(&[program], nodes), back].concat());
        format!("m{program} is cut off from {nodes:?}")
    }
}
