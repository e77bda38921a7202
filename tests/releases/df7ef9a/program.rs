//! A program written against the Rust client of df7ef9a.

use std::time::{Duration, SystemTime};

use lockstead_client::{Client, EventKind, JobError, NotAcquired, blocking};

const TTL: Duration = Duration::from_secs(50);

pub(crate) async fn run(endpoint: &str) {
    // Spawned, because the futures have to stay `Send`.
    tokio::spawn(with_terms(Client::connect(endpoint).unwrap())).await.unwrap();
    tokio::spawn(with_a_schedule(Client::connect(endpoint).unwrap())).await.unwrap();
    let endpoint = endpoint.to_owned();
    std::thread::spawn(move || without_tokio(&blocking::Client::connect(&endpoint).unwrap())).join().unwrap();
}

fn a_night() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_hours(20_000 * 24 + 3)
}

async fn with_terms(client: Client) {
    let reader = client.lock("df7ef9a/rust/shared").ttl(TTL).shared();
    let readers = (reader.acquire().await.unwrap(), reader.acquire().await.unwrap());
    assert!(readers.0.fence() < readers.1.fence() && readers.0.lost_reason().is_none());

    let slots = client.lock("df7ef9a/rust/semaphore").ttl(TTL).limit(3).permits(2);
    let _slot = slots.acquire().await.unwrap();
    assert!(matches!(slots.acquire_explained().await, Err(NotAcquired::Held(_))));

    let mut watch = client.watch_prefix("df7ef9a/rust/set/");
    assert_eq!(watch.next().await.unwrap().kind, EventKind::State);
    let both = client.lock("df7ef9a/rust/set/b").also("df7ef9a/rust/set/a").ttl(TTL).acquire().await.unwrap();
    assert_eq!(both.names(), ["df7ef9a/rust/set/b", "df7ef9a/rust/set/a"]);
    let fence = both.fence();
    both.release().await.unwrap();
    for kind in [EventKind::Held, EventKind::Held, EventKind::Ended, EventKind::Ended] {
        let event = watch.next().await.unwrap();
        assert_eq!((event.kind, event.holds[0].holder.body.fence.0), (kind, fence));
    }
    assert_eq!(client.history("df7ef9a/rust/set/a", 10).await.unwrap().outcome.holds[0].why, "released");
}

async fn with_a_schedule(client: Client) {
    let job = client.lock("df7ef9a/rust/job").ttl(TTL).schedule("0 3 * * *").zone("UTC").at(a_night());
    assert_eq!(job.run_job(|_| async { Err::<(), _>("no") }).await, Err(JobError::Failed("no")));
    let run = job.run_job(|run| async move { Ok::<_, ()>(run) }).await.unwrap();
    assert_eq!(run.period, a_night());
    assert!(job.acquire_explained().await.unwrap_err().already_done().is_some());
    let record = client.job("df7ef9a/rust/job", None).await.unwrap().outcome.unwrap();
    assert_eq!(record.last_success.unwrap().fence.0, run.fence);
}

fn without_tokio(client: &blocking::Client) {
    let once = client.lock("df7ef9a/rust/once").ttl(TTL).will_keep(10 * TTL);
    once.acquire().unwrap().keep(10 * TTL).unwrap();
    assert!(once.acquire().is_err());
    assert!(client.watch("df7ef9a/rust/once").renewals().next().unwrap().unwrap().holds[0].holder.body.done);

    let job = client.lock("df7ef9a/rust/blocking").ttl(TTL).schedule("0 3 * * *").zone("UTC").at(a_night());
    job.acquire().unwrap().failed().unwrap();
    job.acquire().unwrap().done().unwrap();
    assert!(client.job("df7ef9a/rust/blocking", None).unwrap().unwrap().last_failure.is_some());
}
