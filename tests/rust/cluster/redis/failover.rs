//! Redis clients while responses are lost, leaders die, and nodes are cut off.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::harness::proxy::Mode;

use super::{LISTEN, Redis};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Setup;
use crate::harness::gather::{all, client};
use crate::harness::node::Node;

#[test]
fn a_command_whose_response_is_lost_counts_once() {
    let mut cluster = Setup::steady(3).with_proxied_peers().with_args(&LISTEN).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (mut redis, mut other) = (Redis::at(&mut cluster, follower), Redis::at(&mut cluster, leader));
    let link = cluster.link(follower, leader);
    redis.check("SET held first EX 600 => +OK");

    // It is applied, and then its hold is replaced.
    link.set(Mode::StallAnswers);
    redis.send(&["SET", "L", "me", "NX", "EX", "600"]);
    eventually("it is applied", secs(20), || (other.call(&["GET", "L"]) == "me").then_some(()));
    other.check("DEL L => :1");
    link.set(Mode::Cut);
    link.set(Mode::Pass);
    assert_eq!(redis.reply(), "+OK");
    redis.check("EXISTS L => :0");

    // It is refused, and then the lock gets another holder.
    link.set(Mode::StallAnswers);
    redis.send(&["SET", "held", "me", "NX", "EX", "600"]);
    other.check("SET held second EX 600 => +OK\nSET held third EX 600 => +OK");
    link.set(Mode::Cut);
    link.set(Mode::Pass);
    assert_eq!(redis.reply(), "$-1");
}

#[test]
fn contending_clients_see_no_error_while_leaders_are_killed() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    for turn in 0..3 {
        let (leader, [follower, _]) = cluster.leader_and_others();
        let (is_done, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let clients = (0..12).map(|number| {
            let (mut redis, is_done, rounds) = (Redis::at(&mut cluster, follower), is_done.clone(), rounds.clone());
            let (own, me) = (format!("own/{number}"), format!("{turn}:{number}"));
            client(move || {
                for id in (0..).step_by(2).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    redis.check(&format!("SET {own} me NX EX 600 => +OK\nDEL {own} => :1"));
                    let (reply, id) = (redis.lock("L", &me), (turn * 12 + number) * 1_000_000 + id);
                    if !reply.starts_with(':') {
                        let replies =
                            [reply, redis.lock("L", &me), redis.unlock("L", &me, id), redis.unlock("L", &me, id + 1)];
                        assert_eq!(replies, ["$-1", "$-1", ":0", ":1"]);
                    }
                    rounds.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        let clients = clients.collect();
        let wait_for_rounds = || {
            let wanted = rounds.load(Ordering::Relaxed) + 50;
            eventually("the clients go on", secs(30), || (rounds.load(Ordering::Relaxed) > wanted).then_some(()));
        };
        wait_for_rounds();
        cluster.node(leader).kill();
        wait_for_rounds();
        is_done.store(true, Ordering::Relaxed);
        all(clients);
        cluster.node(leader).start();
        cluster.wait_until_ready();
    }
}

#[test]
fn a_node_without_a_leader_sheds_its_clients_until_it_has_one() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (_, [follower, _]) = cluster.leader_and_others();
    let [mut busy, mut idle] = [(); 2].map(|()| Redis::at(&mut cluster, follower));
    idle.check("SUBSCRIBE app-channel => [subscribe app-channel :1]");
    cluster.each(&cluster.others(follower), Node::kill);
    eventually("it knows", secs(30), || (!cluster.api(follower).is_ready()).then_some(()));
    busy.check("SET L me NX EX 600 => -LOADING Lockstead has no leader");
    assert_eq!([idle.reply(), busy.reply()], ["", ""]);
    assert_ne!(Redis::at(&mut cluster, follower).call(&["PING"]), "+PONG");

    cluster.each(&cluster.others(follower), Node::start);
    cluster.wait_until_ready();
    Redis::at(&mut cluster, follower).check("SET L me NX EX 600 => +OK");
}
