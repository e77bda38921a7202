//! A program written against the Rust client of 4c4eb8b.

use std::time::Duration;

use lockstead_client::{AcquireError, Client, blocking};

const TTL: Duration = Duration::from_secs(50);

pub(crate) async fn run(endpoint: &str) {
    // Spawned, because the futures have to stay `Send`.
    tokio::spawn(with_tokio(Client::connect(endpoint).unwrap())).await.unwrap();
    let endpoint = endpoint.to_owned();
    std::thread::spawn(move || without_tokio(&blocking::Client::connect(&endpoint).unwrap())).join().unwrap();
}

async fn with_tokio(client: Client) {
    let lock = client.lock("rust/guard").ttl(TTL).label("why", "test");
    let guard = lock.acquire().await.unwrap();
    let fence = guard.fence();
    assert!(guard.is_held() && client.is_current("rust/guard", fence).await.unwrap());
    let Err(AcquireError::Held(held)) = lock.try_acquire().await else { panic!("the lock is held") };
    assert_eq!((held.holders[0].fence.0, held.holders[0].metadata["why"].as_str()), (fence, "test"));
    assert_eq!(client.list("rust/", "").await.unwrap().outcome.locks[0].name, "rust/guard");
    guard.release().await.unwrap();

    let granted = lock.acquire_as("web-3").await.unwrap();
    assert!(granted.fence() > fence);
    assert_eq!(lock.acquire_as("web-3").await.unwrap().token(), granted.token());
    lock.renew(granted.token()).await.unwrap();
    lock.release(granted.token()).await.unwrap();
    assert!(lock.renew(granted.token()).await.is_err());

    lock.acquire().await.unwrap().keep(10 * TTL).await.unwrap();
    assert!(matches!(lock.wait(TTL).unless_done().acquire().await, Err(AcquireError::Held(held)) if held.is_done));
}

fn without_tokio(client: &blocking::Client) {
    let lock = client.lock("rust/blocking").ttl(TTL);
    let guard = lock.acquire().unwrap();
    assert!(guard.is_held() && matches!(lock.try_acquire(), Err(AcquireError::Held(_))));
    guard.release().unwrap();
    lock.release(lock.try_acquire().unwrap().token()).unwrap();
}
