//! A program written against the Rust client of 7a86b8b.

use std::time::Duration;

use lockstead_client::{Client, EventKind, NotAcquired, blocking};
use lockstead_core::events::Watched;

const TTL: Duration = Duration::from_secs(50);
const NIGHTLY: &str = "0 3 * * *";

pub(crate) async fn run(endpoint: &str) {
    // Spawned, because the futures have to stay `Send`.
    tokio::spawn(with_a_pool(Client::connect(endpoint).unwrap())).await.unwrap();
    tokio::spawn(with_a_job(Client::connect(endpoint).unwrap())).await.unwrap();
    let endpoint = endpoint.to_owned();
    std::thread::spawn(move || without_tokio(&blocking::Client::connect(&endpoint).unwrap())).join().unwrap();
}

async fn with_a_pool(client: Client) {
    let names = ["7a86b8b/rust/pool/b", "7a86b8b/rust/pool/a"];
    let pool = client.any_of(names).ttl(TTL);
    let (first, second) = (pool.acquire().await.unwrap(), pool.acquire().await.unwrap());
    assert_eq!([first.name(), second.name()], names);
    assert!(matches!(pool.acquire_explained().await, Err(NotAcquired::Held(_))));

    let once = client.lock("7a86b8b/rust/once").ttl(TTL).will_keep(10 * TTL);
    let fence = once.run(|fence| async move { fence }).await.unwrap();
    let state = client.watch("7a86b8b/rust/once").outages().next().await.unwrap();
    assert_eq!((state.kind, state.message.as_str()), (EventKind::State, ""));
    assert_eq!(state.holds[0].holder.body.fence.0, fence);
    assert_eq!(client.whoami().await.unwrap().outcome.allow, ["admin:*"]);
}

async fn with_a_job(client: Client) {
    let name = "7a86b8b/rust/job";
    assert_eq!(client.declare_job(name, NIGHTLY, Some("UTC"), Some(TTL)).await.unwrap().outcome.zone, "UTC");
    assert_eq!(client.job(name, None).await.unwrap().outcome.unwrap().overdue_after_ms, Some(50_000));

    let job = client.lock(name).ttl(TTL).schedule(NIGHTLY).zone("UTC");
    client.pause_job(name, "moving").await.unwrap();
    let refused = job.acquire_explained().await.unwrap_err();
    assert_eq!(refused.already_done().unwrap().paused.as_ref().unwrap().reason, "moving");
    client.resume_job(name).await.unwrap();

    job.acquire().await.unwrap().failed_with_exit_code(3).await.unwrap();
    job.acquire().await.unwrap().timed_out().await.unwrap();
    let locks = Watched::Prefix(name.to_owned());
    let latest = client.history_page(&locks, None, "", 1).await.unwrap().outcome;
    assert_eq!(latest.holds[0].result.as_deref(), Some("timed_out"));
    let earlier = client.history_page(&locks, None, &latest.next.unwrap(), 1).await.unwrap().outcome;
    assert_eq!(earlier.holds[0].exit_code, Some(3));
}

fn without_tokio(client: &blocking::Client) {
    let name = "7a86b8b/rust/blocking";
    assert_eq!(client.any_of([name]).ttl(TTL).acquire().unwrap().name(), name);
    assert!(!client.declare_job(name, "*/90 * * * *", Some("UTC"), None).unwrap().warnings.is_empty());
    assert_eq!(client.watch(name).outages().next().unwrap().unwrap().kind, EventKind::State);
}
