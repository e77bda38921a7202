//! What operators ask about locks: list, check, waiting, break.

use lockstead_api::LockPage;
use lockstead_core::insight::{QueueReport, QueueSummary};
use lockstead_core::{
    Batch, BreakReason, Broken, Cooldown, Extent, Fence, Hold, LeaseTime, LockKey, LockName, Metadata, Mode, Op,
    Outcome, Record, Table, Token, Ttl, WaitedFor, WallTime,
};
use lockstead_raft::SubmitError;

use crate::fake_node::answer;
use crate::wire::Server;

fn lock(name: &str) -> LockKey {
    LockKey::in_default(&LockName::parse(name).unwrap())
}

fn hold(name: &str, fence: u64, cooldown: Option<Cooldown>) -> Record {
    Record::Hold(Hold {
        lock: lock(name),
        fence: Fence(fence),
        token: Token([7; 16]),
        owner: None,
        request_id: None,
        key: None,
        mode: Mode::Exclusive,
        ttl: Ttl::DEFAULT,
        deadline: LeaseTime(30_000),
        delay_ms: 0,
        acquired_at: WallTime(0),
        metadata: Metadata::default(),
        cooldown: cooldown.map(Box::new),
        done: false,
        waited_ms: 0,
        steps: None,
        use_number: 0,
        extent: Extent::default(),
    })
}

/// A server whose node holds `a`, `b/1` and `b/2`; the last one was broken.
async fn server() -> Server {
    let broken = Cooldown::Broken(BreakReason::parse("stuck").unwrap());
    let records = vec![hold("b/2", 3, Some(broken)), hold("a", 1, None), hold("b/1", 2, None)];
    let mut table = Table::default();
    table.apply(1, 1, Batch { term: 1, time: LeaseTime(10_000), records });
    let server = Server::start(vec![]).await;
    server.node.known.lock().unwrap().table = Ok(table);
    server
}

fn shown(name: &str, fence: u64, cooldown: &str) -> String {
    format!(
        r#"{{"name":"{name}","holders":[{{"fence":{fence},"owner":null,"key":null,"mode":"exclusive","acquired_at":"1970-01-01T00:00:00.000Z","expires_in_ms":20000,"metadata":{{}},"cooldown":{cooldown},"done":false,"names":["{name}"],"permits":1,"limit":1}}],"holder_count":1,"permits_taken":1}}"#
    )
}

