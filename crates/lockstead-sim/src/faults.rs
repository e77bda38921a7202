//! The faults. Each does some damage, which is undone after a while. They overlap freely, and may take the quorum.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use lockstead_raft::{Replica, sim};
use tokio::task::JoinSet;

use crate::report::Topic;
use crate::trace::{note, now};
use crate::world::{Death, Freeze, Link, World, machine_of, sleep_ms};

/// The time that a node gets to hand its leadership over before it ends.
const HAND_OVER_MS: u64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    PowerCut,
    /// A power cut of all machines.
    Blackout,
    /// A node hands over and ends, as after SIGTERM.
    Terminate,
    Stop,
    Suspend,
    /// The machines fall into two groups.
    Split,
    /// A machine reaches nobody, or nobody reaches it, or both.
    Isolate,
    /// Random links are cut, each in one direction.
    CutLinks,
    Delay,
    ResetConnections,
    SlowSyncs,
    StepWallClock,
    /// A batch of an earlier term is proposed in the present one.
    LateProposal,
    /// A machine still answers heartbeats, but can't do its work. See [`Damage::half_break`].
    HalfBreak,
    /// The links to a machine carry few bytes.
    ThinLinks,
    /// The answers to a machine's last calls arrive after the others have had time to elect a leader.
    LateAnswers,
}

impl Fault {
    pub(crate) const ALL: [Self; 17] = [
        Self::Kill,
        Self::PowerCut,
        Self::Blackout,
        Self::Terminate,
        Self::Stop,
        Self::Suspend,
        Self::Split,
        Self::Isolate,
        Self::CutLinks,
        Self::Delay,
        Self::ResetConnections,
        Self::SlowSyncs,
        Self::StepWallClock,
        Self::LateProposal,
        Self::HalfBreak,
        Self::ThinLinks,
        Self::LateAnswers,
    ];
}

type Property = fn(&mut Link) -> &mut u64;

/// The damage of one fault.
#[derive(Default)]
pub(crate) struct Damage {
    /// The machines whose processes are down or frozen.
    taken: Vec<usize>,
    cut: Vec<(usize, usize)>,
    /// Other changes of links: their ends, the property, and what was added to it.
    changed: Vec<(usize, usize, Property, u64)>,
    hung: Vec<usize>,
    slowed: Vec<(usize, u64)>,
}

/// Causes random faults for the planned time, and returns when all are undone.
pub(crate) async fn storm(world: &Rc<World>) {
    let (ends, mut faults) = (now() + world.plan.storm_ms, JoinSet::new());
    while now() < ends {
        sleep_ms(world.dice.within(0..=world.plan.fault_gap_ms)).await;
        faults.spawn_local(strike(world.clone(), world.dice.pick(&world.plan.faults)));
    }
    faults.join_all().await;
}

async fn strike(world: Rc<World>, fault: Fault) {
    let (world, dice, mut damage) = (&*world, &world.dice, Damage::default());
    let all: Vec<_> = world.numbers().collect();
    let victim = world.leader().filter(|_| dice.percent(60)).unwrap_or_else(|| dice.pick(&world.in_use()));
    let others: Vec<_> = all.iter().copied().filter(|number| *number != victim).collect();
    let mut what = format!("{fault:?} m{victim}");
    match fault {
        Fault::Kill => damage.stop(world, &[victim], Death::Kill),
        Fault::PowerCut => damage.stop(world, &[victim], Death::PowerCut),
        Fault::Blackout => {
            damage.stop(world, &all, Death::PowerCut);
            what = format!("{fault:?}");
        }
        Fault::Terminate if damage.take(world, victim) => terminate(world, victim).await,
        Fault::Stop if damage.take(world, victim) => world.machine(victim).freeze = Some(Freeze::Stopped),
        Fault::Suspend if damage.take(world, victim) => world.machine(victim).freeze = Some(Freeze::Suspended),
        Fault::Terminate | Fault::Stop | Fault::Suspend => return,
        Fault::Split => {
            let (left, right): (Vec<_>, Vec<_>) = all.iter().partition(|_| dice.percent(50));
            damage.cut(world, links(&left, &right).into_iter().chain(links(&right, &left)));
            what = format!("Split {left:?} from {right:?}");
        }
        Fault::Isolate => {
            let (out, back) = (links(&[victim], &others), links(&others, &[victim]));
            let both = [out.clone(), back.clone()].concat();
            let (cut, how) = dice.pick(&[(out, "is not heard"), (back, "hears nobody"), (both, "is alone")]);
            damage.cut(world, cut);
            what = format!("Isolate: m{victim} {how}");
        }
        Fault::CutLinks => {
            damage.cut(world, dice.some_of(&links(&world.in_use(), &all), 25));
            what = format!("CutLinks {:?}", damage.cut);
        }
        Fault::Delay => {
            let (from, delay_ms) = (if dice.percent(50) { vec![victim] } else { all.clone() }, dice.magnitude(4..=600));
            damage.change(world, links(&from, &all), |link| &mut link.delay_ms, delay_ms);
            what = format!("Delay what {from:?} send by {delay_ms} ms");
        }
        Fault::SlowSyncs => {
            let (slow, extra_ms) = (if dice.percent(60) { vec![victim] } else { all }, dice.magnitude(20..=3_000));
            damage.slow(world, &slow, extra_ms);
            what = format!("SlowSyncs of {slow:?} by {extra_ms} ms");
        }
        Fault::HalfBreak => what = damage.half_break(world, victim),
        Fault::ThinLinks => {
            let kib_ms = dice.magnitude(2..=60);
            damage.change(world, links(&others, &[victim]), |link| &mut link.kib_ms, kib_ms);
            what = format!("ThinLinks to m{victim}: {kib_ms} ms for each KiB");
        }
        Fault::LateAnswers => damage.delay_answers(world, victim, &others).await,
        Fault::ResetConnections | Fault::StepWallClock | Fault::LateProposal => {
            return jolt(world, fault, victim).await;
        }
    }
    let length_ms = dice.magnitude(20..=8_000);
    note(Topic::Cluster, format!("fault: {what}, for {length_ms} ms"));
    sleep_ms(length_ms).await;
    damage.undo(world);
    note(Topic::Cluster, format!("over: {what}"));
}

