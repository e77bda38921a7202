//! Locks that renew themselves, as programs use them: the client library against real nodes.

use std::future::Future;
use std::time::Duration;

use lockstead_client::{Client, ClientConfig, Endpoint, Guard, Wait};
use rustix::process::Signal;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::harness::api::{Api, fresh_request_id};
use crate::harness::clock::{eventually, ms, noise, now, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::gather::client;
use crate::harness::proxy::Mode;
use crate::harness::scale::scaled;

/// Unlike `Client::connect`, it takes no credentials from the environment.
fn connect(apis: &[Api]) -> Client {
    let addresses: Vec<String> = apis.iter().map(|api| api.address.to_string()).collect();
    Client::new(Endpoint::parse_list(&addresses.join(",")).unwrap(), ClientConfig::default())
}

/// The fence of the next grant of a lock, asked for in a thread of its own.
fn next_fence(api: Api, name: &str) -> std::thread::JoinHandle<u64> {
    let body = json!({"name": name, "ttl_ms": 60_000, "wait_ms": 60_000});
    client(move || api.acquire(&body).unwrap().must_be_ok().number("fence"))
}

/// What a task brings back, which must not take for ever.
async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(secs(30), what).await.expect("an end within 30 s")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_guard_is_lost_and_every_waiter_is_served_while_each_node_dies_in_turn() {
    let mut cluster = Cluster::start(3);
    let client = connect(&cluster.apis());
    let mut guards: Vec<(Guard, JoinHandle<Guard>)> = Vec::new();
    for number in 0..scaled(20, 100) {
        // On an overloaded machine, a failover and the next renewal can take 4 s.
        let lock = client.lock(format!("L{number}")).ttl(secs(12));
        let guard = lock.acquire().await.unwrap();
        let waits = lock.wait(Wait::Forever);
        guards.push((guard, tokio::spawn(async move { waits.acquire().await.unwrap() })));
    }
    cluster.wait_until_waiting(guards.len());
    let check_held = |when: &str| {
        for (guard, _) in &guards {
            assert!(guard.is_held(), "{} is lost {when}: {:?}", guard.name(), guard.lost_reason());
        }
    };
    for _ in 0..scaled(1, 60) {
        for id in cluster.ids() {
            let killed = cluster.kill_and_restart(id);
            cluster.wait_until_ready();
            check_held(&format!("{:?} after node {id} was killed", killed.elapsed()));
        }
        let leader = cluster.leader();
        let stopped = now();
        cluster.node(leader).signal(Signal::TERM);
        cluster.node(leader).wait_for_exit(secs(20));
        cluster.node(leader).start();
        cluster.wait_until_ready();
        check_held(&format!("{:?} after the leader {leader} was stopped", stopped.elapsed()));
        // The restarts may all fit into one TTL, so only a further renewal shows that the guards have survived them.
        let deadlines = || guards.iter().map(|(guard, _)| now() + guard.lease().valid_for());
        let before: Vec<_> = deadlines().collect();
        eventually("each guard is renewed", secs(30), || {
            check_held("after the restarts");
            deadlines().zip(&before).all(|(deadline, before)| deadline > *before + secs(1)).then_some(())
        });
    }
    for (guard, waiter) in guards {
        let fence = guard.fence();
        assert!(guard.is_held(), "{} is lost before its release: {:?}", guard.name(), guard.lost_reason());
        guard.release().await.unwrap();
        let next = soon(waiter).await.unwrap();
        assert!(next.is_held() && next.fence() > fence);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guard_that_is_cut_off_is_lost_before_anybody_else_has_the_lock() {
    let cluster = Setup::of(3).through_proxies().start();
    let client = connect(&cluster.apis());
    let direct = cluster.nodes().next().unwrap().api();
    let mut guards = Vec::new();
    for number in 0..scaled(10, 100) {
        let name = format!("L{number}");
        let guard = client.lock(&name).ttl(secs(4)).acquire().await.unwrap();
        guards.push((guard, next_fence(direct, &name)));
    }
    cluster.wait_until_waiting(guards.len());
    cluster.client_links().for_each(|link| link.set(Mode::Stall));
    let ends = guards.into_iter().map(|(guard, next)| {
        tokio::task::spawn_blocking(move || {
            let fence = next.join().unwrap();
            assert!(!guard.is_held(), "two hold the lock");
            assert!(fence > guard.fence());
            guard
        })
    });
    for end in ends.collect::<Vec<_>>() {
        soon(soon(end).await.unwrap().lost()).await;
    }
}

/// Answers take about as long as the TTL.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_that_races_the_end_never_leaves_two_holders() {
    let cluster = Setup::of(1).through_proxies().start();
    let client = connect(&cluster.apis());
    let direct = cluster.nodes().next().unwrap().api();
    for round in 0..scaled(6, 60) {
        let name = format!("L{round}");
        let guard = client.lock(&name).ttl(ms(400)).acquire().await.unwrap();
        cluster.client_links().for_each(|link| link.delay(ms(60 + 10 * (round % 12))));
        let next = next_fence(direct, &name);
        let is_granted = || next.is_finished();
        let until = now() + ms(800);
        eventually("the race is over", secs(20), || (is_granted() || now() > until).then_some(()));
        assert!(!(is_granted() && guard.is_held()), "two hold the lock");
        cluster.client_links().for_each(|link| link.delay(Duration::ZERO));
        drop(guard);
        next.join().unwrap();
    }
}

/// It is stopped for longer than its TTL, and goes on.
#[tokio::test]
async fn a_program_that_was_paused_finds_its_lock_lost() {
    let cluster = Cluster::start(1);
    let guard = connect(&cluster.apis()).lock("L").ttl(secs(1)).acquire().await.unwrap();
    // Nothing of this runtime runs meanwhile.
    let next = next_fence(cluster.api(1), "L").join().unwrap();
    assert!(!guard.is_held() && next > guard.fence());
    tokio::select! {
        biased;
        () = guard.lost() => {}
        () = tokio::task::yield_now() => panic!("it says so only later"),
    }
    assert!(guard.release().await.is_err());
}

/// The request is withdrawn at any moment around the release before it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acquire_that_is_dropped_leaves_the_lock_to_the_next() {
    let cluster = Cluster::start(3);
    let client = connect(&cluster.apis());
    for round in 0..scaled(20, 500) {
        let lock = client.lock(format!("L{round}")).ttl(secs(60));
        let guard = lock.acquire().await.unwrap();
        let waits = lock.clone().wait(secs(60));
        let [dropped, next] = [waits.clone(), waits].map(|lock| tokio::spawn(async move { lock.acquire().await }));
        cluster.wait_until_waiting(2);
        let release = tokio::spawn(guard.release());
        tokio::time::sleep(Duration::from_micros(500 * (round % 10))).await;
        dropped.abort();
        let released = now();
        soon(release).await.unwrap().unwrap();
        // It may have been first, and got the lock before it was dropped.
        drop(dropped.await);
        soon(next).await.unwrap().unwrap().release().await.unwrap();
        assert!(released.elapsed() <= secs(1) + noise(), "{:?}", released.elapsed());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_answer_costs_a_guard_neither_its_lock_nor_its_fence() {
    // An election would skip fencing tokens.
    let cluster = Setup::steady(3).through_proxies().start();
    cluster.client_links().next().unwrap().swallow_next_answer();
    let guard = connect(&cluster.apis()).lock("L").ttl(secs(60)).acquire().await.unwrap();
    let shown = cluster.nodes().next().unwrap().api().get("L").unwrap().must_be_ok();
    assert_eq!(shown.holder_fences(), [guard.fence()]);
    let fence = guard.fence();
    guard.release().await.unwrap();
    assert_eq!(connect(&cluster.apis()).lock("L").acquire().await.unwrap().fence(), fence + 1, "it was granted once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guards_with_one_request_id_share_a_lock_of_a_pool_until_the_last_is_released() {
    let cluster = Cluster::start(1);
    let (api, client) = (cluster.api(1), connect(&cluster.apis()));
    let _in_repair = client.lock("gpu/0").acquire().await.unwrap();
    let pool = client.any_of(["gpu/0", "gpu/1", "gpu/2"]).request_id(fresh_request_id());
    let (first, second) = (pool.acquire().await.unwrap(), pool.acquire().await.unwrap());
    let fence = first.fence();
    assert_eq!((first.name(), second.name(), second.fence()), ("gpu/1", "gpu/1", fence));
    first.release().await.unwrap();
    assert_eq!(api.get("gpu/1").unwrap().must_be_ok().holder_fences(), [fence]);
    second.release().await.unwrap();
    api.get("gpu/1").unwrap().must_be(404, "not_held");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_need_the_name_of_one_lock_refuse_a_pool() {
    let cluster = Cluster::start(1);
    let client = connect(&cluster.apis());
    let pool = client.any_of(["gpu/0", "gpu/1"]);
    let granted = pool.try_acquire().await.unwrap();
    for (error, advice) in [
        (pool.run(|_| async {}).await.unwrap_err().to_string(), "use acquire"),
        (pool.renew(granted.token()).await.unwrap_err().to_string(), "renew the lock that the grant names"),
        (pool.release(granted.token()).await.unwrap_err().to_string(), "release the lock that the grant names"),
    ] {
        assert!(error.contains(advice), "{error}");
    }
    client.lock(&granted.answer.name).release(granted.token()).await.unwrap();
}
