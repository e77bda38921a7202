//! The commands of Redisson's re-entrant lock, and the channels on which waiters are woken.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{LISTEN, Redis};
use crate::cluster::secure::Door;
use crate::harness::clock::secs;
use crate::harness::cluster::Setup;
use crate::harness::gather::{all, client};
use crate::harness::locker::take;

const LOCK: &str = "if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[1]) == 1 then
        redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], 300000) return nil
    end
    return redis.call('pttl', KEYS[1])";
const UNLOCK: &str = "local earlier = redis.call('get', KEYS[3])
    if earlier then return tonumber(earlier) end
    if redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return nil end
    local is_free = redis.call('hincrby', KEYS[1], ARGV[1], -1) == 0 and 1 or 0
    if is_free == 1 then redis.call('del', KEYS[1]) redis.call('publish', KEYS[2], 0) end
    redis.call('set', KEYS[3], is_free, 'px', 300000)
    return is_free";
const RENEW: &str = "local held = {}
    for i = 1, #KEYS do
        table.insert(held, redis.call('hexists', KEYS[i], ARGV[1]))
        if held[i] == 1 then redis.call('pexpire', KEYS[i], 900000) end
    end
    return held";

impl Redis {
    pub(super) fn lock(&mut self, name: &str, holder: &str) -> String {
        self.call(&["EVAL", LOCK, "1", name, holder])
    }

    pub(super) fn unlock(&mut self, name: &str, holder: &str, id: usize) -> String {
        let (channel, latch) =
            (format!("redisson_lock__channel:{{{name}}}"), format!("redisson_unlock_latch:{{{name}}}:{id}"));
        self.call(&["EVAL", UNLOCK, "3", name, &channel, &latch, holder])
    }

    fn with_keys(&mut self, script: &str, keys: &[String]) -> String {
        let (count, keys) = (keys.len().to_string(), keys.iter().map(String::as_str));
        self.call(&["EVAL", script, &count].into_iter().chain(keys).chain(["me"]).collect::<Vec<_>>())
    }
}

#[test]
fn a_lock_is_entered_twice_with_one_fence_and_a_repeated_unlock_counts_once() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let (mut redis, api) = (Redis::at(&mut cluster, 1), cluster.api(1));
    assert_eq!(redis.lock("L", "me"), "$-1");
    let fence = redis.call(&["LOCKSTEAD.FENCE", "L", "me"]);
    assert_eq!(redis.lock("L", "me"), "$-1");
    assert!(redis.lock("L", "other").starts_with(':'));
    assert_eq!(
        [redis.unlock("L", "other", 0), redis.unlock("L", "me", 1), redis.unlock("L", "me", 1)],
        ["$-1", ":0", ":0"]
    );
    redis.check(&format!(
        "HGET L me => 1
         LOCKSTEAD.FENCE L me => {fence}
         HINCRBY L other 1 => -REFUSED a hash is a re-entrant lock…
         HSET RW mode write => -REFUSED a hash is a re-entrant lock…
         EVAL return 2 S redisson_sc:{{S}} => -REFUSED of Redisson's objects…
         DEL redisson_unlock_latch:{{L}}:1 => :1"
    ));
    assert_eq!(redis.unlock("L", "me", 2), ":1");
    assert_eq!(api.list("").unwrap().must_be_ok().body["locks"].to_string(), "[]");
    let history = api.read("/v1/locks/history?prefix=").unwrap().must_be_ok();
    assert_eq!(history.body["holds"].as_array().unwrap().len(), 1, "{history:?}");

    take(&api, "native", secs(600));
    assert!(redis.lock("native", "me").starts_with(':'));
}

#[test]
fn a_script_reads_the_fence_of_a_lock_that_is_held_already() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let mut redis = Redis::at(&mut cluster, 1);
    let read = "return redis.call('lockstead.fence', KEYS[1], ARGV[1])";
    assert_eq!([redis.lock("L", "me"), redis.call(&["EVAL", read, "1", "L", "other"])], ["$-1"; 2]);
    assert_eq!(redis.call(&["EVAL", read, "1", "L", "me"]), redis.call(&["LOCKSTEAD.FENCE", "L", "me"]));
    let take_and_read = format!("redis.call('set', KEYS[1], ARGV[1], 'px', 9000) {read}");
    assert!(redis.call(&["EVAL", &take_and_read, "1", "M", "me"]).starts_with("-REFUSED a lock has its fencing token"));
    redis.check("EXISTS M => :0");
}

