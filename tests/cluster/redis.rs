//! Redis clients, byte by byte.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use lockstead_chaos::tls::Certs;
use serde_json::json;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::take;
use crate::harness::node::Node;
use crate::secure::Door;

const LISTEN: [&str; 2] = ["--redis-listen", "127.0.0.1:0"];
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

struct Redis(BufReader<Box<dyn Stream>>);

fn socket(cluster: &mut Cluster, id: u64) -> TcpStream {
    let node = cluster.node(id);
    let address: SocketAddr = eventually("it listens", secs(20), || {
        node.output().rsplit_once("Redis clients on ")?.1.split_whitespace().next()?.parse().ok()
    });
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(secs(30))).unwrap();
    socket
}

impl Redis {
    fn at(cluster: &mut Cluster, id: u64) -> Self {
        Self(BufReader::new(Box::new(socket(cluster, id))))
    }

    fn over_tls(cluster: &mut Cluster, certs: &Certs) -> Self {
        let tls = rustls::ClientConnection::new(certs.stranger(), "localhost".try_into().unwrap()).unwrap();
        Self(BufReader::new(Box::new(rustls::StreamOwned::new(tls, socket(cluster, 1)))))
    }

    fn send(&mut self, parts: &[&str]) {
        let bulks = parts.iter().map(|part| format!("${}\r\n{part}\r\n", part.len()));
        let command = bulks.fold(format!("*{}\r\n", parts.len()), |command, bulk| command + &bulk);
        self.0.get_mut().write_all(command.as_bytes()).unwrap();
    }

    /// A line as it came, but a bulk string without its length, and an array in brackets.
    fn reply(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let line = line.trim_end();
        match (line.get(..1), line.get(1..).and_then(|length| length.parse::<usize>().ok())) {
            (Some("$"), Some(length)) => {
                let mut text = vec![0; length + 2];
                self.0.read_exact(&mut text).unwrap();
                String::from_utf8_lossy(&text[..length]).into_owned()
            }
            (Some("*"), Some(length)) => {
                format!("[{}]", (0..length).map(|_| self.reply()).collect::<Vec<_>>().join(" "))
            }
            (Some("%"), Some(length)) => {
                format!("{{{}}}", (0..2 * length).map(|_| self.reply()).collect::<Vec<_>>().join(" "))
            }
            _ => line.to_owned(),
        }
    }

    fn call(&mut self, parts: &[&str]) -> String {
        self.send(parts);
        self.reply()
    }

    /// Each line is a command, `=>`, and its reply, or the start of that before `…`.
    #[track_caller]
    fn check(&mut self, lines: &str) {
        for (command, expected) in lines.lines().map(|line| line.split_once(" => ").unwrap()) {
            let reply = self.call(&command.split_whitespace().collect::<Vec<_>>());
            let is_right = expected.strip_suffix('…').map_or(reply == expected, |start| reply.starts_with(start));
            assert!(is_right, "{}: {reply}", command.trim());
        }
    }
}

