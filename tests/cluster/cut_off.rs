//! A leader that is cut off from the others while clients still reach it.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::api::{Api, REQUEST_GRACE};
use crate::harness::clock::{NOISE, as_ms, eventually, ms, now, pause_until, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client, done};
use crate::harness::http::Answer;
use crate::harness::locker::{Held, acquire_at_last, acquire_by_tries, insist, take};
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

/// Cuts the leader off in one way and asks it everything while the lock passes from A to B on the other side.
fn check(mode: Mode) {
    let cluster = Cluster::through_proxies(3);
    let old = cluster.leader();
    let others = cluster.others(old);
    let old_api = cluster.api(old);
    let a = take(&old_api, "L", secs(2));
    cluster.links_of(old).for_each(|link| link.set(mode));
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
    assert!(took <= REQUEST_GRACE + NOISE, "after {took:?}: {answer:?}");
    assert!(answer.status < 500 || answer.status == 503, "{answer:?}");
    if answer.sent >= b.received {
        let says_a = answer.holder_fences().contains(&a.fence) || answer.body["fence"] == a.fence;
        assert!(!says_a, "B holds it since {:?}: {answer:?}", b.received);
        assert_ne!(answer.status, 200, "it has no quorum: {answer:?}");
    }
}

#[test]
fn a_leader_whose_links_are_cut_never_says_that_the_old_holder_holds() {
    check(Mode::Cut);
}

#[test]
fn a_leader_whose_packets_are_dropped_never_says_that_the_old_holder_holds() {
    check(Mode::Stall);
}

#[test]
fn a_leader_that_is_heard_but_hears_nothing_is_replaced_or_still_leads_honestly() {
    let cluster = Cluster::through_proxies(3);
    let old = cluster.leader();
    let held = take(&cluster.api(old), "L", secs(3));
    for other in cluster.others(old) {
        cluster.link(old, other).set(Mode::StallAnswers);
    }
    let impatient: Vec<Api> = cluster.apis().iter().map(|api| api.patient_for(secs(1))).collect();
    let begin = now();
    let next = acquire_by_tries(&impatient, "L", secs(5), secs(60), secs(2));
    assert!(next.received >= held.earliest_end() && next.fence > held.fence, "{held:?} {next:?}");
    let took = next.received.duration_since(begin);
    // A try at each node, 2 s and 1 s of patience long, may stand between the deadline and the grant.
    assert!(took <= secs(3) + secs(9) + NOISE, "a half-deaf leader blocked the lock for {took:?}");
    for other in cluster.others(old) {
        cluster.link(old, other).set(Mode::Pass);
    }
    cluster.must_work();
}

/// The ticks of the held lock make that follower's log the longest, and its vote is needed, so nobody else can win. With
/// this election timeout, its turn comes after 4 s of silence.
#[test]
fn a_leader_without_a_quorum_is_replaced_by_its_last_follower_even_if_that_campaigns_last() {
    let mut cluster = Setup::of(5).with_args(&["--election-ms", "3000"]).with_proxied_peers().start();
    let (old, [first, second, dead, last]) = cluster.leader_and_others();
    let held = take(&cluster.api(old), "L", secs(600));
    cluster.node(dead).kill();
    for cut in [first, second] {
        cluster.link(old, cut).set(Mode::Cut);
        cluster.link(cut, old).set(Mode::Cut);
    }
    cluster.leader_among(&[first, second, last]);
    insist(&[cluster.api(first)], secs(20), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
}

#[test]
fn a_follower_that_is_cut_off_answers_503_and_disturbs_nobody() {
    let cluster = Setup::steady(3).through_proxies().start();
    let leader = cluster.leader();
    let cut_off = cluster.others(leader)[0];
    let term = cluster.api(leader).cluster().unwrap().number("term");
    cluster.links_of(cut_off).for_each(|link| link.set(Mode::Cut));
    let held = take(&cluster.api(leader), "L", secs(60));
    let refused = cluster.api(cut_off).acquire(&json!({"name": "M"})).unwrap();
    assert_eq!(refused.status, 503, "{refused:?}");
    let stale = cluster.api(cut_off).get_stale("L").unwrap();
    assert!(stale.status == 404 || stale.body["stale"] == true, "{stale:?}");
    cluster.links_of(cut_off).for_each(|link| link.set(Mode::Pass));
    insist(&[cluster.api(cut_off)], secs(20), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
    // Pre-vote: coming back unseats nobody.
    let view = cluster.api(leader).cluster().unwrap();
    assert_eq!((view.body["leader"].as_u64(), view.number("term")), (Some(leader), term), "{view:?}");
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

#[test]
fn nodes_that_are_far_apart_work_and_fail_over_with_the_defaults() {
    let mut cluster = Setup::of(3).with_proxied_peers().start();
    for id in cluster.ids() {
        cluster.links_of(id).for_each(|link| link.delay(ms(100)));
    }
    let leader = cluster.leader();
    cluster.kill_and_restart(leader);
    cluster.wait_until_ready();
    cluster.must_work();
}

#[test]
fn a_leader_that_reaches_one_follower_does_not_block_the_majority() {
    let mut cluster = Setup::steady(5).with_proxied_peers().start();
    let (leader, [bridge, x, y, dead]) = cluster.leader_and_others();
    let held = take(&cluster.api(leader), "L", secs(600));
    cluster.node(dead).kill();
    for (from, to) in [(leader, x), (x, leader), (leader, y), (y, leader)] {
        cluster.link(from, to).set(Mode::Cut);
    }
    let majority = [bridge, x, y].map(|id| cluster.api(id));
    insist(&majority, secs(30), |api| api.renew("L", &held.token, 600_000)).must_be_ok();
}

/// A follower that has missed its leader once has ended openraft's lease for the rest of the term.
#[test]
fn a_follower_that_hears_its_leader_again_supports_no_campaign() {
    let mut cluster = Setup::steady(3).with_proxied_peers().start();
    let (leader, followers) = cluster.leader_and_others::<2>();
    let term = cluster.api(leader).cluster().unwrap().number("term");
    for follower in followers {
        cluster.link(leader, follower).set(Mode::Cut);
        eventually("it says why it has no leader", secs(30), || {
            cluster.node(follower).output().contains("a leader that can't reach this node").then_some(())
        });
        cluster.link(leader, follower).set(Mode::Pass);
        cluster.wait_until_ready();
    }
    assert_eq!(cluster.api(leader).cluster().unwrap().number("term"), term);
}

/// What elections may take there, connections may as well.
#[test]
fn a_node_behind_slow_links_with_elections_to_match_passes_requests_on() {
    let patient = ["--election-ms", "4000"];
    let mut cluster = Setup::of(3).with_proxied_peers().with_args(&patient).start();
    let (leader, [far, _]) = cluster.leader_and_others();
    for other in cluster.others(far) {
        cluster.link(far, other).delay(ms(300));
    }
    // It has no connection left.
    cluster.kill_and_restart(far);
    cluster.wait_until_ready();
    let held = take(&cluster.api(far), "L", secs(20));
    insist(&[cluster.api(leader)], secs(10), |api| api.renew("L", &held.token, 20_000)).must_be_ok();
}
