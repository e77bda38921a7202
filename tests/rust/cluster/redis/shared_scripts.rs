//! A pool behind a load balancer loads a script at one node, and runs it at another.

use super::{LISTEN, Redis, encoded};
use crate::harness::cluster::Setup;

#[test]
fn a_script_that_one_node_knows_runs_at_the_others_until_a_flush() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let [mut first, mut second, mut third] = [1, 2, 3].map(|id| Redis::at(&mut cluster, id));
    let shas = ["return 1", "return 2", "return 3"].map(|source| first.call(&["SCRIPT", "LOAD", source]));
    let [one, two, three] = &shas;
    second.check("SCRIPT FLUSH => +OK");
    third.check(&format!("EVALSHA {one} 0 => -NOSCRIPT…\nSCRIPT EXISTS {two} {three} => [:0 :0]"));

    // `EVAL` tells no other node, so these have to ask.
    for source in ["return 1", "return 2", "return 3"] {
        first.call(&["EVAL", source, "0"]);
    }
    second.write(&shas.each_ref().map(|sha| encoded(&["EVALSHA", sha, "0"])).concat());
    assert_eq!([second.reply(), second.reply(), second.reply()], [":1", ":2", ":3"]);
    third.check(&format!(
        "SCRIPT EXISTS {one} {} => [:1 :0]
         MULTI => +OK
         EVALSHA {} 0 => +QUEUED
         EXEC => [:2]",
        "0".repeat(40),
        two.to_uppercase()
    ));
}

#[test]
fn a_loaded_script_outlasts_its_node() {
    let mut cluster = Setup::of(3).with_args(&LISTEN).start();
    let (_, [loader, other]) = cluster.leader_and_others();
    let sha = Redis::at(&mut cluster, loader).call(&["SCRIPT", "LOAD", "return 7"]);
    cluster.node(loader).kill();
    Redis::at(&mut cluster, other).check(&format!("EVALSHA {sha} 0 => :7"));
}
