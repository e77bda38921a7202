//! Shared locks, semaphores and several locks at once, through all nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client, done};
use crate::harness::http::Answer;
use crate::harness::scale::scaled;

fn with(mut body: Value, more: &Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

fn take(api: &Api, terms: &Value) -> Answer {
    api.acquire(&with(json!({"ttl_ms": 60_000, "wait_ms": 60_000}), terms)).unwrap().must_be_ok()
}

fn refuse(api: &Api, terms: &Value) -> Value {
    api.acquire(terms).unwrap().must_be(409, "held").body["error"].clone()
}

fn release(api: &Api, grant: &Answer) {
    api.release(grant.string("name"), grant.string("token")).unwrap().must_be_ok();
}

/// So many clients repeat `work`, with their number, until `main` has returned.
fn beside(cluster: &Cluster, clients: usize, work: impl Fn(&Api, usize) + Send + Sync + 'static, main: impl FnOnce()) {
    let (apis, shared) = (cluster.apis(), Arc::new((work, AtomicBool::new(false))));
    let start = |number: usize| {
        let (api, shared) = (apis[number % apis.len()], Arc::clone(&shared));
        client(move || {
            while !shared.1.load(SeqCst) {
                shared.0(&api, number);
            }
        })
    };
    let running = (0..clients).map(start).collect();
    main();
    shared.1.store(true, SeqCst);
    all(running);
}

/// Counts `permits` in while their holder asks the cluster something, then releases them.
fn work(api: &Api, grant: &Answer, inside: &AtomicU64, permits: u64, limit: u64) {
    assert!(inside.fetch_add(permits, SeqCst) + permits <= limit, "too many permits are taken");
    assert_eq!(api.check(grant.string("name"), grant.number("fence")).unwrap().body["current"], true);
    inside.fetch_sub(permits, SeqCst);
    release(api, grant);
}

#[test]
fn a_writer_is_alone_and_is_not_starved_by_fifty_readers() {
    let (cluster, inside) = (Setup::steady(3).start(), Arc::new(AtomicU64::new(0)));
    let of_readers = Arc::clone(&inside);
    let read = move |api: &Api, _| work(api, &take(api, &json!({"name": "L", "mode": "shared"})), &of_readers, 1, 50);
    beside(&cluster, 50, read, || {
        let api = cluster.api(2);
        for _ in 0..scaled(10, 1_000) {
            work(&api, &take(&api, &json!({"name": "L"})), &inside, 50, 50);
        }
    });
}

#[test]
fn many_permits_are_served_in_turn_and_those_of_the_dead_come_back() {
    let (cluster, inside) = (Setup::steady(3).start(), Arc::new(AtomicU64::new(0)));
    let cycles = Arc::new(AtomicU64::new(0));
    let (of_small, counted) = (Arc::clone(&inside), Arc::clone(&cycles));
    let small = move |api: &Api, _| {
        if counted.fetch_add(1, SeqCst) % 200 == 100 {
            take(api, &json!({"name": "L", "limit": 8, "ttl_ms": 700}));
        } else {
            work(api, &take(api, &json!({"name": "L", "limit": 8})), &of_small, 1, 8);
        }
    };
    let api = cluster.api(3);
    beside(&cluster, 64, small, || {
        while cycles.load(SeqCst) < scaled(150, 10_000) {
            work(&api, &take(&api, &json!({"name": "L", "permits": 5, "limit": 8})), &inside, 5, 8);
        }
    });
    take(&api, &json!({"name": "L", "permits": 8, "limit": 8}));
}

#[test]
fn sets_in_any_order_are_granted_whole_and_never_deadlock() {
    let (cluster, inside) = (Setup::steady(3).start(), Arc::new([const { AtomicU64::new(0) }; 3]));
    let hold = move |api: &Api, number: usize| {
        let names = ["ab", "ba", "bc", "ca", "a", "b", "c"][number % 7];
        let list: Vec<_> = names.chars().collect();
        let grant = take(api, &if list.len() == 1 { json!({"name": names}) } else { json!({"names": list}) });
        let counters = || names.bytes().map(|name| &inside[usize::from(name - b'a')]);
        assert!(counters().all(|counter| counter.fetch_add(1, SeqCst) == 0), "two holders");
        assert_eq!(
            api.renew(&names[names.len() - 1..], grant.string("token"), 90_000).unwrap().body["fence"],
            grant.body["fence"]
        );
        counters().for_each(|counter| counter.store(0, SeqCst));
        release(api, &grant);
    };
    beside(&cluster, 20, hold, || {
        let api = cluster.api(1);
        for _ in 0..scaled(5, 100) {
            let page = api.list("").unwrap().must_be_ok().body.clone();
            let holders = || page["locks"].as_array().unwrap().iter().map(|lock| (&lock["name"], &lock["holders"][0]));
            for (_, holder) in holders() {
                let under = holders().filter(|(_, other)| other["fence"] == holder["fence"]).map(|(name, _)| name);
                assert!(under.eq(holder["names"].as_array().unwrap()), "{page}");
            }
            release(&api, &take(&api, &json!({"names": ["c", "a", "b"]})));
        }
    });
}

#[test]
fn wrong_terms_are_refused_with_their_field_and_leave_nothing() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let names = |count: usize, bytes: usize| (0..count).map(|number| format!("{number:0bytes$}")).collect::<Vec<_>>();
    for (body, status, code, field) in [
        (json!({"names": names(65, 2)}), 400, "invalid_name", "names"),
        (json!({"names": ["a"]}), 400, "invalid_name", "names"),
        (json!({"names": ["a", "b", "a"]}), 400, "invalid_name", "names"),
        (json!({"names": ["a", ""]}), 400, "invalid_name", "names"),
        (json!({"names": "ab"}), 400, "invalid_name", "names"),
        (json!({"name": "a", "names": ["a", "b"]}), 400, "invalid_name", "names"),
        (json!({"mode": "shared"}), 400, "invalid_name", "name"),
        (json!({"names": names(64, 1_024)}), 413, "too_large", ""),
        (json!({"names": names(64, 321)}), 413, "too_large", "names"),
        (json!({"names": ["a", "b"], "wait_ms": 60_001}), 400, "invalid_wait", "wait_ms"),
        (json!({"name": "a", "mode": "read"}), 400, "invalid_field", "mode"),
        (json!({"name": "a", "mode": "shared", "limit": 2}), 400, "invalid_field", "mode"),
        (json!({"name": "a", "permits": 2}), 400, "invalid_field", "limit"),
        (json!({"name": "a", "limit": 0}), 400, "invalid_field", "limit"),
        (json!({"name": "a", "limit": 1_000_001}), 400, "invalid_field", "limit"),
        (json!({"name": "a", "limit": 2, "permits": 3}), 400, "invalid_field", "permits"),
        (json!({"name": "a", "limit": 2, "permits": 0}), 400, "invalid_field", "permits"),
        (json!({"name": "a", "limit": 2, "unless_done": true}), 400, "invalid_field", "unless_done"),
    ] {
        let refused = api.acquire(&with(json!({"wait_ms": 1_000}), &body)).unwrap().must_be(status, code);
        assert_eq!(refused.body["error"]["field"].as_str().unwrap_or_default(), field, "{:.80}", body.to_string());
    }
    assert_eq!((api.list("").unwrap().body["locks"].clone(), cluster.waiting()), (json!([]), 0));
    assert_eq!(take(&api, &json!({"names": names(64, 320)})).body["names"], json!(names(64, 320)));
}

