//! Releases that arrive after their owner has acquired the lock again.

use serde_json::{Value, json};

use crate::harness::api::{Api, fresh_request_id};
use crate::harness::clock::secs;
use crate::harness::cluster::Cluster;
use crate::harness::locker::insist;

/// The status of a call in a batch, and the `use_number` of its error.
fn in_batch(api: Api, call: &str, body: &Value) -> (Value, Value) {
    let operations = json!({"operations": [{"acquire": {"name": fresh_request_id()}}, {call: body}]});
    let response = insist(&[api], secs(20), |api| api.post("/v1/locks/batch", &operations)).must_be_ok();
    let answer = &response.body["answers"][1];
    (answer["status"].clone(), answer["body"]["error"]["use_number"].clone())
}

#[test]
fn the_use_number_survives_forwarding_batches_a_failover_and_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3);
    let (leader, [follower, other]) = cluster.leader_and_others();
    let acquire = json!({"name": "L", "owner": "web-3", "new_use": true, "ttl_ms": 600_000});
    let token = cluster.api(follower).acquire(&acquire).unwrap().must_be_ok().string("token").to_owned();
    let release = |use_number: u64| json!({"name": "L", "token": token, "use_number": use_number});
    let must_be_at = |apis: &[Api], use_number: u64| {
        for late in 0..use_number {
            let refusal = insist(apis, secs(20), |api| api.post("/v1/locks/release", &release(late)));
            let error = &refusal.body["error"];
            assert_eq!((&error["code"], &error["use_number"]), (&json!("other_use"), &json!(use_number)));
        }
    };

    cluster.api(follower).acquire(&acquire).unwrap().must_be_ok();
    must_be_at(&[cluster.api(other)], 1);
    assert_eq!(in_batch(cluster.api(follower), "acquire", &acquire).0, 200);
    assert_eq!(in_batch(cluster.api(other), "release", &release(1)), (json!(409), json!(2)));

    cluster.node(leader).kill();
    must_be_at(&cluster.apis_without(leader), 2);
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_ready();
    must_be_at(&cluster.apis(), 2);

    let (_, [follower, _]) = cluster.leader_and_others();
    assert_eq!(in_batch(cluster.api(follower), "release", &release(2)).0, 200);
}
