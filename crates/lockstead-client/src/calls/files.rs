//! Locks in files of this machine, behind the same guard: the kernel keeps them instead of a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lockstead_api::{HolderBody, without_jwts};
use lockstead_core::Fence;
use lockstead_flock::{AcquireError as Refused, AcquireOptions, FileLock, LockDir, Metadata, Owner, POLL_INTERVAL};
use tokio::time::{Instant, sleep};

use crate::platform::endpoint::EndpointError;
use crate::protocol::error::{AcquireError, CallError};
use crate::protocol::in_the_way::InTheWay;
use crate::protocol::request::{Acquire, Wait};
use crate::protocol::terms::AcquireTerms;

/// The directory that an address such as `file:///var/lock/app` names; `None` for addresses of nodes.
///
/// # Errors
/// The path is not absolute.
pub fn directory_of(address: &str) -> Result<Option<PathBuf>, EndpointError> {
    let Some(rest) = address.trim().strip_prefix("file:") else { return Ok(None) };
    let path = Path::new(rest.strip_prefix("//").unwrap_or(rest));
    let shown = without_jwts(address);
    let why = if shown != address {
        "a JWT belongs in LOCKSTEAD_KEY"
    } else if !path.is_absolute() || rest.contains(',') {
        "after file:// one absolute path is needed, without commas"
    } else {
        return Ok(Some(path.to_owned()));
    };
    Err(EndpointError { text: shown.into_owned(), why: why.to_owned() })
}

/// Takes a lock in a file of `directory`, as the request says. Returns its name too.
pub(crate) async fn acquire(
    directory: &Path,
    request: &Acquire,
    terms: &AcquireTerms,
) -> Result<(String, FileLock), AcquireError> {
    terms.schedule.check()?;
    if terms.schedule.is_given() {
        return Err(unusable("a file lock keeps no record of runs: for a schedule, connect to a cluster"));
    }
    if *terms != (AcquireTerms { any_of: terms.any_of.clone(), ..AcquireTerms::default() }) {
        let why = "a file lock is exclusive and has one name: for shared, limit or also, connect to a cluster. A single \
                   node will do";
        return Err(unusable(why));
    }
    terms.check(request)?;
    let impossible = [("a delay", !request.delay.is_zero()), ("a request id", request.request_id.is_some())];
    if let Some((what, _)) = impossible.into_iter().find(|(_, is_asked)| *is_asked) {
        return Err(unusable(format!("a lock in a file has no use for {what}: take it from a cluster")));
    }
    let locks = LockDir::open(directory).map_err(unusable)?;
    let labels: Vec<_> = request.metadata.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let options =
        AcquireOptions { wait_timeout: Duration::ZERO, owner: Owner { id: labels.join(" "), ..Owner::default() } };
    let started = Instant::now();
    loop {
        let mut first_in_the_way = None;
        for name in terms.names(request) {
            // It never blocks.
            match locks.acquire(name, options.clone()) {
                Ok(lock) => return Ok((name.clone(), lock)),
                Err(Refused::LockHeld { holder, .. }) => {
                    first_in_the_way.get_or_insert_with(|| InTheWay::of_file_lock(name, holder_body(&holder)));
                }
                Err(error) => return Err(unusable(error)),
            }
        }
        let is_over = match request.wait {
            Wait::No => true,
            Wait::UpTo(length) => started.elapsed() >= length,
            Wait::Forever => false,
        };
        if let Some(lock) = first_in_the_way.filter(|_| is_over) {
            return Err(AcquireError::Held(lock));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn unusable<E: fmt::Display>(why: E) -> AcquireError {
    CallError::File(format!("{why}")).into()
}

/// The kernel knows neither fence nor time of a holder.
fn holder_body(holder: &Metadata) -> HolderBody {
    let labels = BTreeMap::from([("process".to_owned(), holder.to_string())]);
    HolderBody::of_file_lock(Fence(0), holder.acquired_at.clone(), labels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::client::Client;

    #[tokio::test]
    async fn a_guard_holds_a_lock_in_a_file_until_it_is_released() {
        let home = tempfile::tempdir().unwrap();
        let client = Client::connect(&format!("file://{}/locks", home.path().display())).unwrap();
        let guard = client.lock("a/b").label("why", "report").acquire().await.unwrap();
        assert!(guard.is_held());
        let refused = client.lock("a/b").acquire().await.unwrap_err();
        assert!(matches!(refused, AcquireError::Held(_)) && refused.to_string().contains("why=report"), "{refused}");
        let fence = guard.fence();
        guard.release().await.unwrap();
        let next = client.lock("a/b").acquire().await.unwrap();
        assert!(next.fence() > fence);
        next.keep(Duration::from_mins(1)).await.unwrap_err();
        let delayed = client.lock("a/b").delay(Duration::from_secs(1)).acquire().await.unwrap_err();
        assert!(delayed.to_string().contains("no use for a delay"), "{delayed}");
        for lock in [client.lock("a").shared(), client.lock("a").limit(2), client.lock("a").also("b")] {
            let refused = lock.acquire().await.unwrap_err();
            assert!(refused.to_string().contains("connect to a cluster"), "{refused}");
        }
    }

    #[tokio::test]
    async fn each_name_of_a_pool_is_tried_in_turn() {
        let home = tempfile::tempdir().unwrap();
        let client = Client::connect(&format!("file://{}/locks", home.path().display())).unwrap();
        let pool = client.any_of(["b", "a"]);
        let (first, second) = (pool.acquire().await.unwrap(), pool.acquire().await.unwrap());
        assert_eq!([first.name(), second.name()], ["b", "a"]);
        assert!(matches!(pool.acquire().await, Err(AcquireError::Held(_))));
        second.release().await.unwrap();
        assert_eq!(pool.acquire().await.unwrap().names(), ["a"]);
        let empty = client.any_of([""; 0]).acquire().await.unwrap_err();
        assert!(empty.to_string().contains("at least one name"), "{empty}");
    }

    #[test]
    fn an_address_of_a_directory_has_an_absolute_path() {
        let directory = |address: &str| directory_of(address).map_err(|error| error.why);
        assert_eq!(directory("http://127.0.0.1:7401"), Ok(None));
        for address in ["file:///var/lock/app", "file:/var/lock/app"] {
            assert_eq!(directory(address), Ok(Some("/var/lock/app".into())), "{address}");
        }
        for address in ["file://host/app", "file:app", "file:", "file:///a,http://b:1"] {
            let why = "after file:// one absolute path is needed, without commas".to_owned();
            assert_eq!(directory(address), Err(why), "{address}");
        }
    }
}
