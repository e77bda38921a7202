//! The client for programs without `async`.
//!
//! ```no_run
//! # fn save(fence: u64) {}
//! # fn backup(fence: u64) -> std::io::Result<()> { Ok(()) }
//! use std::time::Duration;
//!
//! use lockstead_client::JobError;
//! use lockstead_client::blocking::Client;
//!
//! let client = Client::connect("http://127.0.0.1:7401")?;
//!
//! // A guard.
//! let guard = client.lock("accounts/7").wait(Duration::from_secs(10)).acquire()?;
//! save(guard.fence());
//! guard.release()?;
//!
//! // A scheduled job.
//! let nightly = client.lock("jobs/nightly").schedule("0 3 * * *").wait(Duration::from_hours(2));
//! match nightly.run_job(|run| backup(run.fence)) {
//!     Err(JobError::NotAcquired(why)) if why.already_done().is_some() => println!("{why}"),
//!     result => result?,
//! }
//!
//! // A bare token.
//! let cart = client.lock("carts/17");
//! let token = cart.try_acquire()?.token();
//! cart.renew(&token)?;
//! cart.release(&token)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The errors are those of the [async client](crate#errors). There is no `run` for a closure, because blocking code can't
//! be stopped when its lock is lost. Use a guard, and look at [`Guard::is_held`] before each step.
//!
//! One thread of its own renews the locks of the whole process. Called from async code, everything here panics: use
//! [`crate::Client`] there.

use std::io;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use lockstead_api::{JobBody, JobPage, Secret};
use tokio::runtime::{Builder, Runtime};

use crate::jobs::run::{JobError, JobRun};
use crate::platform::log;
use crate::protocol::error::{AcquireError, CallError, ReleaseError, RenewError, Unconfirmed};
use crate::protocol::outcome::{Granted, Renewed};
use crate::protocol::request::Wait;
use crate::registry::caller_holds::blocking_within_hold;
use crate::registry::status::LostReason;
use crate::watch::watcher::WatchEvent;

static RUNTIME: OnceLock<Runtime> = OnceLock::new();

fn runtime() -> io::Result<&'static Runtime> {
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("lockstead").enable_all().build()?;
    Ok(RUNTIME.get_or_init(|| runtime))
}

/// A client of one cluster: [`crate::Client`].
#[derive(Clone, Debug)]
pub struct Client {
    client: crate::Client,
    runtime: &'static Runtime,
}

impl Client {
    /// A client of the cluster that these nodes belong to, as in `http://10.0.0.1:7401,http://10.0.0.2:7401`. Connects
    /// to nothing yet.
    ///
    /// # Errors
    /// `InvalidInput` if an address is wrong; another kind if the background thread cannot be started.
    pub fn connect(endpoints: &str) -> io::Result<Self> {
        let client = crate::Client::connect(endpoints);
        let client = client.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        log::flush_when_this_thread_ends(); // The runtime's thread never ends.
        Ok(Self { client, runtime: runtime()? })
    }

    /// The lock of this name: any text of 1 to 1,024 bytes. Nothing is sent yet.
    #[must_use]
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock { lock: self.client.lock(name), runtime: self.runtime }
    }

    /// Any one lock of a pool: [`crate::Client::any_of`].
    #[must_use]
    pub fn any_of(&self, names: impl IntoIterator<Item = impl Into<String>>) -> Lock {
        Lock { lock: self.client.any_of(names), runtime: self.runtime }
    }

    /// Watches one lock: [`crate::Client::watch`].
    #[must_use]
    pub fn watch(&self, name: &str) -> Watch {
        Watch { watch: self.client.watch(name), runtime: self.runtime }
    }

    /// Watches all locks with a prefix: [`crate::Client::watch_prefix`].
    #[must_use]
    pub fn watch_prefix(&self, prefix: &str) -> Watch {
        Watch { watch: self.client.watch_prefix(prefix), runtime: self.runtime }
    }

    /// The record of a scheduled job: [`crate::Client::job`].
    ///
    /// # Errors
    /// [`CallError`].
    pub fn job(&self, name: &str, overdue_after: Option<Duration>) -> Result<Option<JobBody>, CallError> {
        Ok(self.runtime.block_on(self.client.job(name, overdue_after))?.outcome)
    }

    /// One page of scheduled jobs: [`crate::Client::job_page`].
    ///
    /// # Errors
    /// [`CallError`].
    pub fn job_page(&self, prefix: &str, after: &str, overdue_after: Option<Duration>) -> Result<JobPage, CallError> {
        Ok(self.runtime.block_on(self.client.job_page(prefix, after, overdue_after))?.outcome)
    }

    /// Makes a job known before it runs: [`crate::Client::declare_job`].
    ///
    /// # Errors
    /// [`CallError`].
    pub fn declare_job(
        &self,
        name: &str,
        schedule: &str,
        zone: Option<&str>,
        overdue_after: Option<Duration>,
    ) -> Result<lockstead_api::DeclareJobAnswer, CallError> {
        Ok(self.runtime.block_on(self.client.declare_job(name, schedule, zone, overdue_after))?.outcome)
    }

    /// Clears a job's last successful period: [`crate::Client::reset_job`].
    ///
    /// # Errors
    /// [`CallError`].
    pub fn reset_job(&self, name: &str, fence: u64) -> Result<(), CallError> {
        self.runtime.block_on(self.client.reset_job(name, fence)).map(drop)
    }

    /// Deletes a job's record: [`crate::Client::forget_job`].
    ///
    /// # Errors
    /// [`CallError`].
    pub fn forget_job(&self, name: &str, fence: u64) -> Result<(), CallError> {
        self.runtime.block_on(self.client.forget_job(name, fence)).map(drop)
    }
}

