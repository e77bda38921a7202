//! A program that follows the manual of 0.8.0. It needs a new cluster at `LOCKSTEAD_ENDPOINTS`, and `lockstead` on the
//! `PATH`.

use std::process::Command;
use std::time::Duration;

use lockstead_client::{JobError, NotAcquired, ReleaseError, blocking::Client};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(&std::env::var("LOCKSTEAD_ENDPOINTS")?)?;
    let ttl = Duration::from_secs(5);

    // A held lock is refused.
    let kept = client.lock("kept").ttl(ttl).acquire()?;
    let kept_fence = kept.fence();
    assert!(client.lock("kept").acquire().is_err());

    // A broken lock is lost. A waiter gets it when its TTL is over.
    let broken = client.lock("broken").ttl(ttl).acquire()?;
    let args = ["break", "broken", "--fence", &broken.fence().to_string(), "--reason", "test"];
    assert!(Command::new("lockstead").args(args).status()?.success());
    let waiter = client.lock("broken").wait(Duration::from_mins(1)).acquire()?;
    assert!(waiter.fence() > broken.fence());
    waiter.release()?;
    assert!(matches!(broken.release(), Err(ReleaseError::NotHolder)));

    // The first lock is older than its TTL by now, so only renewals have kept it.
    kept.release()?;

    // A released lock is free at once.
    let again = client.lock("kept").acquire()?;
    assert!(again.fence() > kept_fence);
    again.release()?;

    // A request ID enters its lock again, and holds it until its last guard ends.
    let owned = client.lock("owned").request_id("a-request-id-of-web-3");
    let outer = owned.acquire()?;
    let inner = owned.acquire()?;
    assert_eq!(inner.fence(), outer.fence());
    inner.release()?;
    assert!(client.lock("owned").acquire().is_err());
    outer.release()?;
    client.lock("owned").acquire()?.release()?;

    // A job runs once in its period.
    let mut runs = 0;
    let mut work = || -> std::io::Result<()> {
        runs += 1;
        Ok(())
    };
    let yearly = client.lock("job").schedule("@yearly");
    yearly.run_job(|_| work())?;
    assert!(matches!(yearly.run_job(|_| work()), Err(JobError::NotAcquired(NotAcquired::Held(_)))));
    assert_eq!(runs, 1);
    Ok(())
}
