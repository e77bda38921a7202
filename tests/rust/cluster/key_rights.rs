//! An API key whose rights change while programs use it.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::thread;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use lockstead_chaos::http::{Conn, request_with};
use lockstead_chaos::process::isolated;
use serde_json::{Value, json};

use crate::cluster::secure::{Door, start};
use crate::harness::clock::{eventually, secs};
use crate::harness::follower::Follower;
use crate::harness::http::Answer;
use crate::harness::node::LOCKSTEAD;

const SET: &str = "/v1/admin/keys/set";

fn post(door: &Door, key: &str, path: &str, body: &Value) -> Answer {
    door.knock(Some(key), "POST", path, Some(body.to_string().as_bytes()))
}

fn program(door: &Door, key: &str) -> Command {
    let mut program = isolated(LOCKSTEAD);
    program.env("LOCKSTEAD_ENDPOINTS", format!("https://{}", door.address)).env("LOCKSTEAD_KEY", key);
    program.env("LOCKSTEAD_CA", door.certs.dir().join("ca.pem"));
    program
}

/// The revision, the scopes and the limit of the first key.
fn rights(door: &Door) -> Value {
    let list: Value = serde_json::from_str(&door.run(&["key", "list", "--json"])).unwrap();
    ["revision", "allow", "locks_max"].map(|field| list["keys"][0][field].clone()).into()
}

#[test]
fn a_holder_keeps_its_lock_while_its_key_gains_a_scope_through_a_failover() {
    let (mut cluster, certs, _home) = start(3);
    let (leader, others) = cluster.leader_and_others::<2>();
    let door = Door { certs, address: cluster.node(others[0]).api_address };
    let key = door.run(&["key", "new", "app", "--allow", "acquire:app/*"]);
    let endpoints: Vec<_> = cluster.nodes().map(|node| format!("https://{}", node.api_address)).collect();
    let mut exec = program(&door, &key);
    exec.args(["exec", "app/1", "--ttl", "15s", "--", "head", "-n1"]).env("LOCKSTEAD_ENDPOINTS", endpoints.join(","));
    let mut holder = exec.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let api = cluster.api(others[0]);
    let hold = || Some(api.get("app/1").ok().filter(|got| got.status == 200)?.body["holders"][0].clone());
    let fence = eventually("it has the lock", secs(20), hold)["fence"].clone();
    let acquire = || post(&door, &key, "/v1/locks/acquire", &json!({"name": "shop/1"}));
    acquire().must_be(403, "forbidden");

    door.run(&["key", "set", "app", "--allow", "acquire:app/*", "--allow", "acquire:shop/*"]);
    cluster.node(leader).kill();
    cluster.when_led_again(&others);
    let mut left_before = u64::MAX;
    let renewed = eventually("the new leader has renewed the lock", secs(30), || {
        let hold = hold()?;
        let left = hold["expires_in_ms"].as_u64()?;
        // Between renewals, the time that is left only shrinks.
        (left.saturating_sub(std::mem::replace(&mut left_before, left)) > 1_000).then_some(hold)
    });
    assert_eq!(renewed["fence"], fence);
    acquire().must_be_ok();
    holder.stdin.take().unwrap().write_all(b"done\n").unwrap();
    assert!(holder.wait().unwrap().success());
}

#[test]
fn a_repeated_change_succeeds_a_late_one_does_nothing_and_each_is_audited() {
    let (mut cluster, certs, _home) = start(3);
    let (_, [follower, _]) = cluster.leader_and_others();
    let door = Door { certs, address: cluster.node(follower).api_address };
    let boss = door.run(&["key", "new", "boss", "--allow", "admin:*"]);
    door.run(&["key", "new", "app", "--allow", "read:a", "--locks-max", "2"]);
    let set = |body: &Value| post(&door, &boss, SET, body);
    let widen = json!({"key": "app", "revision": 1, "allow": ["admin:*"]});
    for _ in 0..2 {
        set(&widen).must_be_ok();
        assert_eq!(rights(&door), json!([2, ["admin:*"], 2]));
    }
    set(&json!({"key": "app", "revision": 2, "allow": ["read:b"], "no_locks_max": true})).must_be_ok();
    set(&widen).must_be(409, "key_changed");
    assert_eq!(rights(&door), json!([3, ["read:b"], null]));
    set(&json!({"key": "app", "revision": 3, "locks_max": 5})).must_be_ok();
    assert_eq!(rights(&door), json!([4, ["read:b"], 5]));

    for (wrong, field) in [
        (json!({"key": "app", "allow": ["admin:*"]}), "revision"),
        (json!({"key": "app", "revision": 0}), "revision"),
        (json!({"key": "app", "revision": 4, "allow": ["b"]}), "allow"),
        (json!({"key": "app", "revision": 4, "locks_max": 0}), "locks_max"),
        (json!({"key": "app", "revision": 4, "locks_max": 1, "no_locks_max": true}), "no_locks_max"),
    ] {
        assert_eq!(set(&wrong).must_be(400, "invalid_field").body["error"]["field"], field);
    }
    let empty = set(&json!({"key": "app", "revision": 4, "allow": []})).must_be(400, "invalid_field");
    assert!(empty.text.contains("lockstead key revoke"), "{}", empty.text);
    assert_eq!(rights(&door), json!([4, ["read:b"], 5]));

    let line = r#"key app (allows ["read:b"] in place of revision 2) (revision 2 allowed ["admin:*"], holds up to 2 locks) status=200"#;
    let node = cluster.node(follower);
    eventually("the audit line has both rights", secs(10), || node.output().contains(line).then_some(()));
}