/// The changes of locks, as an iterator that never ends: [`crate::Watch`].
#[derive(Debug)]
pub struct Watch {
    watch: crate::Watch,
    runtime: &'static Runtime,
}

impl Watch {
    /// Reports renewals too.
    #[must_use]
    pub fn renewals(self) -> Self {
        Self { watch: self.watch.renewals(), ..self }
    }

    /// Reports when the watch reaches no node, and when it does again: [`crate::Watch::outages`].
    #[must_use]
    pub fn outages(self) -> Self {
        Self { watch: self.watch.outages(), ..self }
    }

    /// Begins after the event with this id: [`crate::Watch::after`].
    #[must_use]
    pub fn after(self, id: impl Into<String>) -> Self {
        Self { watch: self.watch.after(id), ..self }
    }
}

impl Iterator for Watch {
    type Item = Result<WatchEvent, CallError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.runtime.block_on(self.watch.next()))
    }
}

/// A lock by its name, and how to take it: [`crate::Lock`], call by call.
#[derive(Clone, Debug)]
pub struct Lock {
    lock: crate::Lock,
    runtime: &'static Runtime,
}

impl Lock {
    /// How long the lock outlives its holder.
    #[must_use]
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl), ..self }
    }

    /// How long to wait while somebody else holds it: a length, or [`Wait::Forever`].
    #[must_use]
    pub fn wait(self, wait: impl Into<Wait>) -> Self {
        Self { lock: self.lock.wait(wait), ..self }
    }

    /// Holds the lock beside any number of other shared holders: [`crate::Lock::shared`].
    #[must_use]
    pub fn shared(self) -> Self {
        Self { lock: self.lock.shared(), ..self }
    }

    /// Makes the lock a semaphore with this many permits: [`crate::Lock::limit`].
    #[must_use]
    pub fn limit(self, limit: u32) -> Self {
        Self { lock: self.lock.limit(limit), ..self }
    }

    /// How many permits of the [`Lock::limit`] to take. The default is 1.
    #[must_use]
    pub fn permits(self, permits: u32) -> Self {
        Self { lock: self.lock.permits(permits), ..self }
    }

    /// Takes this lock too, all or none: [`crate::Lock::also`].
    #[must_use]
    pub fn also(self, name: impl Into<String>) -> Self {
        Self { lock: self.lock.also(name), ..self }
    }

    /// If the lock is lost, keeps it taken for this much longer.
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        Self { lock: self.lock.delay(delay), ..self }
    }

    /// Refuses at once if somebody has done the work: [`crate::Lock::unless_done`].
    #[must_use]
    pub fn unless_done(self) -> Self {
        Self { lock: self.lock.unless_done(), ..self }
    }

    /// Checks before the work that the lock can be kept for `length`: [`crate::Lock::will_keep`].
    #[must_use]
    pub fn will_keep(self, length: Duration) -> Self {
        Self { lock: self.lock.will_keep(length), ..self }
    }

    /// Makes this a job that succeeds at most once per period of a cron expression: [`crate::Lock::schedule`].
    #[must_use]
    pub fn schedule(self, expression: impl Into<String>) -> Self {
        Self { lock: self.lock.schedule(expression), ..self }
    }

    /// The IANA time zone of the schedule. The default is this host's.
    #[must_use]
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self { lock: self.lock.zone(zone), ..self }
    }

    /// The time that picks the period of the schedule. The default is the time of the acquire.
    #[must_use]
    pub fn at(self, at: SystemTime) -> Self {
        Self { lock: self.lock.at(at), ..self }
    }

    /// Tells others who holds the lock, and why.
    #[must_use]
    pub fn label(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        Self { lock: self.lock.label(key, value), ..self }
    }

    /// Under the same id an acquire gets the same grant again.
    #[must_use]
    pub fn request_id(self, request_id: impl Into<String>) -> Self {
        Self { lock: self.lock.request_id(request_id), ..self }
    }

    /// The locks that a grant covers, in the order given.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.lock.names()
    }

    /// Takes the lock, and renews it until the guard is released or dropped.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub fn acquire(&self) -> Result<Guard, AcquireError> {
        let guard = self.runtime.block_on(self.lock.acquire())?;
        Ok(Guard { guard, runtime: self.runtime })
    }

    /// Runs `work` unless this period has succeeded, and records the result: [`crate::Lock::run_job`]. Nothing stops `work`
    /// if the lock is lost. For long work, use a guard and look at [`Guard::is_held`].
    ///
    /// # Errors
    /// [`JobError`].
    pub fn run_job<T, E>(&self, work: impl FnOnce(JobRun) -> Result<T, E>) -> Result<T, JobError<E>> {
        let running = self.runtime.block_on(self.lock.start_job())?;
        let result = blocking_within_hold(running.run().fence, || work(running.run()));
        self.runtime.block_on(running.end(result))
    }

    /// Takes the lock if it is free, and does not renew it.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub fn try_acquire(&self) -> Result<Granted, AcquireError> {
        self.runtime.block_on(self.lock.try_acquire())
    }

    /// As [`Lock::try_acquire`], and renews the lock if this owner holds it already.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub fn acquire_as(&self, owner: impl Into<String>) -> Result<Granted, AcquireError> {
        self.runtime.block_on(self.lock.acquire_as(owner))
    }

    /// Prolongs a hold.
    ///
    /// # Errors
    /// [`RenewError`].
    pub fn renew(&self, token: impl Into<Secret>) -> Result<Renewed, RenewError> {
        self.runtime.block_on(self.lock.renew(token))
    }

    /// Ends a hold.
    ///
    /// # Errors
    /// [`ReleaseError`].
    pub fn release(&self, token: impl Into<Secret>) -> Result<(), ReleaseError> {
        self.runtime.block_on(self.lock.release(token))
    }
}