#[tokio::test]
async fn locks_are_listed_by_prefix_and_page_in_the_order_of_their_names() {
    let server = server().await;
    let (a, b1) = (shown("a", 1, "null"), shown("b/1", 2, "null"));
    let b2 = shown("b/2", 3, r#"{"why":"broken","reason":"stuck"}"#);
    for (query, locks, next) in [
        ("", format!("{a},{b1},{b2}"), "null"),
        ("limit=2", format!("{a},{b1}"), r#""b/1""#),
        ("limit=2&after=b%2F1", b2.clone(), "null"),
        ("prefix=b/", format!("{b1},{b2}"), "null"),
        ("prefix=b/&limit=1", b1, r#""b/1""#),
        ("prefix=c", String::new(), "null"),
    ] {
        let listed = server.get(&format!("/v1/locks/list?{query}")).await;
        let expected = format!(r#"{{"locks":[{locks}],"next":{next}}}"#);
        assert_eq!((listed.status, listed.body), (200, expected), "{query}");
    }
}

#[tokio::test]
async fn a_page_of_large_locks_ends_early_and_says_where_to_go_on() {
    let name = |number: usize| format!("{number:01000}");
    let records = (1..=1_000).map(|number| hold(&name(number), number as u64, None)).collect();
    let mut table = Table::default();
    table.apply(1, 1, Batch { term: 1, time: LeaseTime(0), records });
    let server = Server::start(vec![]).await;
    server.node.known.lock().unwrap().table = Ok(table);
    let page: LockPage = serde_json::from_str(&server.get("/v1/locks/list?limit=1000").await.body).unwrap();
    assert!((200..300).contains(&page.locks.len()), "{}", page.locks.len());
    assert_eq!(page.next, Some(name(page.locks.len())));
}

#[tokio::test]
async fn a_stale_read_shows_the_holders_that_this_node_knows() {
    let read = server().await.get("/v1/locks/get?name=a&consistency=stale").await;
    let held = shown("a", 1, "null");
    let expected = held.trim_end_matches('}').to_owned() + r#","waiters":[],"stale":true}"#;
    assert_eq!((read.status, read.body), (200, expected));
}

#[tokio::test]
async fn a_fence_is_current_while_the_lock_is_held_with_it() {
    let server = server().await;
    for (query, current) in [("name=a&fence=1", true), ("name=a&fence=2", false), ("name=b/2&fence=3", false)] {
        let checked = server.get(&format!("/v1/locks/check?{query}")).await;
        assert_eq!((checked.status, checked.body), (200, format!(r#"{{"current":{current}}}"#)), "{query}");
    }
}

#[tokio::test]
async fn waits_are_shown_by_the_leader_or_not_at_all() {
    let server = server().await;
    let waits = server.get("/v1/locks/waiting").await;
    assert_eq!((waits.status, waits.code().as_str()), (503, "no_leader"));
    let shown = ["a", "b"].map(|name| WaitedFor { lock: lock(name), waiting: 2, longest_wait_ms: 70 });
    let shown = shown.map(|waited_for| QueueSummary { waited_for, standbys: 0, chain: Vec::new() }).into();
    let known = QueueReport { requests: 4, locks: 2, longest_wait_ms: 70, shown, ..QueueReport::default() };
    server.node.known.lock().unwrap().waits = Ok(known);
    let waits = server.get("/v1/locks/waiting?limit=1").await;
    let expected = concat!(
        r#"{"waiting":4,"standbys":0,"locks_waited_for":2,"longest_wait_ms":70,"possible_deadlocks":0,"#,
        r#""locks":[{"name":"a","waiting":2,"longest_wait_ms":70,"standbys":0,"chain":[]}]}"#,
    );
    assert_eq!((waits.status, waits.body.as_str()), (200, expected));
}

#[tokio::test]
async fn a_node_that_cannot_read_says_so_instead_of_an_empty_list() {
    let server = server().await;
    server.node.known.lock().unwrap().table = Err(SubmitError::NoLeader);
    for path in ["/v1/locks/list", "/v1/locks/check?name=a&fence=1"] {
        assert_eq!(server.get(path).await.code(), "no_leader", "{path}");
    }
}

#[tokio::test]
async fn a_break_needs_a_fence_and_a_reason_and_says_when_the_lock_is_free() {
    let broken = Outcome::Broken(Broken { fence: Fence(41), left_ms: 1_234 });
    let mut server = Server::start(vec![answer(broken), answer(Outcome::NotHolder)]).await;
    let path = "/v1/admin/locks/break";
    let body = r#"{"name":"a","fence":41,"reason":"web-3 is gone","holder_is_dead":true}"#;
    let answer = server.post(path, body).await;
    assert_eq!(
        (answer.status, answer.body.as_str()),
        (200, r#"{"name":"a","fence":41,"free_in_ms":1234,"names":["a"]}"#)
    );
    let (Op::Break(asked), _) = server.submitted().await else { panic!("another request") };
    assert_eq!((asked.fence, asked.reason.as_str(), asked.holder_is_dead), (Fence(41), "web-3 is gone", true));
    assert_eq!(server.post(path, body).await.code(), "not_holder");
    for (body, field) in [
        (r#"{"name":"a","fence":0,"reason":"r"}"#, "fence"),
        (r#"{"name":"a","reason":"r"}"#, "fence"),
        (r#"{"name":"a","fence":1}"#, "reason"),
        (r#"{"name":"a","fence":1,"reason":""}"#, "reason"),
    ] {
        let refused = server.post(path, body).await;
        assert!(refused.status == 400 && refused.body.contains(&format!(r#""field":"{field}""#)), "{}", refused.body);
    }
}