#[test]
fn a_revoked_or_expired_key_gets_no_rights() {
    let (mut cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let boss = door.run(&["key", "new", "boss", "--allow", "admin:*"]);
    let expired = door.run(&["key", "new", "expired", "--allow", "read:*", "--expires", "1ms"]);
    let revoked = door.run(&["key", "new", "revoked", "--allow", "read:*"]);
    door.run(&["key", "revoke", "revoked"]);
    for (name, revision) in [("expired", 1), ("revoked", 1), ("revoked", 2), ("missing", 1)] {
        let widen = json!({"key": name, "revision": revision, "allow": ["admin:*"]});
        post(&door, &boss, SET, &widen).must_be(404, "unknown_key");
    }
    for secret in [expired, revoked] {
        door.knock(Some(&secret), "GET", "/v1/whoami", None).must_be(401, "unauthenticated");
    }
}

#[test]
fn a_removed_scope_ends_its_holds_waits_and_watches_and_leaves_the_others() {
    let (mut cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let key = door.run(&["key", "new", "app", "--allow", "acquire:old/*", "--allow", "acquire:kept/*"]);
    let [mut ended, mut going_on] = ["old/2", "kept/2"].map(|prefix| {
        let mut follower = Follower::start(&mut program(&door, &key), &["--prefix", prefix]);
        follower.next();
        follower
    });
    let call = |verb: &str, body: Value| post(&door, &key, &format!("/v1/locks/{verb}"), &body);
    let [old, kept] = [("old/1", 5_000), ("kept/1", 60_000)].map(|(name, ttl_ms)| {
        let grant = call("acquire", json!({"name": name, "ttl_ms": ttl_ms})).must_be_ok();
        json!({"name": name, "token": grant.string("token")})
    });
    thread::scope(|scope| {
        let waiter = scope.spawn(|| call("acquire", json!({"name": "old/1", "wait_ms": 9_000})));
        cluster.wait_until_waiting(1);
        door.run(&["key", "set", "app", "--allow", "acquire:kept/*"]);
        call("renew", old.clone()).must_be(403, "forbidden");
        call("release", old.clone()).must_be(403, "forbidden");
        let batch = call("batch", json!({"operations": [{"renew": old}, {"renew": kept}]})).must_be_ok();
        assert_eq!([0, 1].map(|at| &batch.body["answers"][at]["status"]), [403, 200]);
        waiter.join().unwrap().must_be(403, "forbidden");
    });
    cluster.api(1).get("old/1").unwrap().must_be(404, "not_held");

    door.run(&["acquire", "old/2"]);
    let (status, unread) = ended.end();
    assert_eq!((status.code(), unread), (Some(77), Vec::new()));
    door.run(&["acquire", "kept/2"]);
    assert_eq!(going_on.next()["data"]["name"], "kept/2");
}

#[test]
fn terraform_neither_locks_nor_unlocks_outside_its_new_scopes() {
    let (mut cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let key = door.run(&["key", "new", "ci", "--allow", "acquire:tf/*"]);
    let status = |method, name: &str| {
        let head = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("x:{key}")));
        let request = request_with(&head, method, &format!("/v1/terraform?name={name}"), Some(br#"{"ID": "a"}"#));
        Conn::open_tls(door.address, door.certs.stranger()).unwrap().call(&request, secs(10)).unwrap().status
    };
    assert_eq!(["tf/prod", "tf/test"].map(|name| status("LOCK", name)), [200, 200]);
    door.run(&["key", "set", "ci", "--allow", "acquire:tf/test"]);
    for method in ["LOCK", "UNLOCK"] {
        assert_eq!(["tf/prod", "tf/test"].map(|name| status(method, name)), [403, 200], "{method}");
    }
    cluster.api(1).get("tf/prod").unwrap().must_be_ok();
}

#[test]
fn no_rotation_over_http_changes_whether_a_key_has_a_secret() {
    let (mut cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let boss = door.run(&["key", "new", "boss", "--allow", "admin:*"]);
    let no_secret = |digit: &str| "0".repeat(32) + &digit.repeat(32);
    let new = json!({"key": "pods.shop", "sha256": no_secret("1"), "allow": ["read:*"]});
    post(&door, &boss, "/v1/admin/keys/new", &new).must_be_ok();
    let rotate = |name, sha256| post(&door, &boss, "/v1/admin/keys/rotate", &json!({"key": name, "sha256": sha256}));
    rotate("pods.shop", "ab".repeat(32)).must_be(409, "key_without_secret");
    rotate("boss", no_secret("2")).must_be(400, "invalid_field");
    let list = door.knock(Some(&boss), "GET", "/v1/admin/keys", None).must_be_ok();
    assert_eq!([0, 1].map(|at| &list.body["keys"][at]["no_secret"]), [false, true]);
    door.knock(Some(&no_secret("1")), "GET", "/v1/whoami", None).must_be(401, "unauthenticated");
}
