//! The operator, who founds the cluster, changes and moves its members, takes snapshots and finishes an upgrade, faults
//! or not.
//!
//! The operator makes one change of the membership at a time, and repeats it until it is committed. A node is wiped only
//! while the others are a majority without it. So every run can end with a working cluster.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use lockstead_api::{MemberChange, MemberRequest};
use lockstead_core::{Level, NodeId};
use lockstead_raft::JoinAs;
use lockstead_raft::sim::Members;
use tokio::task::JoinSet;

use crate::old_data;
use crate::report::{Rule, Topic};
use crate::script::until;
use crate::tally::Rare;
use crate::trace::{count, fail, note};
use crate::world::{Death, Node, Start, World, machine_of, sleep_ms};

const VOTERS_MAX: usize = 7;
/// The time that a request gives the cluster, and the operator's patience with it.
const WAIT_MS: u64 = 2_000;
const PATIENCE_MS: u64 = 8_000;
const AGAIN_MS: u64 = 200;
/// No shift adds this many nodes.
const GENERATIONS_MAX: u64 = 100;

/// The operator at work.
pub(crate) struct Shift {
    operator: Rc<Operator>,
    tasks: JoinSet<()>,
}

struct Operator {
    world: Rc<World>,
    /// Goes into the id of each new node, so that no id is used twice.
    generation: Cell<u64>,
    is_over: Cell<bool>,
}

/// Starts the planned nodes, and waits until all vote.
pub(crate) async fn found(world: &World) {
    let founders = world.plan.nodes as u64;
    let first = if world.plan.starts_at_level_one { Start::FoundAtLevelOne } else { Start::Found { founders } };
    if world.plan.starts_at_level_one {
        old_data::stall_raise(world, machine_of(1));
    }
    for id in 1..=founders {
        install(world, id, if id == 1 { first } else { Start::Join(JoinAs::Voter) });
    }
    until(|| world.judge.lock().committed() > 0).await;
    until(|| world.judge.lock().members().voters == [(1..=founders).collect::<Vec<_>>()]).await;
    if world.plan.starts_at_level_one {
        old_data::raise_under_faults(world).await;
    }
}

pub(crate) fn start(world: &Rc<World>) -> Shift {
    let operator = Rc::new(Operator { world: world.clone(), generation: Cell::new(0), is_over: Cell::new(false) });
    let mut tasks = JoinSet::new();
    tasks.spawn_local(operator.clone().do_chores());
    if world.plan.starts_at_level_one {
        tasks.spawn_local(operator.clone().finish_upgrade());
    }
    if world.plan.changes_members {
        tasks.spawn_local(operator.clone().change_members());
    }
    Shift { operator, tasks }
}

/// Removes a voter outside of a shift, and adds a new one on its machine.
pub(crate) async fn replace_voter(world: &Rc<World>, id: NodeId) {
    let operator = Operator { world: world.clone(), generation: Cell::new(GENERATIONS_MAX), is_over: Cell::new(false) };
    operator.remove(id).await;
    operator.add(machine_of(id), true).await;
}

impl Shift {
    /// Begins nothing new, and waits for what was begun.
    pub(crate) async fn finish(self) {
        self.operator.is_over.set(true);
        self.tasks.join_all().await;
    }
}

pub(crate) fn install(world: &World, id: NodeId, start: Start) {
    world.machine(machine_of(id)).node = Some(Node::new(id, start));
    world.start(machine_of(id));
}

pub(crate) fn say(what: &str) {
    note(Topic::Cluster, format!("operator: {what}"));
}

impl Operator {
    /// Pauses, and says whether there is more to do.
    async fn pause(&self) -> bool {
        sleep_ms(self.world.dice.magnitude(100..=4_000)).await;
        !self.is_over.get()
    }

    fn members(&self) -> Members {
        self.world.judge.lock().members().clone()
    }

    fn any_member(&self) -> usize {
        machine_of(self.world.dice.pick(&self.members().all))
    }

    async fn do_chores(self: Rc<Self>) {
        let world = &self.world;
        while self.pause().await {
            let number = self.any_member();
            match world.dice.within(1..=6) {
                3 => {
                    let time_max = Duration::from_millis(WAIT_MS);
                    let done =
                        world.call(number, PATIENCE_MS, |replica| async move { replica.snapshot(time_max).await });
                    say(&format!("snapshot at m{number}: {:?}", done.await.map(|taken| taken.map(drop))));
                }
                4 => {
                    let to = world.dice.pick_any(&self.members().voters[0]);
                    ask(world, number, MemberChange::Lead { to }).await;
                }
                _ => {}
            }
        }
    }

    /// Every member has to answer for this, so it may succeed only after the storm.
    async fn finish_upgrade(self: Rc<Self>) {
        self.pause().await;
        while !try_to_finish_upgrade(&self.world, self.any_member()).await {
            sleep_ms(AGAIN_MS).await;
        }
    }

