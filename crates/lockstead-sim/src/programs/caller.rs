//! A task of a program, and its single calls. It tells the judge all that it asks and is told.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::Fence;
use lockstead_sim_client::{AcquireError, Client, ClientConfig, Endpoint, Guard, Lock};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::identity::Identity;
use crate::dice::Dice;
use crate::judge::{Acquiring, Claimant, Ending, Intent, LABEL, Request, Serial, SharedJudge, UseId};
use crate::workload::{lock, owner_of};
use crate::world::{API_PORT, World, sleep_ms};

/// Clones share the program's client.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) program: usize,
    pub(super) dice: Arc<Dice>,
    pub(crate) judge: SharedJudge,
    client: Client,
    timeout_ms: u64,
    is_over: CancellationToken,
}

/// A request that the judge knows.
#[derive(Clone)]
pub(crate) struct Order {
    pub(crate) serial: Serial,
    pub(crate) lock: Lock,
}

/// The way in which a caller treats the future of a call.
#[derive(Clone, Copy)]
pub(crate) enum Manner {
    Patient,
    Drops { after_ms: u64 },
    Stalls { after_ms: u64, length_ms: u64 },
}

impl Manner {
    /// Returns `None` if the call was dropped.
    pub(crate) async fn drive<T>(self, call: impl Future<Output = T>) -> Option<T> {
        let mut call = pin!(call);
        match self {
            Self::Patient => Some(call.await),
            Self::Drops { after_ms } => timeout(Duration::from_millis(after_ms), call).await.ok(),
            Self::Stalls { after_ms, length_ms } => {
                if let Ok(result) = timeout(Duration::from_millis(after_ms), &mut call).await {
                    return Some(result);
                }
                sleep_ms(length_ms).await;
                Some(call.await)
            }
        }
    }
}

impl Caller {
    /// The future makes the client, and must run in the program's process.
    pub(crate) fn connect(
        world: &World,
        program: usize,
        timeout_ms: u64,
        is_over: CancellationToken,
    ) -> impl Future<Output = Self> + use<> {
        let machines = if world.plan.changes_members { world.numbers().collect() } else { world.in_use() };
        let endpoint = |number| format!("http://m{number}:{API_PORT}").parse::<Endpoint>().expect("an address");
        let endpoints = world.dice.shuffled(machines).into_iter().map(endpoint).collect();
        let config = ClientConfig { timeout: Duration::from_millis(timeout_ms), ..ClientConfig::default() };
        let dice = Arc::new(world.dice.fork());
        let judge = world.judge.clone();
        async move { Self { program, dice, judge, client: Client::new(endpoints, config), timeout_ms, is_over } }
    }

    /// Pauses for up to this long, and says whether there is more to do.
    pub(super) async fn pause(&self, length_ms_max: u64) -> bool {
        sleep_ms(self.dice.magnitude(1..=length_ms_max)).await;
        !self.is_over()
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.is_cancelled()
    }

    pub(crate) fn order(&self, request: Request, intent: Intent) -> Order {
        let mut lock = if request.pool.is_empty() {
            let first = self.client.lock(request.locks[0].name());
            request.locks[1..].iter().fold(first, |lock, further| lock.also(further.name()))
        } else {
            self.client.any_of(request.pool.iter().map(lockstead_core::LockKey::name))
        };
        lock = match request.share.limit() {
            None => lock.shared(),
            Some(1) => lock,
            Some(limit) => lock.limit(limit).permits(request.share.permits()),
        };
        lock = lock.ttl(Duration::from_millis(intent.ttl_ms)).delay(Duration::from_millis(request.delay_ms));
        let serial = self.judge.lock().register_for_program(request, intent);
        Order { serial, lock: lock.label(LABEL, serial.to_string()) }
    }

