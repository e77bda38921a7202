//! The public API of `lockstead_client::blocking`, written by `freeze_api.py`. It only has to compile.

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

fn every_item() {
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