/// Causes a fault that leaves nothing to undo.
async fn jolt(world: &World, fault: Fault, victim: usize) {
    note(Topic::Cluster, format!("fault: {fault:?} m{victim}"));
    if fault == Fault::ResetConnections {
        return world.net.reset_all(victim);
    }
    if fault == Fault::StepWallClock {
        let error_ms = world.dice.magnitude(1..=86_400_000).cast_signed() * world.dice.pick(&[-1, 0, 1]);
        return world.machine(victim).clocks.wall_error_ms.store(error_ms, Relaxed);
    }
    let batch = world.judge.lock().batch_of_earlier_term();
    if let Some(batch) = batch {
        let _ = world.call(victim, 1_000, |replica| async move { sim::propose_late(&replica, batch).await }).await;
    }
}

async fn terminate(world: &World, number: usize) {
    note(Topic::Cluster, format!("m{number} gets SIGTERM"));
    let end = |replica: Arc<Replica>| async move {
        replica.hand_over(Duration::from_millis(HAND_OVER_MS)).await;
        replica.shutdown().await;
    };
    let _ = world.call(number, 2 * HAND_OVER_MS, end).await;
    world.stop(number, Death::Kill);
}

/// Causes a fault that spares a majority of the voters, and the links between them. Returns their machines.
pub(crate) fn lasting(world: &World) -> (Vec<usize>, Damage) {
    let (dice, leader, mut damage) = (&world.dice, world.leader(), Damage::default());
    let mut majority = dice.shuffled(voters(world));
    // The leader is the first to be left out.
    majority.sort_by_key(|number| Some(*number) == leader);
    let rest = majority.split_off(majority.len() / 2 + 1);
    let all: Vec<_> = world.numbers().collect();
    let outside: Vec<_> =
        links(&all, &all).into_iter().filter(|(from, to)| rest.contains(from) || rest.contains(to)).collect();
    let what = match (dice.within(0..=4), leader) {
        (3 | 4, _) if !rest.is_empty() => damage.half_break(world, rest[rest.len() - 1]),
        (0, Some(leader)) if rest.contains(&leader) => {
            let kept = [(leader, majority[0]), (majority[0], leader)];
            damage.cut(world, outside.into_iter().filter(|link| !kept.contains(link)));
            format!("{rest:?} are cut off, but the leader m{leader} keeps m{}", majority[0])
        }
        (1, _) => {
            damage.stop(world, &rest, Death::PowerCut);
            format!("{rest:?} are down")
        }
        _ => {
            damage.cut(world, outside.into_iter().filter(|_| dice.percent(40)));
            format!("the links {:?} are cut", damage.cut)
        }
    };
    note(Topic::Cluster, format!("lasting fault: {what}"));
    (majority, damage)
}

/// Hangs the disks of so many voters that the others are no majority.
pub(crate) fn crippling(world: &World) -> Damage {
    let mut voters = world.dice.shuffled(voters(world));
    voters.truncate(voters.len().div_ceil(2));
    note(Topic::Cluster, format!("crippling fault: the disks of {voters:?} hang"));
    let mut damage = Damage::default();
    damage.hang(world, &voters);
    damage
}