#[test]
fn a_latch_is_no_lock_for_an_unlock_at_the_limit_a_count_or_a_watch() {
    let mut cluster = Setup::of(1).with_args(&[LISTEN, ["--locks-max", "1"], ["--lock-metrics", "*"]].concat()).start();
    let (mut redis, api) = (Redis::at(&mut cluster, 1), cluster.api(1));
    assert_eq!([redis.lock("L", "me"), redis.lock("L", "me"), redis.lock("L", "me")], ["$-1"; 3]);
    assert_eq!(redis.unlock("L", "me", 1), ":0");
    assert_eq!(api.read("/v1/admin/cluster").unwrap().must_be_ok().body["live_records"], 1);
    assert_eq!(api.metric("prefix_held"), Some(1.0));

    let mut watch = TcpStream::connect(cluster.node(1).api_address).unwrap();
    watch.set_read_timeout(Some(secs(30))).unwrap();
    watch.write_all(b"GET /v1/locks/watch?prefix= HTTP/1.0\r\n\r\n").unwrap();
    let mut data = BufReader::new(watch).lines().map(Result::unwrap).filter(|line| line.starts_with("data: "));
    let state = data.next().unwrap();
    assert!(state.contains(r#""name":"L""#) && !state.contains("latch"), "{state}");
    assert_eq!([redis.unlock("L", "me", 2), redis.unlock("L", "me", 3)], [":0", ":1"]);
    let next = data.find(|line| line.contains("latch") || line.contains("released")).unwrap();
    assert!(next.contains(r#""name":"L""#), "{next}");
}

#[test]
fn the_watchdog_renews_its_locks_although_some_keep_changing() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let (mut redis, is_done) = (Redis::at(&mut cluster, 1), Arc::new(AtomicBool::new(false)));
    let names: Vec<_> = (0..100).map(|number| format!("{number:0>400}")).collect();
    let busy = names[..8].iter().cloned().map(|name| {
        let (mut redis, is_done) = (Redis::at(&mut cluster, 1), Arc::clone(&is_done));
        client(move || {
            for id in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                assert_eq!([redis.lock(&name, "me"), redis.unlock(&name, "me", id)], ["$-1", ":1"]);
            }
        })
    });
    let busy = busy.collect();
    for keys in [&names[..], &names[..20]] {
        for name in &keys[8..] {
            redis.lock(name, "me");
        }
        let reply = redis.with_keys(RENEW, keys);
        assert!(reply.ends_with(&(" :1".repeat(keys.len() - 8) + "]")), "{reply}");
        assert!(keys[8..].iter().all(|name| redis.call(&["TTL", name])[1..].parse::<u64>().unwrap() > 300));
    }
    is_done.store(true, Ordering::Relaxed);
    all(busy);
    let deleting = "for _, key in ipairs(KEYS) do redis.call('del', key) end";
    assert!(redis.with_keys(deleting, &names).starts_with("-REFUSED more than 64 keys"));
}

#[test]
fn a_subscriber_is_told_when_a_lock_is_free() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let [mut redis, mut redisson, mut spring] = [leader, follower, follower].map(|id| Redis::at(&mut cluster, id));
    redisson.check(
        "SUBSCRIBE news => -REFUSED…
         SUBSCRIBE redisson_lock__channel:{L} => [subscribe redisson_lock__channel:{L} :1]
         GET L => -ERR Can't execute 'get'…",
    );
    assert_eq!([redis.lock("L", "me"), redis.lock("L", "me"), redis.unlock("L", "me", 1)], ["$-1", "$-1", ":0"]);
    redisson.check("PING => [pong ]");
    redis.unlock("L", "me", 2);
    take(&cluster.api(leader), "L", secs(1));
    assert_eq!([redisson.reply(), redisson.reply()], ["[message redisson_lock__channel:{L} 0]"; 2]);
    redisson.check("UNSUBSCRIBE => [unsubscribe redisson_lock__channel:{L} :0]\nGET L => $-1");

    spring.check("HELLO 3 => {…\nSELECT 1 => +OK\nPSUBSCRIBE app-channel:* => [psubscribe app-channel:* :1]");
    spring.check("SET app:a me EX 600 => +OK");
    redis.check(
        "PUBLISH app-channel:app:a app:a => :0
         PUBLISH app-channel:app:a hello => -REFUSED…
         SET app:b me EX 600 => +OK
         DEL app:b => :1
         DEL db1/app:a => :1",
    );
    assert_eq!(spring.reply(), "[pmessage app-channel:* app-channel:app:a app:a]");
}

#[test]
fn the_scope_of_a_lock_covers_its_channel_and_its_latch() {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(1).with_tls(home.path()).with_args(&LISTEN);
    let certs = setup.certs().clone();
    let mut cluster = setup.start();
    let door = Door { certs: certs.clone(), address: cluster.node(1).api_address };
    let key = door.run(&["key", "new", "app", "--allow", "acquire:app/*", "--locks-max", "1"]);
    let [mut redis, mut waiter, mut changed] = [(); 3].map(|()| Redis::over_tls(&mut cluster, &certs));
    let spring = door.run(&["key", "new", "spring", "--allow", "acquire:shop:*"]);
    redis.check(&format!("AUTH {spring} => +OK"));
    let unlock = "redis.call('del', KEYS[1]) return redis.call('publish', KEYS[2], KEYS[1])";
    for channel in ["shop-channel", "shop-channel:shop:a"] {
        redis.check("SET shop:a me EX 600 => +OK");
        assert_eq!(redis.call(&["EVAL", unlock, "2", "shop:a", channel]), ":0");
        let as_lock = redis.call(&["EVAL", "return redis.call('get', KEYS[2])", "2", "shop:a", channel]);
        assert!(as_lock.starts_with("-NOPERM"), "{as_lock}");
    }
    redis.check(&format!("AUTH {key} => +OK"));
    changed.check(&format!(
        "HELLO 3 AUTH default {key} => {{…
         SUBSCRIBE redisson_lock__channel:{{app/b}} => [subscribe…
         AUTH {spring} => +OK"
    ));
    waiter.check(&format!(
        "AUTH {key} => +OK
         SUBSCRIBE redisson_lock__channel:{{salaries}} => -NOPERM…
         SUBSCRIBE redisson_lock__channel:{{app/a}} => [subscribe…"
    ));
    assert_eq!([redis.lock("app/a", "me"), redis.unlock("app/a", "me", 1)], ["$-1", ":1"]);
    assert_eq!(waiter.reply(), "[message redisson_lock__channel:{app/a} 0]");
    door.run(&["key", "revoke", "app"]);
    door.run(&["exec", "app/a", "--", "true"]);
    assert_eq!(waiter.reply(), "", "the connection of a revoked key is closed");
    door.run(&["exec", "app/b", "--", "true"]);
    assert_eq!(changed.reply(), "", "a subscription ends with the key that allowed it");
}

#[test]
fn open_connections_lose_the_locks_and_the_channels_of_a_removed_scope() {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(1).with_tls(home.path()).with_args(&LISTEN);
    let certs = setup.certs().clone();
    let mut cluster = setup.start();
    let door = Door { certs: certs.clone(), address: cluster.node(1).api_address };
    let key = door.run(&["key", "new", "app", "--allow", "acquire:old/*", "--allow", "acquire:kept/*"]);
    let [mut redis, mut old, mut kept] = [(); 3].map(|()| Redis::over_tls(&mut cluster, &certs));
    for (waiter, name) in [(&mut old, "old/b"), (&mut kept, "kept/b")] {
        waiter.check(&format!("AUTH {key} => +OK\nSUBSCRIBE redisson_lock__channel:{{{name}}} => [subscribe…"));
    }
    redis.check(&format!("AUTH {key} => +OK\nSET old/a 1 NX EX 600 => +OK\nSET kept/a 1 NX EX 600 => +OK"));

    door.run(&["key", "set", "app", "--allow", "acquire:kept/*", "--locks-max", "1"]);
    redis.check(
        "GET old/a => -NOPERM…
         EXPIRE old/a 700 => -NOPERM…
         DEL old/a => -NOPERM…
         EXPIRE kept/a 700 => :1
         SET kept/a 2 XX EX 600 => +OK",
    );
    for name in ["old/b", "kept/b"] {
        door.run(&["exec", name, "--", "true"]);
    }
    assert_eq!(old.reply(), "", "the connection is closed");
    assert_eq!(kept.reply(), "[message redisson_lock__channel:{kept/b} 0]");
}
