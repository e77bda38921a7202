//! A leader that is stopped for longer than an election and then goes on where it was.

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::http::{Answer, Conn, request};
use crate::harness::locker::{acquire_at_last, insist, take_from_any};
use crate::harness::scale::scaled;

/// A request that lies in the stopped node's sockets until it goes on.
fn put(api: Api, method: &str, path: &str, body: Option<&serde_json::Value>) -> Conn {
    let body = body.map(ToString::to_string);
    let mut conn = Conn::open(api.address).expect("the kernel accepts for the stopped node");
    conn.send(&request(method, path, body.as_ref().map(String::as_bytes))).expect("the kernel takes it");
    conn
}

fn answered(mut conn: Conn) -> Answer {
    conn.answer(secs(8)).expect("an answer within the deadline")
}

#[test]
fn a_leader_that_wakes_up_acknowledges_nothing_from_its_lost_term() {
    let cluster = Cluster::through_proxies(3);
    for round in 0..scaled(1, 10) {
        let (old, others) = cluster.leader_and_others::<2>();
        let (majority, stopped_api) = (cluster.apis_without(old), cluster.api(old));
        let old_node = cluster.nodes().find(|node| node.id == old).unwrap();
        let (kept, lost, free) = (format!("kept {round}"), format!("lost {round}"), format!("free {round}"));
        let a_kept = take_from_any(&majority, &kept, secs(60));
        let a_lost = take_from_any(&majority, &lost, secs(1));
        old_node.freeze();
        let renew = put(
            stopped_api,
            "POST",
            "/v1/locks/renew",
            Some(&json!({"name": lost, "token": a_lost.token, "ttl_ms": 60_000})),
        );
        let get = put(stopped_api, "GET", &format!("/v1/locks/get?name=lost%20{round}"), None);
        let acquire = put(stopped_api, "POST", "/v1/locks/acquire", Some(&json!({"name": lost, "ttl_ms": 60_000})));
        let acquire_free = put(stopped_api, "POST", "/v1/locks/acquire", Some(&json!({"name": free})));
        let acquire_kept = put(stopped_api, "POST", "/v1/locks/acquire", Some(&json!({"name": kept})));
        let b = acquire_at_last(
            &majority.iter().map(|api| api.patient_for(secs(1))).collect::<Vec<_>>(),
            &lost,
            secs(60),
            secs(20),
        );
        assert!(b.fence > a_lost.fence, "{a_lost:?} {b:?}");
        old_node.thaw();

        let (renew, get) = (answered(renew), answered(get));
        assert!(renew.code() == "not_holder" || renew.status == 503, "A lost it to B: {renew:?}");
        assert!(get.status == 503 || get.holder_fences() == [b.fence], "B holds it: {get:?}");
        let (acquire, acquire_kept) = (answered(acquire), answered(acquire_kept));
        assert!(acquire.status == 503 || acquire.holder_fences() == [b.fence], "B holds it: {acquire:?}");
        assert!(acquire.status != 200 && acquire_kept.status != 200, "{acquire:?} {acquire_kept:?}");
        let acquire_free = answered(acquire_free);
        if acquire_free.status == 200 {
            let seen = insist(&majority, secs(5), |api| api.get(&free)).must_be_ok();
            assert_eq!(seen.holder_fences(), [acquire_free.number("fence")], "granted, so everybody sees it");
        }
        insist(&majority, secs(5), |api| api.renew(&kept, &a_kept.token, 1_000)).must_be_ok();
        cluster.leader_among(&others);
        eventually("the old leader follows again", secs(20), || cluster.api(old).is_ready().then_some(()));
    }
}