#[test]
fn commands_answer_as_in_redis_through_a_follower() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (_, [follower, _]) = cluster.leader_and_others();
    let mut redis = Redis::at(&mut cluster, follower);
    redis.check(
        "AUTH anything => +OK
         SET a ä%41 NX PX 600000 => +OK
         SET a other NX EX 600 => $-1
         GET a => ä%41
         SET b 1 XX EX 600 => $-1
         SETEX b 600 1 => +OK
         EXISTS a b b c => :3
         TTL c => :-2
         EXPIRE a 9000 => :1
         TTL a => :…
         PEXPIRE c 100 => :0
         LOCKSTEAD.FENCE a other => $-1
         KEYS * => [a b]
         SELECT 3 => +OK
         PSETEX a 600000 3 => +OK
         KEYS [a-c] => [a]
         SELECT 0 => +OK
         GET db3/a => 3
         KEYS * => [a b]
         EXPIRE b 0 => :1
         DEL a a b => :1
         FLUSHDB now => -ERR syntax error
         FLUSHDB => +OK
         EXISTS db3/a => :1
         FLUSHALL => +OK
         EXISTS db3/a => :0
         SET a 1 => -ERR a lock needs an expire time: give one, or start Lockstead with --redis-default-ttl
         SETNX a 1 => -ERR a lock needs an expire time…
         SET a 1 EX 0 => -ERR invalid expire time in 'set' command
         SET a 1 EX 86401 => -ERR expire time is above the longest TTL of 86400000 ms
         SET a 1 EX 9223372036854775807 => -ERR expire time is above…
         SET a 1 NX XX EX 1 => -ERR syntax error
         SET a 1 PX soon => -ERR value is not an integer or out of range
         GET => -ERR wrong number of arguments for 'get' command
         SELECT 16 => -ERR DB index is out of range
         HSET a b c => -ERR unknown command 'hset': Lockstead keeps locks, not data
         MULTI => +OK
         SET a 1 EX 600 => -ERR Lockstead has no transactions: use a script
         EXEC => -EXECABORT…
         EXISTS a => :0
         HELLO 4 => -NOPROTO…
         HELLO 3 SETNAME me => {server redis version 7.0.0 proto :3 …
         GET a => _",
    );
    assert_eq!(redis.call(&["SET", "a", &"x".repeat(1_025), "EX", "1"]), "-ERR value is longer than 1024 bytes");
    assert_eq!(redis.call(&["GET", ""]), "-ERR a key must be 1 to 1024 bytes of UTF-8");
    let keys = (0..65).map(|number| number.to_string()).collect::<Vec<_>>();
    let command = ["DEL"].into_iter().chain(keys.iter().map(String::as_str)).collect::<Vec<_>>();
    assert_eq!(redis.call(&command), "-ERR more than 64 keys");
    redis.0.get_mut().write_all(b"POST / HTTP/1.1\r\n\r\nSET a 1 EX 600\r\n").unwrap();
    assert_eq!([redis.reply(), redis.reply()], ["-ERR Protocol error: a command must be an array of bulk strings", ""]);
}

#[test]
fn a_key_is_an_ordinary_hold_that_outlives_the_leader() {
    let mut cluster = Setup::of(3).with_args(&[LISTEN, ["--redis-default-ttl", "10m"]].concat()).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (mut redis, api) = (Redis::at(&mut cluster, follower), cluster.api(follower));
    redis.check("SETNX L me => :1\nPTTL L => :-1");
    let holder = api.acquire(&json!({"name": "L"})).unwrap().must_be(409, "held").body["error"]["holders"][0].clone();
    assert_eq!(holder["metadata"], json!({"host": "127.0.0.1", "lockstead.redis": "me", "lockstead.redis.no_ttl": ""}));
    assert_eq!(holder["via"], "redis");
    cluster.node(leader).kill();
    let fence = eventually("there is a leader", secs(60), || {
        Some(redis.call(&["LOCKSTEAD.FENCE", "L", "me"])).filter(|reply| !reply.starts_with("-LOADING"))
    });
    assert_eq!(fence, format!(":{}", holder["fence"]));
    api.break_lock("L", holder["fence"].as_u64().unwrap(), false).unwrap().must_be_ok();
    redis.check("EXPIRE L 1 => -ERR the lock is not held by a Redis client");

    api.acquire(&json!({"name": "lock:N", "metadata": {"lockstead.redis": "me"}})).unwrap().must_be_ok();
    redis.check(
        "GET lock:N => (held in Lockstead)
         SET lock:N me NX => $-1
         DEL lock:N => -ERR the lock is not held by a Redis client
         BLPOP lock-signal:N 0.2 => *-1
         BLPOP lock-signal:free 0 => [lock-signal:free 1]
         FLUSHALL => +OK
         EXISTS lock:N => :1
         SET short me EX 600 => +OK
         PEXPIRE short 500 => :1",
    );
    api.acquire(&json!({"name": "short", "wait_ms": 20_000})).unwrap().must_be_ok();
}

