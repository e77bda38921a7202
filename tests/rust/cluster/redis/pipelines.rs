//! Pipelines and transactions.

use serde_json::json;

use super::{LISTEN, RELEASE, Redis, encoded};
use crate::harness::clock::secs;
use crate::harness::cluster::Setup;
use crate::harness::locker::take;

/// Sends all commands in one piece, and returns their replies.
fn pipeline(redis: &mut Redis, commands: &[String]) -> Vec<String> {
    let script = |word| if word == "RELEASE" { RELEASE } else { word };
    redis.write(
        &commands.iter().map(|line| encoded(&line.split(' ').map(script).collect::<Vec<_>>())).collect::<String>(),
    );
    commands.iter().map(|_| redis.reply()).collect()
}

#[test]
fn the_commands_of_a_pipeline_share_log_entries() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let (mut redis, api) = (Redis::at(&mut cluster, 1), cluster.api(1));
    let before = api.cluster().unwrap().number("last_log");
    for (command, reply) in [("SET k# me NX EX 600", "+OK"), ("EVAL RELEASE 1 k# me", ":1")] {
        let commands: Vec<_> = (0..640).map(|number| command.replace('#', &number.to_string())).collect();
        assert_eq!(pipeline(&mut redis, &commands), [reply; 640]);
    }
    let entries = api.cluster().unwrap().number("last_log") - before;
    assert!(entries < 320, "{entries}");
}

#[test]
fn a_pipeline_keeps_its_order_and_each_command_its_own_error() {
    let mut cluster = Setup::of(1).with_args(&[LISTEN, ["--locks-max", "4"]].concat()).start();
    let mut redis = Redis::at(&mut cluster, 1);
    take(&cluster.api(1), "native", secs(600));
    let lines = "SET a 1 EX 600 => +OK
                 SET b 1 NX EX 600 => +OK
                 DEL native => -REFUSED the lock is not held by a Redis client
                 SET c 1 EX 600 => +OK
                 SET d 1 EX 600 => -OOM too many locks
                 DEL a => :1
                 SET db1/b 1 EX 600 => +OK
                 SELECT 1 => +OK
                 EVAL RELEASE 1 b 1 => :1
                 GET => -ERR wrong number of arguments for 'get' command
                 SET b 2 NX EX 600 => +OK
                 GET b => 2";
    let (commands, replies): (Vec<_>, Vec<_>) =
        lines.lines().map(|line| line.trim().split_once(" => ").unwrap()).unzip();
    assert_eq!(pipeline(&mut redis, &commands.into_iter().map(str::to_owned).collect::<Vec<_>>()), replies);
}

#[test]
fn a_transaction_is_one_swap() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    Redis::at(&mut cluster, 1).check(
        "MULTI => +OK
         SETNX a me => +QUEUED
         EXPIRE a 600 => +QUEUED
         HGET a me => +QUEUED
         SELECT 1 => +QUEUED
         MULTI => -ERR MULTI calls can not be nested
         EXEC => [:1 :1 -WRONGTYPE Operation against a key holding the wrong kind of value +OK]
         EXISTS a => :0
         SELECT 0 => +OK
         MULTI => +OK
         DEL a => +QUEUED
         SETNX b me => +QUEUED
         EXEC => -REFUSED a lock needs an expire time…
         MULTI => +OK
         DEL a => +QUEUED
         KEYS * => -REFUSED…
         EXEC => -EXECABORT…
         MULTI => +OK
         DEL a => +QUEUED
         DISCARD => +OK
         EXEC => -ERR EXEC without MULTI
         MULTI => +OK
         SET a other EX 600 => +QUEUED
         LOCKSTEAD.FENCE a other => +QUEUED
         EXEC => -REFUSED a lock has its fencing token only after…
         GET a => me",
    );
}

#[test]
fn a_transaction_gives_nil_if_a_watched_key_has_changed() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    let (mut redis, mut other) = (Redis::at(&mut cluster, follower), Redis::at(&mut cluster, leader));
    for (meanwhile, expected) in [
        ("GET held => me", "[:1]"),
        ("SET unrelated 1 EX 600 => +OK", "[:1]"),
        ("SET held me EX 600 => +OK", "*-1"),
        ("DEL held => :1", "*-1"),
        ("SET free 1 EX 600 => +OK\nDEL free => :1", "*-1"),
    ] {
        redis.check("SET held me EX 600 => +OK\nWATCH held free => +OK");
        other.check(meanwhile);
        redis.check(&format!("MULTI => +OK\nEXPIRE held 900 => +QUEUED\nEXEC => {expected}"));
    }
    assert!(redis.call(&["WATCH", "held", ""]).starts_with("-REFUSED"));
    redis.check("MULTI => +OK\nDEL held => +QUEUED\nEXEC => *-1");
    redis.check("WATCH free => +OK");
    cluster.api(leader).acquire(&json!({"name": "free"})).unwrap().must_be_ok();
    redis.check("UNWATCH => +OK\nMULTI => +OK\nEXEC => []");
}
