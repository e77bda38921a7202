//! Many waiters on one lock.

use std::time::Duration;

use crate::harness::clock::{as_ms, judges_lateness, ms, noise, now, pause_until, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{all, client};
use crate::harness::history::History;
use crate::harness::locker::{Held, take, waiting_body};
use crate::harness::node::Node;
use crate::harness::scale::{scaled, scaled_len};

/// The most that the median hand-over takes on an idle machine.
const HAND_OVER_MAX: Duration = ms(100);

#[test]
fn a_herd_gets_the_lock_one_by_one_with_short_hand_overs() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    let first = take(&apis[0], "L", secs(120));
    let waiters = scaled_len(100, 1_000);
    let herd: Vec<_> = (0..waiters)
        .map(|at| {
            let api = apis[at % apis.len()];
            client(move || {
                let held = Held::from(&api.acquire(&waiting_body("L", secs(60), secs(280))).unwrap().must_be_ok());
                pause_until(held.received + ms(1));
                let released = now();
                api.release("L", &held.token).unwrap().must_be_ok();
                (held, released)
            })
        })
        .collect();
    cluster.wait_until_waiting(waiters);
    let before = cluster.api(1).cluster().unwrap().number("last_log");
    apis[0].release("L", &first.token).unwrap().must_be_ok();
    let mut grants = all(herd);
    let entries = cluster.api(1).cluster().unwrap().number("last_log") - before;

    grants.sort_by_key(|(held, _)| held.fence);
    let history = History::default();
    for (held, released) in &grants {
        history.note(held, Some(*released));
    }
    history.check();
    let hand_over = |pair: &[(Held, _)]| pair[1].0.received.saturating_duration_since(pair[0].1);
    let mut hand_overs: Vec<Duration> = grants.windows(2).map(hand_over).collect();
    hand_overs.sort();
    let [median, p99] = [50, 99].map(|percent| hand_overs[hand_overs.len() * percent / 100]);
    let median_max = if judges_lateness() { HAND_OVER_MAX } else { noise() };
    assert!(median <= median_max && p99 <= HAND_OVER_MAX + noise(), "median {median:?}, p99 {p99:?}");
    // One entry for each hand-over; the ticks of slow moments come on top.
    let ticks = as_ms(hand_overs.iter().sum()) / 250 + 10;
    let entries_max = u64::try_from(waiters).unwrap() + 1 + ticks;
    assert!(entries <= entries_max, "{entries} entries for {waiters} hand-overs");
}

#[test]
fn idle_waiters_cost_no_processor_time() {
    let cluster = Cluster::start(3);
    let apis = cluster.apis();
    take(&apis[0], "L", secs(120));
    let cpu_over = |length: Duration| {
        let before: Duration = cluster.nodes().map(Node::cpu_time).sum();
        pause_until(now() + length);
        cluster.nodes().map(Node::cpu_time).sum::<Duration>().saturating_sub(before)
    };
    let length = secs(scaled(2, 60));
    let without = cpu_over(length);
    let waiting: Vec<_> = (0..200)
        .map(|at| apis[at % apis.len()].start_acquire(&waiting_body("L", secs(5), secs(200))).unwrap())
        .collect();
    cluster.wait_until_waiting(200);
    let with = cpu_over(length);
    let cost = with.saturating_sub(without);
    assert!(cost <= length / 8, "200 idle waiters cost {cost:?} in {length:?}, the cluster alone {without:?}");
    drop(waiting);
    cluster.wait_until_waiting(0);
}