#[test]
fn the_labels_name_the_client_that_took_a_lock_if_they_have_room() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let (mut first, mut second, api) = (Redis::at(&mut cluster, 1), Redis::at(&mut cluster, 1), cluster.api(1));
    let name_on = |lock| api.get(lock).unwrap().must_be_ok().body["holders"][0]["metadata"]["client"].clone();
    first.check("CLIENT SETNAME billing => +OK\nSET L a EX 600 => +OK");
    second.call(&["HELLO", "2", "SETNAME", &"ü".repeat(1_000)]);
    second.check("EXPIRE L 900 => :1");
    assert_eq!(name_on("L"), "billing");
    second.check("SET L b EX 600 => +OK");
    assert_eq!(name_on("L"), "ü".repeat(64));

    let keys: Vec<_> = (0..64).map(|number| format!("k{number}")).collect();
    let (script, value) =
        ("for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'ex', 600) end", "v".repeat(250));
    let command: Vec<_> = ["EVAL", script, "64"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    assert_eq!(second.call(&[&command[..], &[&value]].concat()), "$-1");
    assert!(name_on("k0").is_null());
}

#[test]
fn a_command_that_lay_in_a_stopped_node_is_dropped_if_its_client_has_left() {
    let mut cluster = Setup::steady(3).with_args(&LISTEN).start();
    let (_, [follower, _]) = cluster.leader_and_others();
    let [mut leaving, mut staying] = [(); 2].map(|()| Redis::at(&mut cluster, follower));
    leaving.check("SET L me EX 600 => +OK");
    cluster.node(follower).freeze();
    leaving.send(&["DEL", "L"]);
    drop(leaving);
    cluster.node(follower).thaw();
    let api = cluster.api(follower);
    eventually("the node has closed it", secs(20), || (api.metric("http_connections")? <= 2.0).then_some(()));
    staying.check("GET L => me");
}

#[test]
fn scripts_keep_their_limits_and_change_nothing_if_they_fail() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let mut redis = Redis::at(&mut cluster, 1);
    let sha = redis.call(&["SCRIPT", "LOAD", RELEASE]);
    redis.check(&format!(
        "SET L me EX 600 => +OK
         EVALSHA {sha} 1 L other => :0
         EVALSHA {sha} 3 L me => -ERR the number of keys…
         EVALSHA {sha} 1 L me => :1
         SCRIPT FLUSH => +OK
         EVALSHA {sha} 1 L me => -NOSCRIPT No matching script. Please use EVAL."
    ));
    let doubled = "local s = 'x' for i = 1, 17 do s = s .. s end";
    let sparse = "local t = {} for i = 61, 0, -1 do t[1 << i] = 1 end";
    for (script, expected) in [
        ("while true do end", "-ERR script: it takes more than 10000 instructions"),
        ("local function f() return 1 + f() end return f()", "-ERR script: it takes more than"),
        ("local s = 'x' while true do s = s .. s end", "-ERR script: it takes more than 1 MiB of memory"),
        (&format!("{doubled} while true do local u = s:upper() end"), "-ERR script: it takes more than"),
        (&format!("{doubled} return {{s, s}}"), "-ERR script: its answer has more than 128 KiB"),
        (&format!("{sparse} while true do table.insert(t, 1, 1) end"), "-ERR script: "),
        ("return unpack({}, 1, 1e6)", "-ERR script: "),
        ("return ('x'):rep(2)", "-ERR script: script:1: attempt to call a nil value (method 'rep')"),
        ("return pcall(error)", "-ERR script: script:1: attempt to call a nil value (global 'pcall')"),
        ("error({err = 'MINE no'})", "-MINE no"),
        ("error('no')", "-ERR script: no"),
        ("return {{1}}", "-ERR script: its answer is nested"),
        ("return redis.call('get', 'other')", "-ERR a script may only use the keys that it is given"),
        ("return redis.call('hset', KEYS[1], 1, 2)", "-ERR unknown command 'hset'"),
        ("return (", "-ERR script: script:1: unexpected symbol"),
        (&" ".repeat(8_192), "-ERR script: it is longer than 8 KiB"),
    ] {
        let reply = redis.call(&["EVAL", &format!("redis.call('set', KEYS[1], 1, 'ex', 600) {script}"), "1", "L"]);
        assert!(reply.starts_with(expected), "{script}: {reply}");
        redis.check("EXISTS L => :0");
    }
    assert!(redis.call(&["EVAL", "\x1bLuaT", "0"]).contains("binary chunk"));
    let both = "for _, key in ipairs(KEYS) do redis.call('set', key, 1, 'px', ARGV[1] / 2) end \
                return {redis.pcall('get').err:sub(1, 9), 2.9, true, false, redis.status_reply('fine')}";
    assert_eq!(redis.call(&["EVAL", both, "2", "K", "L", "1200000"]), "[ERR wrong :2 :1 $-1 +fine]");
    redis.check("EXISTS K L => :2");
}

