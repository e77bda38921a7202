//! A client that goes away while it waits, or before.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use lockstead_core::Outcome;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::fake_node::{Event, Script, answer};
use crate::wire::{Client, Server, acquire, post};

const SOON: Duration = Duration::from_secs(5);

async fn check_withdrawn_by(leave: impl AsyncFnOnce(Client)) {
    let mut server = Server::start(vec![Script::Never]).await;
    let mut client = server.connect().await;
    client.send(&acquire(r#"{"name":"a","wait_ms":300000}"#)).await;
    server.submitted().await;
    leave(client).await;
    let event = timeout(SOON, server.events.recv()).await.expect("the request is dropped with its connection");
    assert!(matches!(event, Some(Event::Withdrawn)));
}

#[tokio::test]
async fn a_client_that_closes_withdraws_its_request() {
    check_withdrawn_by(async |client| drop(client)).await;
}

#[tokio::test]
async fn a_client_that_resets_withdraws_its_request() {
    check_withdrawn_by(async |client| {
        client.stream.get_ref().set_zero_linger().unwrap();
        drop(client);
    })
    .await;
}

#[tokio::test]
async fn a_client_that_leaves_unread_bytes_behind_withdraws_its_request_too() {
    for unread in ["\n".to_owned(), "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(2_000)] {
        for resets in [false, true] {
            check_withdrawn_by(async |mut client| {
                client.send(&unread).await;
                if resets {
                    client.stream.get_ref().set_zero_linger().unwrap();
                }
            })
            .await;
        }
        check_withdrawn_by(async |mut client| {
            client.send(&unread).await;
            client.stream.shutdown().await.unwrap();
            client.stream.read_u8().await.unwrap_err();
        })
        .await;
    }
}

#[tokio::test]
async fn what_would_change_something_is_not_begun_for_a_client_that_has_left() {
    let mut server = Server::start(vec![answer(Outcome::Released)]).await;
    let token = "ab".repeat(16);
    let release = |name| post("/v1/locks/release", &format!(r#"{{"name":"{name}","token":"{token}"}}"#));
    for unread in ["", "\n"] {
        // The server shares this thread: it reads none of it before the client is gone.
        let mut client = TcpStream::connect(server.address).unwrap();
        client.write_all((release("left") + unread).as_bytes()).unwrap();
    }
    let mut client = server.connect().await;
    client.send(&release("there")).await;
    assert_eq!(client.answer().await.status, 200);
    assert_eq!(server.submitted().await.0.locks().next().unwrap().name(), "there");
    assert!(server.events.try_recv().is_err());
}
