//! A node's process: one replica on a tokio runtime of its own, whose clock moves only when the simulator says so.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_raft::sim::{self, Members, Parts};
use lockstead_raft::{Backup, JoinError, Replica, ReplicaConfig};
use lockstead_server::SimulatedServer;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::machine::Start;
use super::net::Card;
use super::sleep_ms;
use crate::dice::Dice;
use crate::judge::SharedJudge;

const JOIN_AGAIN_MS: u64 = 200;
pub(crate) const UNSEEDED: &str = "no run could be replayed, because RUSTFLAGS has replaced the flags in .cargo/config.toml. Add --cfg tokio_unstable to it";

pub(crate) struct Process {
    runtime: Runtime,
    /// The machine's monotonic time that the runtime's clock has reached.
    clock_ms: u64,
    state: Arc<State>,
    /// The connections of callers, oldest first.
    connections: Vec<oneshot::Sender<()>>,
}

#[derive(Default)]
struct State {
    replica: OnceLock<Arc<Replica>>,
    exit: OnceLock<String>,
}

/// What a process is started with.
pub(super) struct Command {
    pub(super) parts: Parts,
    /// The port of its HTTP server, if the run has programs.
    pub(super) api: Option<Card>,
    pub(super) bug: &'static str,
    pub(super) config: ReplicaConfig,
    pub(super) start: Start,
    pub(super) backup: Vec<u8>,
    /// The source of the members' addresses, for a node that joins.
    pub(super) judge: SharedJudge,
}

/// A runtime with a paused clock, whose random choices follow from the dice.
#[cfg(tokio_unstable)]
pub(crate) fn runtime(dice: &Dice) -> Runtime {
    use tokio::runtime::{Builder, RngSeed};

    let seed = RngSeed::from_bytes(&dice.within(0..=u64::MAX).to_be_bytes());
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).rng_seed(seed).build();
    runtime.expect("a runtime without I/O needs nothing of the system")
}

#[cfg(not(tokio_unstable))]
pub(crate) fn runtime(_: &Dice) -> Runtime {
    panic!("{UNSEEDED}")
}

impl Process {
    pub(super) fn start(command: Command, dice: &Dice, clock_ms: u64) -> Self {
        let (runtime, state) = (runtime(dice), Arc::<State>::default());
        let own = state.clone();
        runtime.spawn(async move { own.exit.set(serve(command, &own.replica).await) });
        Self { runtime, clock_ms, state, connections: Vec::new() }
    }

    /// The replica, once it has opened its directory.
    pub(crate) fn replica(&self) -> Option<&Arc<Replica>> {
        self.state.replica.get()
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// The reason why the process has ended by itself.
    pub(super) fn exit(&self) -> Option<&String> {
        self.state.exit.get()
    }

    /// Runs a task for a caller. The receiver resolves when the process has ended.
    pub(super) fn serve(&mut self, task: BoxFuture<'static, ()>) -> oneshot::Receiver<()> {
        self.runtime.spawn(task);
        let (connection, closed) = oneshot::channel();
        self.connections.retain(|connection| !connection.is_closed());
        self.connections.push(connection);
        closed
    }

    /// Wakes the callers, in their order. A runtime drops its tasks in an order that depends on their ids, which all
    /// threads share. So nothing outside of the process may learn of its end that way.
    pub(super) fn close_connections(&mut self) {
        self.connections.clear();
    }

    /// Runs the tasks until none has anything to do before this moment of the machine's monotonic clock.
    pub(super) fn run_until(&mut self, clock_ms: u64) {
        run_for(&self.runtime, clock_ms - std::mem::replace(&mut self.clock_ms, clock_ms));
    }
}

/// Moves a runtime's clock, and runs its tasks until none has anything to do.
pub(super) fn run_for(runtime: &Runtime, passed_ms: u64) {
    match passed_ms {
        0 => {}
        1 | 2 => runtime.block_on(sleep_ms(passed_ms)),
        // The process was stopped. No task may see a moment in between.
        _ => runtime.block_on(tokio::time::advance(Duration::from_millis(passed_ms))),
    }
}

/// Does what `lockstead serve` does with a replica. Returns the reason why the node ends.
async fn serve(command: Command, shown: &OnceLock<Arc<Replica>>) -> String {
    if let Start::Recover(lineage) = command.start {
        let recovery = sim::recover(&command.parts, &command.config, lineage);
        if let Err(why) = recovery.await {
            return why.to_string();
        }
    }
    let replica = match sim::open(command.parts, command.bug, command.config).await {
        Ok(replica) => shown.get_or_init(|| replica),
        Err(why) => return why.to_string(),
    };
    if let Some(api) = command.api {
        tokio::spawn(serve_http(replica.clone(), api));
    }
    let refused = async {
        match enter(replica, command.start, &command.backup, &command.judge).await {
            Ok(()) => pending().await,
            Err(why) => why,
        }
    };
    tokio::select! {
        why = replica.stopped() => why.to_string(),
        why = refused => why,
    }
}

async fn serve_http(replica: Arc<Replica>, api: Card) {
    let server = SimulatedServer::new(replica);
    loop {
        let (socket, left) = api.accept().await;
        server.accept(socket, left);
    }
}

async fn enter(replica: &Replica, start: Start, backup: &[u8], judge: &SharedJudge) -> Result<(), String> {
    match start {
        _ if replica.is_initialised() => Ok(()),
        Start::Found { founders } => replica.found(founders).await.map(drop).map_err(|why| why.to_string()),
        Start::FoundAtLevelOne => sim::found_at_level_one(replica).await.map(drop).map_err(|why| why.to_string()),
        Start::Restore(lineage) => {
            let backup = Backup::decode(backup).map_err(|why| why.to_string())?;
            replica.restore(&backup, lineage).await.map(drop).map_err(|why| why.to_string())
        }
        Start::Recover(_) => Err("it belongs to no cluster after its recovery".to_owned()),
        Start::Join(join_as) => loop {
            let Members { all, peers, .. } = judge.lock().members().clone();
            let peers: Vec<_> = all.iter().zip(peers).filter(|(id, _)| **id != replica.id()).map(|it| it.1).collect();
            match replica.join(&peers, join_as).await {
                Ok(()) => return Ok(()),
                Err(JoinError::Refused(why)) => return Err(why),
                Err(JoinError::NotYet(_)) => sleep_ms(JOIN_AGAIN_MS).await,
            }
        },
    }
}
