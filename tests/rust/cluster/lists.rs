//! What is held, what is waited for, and whether a fence is still in force.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::harness::api::{Api, percent_encoded};
use crate::harness::clock::{ms, now, pause_until, secs};
use crate::harness::cluster::Setup;
use crate::harness::gather::{all, client, divided, done};
use crate::harness::locker::{acquire_at_last, take};
use crate::harness::proxy::Mode;
use crate::harness::scale::scaled_len;

/// The names of all locks that begin with `prefix`, page by page from one node after the other.
fn list(apis: &[Api], prefix: &str, per_page: usize) -> Vec<String> {
    let (mut names, mut after) = (Vec::new(), String::new());
    for api in apis.iter().cycle() {
        let (prefix, after_now) = (percent_encoded(prefix), percent_encoded(&after));
        let page = api.list(&format!("prefix={prefix}&after={after_now}&limit={per_page}")).unwrap().must_be_ok();
        let locks = page.body["locks"].as_array().unwrap();
        names.extend(locks.iter().map(|lock| lock["name"].as_str().unwrap().to_owned()));
        match page.body["next"].as_str() {
            Some(next) => next.clone_into(&mut after),
            None => return names,
        }
    }
    unreachable!("no nodes were given")
}

#[test]
fn a_lock_held_throughout_is_listed_once_and_in_order_whatever_comes_and_goes() {
    let cluster = Setup::steady(3).start();
    let apis: Arc<[Api]> = cluster.apis().into();
    let (kept, stop) = (scaled_len(1_000, 20_000), Arc::new(AtomicBool::new(false)));
    let takers = Arc::clone(&apis);
    divided(kept, move |number| take(&takers[number % 3], &format!("jobs/{number}/kept"), secs(3_000)));
    let others = (0..4).map(|number| {
        let (apis, stop) = (Arc::clone(&apis), Arc::clone(&stop));
        client(move || {
            for round in 0.. {
                let held = take(&apis[round % 3], &format!("jobs/{}/{number}", round % kept), secs(60));
                apis[number % 3].release(&held.name, &held.token).unwrap().must_be_ok();
                if stop.load(Ordering::Relaxed) {
                    return;
                }
            }
        })
    });
    let others: Vec<_> = others.collect();
    let expected: BTreeSet<String> = (0..kept).map(|number| format!("jobs/{number}/kept")).collect();
    for per_page in [97, 1_000] {
        let listed = list(&apis, "jobs/", per_page);
        assert!(listed.is_sorted_by(|one, next| one < next), "out of order, or twice: {listed:?}");
        let listed: BTreeSet<String> = listed.into_iter().filter(|name| name.ends_with("kept")).collect();
        assert!(listed == expected, "{} of {kept} were listed", listed.len());
    }
    stop.store(true, Ordering::Relaxed);
    all(others);
    assert_eq!(list(&apis, "jobs/7/", 10), ["jobs/7/kept"]);
}

#[test]
fn a_fence_that_was_overtaken_is_never_said_to_be_current() {
    let cluster = Setup::of(5).through_proxies().start();
    let (old, [with_it, others @ ..]) = cluster.leader_and_others::<4>();
    let a = take(&cluster.api(old), "L", secs(2));
    for node in [old, with_it] {
        cluster.api(node).check("L", a.fence).unwrap().must_be_ok();
        for other in others {
            cluster.link(node, other).set(Mode::Cut);
            cluster.link(other, node).set(Mode::Cut);
        }
    }
    let until = now() + secs(7);
    let askers = [old, with_it].map(|node| {
        let (api, fence) = (cluster.api(node), a.fence);
        client(move || {
            let mut answers = Vec::new();
            while now() < until {
                answers.push(api.check("L", fence).unwrap());
                pause_until(now() + ms(5));
            }
            answers
        })
    });
    let apis = others.map(|node| cluster.api(node));
    let b = done(client(move || acquire_at_last(&apis, "L", secs(60), secs(30))));
    let answers: Vec<_> = all(askers.into()).into_iter().flatten().collect();
    assert!(answers.iter().any(|answer| answer.sent > b.received), "the case needs questions after B got it");
    for answer in answers.iter().filter(|answer| answer.sent > b.received) {
        assert_eq!(answer.status, 503, "it has no quorum: {answer:?}");
    }
    let said = cluster.api(others[0]);
    assert_eq!(said.check("L", a.fence).unwrap().must_be_ok().body["current"], false);
    assert_eq!(said.check("L", b.fence).unwrap().must_be_ok().body["current"], true);
}
