//! A leader that is cut off from the others while clients still reach it.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::api::{Api, REQUEST_GRACE};
use crate::harness::clock::{as_ms, ms, noise, now, pause_until, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{all, client, done};
use crate::harness::http::Answer;
use crate::harness::locker::{Held, acquire_at_last, insist, take};
use crate::harness::proxy::Mode;
use crate::harness::scale::scaled;

/// Asks the same thing again and again until the end.
fn keep_asking(until: Instant, ask: impl Fn() -> std::io::Result<Answer>) -> Vec<Answer> {
    let mut answers = Vec::new();
    while now() < until {
        answers.push(ask().expect("an answer, not a closed socket"));
        pause_until(now() + ms(5));
    }
    answers
}

/// The old leader is asked everything while the lock passes from A to B on the other side.
#[test]
fn a_leader_whose_links_are_cut_never_says_that_the_old_holder_holds() {
    let cluster = Cluster::through_proxies(3);
    let old = cluster.leader();
    let others = cluster.others(old);
    let old_api = cluster.api(old);
    let a = take(&old_api, "L", secs(2));
    cluster.links_of(old).for_each(|link| link.set(Mode::Cut));
    let until = now() + secs(scaled(8, 30));
    let impatient: Vec<Api> = cluster.apis_without(old).iter().map(|api| api.patient_for(secs(1))).collect();
    let b = client(move || acquire_at_last(&impatient, "L", secs(60), secs(30)));
    let (token, too) = (a.token.clone(), a.token.clone() + "0");
    let asking = vec![
        client(move || keep_asking(until, || old_api.get("L"))),
        client(move || keep_asking(until, || old_api.acquire(&json!({"name": "L"})))),
        client(move || keep_asking(until, || old_api.acquire(&json!({"name": "another", "ttl_ms": 60_000})))),
        client(move || keep_asking(until, || old_api.renew("L", &token, 2_000))),
        client(move || keep_asking(until, || old_api.release("L", &too))),
        client(move || keep_asking(until, || old_api.get_stale("L"))),
    ];
    let b = done(b);
    let [gets, tries, free_tries, renewals, releases, stale] = all(asking).try_into().expect("six");
    assert!(b.fence > a.fence && b.received < until, "the case needs B to get it in time: {b:?}");
    for answer in gets.iter().chain(&tries).chain(&free_tries).chain(&renewals).chain(&releases) {
        must_be_honest(answer, &a, &b);
    }
    assert!(gets.iter().any(|answer| answer.sent > b.received), "the case needs questions after B got it");
    for answer in &stale {
        assert!(answer.status == 404 || answer.body["stale"] == true, "a stale answer must say so: {answer:?}");
    }

    cluster.links_of(old).for_each(|link| link.set(Mode::Pass));
    assert_ne!(cluster.leader_among(&others), old);
    let seen = insist(&[old_api], secs(20), |api| api.get("L")).must_be_ok();
    assert_eq!(seen.holder_fences(), [b.fence], "healed");
    insist(&cluster.apis(), secs(5), |api| api.renew("L", &b.token, 60_000)).must_be_ok();
}

/// No answer of the cut-off node says that A holds the lock after B got it, and each comes in time.
#[track_caller]
fn must_be_honest(answer: &Answer, a: &Held, b: &Held) {
    let took = answer.received.duration_since(answer.sent);
    assert!(took <= REQUEST_GRACE + noise(), "after {took:?}: {answer:?}");
    assert!(answer.status < 500 || answer.status == 503, "{answer:?}");
    if answer.sent >= b.received {
        let says_a = answer.holder_fences().contains(&a.fence) || answer.body["fence"] == a.fence;
        assert!(!says_a, "B holds it since {:?}: {answer:?}", b.received);
        assert_ne!(answer.status, 200, "it has no quorum: {answer:?}");
    }
}

#[test]
fn slow_links_between_nodes_slow_answers_down_and_lose_nothing() {
    let cluster = Cluster::through_proxies(3);
    let leader = cluster.leader();
    cluster.links_of(leader).for_each(|link| link.delay(ms(20)));
    for at in 0..5 {
        let held = take(&cluster.apis()[at % 3], &format!("lock {at}"), secs(20));
        let took = held.received.duration_since(held.sent);
        assert!(took >= Duration::from_millis(20), "the case needs the delay: {took:?}");
        cluster.apis()[(at + 1) % 3].release(&held.name, &held.token).unwrap().must_be_ok();
    }

    let follower = cluster.others(leader)[0];
    let (through, held) = (cluster.api(follower), take(&cluster.api(leader), "L", secs(20)));
    cluster.link(follower, leader).delay(secs(1));
    let get = client(move || through.get("L").unwrap().must_be_ok().body["holders"][0].clone());
    let tried = through.acquire(&json!({"name": "L"})).unwrap().must_be(409, "held");
    let (got, both_answered) = (done(get), now());
    let range_ms = as_ms(held.earliest_end() - both_answered)..=as_ms(held.latest_end() - tried.sent);
    for holder in [&got, &tried.body["error"]["holders"][0]] {
        let left_ms = holder["expires_in_ms"].as_u64().unwrap();
        assert!(range_ms.contains(&left_ms), "{range_ms:?} were left between question and answer: {holder}");
    }
}
