//! An overloaded node says so, and names who floods it.

use std::time::Duration;

use lockstead_raft::{LeaderWork, Reply};
use serde_json::Value;
use tokio::time::sleep;

use crate::fake_node::{Script, grant};
use crate::wire::{Server, acquire};

async fn overload(server: &Server) -> Value {
    serde_json::from_str::<Value>(&server.get("/v1/admin/cluster").await.body).unwrap()["overload"].take()
}

/// Sends this acquire ten times a second from another address, for five seconds.
async fn flood(server: &Server, body: &str) {
    let mut client = server.connect_from("127.0.0.2").await;
    for _ in 0..50 {
        client.send(&acquire(body)).await;
        client.answer().await;
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lasting_delay_shows_in_the_view_and_the_metrics_but_a_wait_for_a_lock_does_not() {
    let late = |_| Script::Answer(Ok(Reply { outcome: grant(30_000), waited_ms: 700 }));
    let server = Server::start((0..100).map(late).collect()).await;
    flood(&server, r#"{"name":"a","wait_ms":1000}"#).await;
    assert_eq!(overload(&server).await, Value::Null);

    flood(&server, r#"{"name":"a"}"#).await;
    let told = overload(&server).await;
    assert_eq!((&told["queue_delay_ms"], &told["busiest"][0]["address"]), (&700.into(), &"127.0.0.2".into()));
    assert!(server.get("/metrics").await.body.contains("lockstead_queue_delay_seconds 0.7\n"));

    sleep(Duration::from_secs(3)).await;
    assert_eq!(overload(&server).await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn renewals_near_the_limit_show_in_the_view_and_the_metrics_until_they_ease() {
    let server = Server::start(Vec::new()).await;
    let percent = async || {
        serde_json::from_str::<Value>(&server.get("/v1/admin/cluster").await.body).unwrap()["renewal_load_percent"]
            .take()
    };
    sleep(Duration::from_secs(2)).await;
    server.node.known.lock().unwrap().work = LeaderWork { busy: Duration::from_secs(24), requests: 9, renewals: 9 };
    sleep(Duration::from_secs(2)).await;
    assert_eq!(percent().await, 80);
    assert!(server.get("/metrics").await.body.contains("lockstead_renewal_load_ratio 0.8\n"));
    sleep(Duration::from_secs(33)).await;
    assert_eq!(percent().await, Value::Null);
}
