//! The room for job records, which API keys share.

use std::fs;

use lockstead_chaos::http::Conn;
use serde_json::{Value, json};

use crate::cluster::secure::{Door, start};
use crate::harness::clock::{eventually, secs};
use crate::harness::http::Answer;

fn post(door: &Door, key: &str, call: &str, body: &Value) -> Answer {
    door.knock(Some(key), "POST", &format!("/v1/{call}"), Some(body.to_string().as_bytes()))
}

/// Starts a run, and releases it without a result if it was granted.
fn try_job(door: &Door, key: &str, name: &str) -> Answer {
    let answer = post(door, key, "locks/acquire", &json!({"name": name, "schedule": "@yearly"}));
    if answer.status == 200 {
        post(door, key, "locks/release", &json!({"name": name, "token": answer.body["token"]})).must_be_ok();
    }
    answer
}

#[test]
fn a_keys_limit_bounds_its_job_records_across_a_snapshot_and_a_restart() {
    let (mut cluster, certs, home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let shop = door.run(&["key", "new", "shop", "--allow", "acquire:shop/*", "--locks-max", "2"]);
    let admin = door.run(&["key", "new", "operator", "--allow", "admin:*"]);
    for name in ["shop/1", "shop/2"] {
        try_job(&door, &shop, name).must_be_ok();
    }
    post(&door, &admin, "admin/snapshot", &json!({})).must_be_ok();
    cluster.node(1).kill();
    cluster.node(1).start();
    eventually("the node is ready", secs(30), || {
        let is_open = Conn::open_tls(door.address, door.certs.stranger()).is_ok();
        (is_open && door.knock(None, "GET", "/readyz", None).status == 200).then_some(())
    });

    let refused = try_job(&door, &shop, "shop/3").must_be(429, "limit_exceeded");
    assert_eq!((&refused.body["error"]["what"], &refused.body["error"]["current"]), (&json!("jobs_of_key"), &json!(2)));
    try_job(&door, &shop, "shop/1").must_be_ok();
    try_job(&door, &admin, "shop/other").must_be_ok();
    let backup = home.path().join("backup");
    door.run(&["backup", "save", backup.to_str().unwrap()]);
    assert!(
        fs::read(&backup).unwrap().ends_with(b"\x03\x01\x04shop\x01\x04shop\x01\x08operator"),
        "a backup has the keys"
    );

    door.run(&["job", "forget", "shop/2"]);
    try_job(&door, &shop, "shop/3").must_be_ok();
}

#[test]
fn a_schedule_is_not_searched_for_a_key_that_may_not_run_the_job() {
    let (mut cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.node(1).api_address };
    let key = door.run(&["key", "new", "reader", "--allow", "read:*"]);
    let never = json!({"name": "report", "schedule": "* * 2 * 3 0L", "zone": "Europe/Berlin"});
    post(&door, &key, "locks/acquire", &never).must_be(403, "forbidden");
    let batch = post(&door, &key, "locks/batch", &json!({"operations": [{"acquire": never}]})).must_be_ok();
    assert_eq!(batch.body["answers"][0]["status"], 403, "{batch:?}");
}