/// Cuts the power of one machine.
pub(crate) fn lose(world: &World, number: usize) -> Damage {
    note(Topic::Cluster, format!("further fault: m{number} is down"));
    let mut damage = Damage::default();
    damage.stop(world, &[number], Death::PowerCut);
    damage
}

pub(crate) fn voters(world: &World) -> Vec<usize> {
    world.judge.lock().members().voters[0].iter().copied().map(machine_of).collect()
}

/// The links from each of some machines to each of some others.
fn links(from: &[usize], to: &[usize]) -> Vec<(usize, usize)> {
    from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))).filter(|(from, to)| from != to).collect()
}

impl Damage {
    /// Reserves a machine's process for this fault, unless somebody else has it.
    fn take(&mut self, world: &World, number: usize) -> bool {
        let was_free = !std::mem::replace(&mut world.machine(number).is_taken, true);
        self.taken.extend(was_free.then_some(number));
        was_free
    }

    fn stop(&mut self, world: &World, machines: &[usize], death: Death) {
        for &number in machines {
            if !self.take(world, number) {
                continue;
            }
            world.stop(number, death);
            if death == Death::PowerCut {
                // A machine without power does not even refuse connections.
                self.cut(world, world.numbers().flat_map(|other| [(other, number), (number, other)]));
            }
        }
    }

    fn cut(&mut self, world: &World, links: impl IntoIterator<Item = (usize, usize)>) {
        for (from, to) in links {
            world.net.change_link(from, to, |link| link.cuts += 1);
            self.cut.push((from, to));
        }
    }

    fn change(&mut self, world: &World, links: Vec<(usize, usize)>, property: Property, added: u64) {
        for (from, to) in links {
            world.net.change_link(from, to, |link| *property(link) += added);
            self.changed.push((from, to, property, added));
        }
    }

    /// Gives a machine a firewall, a wrong MTU or a disk that hangs. Returns which, in words.
    fn half_break(&mut self, world: &World, victim: usize) -> String {
        let all: Vec<_> = world.numbers().collect();
        let (out, back) = (links(&[victim], &all), links(&all, &[victim]));
        let how = match world.dice.within(0..=2) {
            0 => {
                self.change(world, back, |link| &mut link.firewalls, 1);
                "can't be called"
            }
            1 => {
                self.change(world, [out, back].concat(), |link| &mut link.narrows, 1);
                "passes only small packets"
            }
            _ => {
                self.hang(world, &[victim]);
                "has a disk that hangs"
            }
        };
        format!("HalfBreak: m{victim} {how}")
    }

    /// Cuts a machine off, and delivers the answers that were under way to it much later, one machine after the other.
    /// Nobody can call it, so it does not learn of a new leader.
    async fn delay_answers(&mut self, world: &World, victim: usize, others: &[usize]) {
        note(Topic::Cluster, format!("fault: the answers to m{victim} are held back"));
        self.change(world, links(others, &[victim]), |link| &mut link.firewalls, 1);
        let hold_back = |other: &usize| {
            let mut held = Self::default();
            held.cut(world, [(*other, victim)]);
            held
        };
        let held: Vec<_> = others.iter().map(hold_back).collect();
        sleep_ms(world.dice.within(1..=100)).await;
        self.cut(world, links(&[victim], others));
        sleep_ms(world.dice.within(300..=1_200)).await;
        for held in held {
            held.undo(world);
            sleep_ms(world.dice.within(0..=20)).await;
        }
    }

    fn hang(&mut self, world: &World, machines: &[usize]) {
        for &number in machines {
            world.machine(number).pace.hangs.fetch_add(1, Relaxed);
            self.hung.push(number);
        }
    }

    fn slow(&mut self, world: &World, machines: &[usize], extra_ms: u64) {
        for &number in machines {
            world.machine(number).pace.extra_ms.fetch_add(extra_ms, Relaxed);
            self.slowed.push((number, extra_ms));
        }
    }

    pub(crate) fn undo(self, world: &World) {
        for (from, to) in self.cut {
            world.net.change_link(from, to, |link| link.cuts -= 1);
        }
        for (from, to, property, added) in self.changed {
            world.net.change_link(from, to, |link| *property(link) -= added);
        }
        for number in self.hung {
            world.machine(number).pace.hangs.fetch_sub(1, Relaxed);
        }
        for (number, extra_ms) in self.slowed {
            world.machine(number).pace.extra_ms.fetch_sub(extra_ms, Relaxed);
        }
        for number in self.taken {
            world.machine(number).freeze = None;
            world.machine(number).is_taken = false;
            world.start(number);
        }
    }
}