    async fn change_members(self: Rc<Self>) {
        let dice = &self.world.dice;
        while self.pause().await {
            until(|| self.members().voters.len() == 1).await;
            let Members { voters, all, .. } = self.members();
            let (id, voters) = (dice.pick(&all), &voters[0]);
            let (is_voter, has_room) = (voters.contains(&id), voters.len() < VOTERS_MAX);
            let spare = self.world.numbers().find(|number| self.world.machine(*number).node.is_none());
            match (dice.within(1..=7), spare) {
                (1 | 2, Some(number)) => self.add(number, has_room && dice.percent(75)).await,
                (3, _) if !is_voter || voters.len() > 1 => self.remove(id).await,
                (4, _) if is_voter && voters.len() > 1 => {
                    self.insist(MemberChange::Demote { id }, |members| !members.voters[0].contains(&id)).await;
                }
                (5, _) if !is_voter || voters.len() > 2 => self.replace(id, is_voter).await,
                (6, _) if !is_voter || voters.len() > 2 => self.relocate(id).await,
                _ if !is_voter && has_room => self.promote(id).await,
                _ => {}
            }
        }
    }

    async fn add(&self, number: usize, is_voter: bool) {
        self.generation.set(self.generation.get() + 1);
        let id = self.generation.get() * 10 + number as u64;
        say(&format!("starts the new node {id}"));
        until(|| !self.world.machine(number).is_taken).await;
        let asks_for_vote = is_voter && self.world.dice.percent(50);
        install(&self.world, id, Start::Join(if asks_for_vote { JoinAs::Voter } else { JoinAs::Learner }));
        until(|| self.members().all.contains(&id)).await;
        if is_voter {
            self.promote(id).await;
        }
    }

    async fn promote(&self, id: NodeId) {
        self.insist(MemberChange::Promote { id }, |members| members.voters[0].contains(&id)).await;
    }

    /// Removes a node. It runs on for a while, if it does not learn of that.
    async fn remove(&self, id: NodeId) {
        self.let_leave(id);
        self.insist(MemberChange::Remove { id }, |members| !members.all.contains(&id)).await;
        self.pause().await;
        self.wipe(id).await;
        self.world.machine(machine_of(id)).node = None;
    }

    /// Wipes a node, which comes back empty under its old id. Then a new node takes its place.
    async fn replace(&self, id: NodeId, is_voter: bool) {
        let number = machine_of(id);
        self.wipe(id).await;
        install(&self.world, id, Start::Join(JoinAs::Voter));
        self.let_leave(id);
        self.pause().await;
        self.remove(id).await;
        self.add(number, is_voter).await;
        count(Rare::Replacement);
    }

    /// Tells the cluster of a node's new ports, and then restarts it there.
    async fn relocate(&self, id: NodeId) {
        let number = machine_of(id);
        let Some(node) = self.world.machine(number).node else { return };
        let moved = Node { port: node.port + 2, ..node };
        self.let_leave(id);
        let change = MemberChange::Move { id, peer: moved.peer_address(), api: moved.api_address() };
        self.insist(change, |members| members.peers.contains(&moved.peer_address())).await;
        until(|| !self.world.machine(number).is_taken).await;
        say(&format!("restarts node {id} at {}", moved.peer_address()));
        self.world.stop(number, Death::Kill);
        self.world.machine(number).node = Some(moved);
        self.world.start(number);
        count(Rare::Move);
    }

    fn let_leave(&self, id: NodeId) {
        if let Some(node) = &mut self.world.machine(machine_of(id)).node {
            node.is_leaving = true;
        }
    }

    async fn wipe(&self, id: NodeId) {
        let number = machine_of(id);
        until(|| !self.world.machine(number).is_taken).await;
        say(&format!("wipes node {id}"));
        self.world.stop(number, Death::PowerCut);
        self.world.machine(number).wipe();
    }

    /// Asks for a change until the committed membership is as it should be.
    async fn insist(&self, change: MemberChange, is_done: impl Fn(&Members) -> bool) {
        let is_settled = |members: Members| members.voters.len() == 1 && is_done(&members);
        while !is_settled(self.members()) {
            ask(&self.world, self.any_member(), change.clone()).await;
            sleep_ms(AGAIN_MS).await;
        }
    }
}

/// Asks a machine once for a change. Returns whether it says that the change is made.
pub(crate) async fn ask(world: &World, number: usize, change: MemberChange) -> bool {
    let what = format!("{change:?}");
    // With `if_match`, a request that lay in a stopped node can't undo a later change.
    let request = MemberRequest { change, if_match: world.judge.lock().members().id, wait_ms: WAIT_MS, force: None };
    let done = world.call(number, PATIENCE_MS, |replica| async move { replica.change_members(request).await }).await;
    let result = match &done {
        Ok(Ok(_)) => "done".to_owned(),
        Ok(Err(why)) => why.to_string(),
        Err(why) => format!("{why:?}"),
    };
    say(&format!("{what} at m{number}: {result}"));
    matches!(done, Ok(Ok(_)))
}

/// Asks a machine once to finish the upgrade. Returns whether it says that the cluster is at the newest level.
pub(crate) async fn try_to_finish_upgrade(world: &World, number: usize) -> bool {
    let done = world.call(number, PATIENCE_MS, |replica| async move { replica.finish_upgrade().await }).await;
    say(&format!("finishes the upgrade at m{number}: {done:?}"));
    let Ok(Ok(answer)) = done else { return false };
    let level = Level(answer.level);
    if level > world.judge.lock().table().level() {
        fail(
            Rule::Linearizable,
            None,
            format!("m{number} says that the cluster is at level {level}, and no entry does"),
        );
    }
    if answer.changed {
        count(Rare::UpgradeFinished);
    }
    // A node whose table is still below the floor stops there.
    level == Level::NEWEST
}
