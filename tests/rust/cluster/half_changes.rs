//! The leader dies while a change of the members is under way.

use std::time::Duration;

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::clock::{eventually, ms, now, pause_until, secs};
use crate::harness::cluster::Setup;
use crate::harness::gather::{client, done};
use crate::harness::http::Answer;
use crate::harness::locker::{insist, take};
use crate::harness::proxy::Mode;

/// How late bytes come to a node where a change has to be caught before that node has it.
const BEHIND: Duration = ms(600);
/// Where bytes come so late, everything takes its time.
const PATIENT: [&str; 2] = ["--election-ms", "12000"];

/// The log index of the membership that a node has.
fn membership_index(view: &Answer) -> u64 {
    let (_, index) = view.string("membership").split_once('-').expect("<term>-<index>");
    index.parse().expect("an index")
}

#[test]
fn a_demotion_whose_leader_dies_is_finished_by_the_next_one() {
    let mut cluster = Setup::steady(5).with_proxied_peers().start();
    let (leader, [unheard, unheard_too, heard, leaving]) = cluster.leader_and_others();
    let (asked, survivors) = (cluster.api(heard), cluster.apis_without(leader));
    let held = take(&asked, "L", secs(300));
    // The leader has three of the five old voters, and two of the four new ones.
    for unheard in [unheard, unheard_too] {
        cluster.link(leader, unheard).set(Mode::StallAnswers);
    }
    let body = json!({"force": asked.cluster().unwrap().string("cluster_id"), "wait_ms": 20_000});
    let demotion = client(move || asked.membership("POST", &format!("/v1/admin/members/{leaving}/demote"), &body));
    let logged = eventually("the change is logged and not committed", secs(20), || {
        let view = cluster.api(leader).cluster().ok()?;
        Some(membership_index(&view)).filter(|logged| *logged > view.number("committed"))
    });
    let index_at = |api: &Api| membership_index(&api.cluster().unwrap());
    eventually("another node has it", secs(20), || (index_at(&asked) == logged).then_some(()));
    cluster.node(leader).kill();
    cluster.links_of(leader).for_each(|link| link.set(Mode::Pass));

    done(demotion).expect("whoever asked another node is answered").must_be_ok();
    let is_finished = |api: &Api| index_at(api) > logged && api.role_of(leaving).as_deref() == Some("learner");
    eventually("all show it as a learner", secs(30), || survivors.iter().all(is_finished).then_some(()));
    let repeated = asked.demote(leaving).unwrap().must_be_ok();
    assert_eq!(repeated.body["changed"], false, "{repeated:?}");
    eventually("it votes again", secs(60), || asked.promote(leaving).ok().filter(|answer| answer.status == 200));
    cluster.node(leader).start();
    cluster.wait_until_ready();
    held.renewed(&insist(&survivors, secs(15), |api| api.renew("L", &held.token, 60_000)));
    cluster.must_work();
}

#[test]
fn a_new_node_whose_vote_died_with_the_leader_asks_for_it_once_more() {
    let mut cluster = Setup::of(3).with_proxied_peers().with_args(&PATIENT).start();
    let (leader, others) = cluster.leader_and_others::<2>();
    for other in others {
        cluster.link(leader, other).delay(BEHIND);
    }
    let joiner = cluster.start_joiner();
    let votes = |at: &Api| at.role_of(joiner).is_some_and(|role| role != "learner");
    eventually("it has the entry that makes it a voter", secs(30), || votes(&cluster.api(joiner)).then_some(()));
    cluster.links_of(leader).for_each(|link| link.set(Mode::Cut));
    let apis = others.map(|id| cluster.api(id));
    assert!(!apis.iter().any(votes), "the case needs a change that only the leader and the new node have");
    cluster.node(leader).kill();
    eventually("it has no answer to its call", secs(5), || {
        cluster.node(joiner).output().contains("not joined yet").then_some(())
    });
    // It has to ask once more while it has that entry; if it does not, the case is easier.
    pause_until(now() + ms(500));
    // With more in its log than the others, it would lead them.
    cluster.node(joiner).freeze();
    cluster.leader_among(&others);
    cluster.node(joiner).thaw();
    eventually("it waits until all voters answer", secs(30), || {
        cluster.node(joiner).output().contains(&format!("as long as node {leader} does not answer")).then_some(())
    });
    assert!(!apis.iter().any(votes), "a voter more while one is silent");
    cluster.links_of(leader).for_each(|link| link.set(Mode::Pass));
    cluster.node(leader).start();
    eventually("it has its vote from the next leader", secs(60), || apis.iter().all(votes).then_some(()));
    cluster.wait_until_ready();
    cluster.must_work();
}

/// The leader dies as soon as the new node has the entry that adds it, which the other voters get late.
fn check_a_new_node_outlives_the_leader(options: &[&str], role: &str) {
    let mut cluster = Setup::of(3).with_proxied_peers().with_args(&PATIENT).start();
    let (leader, others) = cluster.leader_and_others::<2>();
    for other in others {
        cluster.link(leader, other).delay(BEHIND);
    }
    let joiner = cluster.start_joiner_with(options);
    eventually("it has the entry that adds it", secs(30), || cluster.api(joiner).role_of(joiner));
    cluster.links_of(leader).for_each(|link| link.set(Mode::Cut));
    // Without a restart, its first attempt to join might succeed with the next leader.
    cluster.node(joiner).kill();
    cluster.node(leader).kill();
    cluster.node(joiner).start();
    let next = cluster.leader_among(&others);
    for link in cluster.links_of(leader) {
        link.set(Mode::Pass);
        link.delay(Duration::ZERO);
    }
    cluster.node(leader).start();
    let has_role = || cluster.api(next).role_of(joiner).filter(|shown| shown == role);
    eventually("the next leader knows it", secs(60), has_role);
    cluster.must_work();
}

#[test]
fn a_new_voter_that_has_the_log_joins_although_the_leader_dies() {
    check_a_new_node_outlives_the_leader(&[], "follower");
}

#[test]
fn a_new_learner_that_has_the_log_joins_although_the_leader_dies() {
    check_a_new_node_outlives_the_leader(&["--learner"], "learner");
}