#[test]
fn a_quick_script_does_not_queue_behind_slow_ones() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let comparing =
        "if ARGV[1] then return 1 end local s = '\\0' for i = 1, 19 do s = s .. s end while true do _ = s < s end";
    let mut quick = Redis::at(&mut cluster, 1);
    let mut slow: Vec<_> = (0..150).map(|_| Redis::at(&mut cluster, 1)).collect();
    for redis in &mut slow {
        redis.send(&["EVAL", comparing, "0"]);
    }
    // Behind them it would be told to try again, as some of them are.
    assert_eq!(quick.call(&["EVAL", comparing, "0", "quick"]), ":1");
    let mut replies: BTreeSet<_> = slow.iter_mut().map(Redis::reply).collect();
    replies.remove("-ERR script: it takes more than 20 ms");
    assert_eq!(replies, ["-TRYAGAIN too many slow scripts are waiting".to_owned()].into());
}

#[test]
fn without_a_leader_a_client_is_told_that_nothing_was_changed() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (_, [follower, _]) = cluster.leader_and_others();
    take(&cluster.api(follower), "warm", secs(1));
    cluster.each(&cluster.others(follower), Node::kill);
    eventually("it knows", secs(30), || (!cluster.api(follower).is_ready()).then_some(()));
    Redis::at(&mut cluster, follower).check("SET L me NX EX 600 => -LOADING Lockstead has no leader\nPING => +PONG");
}

#[test]
fn with_tls_the_password_is_the_key() {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(1).with_tls(home.path()).with_args(&LISTEN);
    let certs = setup.certs().clone();
    let mut cluster = setup.start();
    let door = Door { certs: certs.clone(), address: cluster.node(1).api_address };
    let [one, other] = ["one", "other"].map(|name| door.run(&["key", "new", name, "--allow", "acquire:app/*"]));
    let mut redis = Redis::over_tls(&mut cluster, &certs);
    redis.check(&format!(
        "PING => -NOAUTH…
         HELLO 3 => -NOAUTH…
         AUTH lsk_wrong => -WRONGPASS…
         SET app/a 1 EX 600 => -NOAUTH…
         AUTH default {one} => +OK
         SET app/a 1 EX 600 => +OK
         SET salaries 1 EX 600 => -NOPERM the key does not allow \"acquire:salaries\"
         GET salaries => -NOPERM…
         KEYS * => -NOPERM…
         KEYS app/* => [app/a]
         FLUSHDB => -NOPERM…
         SCRIPT FLUSH => -NOPERM…
         HELLO 2 AUTH default {other} => [server redis …
         GET app/a => 1
         DEL app/a => -NOPERM the lock was taken with another key"
    ));
    door.run(&["key", "revoke", "other"]);
    redis.check(&format!("GET app/a => -NOAUTH…\nAUTH {other} => -WRONGPASS…"));
    let node = cluster.node(1);
    eventually("there is a line", secs(10), || node.output().contains("Redis SET by=key one").then_some(()));
    assert!(!node.output().contains("salaries"));
}
