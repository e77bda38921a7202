//! The connections of watches, in paused time, and the files of the web page.

use std::time::Duration;

use lockstead_server::{ServerConfig, serve_while_starting};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::fake_node::Script;
use crate::wire::{Client, Server, acquire};

/// A stream whose head has been read.
async fn watch(server: &Server) -> Client {
    let mut client = server.connect().await;
    client.send("GET /v1/locks/watch?name=L HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    let head = client.answer().await;
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    client
}

/// Reads up to the next line that begins with `start`.
async fn line(client: &mut Client, start: &str) -> String {
    let mut line = String::new();
    while !line.starts_with(start) {
        line.clear();
        assert_ne!(client.stream.read_line(&mut line).await.unwrap(), 0, "the stream ended before {start:?}");
    }
    line
}

#[tokio::test(start_paused = true)]
async fn a_stream_outlasts_the_idle_timeout_and_is_not_closed_for_other_connections() {
    let config = ServerConfig { connections_max: 3, idle_timeout: Duration::from_secs(2), ..ServerConfig::default() };
    let server = Server::start_with(vec![], config).await;
    let (mut client, begun) = (watch(&server).await, Instant::now());
    let mut others = Vec::new();
    while begun.elapsed() < Duration::from_mins(3) {
        others.push(server.connect().await);
        others.push(server.connect().await);
        assert_eq!(server.get("/livez").await.status, 200);
        line(&mut client, ": alive").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_says_why_it_ends() {
    let server = Server::start(vec![]).await;
    let mut client = watch(&server).await;
    server.node.known.lock().unwrap().table = Err(lockstead_raft::SubmitError::NoLeader);
    line(&mut client, "event: end").await;
    assert!(line(&mut client, "data").await.contains("no_leader"));

    let server = Server::start(vec![]).await;
    let mut client = watch(&server).await;
    line(&mut client, "id").await;
    server.shutdown.cancel();
    line(&mut client, "event: end").await;
    assert!(line(&mut client, "data").await.contains("this node is stopping"));
}

#[tokio::test]
async fn only_an_event_source_gets_an_outage_as_a_stream() {
    const STANDARD: &str = "accept: text/event-stream\r\ncache-control: no-cache\r\n";
    let server = Server::start(vec![]).await;
    server.node.known.lock().unwrap().table = Err(lockstead_raft::SubmitError::NoLeader);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (running, starting) = (server.address, listener.local_addr().unwrap());
    tokio::spawn(async move { serve_while_starting(&listener, None, "it starts").await });
    let ask = async |address, target: &str, headers: &str| {
        let mut client = Client { stream: BufReader::new(TcpStream::connect(address).await.unwrap()) };
        client.send(&format!("GET /v1/locks/{target} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n")).await;
        client.answer().await
    };
    for address in [running, starting] {
        let stream = ask(address, "watch?name=L", STANDARD).await;
        assert_eq!((stream.status, stream.header("content-type")), (200, Some("text/event-stream")));
        // These are the headers of our clients, which go to the next node after a 503.
        for headers in ["", "accept: text/event-stream\r\n"] {
            let refused = ask(address, "watch?name=L", headers).await;
            assert_eq!(refused.code(), "no_leader");
            assert_eq!(stream.body, format!("retry: 1000\nevent: end\ndata: {}\n\n", refused.body));
        }
        assert_eq!(ask(address, "list", STANDARD).await.status, 503);
    }
    assert_eq!(ask(running, "watch?name=", STANDARD).await.status, 400, "a lasting cause stops it");
}

#[tokio::test]
async fn watchers_leave_room_for_waiters() {
    let config = ServerConfig { connections_max: 8, ..ServerConfig::default() };
    let mut server = Server::start_with(vec![Script::Never], config).await;
    let _watchers = [watch(&server).await, watch(&server).await];
    assert_eq!(server.get("/v1/locks/watch?name=L").await.code(), "overloaded");
    assert!(server.get("/metrics").await.body.contains("lockstead_watchers 2\n"));
    let mut waiter = server.connect().await;
    waiter.send(&acquire(r#"{"name":"a","wait_ms":300000}"#)).await;
    server.submitted().await;
}

#[tokio::test]
async fn a_wrong_query_is_refused_with_its_field() {
    let server = Server::start(vec![]).await;
    let long = format!("watch?prefix={}", "x".repeat(1_025));
    for (query, field) in [
        ("watch", "name"),
        ("watch?name=", "name"),
        ("watch?name=a&prefix=a", "name"),
        (&long, "prefix"),
        ("watch?name=a&renewals=yes", "renewals"),
        ("watch?name=a&after=7.end", "after"),
        ("history", "name"),
        ("history?name=a&limit=1001", "limit"),
    ] {
        let refused = server.get(&format!("/v1/locks/{query}")).await;
        assert!(refused.status == 400 && refused.body.contains(&format!(r#""field":"{field}""#)), "{refused:?}");
    }
}

#[tokio::test]
async fn a_link_on_another_site_opens_the_page_but_a_strangers_name_does_not() {
    let server = Server::start(vec![]).await;
    for (host, status) in [("localhost", 200), ("evil.example", 403)] {
        let mut client = server.connect().await;
        client.send(&format!("GET /ui HTTP/1.1\r\nhost: {host}\r\nsec-fetch-site: cross-site\r\n\r\n")).await;
        assert_eq!(client.answer().await.status, status);
    }
    assert_eq!(server.get("/ui/").await.header("location"), Some("../ui"));
    assert!(server.get("/ui").await.header("content-security-policy").unwrap().contains("frame-ancestors 'none'"));
}
