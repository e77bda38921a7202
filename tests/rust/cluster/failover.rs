//! A held lock outlives dead nodes, and changes of the leader.

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;
use crate::harness::gather::{client, done};
use crate::harness::history::History;
use crate::harness::locker::{acquire_at_last, insist, take};

#[test]
fn a_held_lock_outlives_the_kill_of_its_leader() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let survivors = cluster.apis_without(leader);
    let history = History::default();
    let held = take(&cluster.api(leader), "L", secs(5));
    let waiter = {
        let apis = survivors.clone();
        client(move || acquire_at_last(&apis, "L", secs(5), secs(30)))
    };
    cluster.wait_until_waiting(1);

    cluster.node(leader).kill();
    let renewal = insist(&survivors, secs(10), |api| api.patient_for(secs(1)).renew("L", &held.token, 5_000));
    let renewed = held.renewed(&renewal.must_be_ok());
    let seen = insist(&survivors, secs(5), |api| api.get("L")).must_be_ok();
    assert_eq!(seen.holder_fences(), [held.fence]);

    let next = done(waiter);
    history.note(&renewed, None);
    history.note(&next, None);
    history.check();
    next.must_follow(&renewed);
    insist(&survivors, secs(5), |api| api.renew("L", &held.token, 5_000)).must_be(409, "not_holder");
}

#[test]
fn a_held_lock_outlives_the_kill_of_all_nodes() {
    let mut cluster = Cluster::start(3);
    let apis = cluster.apis();
    let held = take(&apis[0], "L", secs(60));
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(insist(&apis, secs(30), |api| api.get("L")).must_be_ok().holder_fences(), [held.fence]);
    insist(&apis, secs(5), |api| api.renew("L", &held.token, 60_000)).must_be_ok();
    insist(&apis, secs(5), |api| api.release("L", &held.token)).must_be_ok();
    assert!(acquire_at_last(&apis, "L", secs(5), secs(15)).fence > held.fence);
}

#[test]
fn a_held_lock_goes_along_to_a_voter_that_restarts_with_a_higher_priority() {
    let mut cluster = Cluster::start(3);
    let (leader, [_, preferred]) = cluster.leader_and_others();
    let held = take(&cluster.api(leader), "L", secs(120));
    cluster.node(preferred).add_args(&["--leader-priority=2".to_owned()]);
    cluster.kill_and_restart(preferred);
    eventually("it leads", secs(60), || cluster.api(leader).role_of(preferred).filter(|role| role == "leader"));
    insist(&cluster.apis(), secs(10), |api| api.renew("L", &held.token, 5_000)).must_be_ok();
}
