//! The bounds on live locks and their bytes.

use serde_json::json;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Setup;

#[test]
fn past_the_limit_an_acquire_is_429_until_a_lock_ends() {
    let cluster = Setup::of(3).with_args(&["--locks-max", "3", "--bytes-max", "8192"]).start();
    let api = cluster.api(2);
    let acquire = |name: &str, ttl_ms: u64| api.acquire(&json!({"name": name, "ttl_ms": ttl_ms})).unwrap();
    let first = acquire("a", 60_000);
    let second = acquire("b", 60_000);
    acquire("short", 3_000);
    let refused = acquire("c", 60_000);
    assert_eq!(refused.status, 429, "{refused:?}");
    let error = &refused.body["error"];
    assert_eq!(
        (&error["code"], &error["what"], &error["limit"]),
        (&json!("limit_exceeded"), &json!("locks"), &json!(3))
    );
    // A lock that is held stays "held", whatever the limit.
    assert_eq!(acquire("a", 60_000).status, 409);
    eventually("a lock past its deadline makes room", secs(20), || (acquire("c", 60_000).status == 200).then_some(()));
    assert_eq!(acquire("d", 60_000).status, 429);
    let token = first.string("token");
    assert_eq!(api.release("a", token).unwrap().status, 200);
    // One lock may take most of the bytes, but no two.
    let large = json!({"name": "d", "ttl_ms": 60_000, "metadata": {"note": "x".repeat(4_000)}});
    let larger = json!({"name": "e", "ttl_ms": 60_000, "metadata": {"note": "x".repeat(4_050)}});
    let held = api.acquire(&large).unwrap();
    assert_eq!(held.status, 200, "{held:?}");
    assert_eq!(api.release("b", second.string("token")).unwrap().status, 200);
    let refused = api.acquire(&larger).unwrap();
    let error = &refused.body["error"];
    assert_eq!((refused.status, &error["what"], &error["limit"]), (429, &json!("bytes"), &json!(8_192)), "{refused:?}");
    assert_eq!(api.renew("d", held.string("token"), 90_000).unwrap().status, 200);
    assert_eq!(api.release("d", held.string("token")).unwrap().status, 200);
    assert_eq!(api.acquire(&larger).unwrap().status, 200);
}
