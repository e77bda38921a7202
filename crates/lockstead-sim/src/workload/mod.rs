//! The clients. They call replicas where the HTTP server would, and count time as `docs/writing-a-client.md` says.

mod acquire;
mod client;
mod holder;
mod jobs;
mod keys;
mod notes;
mod pipeline;
mod reader;
mod redis;
mod release;
mod serve;
mod wish;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use lockstead_core::{Caller, LockKey, LockName, Op, RequestId, Ttl};
use tokio::task::JoinSet;

pub(crate) use self::client::{Call, Client};
pub(crate) use self::holder::{at_least_ms, break_of};
#[cfg(test)]
pub(crate) use self::release::release_by_token;
pub(crate) use self::wish::{DELAY_MS_MAX, LARGE_LABELS, TTL_MS_MAX, owner_of, padded, plain_acquire};
#[cfg(test)]
pub(crate) use self::{client::Undecided, wish::Wish};
use crate::judge::Serial;
use crate::trace::now;
use crate::world::{World, sleep_ms};

/// The longest time for which a lock stays taken after its last grant or renewal.
pub(crate) const HOLD_MS_MAX: u64 = TTL_MS_MAX + DELAY_MS_MAX;

pub(crate) const LOCK_PREFIX: &str = "lock/";
const OWNER_PREFIX: &str = "owner-";
const REQUEST_ID_PREFIX: &str = "request-";
/// Texts that occur in holds and nowhere else. The names of jobs are not among them, since job records are residue.
pub(crate) const HOLD_MARKS: [&str; 3] = [LOCK_PREFIX, OWNER_PREFIX, REQUEST_ID_PREFIX];

/// What clients do, besides taking exclusive locks and reading them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Shared,
    Semaphore,
    Set,
    Owner,
    Job,
    Redis,
    Delay,
    /// A caller leaves, or gives the node very little time.
    Leave,
    Break,
    Keys,
    List,
    Watch,
    Pool,
    /// A holder keeps its lock as done, and others ask `unless_done`.
    Done,
    /// Two copies of an acquire are under way at once.
    Copy,
    /// Requests travel together, and a node holds their replies back, as in an HTTP batch.
    Batch,
    /// A proxy delivers a copy of an acquire late, and callers cancel their request ids.
    Cancel,
    /// A wait is split into short requests.
    Poll,
    /// Some locks are paused, and taken with sequence numbers.
    Notes,
    /// Steps work under an owner's hold, which is released meanwhile.
    Pipeline,
    /// A caller chooses its request id, and sends it again for its next use of the lock.
    ChosenId,
}

impl Kind {
    pub(crate) const ALL: [Self; 21] = [
        Self::Shared,
        Self::Semaphore,
        Self::Set,
        Self::Owner,
        Self::Job,
        Self::Redis,
        Self::Delay,
        Self::Leave,
        Self::Break,
        Self::Keys,
        Self::List,
        Self::Watch,
        Self::Pool,
        Self::Done,
        Self::Copy,
        Self::Batch,
        Self::Cancel,
        Self::Poll,
        Self::Notes,
        Self::Pipeline,
        Self::ChosenId,
    ];
}

pub(crate) struct Workload {
    prober: Client,
    is_over: Rc<Cell<bool>>,
    tasks: RefCell<JoinSet<()>>,
}

impl Workload {
    pub(crate) fn start(world: &Rc<World>) -> Self {
        let (is_over, mut tasks) = (Rc::new(Cell::new(false)), JoinSet::new());
        let client = || Client::new(world.clone(), is_over.clone());
        for _ in 0..world.plan.clients {
            tasks.spawn_local(client().keep_locking());
        }
        tasks.spawn_local(client().keep_reading());
        if world.plan.kinds.contains(&Kind::Owner) {
            tasks.spawn_local(client().keep_owning());
        }
        if world.plan.kinds.contains(&Kind::Watch) {
            tasks.spawn_local(client().keep_watching());
        }
        if world.plan.kinds.contains(&Kind::Keys) {
            tasks.spawn_local(client().keep_changing_keys());
        }
        if world.plan.kinds.contains(&Kind::Job) {
            tasks.spawn_local(client().keep_changing_jobs());
        }
        if world.plan.kinds.contains(&Kind::Notes) {
            tasks.spawn_local(client().keep_changing_notes());
        }
        Self { prober: client(), is_over, tasks: RefCell::new(tasks) }
    }

    /// Asks these machines in turn for a new lock, until one is granted. A full table counts too, since a quorum has to
    /// confirm that refusal.
    pub(crate) async fn probe(&self, machines: &[usize]) {
        for number in machines.iter().cycle() {
            if self.try_lock(*number, 0).await {
                return;
            }
            sleep_ms(20).await;
        }
    }

    /// Asks a machine once for a lock whose entry is too large for a narrow link.
    pub(crate) async fn send_large(&self, number: Option<usize>) {
        if let Some(number) = number {
            self.try_lock(number, LARGE_LABELS).await;
        }
    }

    /// Asks for a new lock with so many further labels. Returns whether the request was decided.
    async fn try_lock(&self, number: usize, labels: usize) -> bool {
        let client = &self.prober;
        let acquire =
            plain_acquire(lock(&format!("{LOCK_PREFIX}probe-{}", now())), 500 + 8 * client.world.plan.latency_ms);
        let wish = client.register(acquire, (Caller::Trusted, None), Vec::new());
        let acquire = padded(wish.acquire, labels);
        let call = Call::to(number, 700.max(client.world.plan.prompt_ms().min(3_000)));
        client.send(call, Some(wish.serial), &wish.by, Op::Acquire(acquire)).await.is_ok()
    }

    /// Lets the clients begin nothing new, and waits until they are done.
    pub(crate) async fn finish(&self) {
        self.is_over.set(true);
        let tasks = self.tasks.take();
        tasks.join_all().await;
    }
}

impl Client {
    async fn keep_locking(self) {
        while self.pause(1..=400).await {
            if self.sometimes(Kind::Redis, 15) {
                self.hold_as_redis().await;
            } else if self.sometimes(Kind::Pipeline, 20) {
                self.run_pipeline().await;
            } else {
                self.hold().await;
            }
        }
    }
}

pub(crate) fn lock(name: &str) -> LockKey {
    LockKey::in_default(&LockName::parse(name).expect("a short name"))
}

pub(crate) fn ttl(ttl_ms: u64) -> Ttl {
    Ttl::from_request(Some(ttl_ms.cast_signed()), u64::MAX).expect("at least the shortest TTL")
}

/// The id of a request. A Redis client has one for each step.
pub(crate) fn request_id(serial: Serial, step: u64) -> RequestId {
    RequestId::parse(&format!("{REQUEST_ID_PREFIX}{serial:06}-{step}")).expect("16 bytes or a few more")
}
