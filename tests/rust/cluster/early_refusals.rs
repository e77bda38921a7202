//! Responses that come before the end of the request. A client that reads only after it has sent everything gets them
//! too.

use std::io::ErrorKind;

use lockstead_chaos::http::{Conn, request_with};

use crate::cluster::secure;
use crate::harness::clock::secs;
use crate::harness::cluster::Cluster;
use crate::harness::http::request;
use crate::harness::ports::free_address;

const ACQUIRE: &str = "/v1/locks/acquire";
const PIECE: [u8; 1_000] = [b' '; 1_000];
const PIECES: usize = 60;

/// The head of a request whose body is still to come.
fn head(lines: &str, method: &str, path: &str) -> Vec<u8> {
    request_with(&format!("{lines}content-length: {}\r\n", PIECES * PIECE.len()), method, path, None)
}

/// Sends the rest of the request only after the node has answered and closed its side. A reset would fail the writes.
#[track_caller]
fn check(mut conn: Conn, start: &[u8], status: u16) {
    let answer = conn.call(start, secs(10)).unwrap();
    assert_eq!((answer.status, answer.header("connection")), (status, Some("close")), "{answer:?}");
    assert_eq!(conn.answer(secs(10)).unwrap_err().kind(), ErrorKind::UnexpectedEof, "{status}");
    for _ in 0..PIECES {
        conn.send(&PIECE).unwrap_or_else(|error| panic!("the rest of the request after a {status}: {error}"));
    }
}

#[test]
fn the_rest_of_a_refused_request_is_taken_with_and_without_tls() {
    let (plain, (secured, certs, _home)) = (Cluster::start(1), secure::start(1));
    for address in [plain.api(1).address, secured.api(1).address] {
        for (start, status) in [
            (head("", "POST", "/nowhere"), 404),
            (head("", "PUT", ACQUIRE), 405),
            (head("origin: https://example.org\r\n", "POST", ACQUIRE), 403),
            (head("expect: 100-continue\r\n", "POST", "/nowhere"), 404),
            (request_with("transfer-encoding: chunked\r\n", "POST", "/nowhere", None), 404),
            (request_with("content-length: 70000\r\n", "POST", ACQUIRE, None), 413),
            (request_with("content-length: many\r\n", "POST", ACQUIRE, None), 400),
            (format!("POST {ACQUIRE} HTTP/1.1\r\nx: {}", "x".repeat(33_000)).into_bytes(), 431),
        ] {
            check(Conn::open(address).unwrap(), &start, status);
        }
    }
    let stranger = || Conn::open_tls(secured.api(1).address, certs.stranger()).unwrap();
    check(stranger(), &head("", "POST", ACQUIRE), 401);

    let mut flood = stranger();
    flood.send(&request_with("content-length: 1000000000\r\n", "POST", ACQUIRE, None)).unwrap();
    let mebibyte = vec![b' '; 1 << 20];
    assert!((0..64).any(|_| flood.send(&mebibyte).is_err()), "the node takes bytes without a bound");
}

#[test]
fn a_refused_request_that_has_arrived_keeps_its_connection() {
    let cluster = Cluster::start(1);
    let mut conn = Conn::open(cluster.api(1).address).unwrap();
    for body in [&b"{}"[..], &PIECE.repeat(40), b"{}"] {
        let answer = conn.call(&request("POST", "/nowhere", Some(body)), secs(10)).unwrap();
        assert_eq!((answer.status, answer.header("connection")), (404, None));
    }
}

#[test]
fn a_node_that_is_starting_takes_the_rest_too() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind(free_address())).unwrap();
    let address = listener.local_addr().unwrap();
    runtime.spawn(async move { lockstead_server::serve_while_starting(&listener, None, "it starts").await });
    check(Conn::open(address).unwrap(), &head("", "POST", ACQUIRE), 503);
}
