//! A program written against the Rust client and the file locks of 9f7ba7ec.

use std::time::Duration;

use lockstead_client::{Client, Freshness, LostReason, NotAcquired, api, blocking};
use lockstead_flock::{AcquireError, AcquireOptions, LockDir, Owner, Waiter, inspect, last_hold};
use serde_json::{Value, json};

const TTL: Duration = Duration::from_secs(50);
/// A guard with this TTL soon renews its lock, and so learns of a break.
const SHORT_TTL: Duration = Duration::from_secs(8);

pub(crate) async fn run(endpoint: &str) {
    // Spawned, because the futures have to stay `Send`.
    tokio::spawn(with_notes(Client::connect(endpoint).unwrap())).await.unwrap();
    tokio::spawn(with_lists(Client::connect(endpoint).unwrap())).await.unwrap();
    tokio::spawn(with_a_break(Client::connect(endpoint).unwrap())).await.unwrap();
    let endpoint = endpoint.to_owned();
    std::thread::spawn(move || without_tokio(&blocking::Client::connect(&endpoint).unwrap())).join().unwrap();
    with_files();
}

async fn with_notes(client: Client) {
    let name = "9f7ba7ec/rust/deploy";
    let lock = client.lock(name).ttl(TTL);
    lock.clone().sequence(7).acquire().await.unwrap().release().await.unwrap();
    assert!(lock.clone().sequence(6).acquire().await.is_err());

    let pause = json!({"name": name, "reason": "the sale is on"});
    let state: api::LockState = client.post_to(api::PAUSE_PATH, &pause).await.unwrap().outcome;
    assert_eq!(state.sequence.unwrap().number, 7);
    let Err(NotAcquired::Held(refused)) = lock.acquire_explained().await else { panic!("the pause was ignored") };
    assert_eq!(refused.paused.unwrap().reason, "the sale is on");
    client.post_to::<Value>(api::RESUME_PATH, &json!({"name": name})).await.unwrap();

    lock.acquire().await.unwrap().failed_with_exit_code(3).await.unwrap();
    let history: Value = client.get_from(api::HISTORY_PATH, &[("name", name)]).await.unwrap().outcome;
    assert_eq!(history["holds"][0]["exit_code"], 3);
}

async fn with_lists(client: Client) {
    let prefix = "9f7ba7ec/rust/lists/";
    let blue = client.lock(format!("{prefix}blue")).ttl(TTL).label("team", "blue").acquire().await.unwrap();
    let _other = client.lock(format!("{prefix}other")).ttl(TTL).acquire().await.unwrap();
    let labels = [("team".to_owned(), "blue".to_owned())];
    let page = client.lock_page_with(prefix, "", &labels, Freshness::Stale).await.unwrap().outcome;
    assert_eq!(page.locks.iter().map(|lock| lock.name.as_str()).collect::<Vec<_>>(), [blue.name()]);

    client.lock(blue.name()).acquire().await.unwrap_err();
    let top = client.top(prefix, TTL, 10).await.unwrap().outcome;
    assert!(top.locks.iter().any(|row| row.name == blue.name() && row.refusals > 0));

    let (backup, age) = client.backup_with_age(4).await.unwrap();
    assert!(!backup.is_empty() && age.is_some());
}

async fn with_a_break(client: Client) {
    let guard = client.lock("9f7ba7ec/rust/broken").ttl(SHORT_TTL).acquire().await.unwrap();
    let breaking = json!({"name": guard.name(), "fence": guard.fence(), "reason": "it hangs", "holder_is_dead": true});
    client.post_to::<Value>(api::BREAK_PATH, &breaking).await.unwrap();
    guard.lost().await;
    assert_eq!(guard.lost_reason(), Some(LostReason::NotHolder));
    assert_eq!(guard.ended().unwrap().reason.as_deref(), Some("it hangs"));
}

fn without_tokio(client: &blocking::Client) {
    let guard = client.lock("9f7ba7ec/rust/blocking").ttl(TTL).acquire().unwrap();
    assert!(guard.ended().is_none());
    guard.release().unwrap();
}

fn with_files() {
    let folder = tempfile::tempdir().unwrap();
    let locks = LockDir::open(folder.path()).unwrap();
    let path = locks.lock_path("report").unwrap();
    let owner = Owner { id: "deploy-7".to_owned(), ..Owner::default() };
    let holder = locks.acquire("report", AcquireOptions { owner, ..AcquireOptions::default() }).unwrap();
    assert_eq!(inspect(&path).unwrap().unwrap().metadata.owner_id, "deploy-7");
    assert!(holder.descriptors().next().is_some());
    let mut hasty = Waiter::for_name(&locks, "report", AcquireOptions::default()).unwrap();
    assert!(matches!(hasty.poll(), Err(AcquireError::LockHeld { .. })));

    let patient = AcquireOptions { wait_timeout: TTL, ..AcquireOptions::default() };
    let mut waiter = Waiter::for_name(&locks, "report", patient).unwrap();
    assert!(waiter.poll().unwrap().is_none() && waiter.queue_error().is_none());
    holder.release().unwrap();
    assert_eq!(last_hold(&path).unwrap().unwrap().metadata.owner_id, "deploy-7");
    while waiter.poll().unwrap().is_none() {
        std::thread::sleep(lockstead_flock::POLL_INTERVAL);
    }

    let foreign = folder.path().join("foreign");
    std::fs::write(&foreign, "another program's text").unwrap();
    let lock = Waiter::for_file(&foreign, AcquireOptions::default()).unwrap().poll().unwrap().unwrap();
    assert_eq!(std::fs::read_to_string(lock.path()).unwrap(), "another program's text");
}