#[test]
fn limits_delays_and_owners_follow_the_terms() {
    let cluster = Setup::steady(3).start();
    let api = cluster.api(cluster.leader_and_others::<2>().1[0]);
    let of = |limit: u64| json!({"name": "gpu", "limit": limit});
    let mut holders: Vec<_> = [4, 8, 8, 8].iter().map(|limit| take(&api, &of(*limit))).collect();
    let full = refuse(&api, &of(8));
    assert_eq!(
        (&full["permits_taken"], &full["holders"][0]["limit"], &full["holders"][0]["mode"]),
        (&json!(4), &json!(4), &json!("shared"))
    );
    release(&api, &holders.remove(0));
    holders.extend((0..5).map(|_| take(&api, &of(8))));
    assert_eq!(refuse(&api, &of(8))["holder_count"], 8);
    let alone = client(move || take(&api, &json!({"name": "gpu"})));
    cluster.wait_until_waiting(1);
    release(&api, &holders.remove(0));
    assert_eq!(refuse(&api, &of(8))["queue_len"], 1);
    for holder in &holders {
        release(&api, holder);
    }
    assert_eq!(api.get("gpu").unwrap().body["holders"][0]["fence"], done(alone).body["fence"]);

    let reader = json!({"name": "cfg", "mode": "shared"});
    let dead = take(&api, &with(json!({"ttl_ms": 500, "delay_ms": 3_000}), &reader));
    eventually("a cooldown", secs(10), || api.get("cfg").unwrap().body["holders"][0]["cooldown"].as_object().map(drop));
    release(&api, &api.acquire(&reader).unwrap().must_be_ok());
    assert!(take(&api, &json!({"name": "cfg"})).received.duration_since(dead.sent) >= ms(3_500));

    let mine = |terms: Value| with(json!({"owner": "o"}), &terms);
    let shared = take(&api, &mine(json!({"names": ["y", "x"], "mode": "shared"})));
    assert_eq!((shared.string("name"), &shared.body["names"]), ("y", &json!(["y", "x"])));
    for other in [
        json!({"names": ["x", "y"]}),
        json!({"name": "x", "mode": "shared"}),
        json!({"names": ["w", "y"], "mode": "shared"}),
    ] {
        assert_eq!(refuse(&api, &mine(other))["holders"][0]["fence"], shared.body["fence"]);
    }
    let again = take(&api, &mine(json!({"names": ["x", "y"], "mode": "shared"})));
    assert_eq!((again.string("token"), &again.body["renewed"]), (shared.string("token"), &json!(true)));
    assert_eq!(api.break_lock("y", shared.number("fence"), true).unwrap().body["names"], json!(["x", "y"]));
    api.get("x").unwrap().must_be(404, "not_held");
}

