//! A program written against 3dbcc9b. It uses what 4c4eb8b removed, and nothing that 4c4eb8b contradicts.

use std::time::Duration;

use lockstead_api::{
    AskedAddresses, AskedTerms, ChangeTerms, ErrorCode, GetAnswer, GetQuery, Secret, ToGoBody, parse_acquire,
    parse_add_member, parse_addresses, parse_leader, parse_release, parse_renew, parse_terms,
};
use lockstead_client::{
    Acquire, AcquireOutcome, Client, ClientConfig, Endpoint, MemberChange, MemberTerms, ReleaseOutcome,
};
use lockstead_core::LockView;

pub(crate) async fn run(endpoint: &str) {
    locks(endpoint.parse().unwrap()).await;
    lock_bodies();
    member_bodies();
    member_changes();
}

async fn locks(endpoint: Endpoint) {
    let mut config = ClientConfig::default();
    assert_eq!(config, ClientConfig::default());
    config.timeout = Duration::from_secs(50);
    assert_ne!(config, ClientConfig::default());
    let client = Client::new(vec![endpoint.clone()], config);
    let reply = client.acquire(&Acquire { name: "first".to_owned(), ..Acquire::default() }).await.unwrap();
    let AcquireOutcome::Granted(granted) = reply.outcome else { panic!("the lock is free") };
    let token: Secret = granted.answer.token.to_string().into();
    assert!(!matches!(client.release("first", &token).await.unwrap().outcome, ReleaseOutcome::NotHolder));
    assert!(matches!(client.release("first", &token).await.unwrap().outcome, ReleaseOutcome::NotHolder));
    assert!(client.ready_at(&endpoint, Duration::from_secs(50)).await.unwrap());
}

fn lock_bodies() {
    let query = GetQuery::parse("name=a%2F%C3%A9+~&consistency=stale").unwrap();
    assert_eq!(query.encode(), "name=a%2F%C3%A9%20~&consistency=stale");
    let lock = GetQuery::parse("name=a").unwrap().lock();
    assert_eq!(parse_acquire(br#"{"name":"a","ttl_ms":500}"#, 60_000).unwrap().ttl.as_ms(), 500);
    assert_eq!(parse_acquire(br#"{"name":"a","ttl_ms":60001}"#, 60_000).unwrap_err().error.code, ErrorCode::InvalidTtl);
    assert_eq!(parse_release(br#"{"name":"a","token":"t"}"#).unwrap().lock, lock);
    assert_eq!(parse_renew(br#"{"name":"a","owner":"o"}"#, 60_000).unwrap().lock, lock);
    let view = LockView { holders: Vec::new(), waiters: Vec::new() };
    assert!(GetAnswer::stale("a", &view).stale && !GetAnswer::linearizable("a", &view).stale);
}

fn member_bodies() {
    let addresses = AskedAddresses { peer: "h:1".to_owned(), api: "h:2".to_owned() };
    let none = AskedTerms { wait_ms: 0, force: None };
    let added = parse_add_member(br#"{"id":4,"peer":"h:1","api":"h:2"}"#).unwrap();
    assert_eq!(added, (4, addresses.clone(), none.clone()));
    assert_eq!(parse_addresses(br#"{"peer":"h:1","api":"h:2"}"#).unwrap(), (addresses, none.clone()));
    assert!(parse_addresses(br#"{"peer":"h:1","api":"h:1"}"#).is_err());
    assert_eq!(parse_leader(br#"{"to":2}"#).unwrap(), (Some(2), none.clone()));
    assert_eq!(parse_terms(b"").unwrap(), none);
    let terms = serde_json::to_vec(&ChangeTerms { wait_ms: Some(7), force: Some(format!("{:032x}", 255)) }).unwrap();
    assert_eq!(parse_terms(&terms).unwrap(), AskedTerms { wait_ms: 7, force: Some(255) });
    assert_eq!(serde_json::to_string(&ToGoBody { entries: 1, bytes: 2 }).unwrap(), r#"{"entries":1,"bytes":2}"#);
}

fn member_changes() {
    let node = |change| match change {
        MemberChange::Add { id, peer, api } | MemberChange::Move { id, peer, api } => (peer != api).then_some(id),
        MemberChange::Promote(id) | MemberChange::Demote(id) | MemberChange::Remove(id) => Some(id),
        MemberChange::Lead(to) => to,
    };
    assert_eq!(node(MemberChange::Remove(4)), Some(4_u64));
    assert_eq!(MemberTerms { wait: Duration::ZERO, membership: None, force: None }, MemberTerms::default());
}
