//! Renewers: one task renews many guards, so a guard needs neither a task nor a timer.
//!
//! Each renewal goes through the retry loop. If it still fails, [`Hold::note_renewal`] chooses a pause, and
//! [`Scheduler::add`] below plans the next try after that pause.
//!
//! A client has a renewer for each runtime, so that one that is blocked or gone does not hold up the guards of another.
//! It also has one for each size of TTL, so that a short lock never queues behind a backlog of long ones.
//!
//! Invariants:
//! 1. A lock is either in the queue or in one group of [`Renewals`], until it is lost or given up.
//! 2. At most [`GROUPS_MAX`] groups are under way. A backlog stays in the queue, and leaves it in full batches.
//! 3. No guard relies on its renewer to learn of a loss, unless they share a runtime.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};

use crate::platform::clock::Moment;
use crate::platform::log;
use crate::registry::status::CLOCK_INTERVAL;
use crate::renewer::batch::Renewals;
use crate::renewer::hold::Hold;
use crate::renewer::queue::{Entry, RenewerQueue};

/// With full batches and answers within 30 ms, this many groups renew a million locks at the default TTL.
const GROUPS_MAX: usize = 16;
/// If the clock of the leases gains this much on the timers, the machine was suspended.
const SUSPEND_MIN: Duration = Duration::from_millis(100);

/// The renewers of one client.
#[derive(Debug, Default)]
pub(crate) struct Renewers(Mutex<Vec<Weak<Renewer>>>);

/// It ends with its last guard.
pub(crate) struct Renewer {
    pub(crate) runtime: Handle,
    /// The binary logarithm of its TTLs.
    ttl_size: u32,
    pub(crate) scheduler: Arc<Scheduler>,
    task: AbortHandle,
}

/// The locks of a renewer that wait for their next renewal.
pub(crate) struct Scheduler {
    state: Mutex<State>,
    /// Notified if the task would wake too late.
    hurry: Notify,
    /// Notified after the machine was suspended.
    pub(crate) resumed: Notify,
}

struct State {
    queue: RenewerQueue<Arc<Hold>>,
    /// The moment up to which the queue has advanced.
    now: Moment,
    /// For how much longer the task sleeps.
    asleep_for: Duration,
}

impl Renewers {
    /// The renewer for this TTL on the current runtime. It is started if there is none.
    pub(crate) fn for_ttl(&self, ttl: Duration) -> Arc<Renewer> {
        let (runtime, ttl_size) = (Handle::current(), ttl.as_millis().checked_ilog2().unwrap_or(0));
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|renewer| renewer.strong_count() > 0);
        let fits = |renewer: &Arc<Renewer>| renewer.ttl_size == ttl_size && renewer.runtime.id() == runtime.id();
        all.iter().filter_map(Weak::upgrade).find(fits).unwrap_or_else(|| {
            let state = State { queue: RenewerQueue::new(), now: Moment::now(), asleep_for: Duration::ZERO };
            let scheduler = Arc::new(Scheduler { state: state.into(), hurry: Notify::new(), resumed: Notify::new() });
            let task = runtime.spawn(Arc::clone(&scheduler).run()).abort_handle();
            let renewer = Arc::new(Renewer { runtime, ttl_size, scheduler, task });
            all.push(Arc::downgrade(&renewer));
            renewer
        })
    }
}

impl Drop for Renewer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Scheduler {
    /// Plans the next renewal of a lock: when three quarters of its TTL are left, but not before `pause` is over. A lock
    /// that is lost gets a warning instead.
    pub(crate) fn add(&self, hold: &Arc<Hold>, pause: Duration) {
        let mut state = self.state_now();
        // This is checked under the lock, so that `remove` can't miss the new place.
        if hold.status().is_given_up() {
            return;
        }
        let left = hold.status().lease().valid_at(state.now);
        if left.is_zero() {
            drop(state);
            let (reason, account) = (hold.status().reason(), hold.status().account());
            let why = account.map_or_else(|| reason.to_string(), |ended| ended.message.clone());
            let message = format!("the lock {:?} is lost: {why}", hold.name);
            log::warn_later(move || tracing::warn!("{message}"));
            return;
        }
        let due_in = left.saturating_sub(hold.ttl * 3 / 4).max(pause);
        let entry = Entry { lock: Arc::clone(hold), ttl: hold.ttl, bytes: hold.batch_bytes };
        let place = state.queue.insert(entry, due_in);
        *hold.place.lock().unwrap_or_else(PoisonError::into_inner) = Some(place);
        // The task is not woken for each small rise of the pace.
        if due_in < state.asleep_for || state.queue.next_in().is_some_and(|next| next < state.asleep_for / 2) {
            state.asleep_for = Duration::ZERO;
            self.hurry.notify_one();
        }
    }

    pub(crate) fn remove(&self, hold: &Hold) {
        let mut state = self.state_now();
        if let Some(place) = hold.place.lock().unwrap_or_else(PoisonError::into_inner).take() {
            state.queue.remove(place);
        }
    }

    async fn run(self: Arc<Self>) {
        let mut groups = JoinSet::new();
        let mut before = (Moment::now(), Instant::now());
        loop {
            let now = (Moment::now(), Instant::now());
            if now.0.since(before.0) >= now.1.duration_since(before.1) + SUSPEND_MIN {
                self.resumed.notify_waiters();
            }
            before = now;
            let pause = loop {
                if groups.len() == GROUPS_MAX {
                    break CLOCK_INTERVAL;
                }
                match self.take() {
                    Ok(holds) => drop(groups.spawn(Renewals::new(holds, Arc::clone(&self)).send())),
                    Err(pause) => break pause,
                }
            };
            tokio::select! {
                Some(_) = groups.join_next() => {}
                _ = timeout(pause, self.hurry.notified()) => {}
            }
        }
    }

    /// The locks to renew together now, or else the time for which the task is to sleep.
    fn take(&self) -> Result<Vec<Arc<Hold>>, Duration> {
        let mut state = self.state_now();
        let holds = state.queue.take();
        if !holds.is_empty() {
            state.asleep_for = Duration::ZERO;
            return Ok(holds);
        }
        state.asleep_for = state.queue.next_in().map_or(CLOCK_INTERVAL, |next| next.min(CLOCK_INTERVAL));
        Err(state.asleep_for)
    }

    /// The time is added up in steps, so that a clock that is set back can't put the renewals off.
    fn state_now(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Moment::now();
        let passed = now.since(std::mem::replace(&mut state.now, now));
        state.queue.advance(passed);
        state.asleep_for = state.asleep_for.saturating_sub(passed);
        state
    }
}