#[test]
fn locks_max_counts_each_name_through_a_snapshot_a_failover_and_a_lower_limit() {
    let mut cluster = Setup::of(3).with_args(&["--locks-max", "10"]).start();
    let api = cluster.api(1);
    let nine =
        take(&api, &json!({"names": (0..9).map(|number| number.to_string()).collect::<Vec<_>>(), "ttl_ms": 3_000}));
    let error =
        api.acquire(&json!({"names": ["a", "b"]})).unwrap().must_be(429, "limit_exceeded").body["error"].clone();
    assert_eq!((&error["limit"], &error["current"]), (&json!(10), &json!(9)));
    let leader = cluster.leader();
    cluster.kill_and_restart(leader);
    cluster.wait_until_ready();
    eventually("the set expires", secs(20), || {
        (api.check("8", nine.number("fence")).ok()?.body["current"] == false).then_some(())
    });
    let ask = |number| {
        client(move || {
            api.acquire(&json!({"names": [format!("a{number}"), format!("b{number}")], "limit": 3, "ttl_ms": 600_000}))
                .unwrap()
        })
    };
    let (granted, refused): (Vec<_>, Vec<_>) =
        all((0..100).map(ask).collect()).into_iter().partition(|answer| answer.status == 200);
    assert!(granted.len() == 5 && refused.iter().all(|answer| answer.status == 429), "{granted:?} {refused:?}");

    api.snapshot().unwrap().must_be_ok();
    cluster.kill_all();
    cluster.each(&[1, 2, 3], |node| node.set_option("--locks-max", "5"));
    cluster.start_all();
    cluster.wait_until_ready();
    for (released, grant) in granted.iter().enumerate() {
        let second = grant.body["names"][1].as_str().unwrap();
        assert_eq!(api.get(second).unwrap().body["holders"][0]["limit"], 3);
        api.renew(second, grant.string("token"), 600_000).unwrap().must_be_ok();
        let more = api.acquire(&json!({"name": "more", "owner": "o"})).unwrap();
        assert_eq!(more.status, if released < 3 { 429 } else { 200 });
        release(&api, grant);
    }
}
