//! The memory that pipelines and transactions may take.

use std::io::Read as _;

use super::{LISTEN, Redis, encoded};
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Setup;

/// It adds 1 to the count of its key, and returns 128 KiB.
const LONG: &str = "redis.call('hincrby', KEYS[1], 'me', 1) redis.call('expire', KEYS[1], 600) \
                    local s = 'x' for i = 1, 17 do s = s .. s end return s";
const LONG_BYTES: usize = 128 << 10;

/// Sends a transaction that runs [`LONG`] on one key this many times, and reads all replies but that to `EXEC`.
fn send_transaction(redis: &mut Redis, key: &str, scripts: usize) {
    redis.check("MULTI => +OK");
    for _ in 0..scripts {
        assert_eq!(redis.call(&["EVAL", LONG, "1", key]), "+QUEUED");
    }
    redis.send(&["EXEC"]);
}

#[test]
fn a_transaction_with_a_long_reply_counts_once_and_one_above_the_limit_changes_nothing() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let mut redis = Redis::at(&mut cluster, 1);
    send_transaction(&mut redis, "L", 31);
    assert_eq!(redis.reply().matches('x').count(), 31 * LONG_BYTES);
    send_transaction(&mut redis, "L", 32);
    assert_eq!(format!("{:.80}", redis.reply()), "-REFUSED the reply of a transaction has at most 4 MiB");
    redis.check("HGET L me => 31");
}

#[test]
fn a_pipeline_sends_a_long_reply_before_it_runs_further_commands() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let (mut redis, api) = (Redis::at(&mut cluster, 1), cluster.api(1));
    let before = api.cluster().unwrap().number("last_log");
    redis.write(&(0..40).map(|key| encoded(&["EVAL", LONG, "1", &key.to_string()])).collect::<String>());
    assert_eq!([(); 40].map(|()| redis.reply().len()), [LONG_BYTES; 40]);
    let entries = api.cluster().unwrap().number("last_log") - before;
    assert!(entries >= 40, "{entries}");
    (0..40).for_each(|key| redis.check(&format!("HGET {key} me => 1")));
}

#[test]
fn the_slowest_clients_lose_their_long_replies() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let mut clients = [(); 12].map(|()| Redis::at(&mut cluster, 1));
    for (key, redis) in clients.iter_mut().enumerate() {
        // The first transactions fill the socket.
        let transaction =
            encoded(&["MULTI"]) + &encoded(&["EVAL", LONG, "1", &key.to_string()]).repeat(31) + &encoded(&["EXEC"]);
        redis.write(&(transaction.repeat(4) + &encoded(&["QUIT"])));
    }
    let node = cluster.node(1);
    eventually("the node says so", secs(60), || {
        node.output().contains("dropping the responses of slow clients").then_some(())
    });
    let is_whole =
        clients.map(|mut redis| redis.0.read_to_end(&mut Vec::new()).is_ok_and(|bytes| bytes > 4 * 31 * LONG_BYTES));
    assert!(is_whole.contains(&true) && is_whole.contains(&false), "{is_whole:?}");
}

#[test]
fn a_transaction_keeps_few_scripts_in_memory() {
    let mut cluster = Setup::of(1).with_args(&LISTEN).start();
    let mut redis = Redis::at(&mut cluster, 1);
    let shas: Vec<_> =
        (0..17).map(|number| redis.call(&["SCRIPT", "LOAD", &format!("return {number:8000}")])).collect();
    redis.check("MULTI => +OK");
    for sha in shas[..16].iter().cycle().take(100) {
        redis.check(&format!("EVALSHA {sha} 0 => +QUEUED"));
    }
    redis.check(&format!(
        "EVALSHA {} 0 => -REFUSED the different scripts of a transaction have at most 128 KiB
         EXEC => -EXECABORT…",
        shas[16]
    ));
}
