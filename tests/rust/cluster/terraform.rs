//! The route for Terraform, request by request.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use lockstead_chaos::http::{Conn, request_with};
use serde_json::{Value, json};

use crate::cluster::secure::{self, Door};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{client, done};
use crate::harness::http::Answer;

const PATH: &str = "/v1/terraform?name=tf/prod";

fn info(id: &str) -> Value {
    json!({"ID": id, "Who": "ann@büro"})
}

fn call(api: Api, method: &str, options: &str, id: Option<&str>) -> Answer {
    let body = id.map_or_default(|id| info(id).to_string());
    api.call(method, &format!("{PATH}{options}"), Some(body.as_bytes()), secs(30)).unwrap()
}

#[test]
fn runs_exclude_each_other_and_native_clients() {
    let cluster = Cluster::start(3);
    let api = cluster.api(cluster.others(cluster.leader())[0]);
    let fence = call(api, "LOCK", "", Some("a")).must_be_ok().number("fence");
    assert_eq!(call(api, "LOCK", "", Some("a")).must_be_ok().number("fence"), fence);
    for (method, status) in [("LOCK", 423), ("UNLOCK", 409)] {
        let refused = call(api, method, "", Some("b"));
        assert_eq!((refused.status, &refused.body), (status, &info("a")));
    }
    api.acquire(&json!({"name": "tf/prod"})).unwrap().must_be(409, "held");
    let thief = json!({"name": "tf/prod", "request_id": "terraform-lock-id:a"});
    api.acquire(&thief).unwrap().must_be(400, "request_id_reused");

    let waiting = client(move || call(api, "LOCK", "&wait_ms=20000", Some("b")));
    cluster.wait_until_waiting(1);
    call(api, "UNLOCK", "", Some("a")).must_be_ok();
    done(waiting).must_be_ok();
    let without_id = call(api, "UNLOCK", "", None);
    assert_eq!((without_id.status, &without_id.body), (409, &info("b")));
    assert_eq!(call(api, "LOCK", "", Some("c")).status, 423);
    call(api, "UNLOCK", "", Some("b")).must_be_ok();
    call(api, "UNLOCK", "", None).must_be_ok();

    let forged =
        json!({"name": "tf/prod", "owner": "freeze", "metadata": {"lockstead.terraform": info("a").to_string()}});
    let fence = api.acquire(&forged).unwrap().must_be_ok().number("fence");
    for (method, id, status) in [("LOCK", Some("a"), 423), ("UNLOCK", Some("a"), 409), ("UNLOCK", None, 409)] {
        let refused = call(api, method, "", id);
        assert_eq!((refused.status, refused.string("ID")), (status, &*format!("lockstead-{fence}")));
        assert_eq!(refused.string("Who"), "freeze");
    }
}

#[test]
fn a_run_is_told_of_a_pause_and_one_that_has_the_lock_can_unlock() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    call(api, "LOCK", "", Some("a")).must_be_ok();
    api.post("/v1/admin/locks/pause", &json!({"name": "tf/prod", "reason": "sale"})).unwrap().must_be_ok();
    let refused = call(api, "LOCK", "", Some("b"));
    assert!(refused.status == 423 && refused.string("Info").ends_with("\"sale\""), "{refused:?}");
    assert_eq!(refused.string("ID"), "lockstead-paused \"sale\"");
    call(api, "UNLOCK", "", Some("a")).must_be_ok();
    api.get("tf/prod").unwrap().must_be(404, "not_held");
    let statuses = [None, Some("lockstead-paused"), Some("a")].map(|id| call(api, "UNLOCK", "", id).status);
    assert_eq!(statuses, [409, 409, 200]);
}

#[test]
fn the_labels_name_the_user_and_the_host_of_a_run_if_they_have_room() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    for (who, user, host) in [
        (json!("ann@example.com@runner-7"), json!("ann@example.com"), json!("runner-7")),
        (json!("ann"), json!("ann"), Value::Null),
        (json!(7), Value::Null, Value::Null),
        (json!("a@".repeat(1_500)), Value::Null, Value::Null),
    ] {
        let info = json!({"ID": "a", "Who": who}).to_string();
        api.call("LOCK", PATH, Some(info.as_bytes()), secs(30)).unwrap().must_be_ok();
        let labels = api.get("tf/prod").unwrap().body["holders"][0]["metadata"].clone();
        assert_eq!((&labels["user"], &labels["host"], &labels["lockstead.terraform"]), (&user, &host, &json!(info)));
        call(api, "UNLOCK", "", Some("a")).must_be_ok();
    }
}

#[test]
fn a_wrong_request_changes_nothing_and_the_log_says_why() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    call(api, "LOCK", "&ttl_ms=86400001", Some("a")).must_be(400, "invalid_ttl");
    call(api, "LOCK", "&ttl=1", Some("a")).must_be(400, "invalid_field");
    call(api, "LOCK", "", Some("")).must_be(400, "invalid_field");
    call(api, "LOCK", "", None).must_be(400, "invalid_json");
    assert_eq!(call(api, "GET", "", None).must_be(405, "method_not_allowed").header("allow"), Some("LOCK, UNLOCK"));
    api.get("tf/prod").unwrap().must_be(404, "not_held");
    let node = cluster.nodes().next().unwrap();
    eventually("the log says why", secs(10), || {
        node.output().contains("ttl_ms must be at most 86400000").then_some(())
    });
}

#[test]
fn the_password_is_the_key_and_only_an_administrator_ends_the_lock_of_another_key() {
    let (cluster, certs, _home) = secure::start(1);
    let node = cluster.nodes().next().unwrap();
    let door = Door { certs: certs.clone(), address: node.api_address };
    let [ci, other, admin] = [("ci", "acquire"), ("other", "acquire"), ("boss", "admin")]
        .map(|(name, verb)| door.run(&["key", "new", name, "--allow", &format!("{verb}:tf/*")]));
    let status = |key: &str, method, path, id: Option<&str>| {
        let head = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("x:{key}")));
        let request = request_with(&head, method, path, id.map(|id| info(id).to_string().into_bytes()).as_deref());
        Conn::open_tls(node.api_address, certs.stranger()).unwrap().call(&request, secs(10)).unwrap().status
    };
    assert_eq!(status("lsk_wrong", "LOCK", PATH, Some("a")), 401);
    assert_eq!(status(&ci, "GET", "/v1/locks/get?name=tf/prod", None), 401);
    assert_eq!(status(&ci, "LOCK", "/v1/terraform?name=other", Some("a")), 403);
    assert_eq!(status(&ci, "LOCK", PATH, Some("a")), 200);
    assert_eq!(status(&other, "LOCK", PATH, Some("a")), 423);
    assert_eq!(status(&admin, "UNLOCK", PATH, None), 409);
    assert_eq!([&other, &admin].map(|key| status(key, "UNLOCK", PATH, Some("a"))), [403, 200]);
    assert_eq!([("LOCK", "b"), ("UNLOCK", "b")].map(|(method, id)| status(&ci, method, PATH, Some(id))), [200, 200]);
    let lines = || node.output().matches("UNLOCK /v1/terraform by=key boss").count();
    eventually("the break is in the log", secs(10), || (lines() == 1).then_some(()));
}