/// A lock that is held, and renewed until it is released or dropped: [`crate::Guard`]. Look at [`Guard::is_held`] before
/// each step that the lock protects.
#[derive(Debug)]
pub struct Guard {
    guard: crate::Guard,
    runtime: &'static Runtime,
}

impl Guard {
    /// The number to send with every write to what the lock protects.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.guard.fence()
    }

    /// The lock that it holds; of several, the first. Of a pool, it is the one that was granted.
    #[must_use]
    pub fn name(&self) -> &str {
        self.guard.name()
    }

    /// The locks that it holds, in the order given.
    #[must_use]
    pub fn names(&self) -> &[String] {
        self.guard.names()
    }

    /// The start of the period that this run is for, if the lock has a schedule.
    #[must_use]
    pub fn period(&self) -> Option<SystemTime> {
        self.guard.period()
    }

    /// Whether the lock is surely still held at this moment. Once it is not, it never is again.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Why the lock is lost; `None` while it is held.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        self.guard.lost_reason()
    }

    /// How the hold has ended, if a node has said so: [`crate::Guard::ended`].
    #[must_use]
    pub fn ended(&self) -> Option<&crate::api::PastHold> {
        self.guard.ended()
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// [`ReleaseError::NotHolder`] if the lock was over before.
    pub fn release(self) -> Result<(), ReleaseError> {
        self.runtime.block_on(self.guard.release())
    }

    /// Releases the lock of a scheduled job, and records a success: [`crate::Guard::done`].
    ///
    /// # Errors
    /// [`Unconfirmed`]: the job may run again.
    pub fn done(self) -> Result<(), Unconfirmed> {
        self.runtime.block_on(self.guard.done())
    }

    /// Releases the lock of a scheduled job, and records a failure: [`crate::Guard::failed`].
    ///
    /// # Errors
    /// As of [`Guard::release`].
    pub fn failed(self) -> Result<(), ReleaseError> {
        self.runtime.block_on(self.guard.failed())
    }

    /// Keeps the lock from everyone until `length` has passed since it was granted: [`crate::Guard::keep`].
    ///
    /// # Errors
    /// [`ReleaseError`]: the work may be done again within that time.
    pub fn keep(self, length: Duration) -> Result<(), ReleaseError> {
        self.runtime.block_on(self.guard.keep(length))
    }
}
