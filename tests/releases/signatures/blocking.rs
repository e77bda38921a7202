//! The public API of `lockstead_client::blocking` in all releases. `freeze_api.py` appends to it. It only has to compile.

use lockstead_client::AcquireError;
use lockstead_client::Granted;
use lockstead_client::ReleaseError;
use lockstead_client::RenewError;
use lockstead_client::Renewed;
use lockstead_client::Secret;
use lockstead_client::Wait;
use lockstead_client::blocking::Client;
use lockstead_client::blocking::Guard;
use lockstead_client::blocking::Lock;
use std::fmt::Debug;
use std::io;
use std::time::Duration;

fn added_in_4c4eb8b() {
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<Client>();
    }
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<Lock>();
    }
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<Guard>();
    }
    {
        fn call(endpoints: &str) -> io::Result<Client> {
            Client::connect(endpoints)
        }
    }
    {
        fn call(it: &Client, name: impl Into<String>) -> Lock {
            Client::lock(it, name)
        }
    }
    {
        fn call(it: Lock, ttl: Duration) -> Lock {
            Lock::ttl(it, ttl)
        }
    }
    {
        fn call(it: Lock, wait: impl Into<Wait>) -> Lock {
            Lock::wait(it, wait)
        }
    }
    {
        fn call(it: Lock, delay: Duration) -> Lock {
            Lock::delay(it, delay)
        }
    }
    {
        fn call(it: Lock, key: impl Into<String>, value: impl Into<String>) -> Lock {
            Lock::label(it, key, value)
        }
    }
    {
        fn call(it: Lock, request_id: impl Into<String>) -> Lock {
            Lock::request_id(it, request_id)
        }
    }
    {
        fn call(it: &Lock) -> Result<Guard, AcquireError> {
            Lock::acquire(it)
        }
    }
    {
        fn call(it: &Lock) -> Result<Granted, AcquireError> {
            Lock::try_acquire(it)
        }
    }
    {
        fn call(it: &Lock, owner: impl Into<String>) -> Result<Granted, AcquireError> {
            Lock::acquire_as(it, owner)
        }
    }
    {
        fn call(it: &Lock, token: impl Into<Secret>) -> Result<Renewed, RenewError> {
            Lock::renew(it, token)
        }
    }
    {
        fn call(it: &Lock, token: impl Into<Secret>) -> Result<(), ReleaseError> {
            Lock::release(it, token)
        }
    }
    {
        fn call(it: &Guard) -> u64 {
            Guard::fence(it)
        }
    }
    {
        fn call(it: &Guard) -> bool {
            Guard::is_held(it)
        }
    }
    {
        fn call(it: Guard) -> Result<(), ReleaseError> {
            Guard::release(it)
        }
    }
    {
        fn call(it: Guard, length: Duration) -> Result<(), ReleaseError> {
            Guard::keep(it, length)
        }
    }
}

use lockstead_api::JobBody;
use lockstead_api::JobPage;
use lockstead_client::CallError;
use lockstead_client::JobError;
use lockstead_client::JobRun;
use lockstead_client::LostReason;
use lockstead_client::NotAcquired;
use lockstead_client::Unconfirmed;
use lockstead_client::blocking::Watch;
use std::time::SystemTime;

fn added_in_df7ef9a() {
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<Watch>();
    }
    {
        fn call(it: &Client, name: &str) -> Watch {
            Client::watch(it, name)
        }
    }
    {
        fn call(it: &Client, prefix: &str) -> Watch {
            Client::watch_prefix(it, prefix)
        }
    }
    {
        fn call(it: &Client, name: &str, overdue_after: Option<Duration>) -> Result<Option<JobBody>, CallError> {
            Client::job(it, name, overdue_after)
        }
    }
    {
        fn call(it: &Client, prefix: &str, after: &str, overdue_after: Option<Duration>) -> Result<JobPage, CallError> {
            Client::job_page(it, prefix, after, overdue_after)
        }
    }
    {
        fn call(it: &Client, name: &str, fence: u64) -> Result<(), CallError> {
            Client::reset_job(it, name, fence)
        }
    }
    {
        fn call(it: &Client, name: &str, fence: u64) -> Result<(), CallError> {
            Client::forget_job(it, name, fence)
        }
    }
    {
        fn call(it: Watch) -> Watch {
            Watch::renewals(it)
        }
    }
    {
        fn call(it: Watch, id: impl Into<String>) -> Watch {
            Watch::after(it, id)
        }
    }
    {
        fn has<T: Iterator>() {}
        has::<Watch>();
    }
    {
        fn call(it: Lock) -> Lock {
            Lock::shared(it)
        }
    }
    {
        fn call(it: Lock, limit: u32) -> Lock {
            Lock::limit(it, limit)
        }
    }
    {
        fn call(it: Lock, permits: u32) -> Lock {
            Lock::permits(it, permits)
        }
    }
    {
        fn call(it: Lock, name: impl Into<String>) -> Lock {
            Lock::also(it, name)
        }
    }
    {
        fn call(it: Lock) -> Lock {
            Lock::unless_done(it)
        }
    }
    {
        fn call(it: Lock, length: Duration) -> Lock {
            Lock::will_keep(it, length)
        }
    }
    {
        fn call(it: Lock, expression: impl Into<String>) -> Lock {
            Lock::schedule(it, expression)
        }
    }
    {
        fn call(it: Lock, zone: impl Into<String>) -> Lock {
            Lock::zone(it, zone)
        }
    }
    {
        fn call(it: Lock, at: SystemTime) -> Lock {
            Lock::at(it, at)
        }
    }
    {
        fn call(it: &Lock) -> Vec<String> {
            Lock::names(it)
        }
    }
    {
        fn call(it: &Lock) -> Result<Guard, NotAcquired> {
            Lock::acquire_explained(it)
        }
    }
    {
        fn call<T, E>(it: &Lock, work: impl FnOnce(JobRun) -> Result<T, E>) -> Result<T, JobError<E>> {
            Lock::run_job(it, work)
        }
    }
    {
        fn call(it: &Guard) -> &[String] {
            Guard::names(it)
        }
    }
    {
        fn call(it: &Guard) -> Option<SystemTime> {
            Guard::period(it)
        }
    }
    {
        fn call(it: &Guard) -> Option<LostReason> {
            Guard::lost_reason(it)
        }
    }
    {
        fn call(it: Guard) -> Result<(), Unconfirmed> {
            Guard::done(it)
        }
    }
    {
        fn call(it: Guard) -> Result<(), ReleaseError> {
            Guard::failed(it)
        }
    }
}

fn added_in_7a86b8b() {
    {
        fn call(it: &Client, names: impl IntoIterator<Item = impl Into<String>>) -> Lock {
            Client::any_of(it, names)
        }
    }
    {
        fn call(
            it: &Client,
            name: &str,
            schedule: &str,
            zone: Option<&str>,
            overdue_after: Option<Duration>,
        ) -> Result<lockstead_api::DeclareJobAnswer, CallError> {
            Client::declare_job(it, name, schedule, zone, overdue_after)
        }
    }
    {
        fn call(it: Watch) -> Watch {
            Watch::outages(it)
        }
    }
    {
        fn call(it: &Guard) -> &str {
            Guard::name(it)
        }
    }
}

use lockstead_client::api;

fn added_in_9f7ba7ec() {
    {
        fn call(it: &Guard) -> Option<&api::PastHold> {
            Guard::ended(it)
        }
    }
}
