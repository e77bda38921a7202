//! Waits and renewals while a node is terminated.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::api::{Api, fresh_request_id};
use crate::harness::clock::{ms, pause_until, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{all, client, done};
use crate::harness::locker::{Held, insist, take, waiting_body};
use crate::harness::scale::scaled_len;

const RENEW_EVERY: Duration = ms(400);

/// Renews until told to stop, and once more after that.
fn renew_through_it_all(held: &Held, apis: &[Api], stop: &AtomicBool) {
    loop {
        let is_last = stop.load(Ordering::Relaxed);
        let answer = insist(apis, secs(10), |api| api.patient_for(secs(1)).renew(&held.name, &held.token, 20_000));
        held.renewed(&answer);
        if is_last {
            return;
        }
        pause_until(answer.sent + RENEW_EVERY);
    }
}

/// One try that waits. Its response must say what a client can act on.
fn wait_once(api: Api) {
    let answer = api.acquire(&waiting_body("contended", secs(1), secs(4))).expect("an answer, not a closed socket");
    if answer.status == 503 {
        assert!(["no_leader", "outcome_unknown"].contains(&answer.code()), "{answer:?}");
        assert!(answer.header("retry-after").is_some(), "{answer:?}");
    } else {
        answer.must_be(409, "held");
    }
}

#[test]
fn waits_and_renewals_outlive_the_termination_of_the_leader() {
    let mut cluster = Cluster::through_proxies(3);
    let leader = cluster.leader();
    let survivors = cluster.apis_without(leader);
    take(&survivors[0], "contended", secs(120));
    let stop = Arc::new(AtomicBool::new(false));
    let clients = scaled_len(10, 200);
    let renewers: Vec<_> = (0..clients)
        .map(|at| {
            let (apis, stop) = (survivors.clone(), Arc::clone(&stop));
            let held = take(&apis[at % 2], &format!("kept {at}"), secs(20));
            client(move || renew_through_it_all(&held, &apis, &stop))
        })
        .collect();
    let everywhere = cluster.apis();
    let waiters: Vec<_> = (0..clients)
        .map(|at| {
            let api = everywhere[at % 3];
            client(move || wait_once(api))
        })
        .collect();
    cluster.wait_until_waiting(clients);

    cluster.node(leader).signal(Signal::TERM);
    let status = cluster.node(leader).wait_for_exit(secs(20));
    assert_eq!(status.code(), Some(0), "{}", cluster.node(leader).output());
    all(waiters);
    stop.store(true, Ordering::Relaxed);
    all(renewers);
}

#[test]
fn a_node_that_is_terminated_answers_what_waits_and_exits_0() {
    let mut cluster = Cluster::through_proxies(3);
    let follower = cluster.others(cluster.leader())[0];
    let api = cluster.api(follower);
    let held = take(&api, "L", secs(60));
    let body = json!({"name": "L", "wait_ms": 60_000, "request_id": fresh_request_id()});
    let waiter = client(move || api.acquire(&body));
    cluster.wait_until_waiting(1);
    cluster.node(follower).signal(Signal::TERM);
    let status = cluster.node(follower).wait_for_exit(secs(20));
    assert_eq!(status.code(), Some(0), "{}", cluster.node(follower).output());
    let answer = done(waiter).expect("an answer, not a closed socket");
    assert_eq!(answer.status, 503, "{answer:?}");
    cluster.wait_until_waiting(0);
    let others = cluster.apis_without(follower);
    insist(&others, secs(5), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
    cluster.node(follower).start();
    cluster.wait_until_ready();
    insist(&[api], secs(5), |api| api.release("L", &held.token)).must_be_ok();
}
