//! The bound on connections.

use std::time::Duration;

use lockstead_core::{Acquire, HeldBy, Op, Outcome};
use lockstead_server::ServerConfig;

use crate::fake_node::{Script, answer, grant};
use crate::wire::{Server, acquire, post};

const LIVEZ: &str = "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n";

#[tokio::test(start_paused = true)]
async fn at_the_bound_the_longest_idle_connection_makes_room_and_waits_are_untouched() {
    let config = ServerConfig { connections_max: 2, ..ServerConfig::default() };
    let wait = Script::After(Duration::from_mins(1), grant(1));
    let mut server = Server::start_with(vec![wait], config).await;
    let mut waiting = server.connect().await;
    waiting.send(&acquire(r#"{"name":"a","wait_ms":300000}"#)).await;
    server.submitted().await;
    for _ in 0..5 {
        let mut silent = server.connect().await;
        let mut next = server.connect().await;
        next.send(LIVEZ).await;
        assert_eq!(next.answer().await.status, 200);
        silent.closed().await;
    }
    assert_eq!(waiting.answer().await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_not_whole_makes_room_at_once() {
    let config = ServerConfig { connections_max: 2, ..ServerConfig::default() };
    let server = Server::start_with(vec![], config).await;
    let start = tokio::time::Instant::now();
    let whole = acquire(r#"{"name":"a"}"#);
    let (begun, half) = (&whole[..20], &whole[..whole.len() - 1]);
    let mut unfinished = Vec::new();
    for part in [begun, half, half, begun] {
        let mut client = server.connect().await;
        client.send(part).await;
        unfinished.push(client);
        assert_eq!(server.get("/livez").await.status, 200);
    }
    assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
}

#[tokio::test]
async fn a_client_with_most_of_the_idle_connections_gives_way_before_others() {
    let config = ServerConfig { connections_max: 8, ..ServerConfig::default() };
    let server = Server::start_with(vec![], config).await;
    let mut first = server.connect().await;
    first.send(LIVEZ).await;
    assert_eq!(first.answer().await.status, 200);
    let mut greedy = Vec::new();
    for _ in 0..30 {
        greedy.push(server.connect_from("127.0.0.2").await);
    }
    assert_eq!(server.get("/livez").await.status, 200);
    first.send(LIVEZ).await;
    assert_eq!(first.answer().await.status, 200, "an older connection of somebody else was kept");
}

#[tokio::test(start_paused = true)]
async fn while_all_connections_wait_a_new_one_is_served_when_one_of_them_is_done() {
    let config = ServerConfig { connections_max: 1, ..ServerConfig::default() };
    let wait = Script::After(Duration::from_mins(1), grant(1));
    let mut server = Server::start_with(vec![wait], config).await;
    let start = tokio::time::Instant::now();
    let mut waiting = server.connect().await;
    waiting.send(&acquire(r#"{"name":"a","wait_ms":300000}"#)).await;
    server.submitted().await;
    let mut next = server.connect().await;
    next.send(LIVEZ).await;
    assert_eq!(next.answer().await.status, 200);
    assert!(start.elapsed() >= Duration::from_mins(1));
    assert_eq!(waiting.answer().await.status, 200);
}

#[tokio::test]
async fn waiters_lock_out_neither_holders_nor_probes_nor_the_callers_of_free_locks() {
    let config = ServerConfig { connections_max: 8, ..ServerConfig::default() };
    let (waits, refusals) = ((0..3).map(|_| Script::Never), (0..3).map(|_| answer(Outcome::Held(HeldBy::default()))));
    let passing = [answer(grant(1)), answer(Outcome::Held(HeldBy { is_done: true, ..HeldBy::default() }))];
    let mut server = Server::start_with(waits.chain(refusals).chain(passing).collect(), config).await;
    let mut waiters = Vec::new();
    for _ in 0..3 {
        let mut waiter = server.connect().await;
        waiter.send(&acquire(r#"{"name":"a","wait_ms":300000}"#)).await;
        server.submitted().await;
        waiters.push(waiter);
    }
    let mut holder = server.connect().await;
    for _ in 0..3 {
        let refused = server.post("/v1/locks/acquire", r#"{"name":"a","wait_ms":1000}"#).await;
        assert_eq!((refused.status, refused.code()), (503, "overloaded".to_owned()));
        assert!(matches!(server.submitted().await.0, Op::Acquire(Acquire { wait_ms: 0, .. })));
    }
    assert_eq!(server.post("/v1/locks/acquire", r#"{"name":"free","wait_ms":1000}"#).await.status, 200);
    assert_eq!(server.post("/v1/locks/acquire", r#"{"name":"done","wait_ms":1000}"#).await.code(), "done");
    holder.send(LIVEZ).await;
    assert_eq!(holder.answer().await.status, 200, "a connection between two renewals was not cut for a waiter");
    assert_eq!(server.get("/readyz").await.status, 200);
    drop(waiters);
}

#[tokio::test]
async fn a_flood_of_connections_does_not_close_the_one_that_renews() {
    let renew = format!(r#"{{"name":"a","token":"{}"}}"#, "ab".repeat(16));
    let batch = format!(r#"{{"operations":[ {{ "renew":{renew}}}]}}"#);
    let Outcome::Granted(granted) = grant(1) else { unreachable!() };
    for (request, outcome) in [
        (post("/v1/locks/renew", &renew), Outcome::NotHolder),
        (post("/v1/locks/batch", &batch), Outcome::NotHolder),
        (acquire(r#"{"name":"a","owner":"me"}"#), Outcome::Granted(lockstead_core::Grant { renewed: true, ..granted })),
    ] {
        let config = ServerConfig { connections_max: 8, ..ServerConfig::default() };
        let server = Server::start_with(vec![answer(outcome)], config).await;
        let mut holder = server.connect().await;
        holder.send(&request).await;
        holder.answer().await;
        let mut flood = Vec::new();
        for _ in 0..30 {
            flood.push(server.connect().await);
        }
        assert_eq!(server.get("/livez").await.status, 200);
        holder.send(LIVEZ).await;
        assert_eq!(holder.answer().await.status, 200);
    }
}

#[tokio::test]
async fn the_work_of_a_flood_of_connections_does_not_hold_up_the_nodes_own_thread() {
    let (let_go, until) = std::sync::mpsc::channel();
    let mut server = Server::start(vec![Script::Hog(until)]).await;
    let mut clients = Vec::new();
    for _ in 0..150 {
        clients.push(server.connect().await);
    }
    clients[149].send(&acquire(r#"{"name":"a"}"#)).await;
    server.submitted().await;
    clients[0].send(LIVEZ).await;
    assert_eq!(clients[0].answer().await.status, 200);
    drop(let_go);
    assert_eq!(clients[149].answer().await.status, 200);
}
