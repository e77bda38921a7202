//! A program written against the Rust client and the file locks of d2658352.

use std::time::Duration;

use lockstead_client::{Client, api};
use lockstead_flock::{AcquireOptions, POLL_INTERVAL, Waiter};
use serde_json::{Value, json};
use tokio::time::Instant;

const TTL: Duration = Duration::from_secs(50);
const PREFIX: &str = "d2658352/rust/";

pub(crate) async fn run(endpoint: &str) {
    // Spawned, because the futures have to stay `Send`.
    tokio::spawn(with_a_chain(Client::connect(endpoint).unwrap())).await.unwrap();
    tokio::spawn(with_lists(Client::connect(endpoint).unwrap())).await.unwrap();
    with_files();
}

/// One caller waits for another, which waits for a paused lock inside its block.
async fn with_a_chain(client: Client) {
    let [outer, paused] = ["outer", "paused"].map(|name| format!("{PREFIX}{name}"));
    let lock = |name: &str| client.lock(name).ttl(TTL).wait(TTL);
    client.post_to::<Value>(api::PAUSE_PATH, &json!({"name": paused, "reason": "the sale is on"})).await.unwrap();

    let (has_entered, entered) = tokio::sync::oneshot::channel();
    let (outer_lock, paused_lock) = (lock(&outer), lock(&paused));
    let holder = tokio::spawn(async move {
        let work = |_fence| async move {
            has_entered.send(()).unwrap();
            paused_lock.run(|_fence| async {}).await.unwrap();
        };
        outer_lock.run(work).await.unwrap();
    });
    entered.await.unwrap();
    let outer_lock = lock(&outer);
    let waiter = tokio::spawn(async move { outer_lock.run(|_fence| async {}).await.unwrap() });

    let blocker = blocker_that_waits_for(&client, &paused).await;
    assert_eq!(blocker.name, Some(outer));
    assert!(blocker.certain && blocker.state.is_none());
    client.post_to::<Value>(api::RESUME_PATH, &json!({"name": paused})).await.unwrap();
    holder.await.unwrap();
    waiter.await.unwrap();
}

async fn blocker_that_waits_for(client: &Client, paused: &str) -> api::Blocker {
    let began = Instant::now();
    loop {
        let waiting = client.waiting().await.unwrap().body;
        let waiting: Value = serde_json::from_slice(&waiting).unwrap();
        let links = waiting["locks"].as_array().unwrap().iter().filter_map(|lock| lock["chain"].get(0));
        let mut blockers = links.map(|link| serde_json::from_value::<api::Blocker>(link.clone()).unwrap());
        if let Some(blocker) = blockers.find(|blocker| blocker.waits_for_paused.as_deref() == Some(paused)) {
            return blocker;
        }
        assert!(began.elapsed() < TTL, "no chain ends at the paused lock: {waiting}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Without an API key, no list leaves anything out.
async fn with_lists(client: Client) {
    assert!(!client.lock_page(PREFIX, "").await.unwrap().outcome.filtered);
    assert!(!client.top(PREFIX, TTL, 10).await.unwrap().outcome.filtered);
    assert!(!client.history(&format!("{PREFIX}outer"), 10).await.unwrap().outcome.filtered);
}

fn with_files() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("report");
    let patient = || AcquireOptions { wait_timeout: TTL, ..AcquireOptions::default() };
    let holder = Waiter::for_file(&path, patient()).unwrap().with_optional_fence().poll().unwrap().unwrap();
    assert!(holder.fence() > 0 && holder.why_no_fence().is_none());

    let mut waiter = Waiter::for_file(&path, patient()).unwrap();
    assert!(waiter.poll().unwrap().is_none());
    // There is none on a network file system.
    if let Some(blocker) = waiter.blocker() {
        assert!(blocker.try_lock_shared().is_err());
    }
    holder.release().unwrap();
    while waiter.poll().unwrap().is_none() {
        std::thread::sleep(POLL_INTERVAL);
    }
}