    /// The caller adds the owner or the request id.
    pub(crate) fn order_of(&self, Identity { serial, lock, ttl_ms }: &Identity) -> Order {
        let lock = self.client.lock(lock.name()).ttl(Duration::from_millis(*ttl_ms));
        Order { serial: *serial, lock: lock.label(LABEL, serial.to_string()) }
    }

    /// Takes a guard, and works for this long or until the lock is lost. The use is still open afterwards.
    pub(crate) async fn work_with_guard(
        &self,
        order: &Order,
        wait_ms: u64,
        manner: Manner,
        work_ms: u64,
    ) -> Option<(UseId, Guard)> {
        let waiting = order.lock.clone().wait(Duration::from_millis(wait_ms));
        let acquire = async {
            if self.dice.percent(70) {
                return waiting.acquire().await;
            }
            // This is the call of `exec`. It has no task of its own.
            let guard = waiting.acquire_unless(std::future::pending()).await?;
            Ok(guard.expect("it is never given up"))
        };
        let (number, guard) = self.call(order, wait_ms, manner, Box::pin(acquire)).await?;
        let guard = Arc::new(guard);
        let locks = guard.names().iter().map(|name| lock(name)).collect();
        self.judge.lock().call_is_granted(number, Fence(guard.fence()), locks, Claimant::Guard(Arc::downgrade(&guard)));
        let work = timeout(Duration::from_millis(work_ms), guard.lost());
        if self.is_over.run_until_cancelled(work).await == Some(Ok(())) {
            self.judge.lock().loss_is_heard(number, &guard);
            // Work takes a while to stop, and a late renewal must not revive the guard meanwhile.
            self.pause(500).await;
        }
        Some((number, Arc::into_inner(guard).expect("the judge has only a weak reference")))
    }

    /// Releases a guard, or drops it.
    pub(crate) async fn release(&self, (number, guard): (UseId, Guard), manner: Manner) {
        let ending = if guard.is_held() { Ending::Release } else { Ending::ReleaseAfterLoss };
        let end = self.judge.lock().use_ends(number, ending);
        if self.dice.percent(70)
            && let Some(result) = manner.drive(guard.release()).await
        {
            self.judge.lock().end_returns(&end, &result);
        }
    }

    /// Takes a bare token as an owner, works for this long, and perhaps renews it. Then it releases the lock.
    pub(crate) async fn work_as_owner(&self, order: &Order, acquiring: Manner, work_ms: u64, releasing: Manner) {
        let acquire = order.lock.acquire_as(owner_of(order.serial).as_str().to_owned());
        let Some((number, granted)) = self.call(order, 0, acquiring, Box::pin(acquire)).await else { return };
        let locks = vec![lock(&granted.answer.name)];
        self.judge.lock().call_is_granted(number, granted.answer.fence, locks, Claimant::BareToken(granted.lease));
        sleep_ms(work_ms).await;
        if self.dice.percent(20)
            && let Some(Ok(renewed)) = acquiring.drive(order.lock.renew(granted.token())).await
        {
            self.judge.lock().token_is_renewed(number, renewed.lease);
            sleep_ms(work_ms).await;
        }
        let end = self.judge.lock().use_ends(number, Ending::Release);
        if let Some(result) = releasing.drive(order.lock.release(granted.token())).await {
            self.judge.lock().end_returns(&end, &result);
        }
    }

    async fn call<T>(
        &self,
        order: &Order,
        wait_ms: u64,
        manner: Manner,
        acquire: impl Future<Output = Result<T, AcquireError>>,
    ) -> Option<(UseId, T)> {
        let how = Acquiring { wait_ms, timeout_ms: self.timeout_ms, stalls: matches!(manner, Manner::Stalls { .. }) };
        let number = self.judge.lock().call_begins(order.serial, how);
        match manner.drive(acquire).await {
            Some(Ok(granted)) => return Some((number, granted)),
            Some(Err(error)) => self.judge.lock().call_fails(number, &error),
            None => self.judge.lock().call_is_dropped(number),
        }
        None
    }
}
