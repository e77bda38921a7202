//! Locks that are broken, and locks that stay taken for a while after they were lost.

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::clock::{LATE_MAX, eventually, ms, noise, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::{all, client, done};
use crate::harness::locker::{Held, acquire_at_last, insist, take};
use crate::harness::scale::scaled_len;

#[test]
fn a_broken_lock_goes_to_nobody_while_its_holder_may_count_on_it() {
    let mut cluster = Cluster::start(3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    let held = take(&cluster.api(leader), "L", secs(4));
    let apis = cluster.apis();
    let next = client(move || acquire_at_last(&apis, "L", secs(20), secs(60)));
    cluster.wait_until_waiting(1);
    let broken = cluster.api(follower).break_lock("L", held.fence, false).unwrap().must_be_ok();
    assert!((1..=4_000).contains(&broken.number("free_in_ms")), "{broken:?}");
    cluster.api(leader).renew("L", &held.token, 4_000).unwrap().must_be(409, "not_holder");
    let seen = cluster.api(follower).get("L").unwrap().must_be_ok();
    assert_eq!(seen.body["holders"][0]["cooldown"], json!({"why": "broken", "reason": "stuck"}), "{seen:?}");
    done(next).must_follow(&held);
    let said = format!("object=lock \"L\" with fence {}: \"stuck\"", held.fence);
    eventually("the log says so", secs(10), || cluster.node(follower).output().contains(&said).then_some(()));
}

#[test]
fn a_lock_whose_holder_is_dead_is_free_at_once() {
    let cluster = Cluster::start(3);
    let held = take(&cluster.apis()[0], "L", secs(600));
    let apis = cluster.apis();
    let next = client(move || acquire_at_last(&apis, "L", secs(20), secs(60)));
    cluster.wait_until_waiting(1);
    cluster.apis()[1].break_lock("L", held.fence + 1, true).unwrap().must_be(409, "not_holder");
    let broken = cluster.apis()[1].break_lock("L", held.fence, true).unwrap().must_be_ok();
    assert_eq!(broken.number("free_in_ms"), 0);
    let next = done(next);
    assert!(next.fence > held.fence && next.received <= broken.received + noise(), "{broken:?}, {next:?}");
}

#[test]
fn each_break_has_its_own_entry_in_the_history() {
    let mut cluster = Setup::of(1).with_args(&["--log-locks", "*"]).start();
    let api = cluster.api(1);
    let run = json!({"name": "L", "ttl_ms": 600_000, "schedule": "@yearly"});
    let held = Held::from(&api.acquire(&run).unwrap());
    let break_it = |reason: &str, is_dead: bool| {
        let body = json!({"name": "L", "fence": held.fence, "reason": reason, "holder_is_dead": is_dead});
        api.post("/v1/admin/locks/break", &body).unwrap()
    };
    break_it(" \t\u{3000}", false).must_be(400, "invalid_field");
    for reason in ["it hangs", "it hangs", "it still hangs"] {
        assert!(break_it(reason, false).must_be_ok().number("free_in_ms") > 300_000);
    }
    assert_eq!(api.get("L").unwrap().body["holders"][0]["cooldown"]["reason"], "it still hangs");
    break_it("its host is off", true).must_be_ok();

    let history = api.read("/v1/locks/history?name=L").unwrap().must_be_ok();
    let entries = history.body["holds"].as_array().unwrap().iter();
    let entries = entries.map(|it| json!([it["fence"], it["why"], it["reason"], it["holder_is_dead"], it["result"]]));
    let expected = [
        json!([held.fence, "broken", "its host is off", true, null]),
        json!([held.fence, "broken", "it still hangs", false, null]),
        json!([held.fence, "broken", "it hangs", false, "broken"]),
    ];
    assert_eq!(entries.collect::<Vec<_>>(), expected);
    let said = "reason=\"its host is off\" holder_is_dead=true";
    eventually("the log says so", secs(10), || cluster.node(1).output().contains(said).then_some(()));
    let refusal = api.renew("L", &held.token, 4_000).unwrap().must_be(409, "not_holder");
    assert_eq!(
        refusal.body["error"]["ended"]["reason"], "it hangs",
        "the holder hears of the break that ended its hold"
    );
}

#[test]
fn a_break_during_a_delay_is_in_the_history_and_keeps_the_delay() {
    let cluster = Cluster::start(1);
    let api = cluster.api(1);
    let held =
        Held::from(&api.acquire(&json!({"name": "L", "owner": "o", "ttl_ms": 500, "delay_ms": 60_000})).unwrap());
    eventually("the hold has expired", secs(10), || {
        (api.get("L").ok()?.body["holders"][0]["cooldown"]["why"] == "expired").then_some(())
    });
    let broken = api.break_lock("L", held.fence, false).unwrap().must_be_ok();
    assert!((30_000..=61_000).contains(&broken.number("free_in_ms")), "{broken:?}");
    api.acquire(&json!({"name": "L"})).unwrap().must_be(409, "held");
    let history = api.read("/v1/locks/history?name=L").unwrap().must_be_ok();
    let endings: Vec<_> = history.body["holds"].as_array().unwrap().iter().map(|entry| &entry["why"]).collect();
    assert_eq!(endings, ["broken", "expired"]);
    let refusal = api.post("/v1/locks/renew", &json!({"name": "L", "owner": "o"})).unwrap().must_be(409, "not_holder");
    assert_eq!(refusal.body["error"]["ended"]["why"], "expired");
}

/// All that a node has of it is the log, and that is read anew.
#[test]
fn a_delay_outlasts_a_restart_of_all_nodes_a_purged_log_and_a_change_of_leader() {
    let delay = secs(5);
    let mut cluster = Cluster::start(3);
    let body = json!({"name": "L", "ttl_ms": 500, "delay_ms": 5_000});
    let held = Held::from(&cluster.apis()[0].acquire(&body).unwrap());
    let expired = eventually("the hold has expired", secs(10), || {
        let seen = cluster.apis()[0].get("L").ok()?;
        (seen.body["holders"][0]["cooldown"]["why"] == "expired").then_some(seen)
    });
    insist(&cluster.apis(), secs(20), Api::snapshot).must_be_ok();
    cluster.kill_all();
    cluster.start_all();
    let led_again = cluster.when_led_again(&cluster.ids());
    let next = acquire_at_last(&cluster.apis(), "L", secs(5), secs(60));
    assert!(next.received >= held.earliest_end() + delay, "within the delay: {held:?}, then {next:?}");
    let leaderless = led_again.duration_since(expired.sent);
    let late = next.received.saturating_duration_since(expired.received + delay);
    assert!(late <= leaderless + LATE_MAX + noise(), "late by {late:?}, {leaderless:?} without a leader");
}

/// One client after the other gets a lock, and is broken. Every second one is said to be dead.
fn break_one_after_the_other(apis: &[Api], lock: &str, times: usize) {
    let mut last: Option<Held> = None;
    for number in 0..times {
        let holder_is_dead = number % 2 == 1;
        let held = acquire_at_last(apis, lock, secs(1), secs(60));
        if let Some(last) = &last {
            assert!(held.fence > last.fence && held.received >= last.earliest_end(), "two holders: {last:?}, {held:?}");
        }
        let broken = insist(apis, secs(30), |api| api.break_lock(lock, held.fence, holder_is_dead));
        // A try before may have ended it already.
        assert!(broken.status == 200 || broken.code() == "not_holder", "{broken:?}");
        insist(apis, secs(30), |api| api.renew(lock, &held.token, 1_000)).must_be(409, "not_holder");
        last = (!holder_is_dead).then_some(held);
    }
}

#[test]
fn breaks_over_changes_of_leader_let_no_two_in_and_leave_no_lock_taken() {
    let (cluster, times) = (Cluster::start(3), scaled_len(6, 125));
    let apis = cluster.apis();
    let breakers = (0..8).map(|number| {
        let apis = apis.clone();
        client(move || break_one_after_the_other(&apis, &format!("L{number}"), times))
    });
    let breakers: Vec<_> = breakers.collect();
    while breakers.iter().any(|breaker| !breaker.is_finished()) {
        insist(&apis, secs(20), |api| api.transfer(None)).must_be_ok();
        std::thread::sleep(ms(700));
    }
    all(breakers);
    eventually("no lock is taken", secs(20), || {
        apis.iter().all(|api| api.cluster().is_ok_and(|view| view.number("live_records") == 0)).then_some(())
    });
}
