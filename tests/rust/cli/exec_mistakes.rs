//! Lines that would take or pause another lock than was meant.

use crate::cli::run::run;
use crate::cli::terms::{must_contain, words};
use crate::harness::cluster::Cluster;

#[test]
fn a_mistyped_exec_is_refused_with_the_right_line() {
    let cluster = Cluster::start(1);
    for (line, advice) in [
        ("--quiet -- sh echo", "Is a variable empty? If sh is the lock, write `exec … sh -- echo …`"),
        ("--file -- sh echo", "`exec … sh -- echo …`"),
        ("L echo secret --schedule @daily", "Write `exec … L --schedule … -- echo …`"),
        ("L echo --sequence=7 -- file", "write `exec … L -- echo … --sequence …`"),
        ("L echo --also M", "Write `exec … L --also … -- echo …`"),
        ("L --shared --zone UTC echo", "--zone has no effect without --schedule"),
        ("L --keep 1h --start-within 1h echo", "--start-within has no effect without --schedule"),
        ("L --max-time 10M echo", "write 10m or 10months"),
    ] {
        let refused = words(&cluster.apis(), &format!("exec {line}")).must_exit(2);
        assert!(refused.stdout.is_empty() && !refused.stderr.contains("secret"), "{refused:?}");
        must_contain(&refused.stderr, &[advice]);
    }
}

#[test]
fn similar_lines_that_are_right_run_silently() {
    let cluster = Cluster::start(1);
    for line in [
        "L true -- a b",
        "-- -L true",
        "L -- true --schedule @daily",
        "L true --quiet --wait --skip-ok --scheduler",
        "L env lockstead exec M --sequence 1 true",
        "cn=b,dc=x true",
    ] {
        assert_eq!(words(&cluster.apis(), &format!("exec {line}")).must_exit(0).stderr, "", "{line}");
    }
}

#[test]
fn a_doubtful_name_is_locked_only_with_exact() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    for (names, advice, locked) in [
        (&["L\r"][..], "a different lock from \"L\"", "L\r"),
        (&["\u{feff}L"], "a different lock from \"L\"", "\u{feff}L"),
        (&["M", "--also", "L\n"], "a different lock from \"L\"", "L\n"),
        (&["N", "--also", "b,c"], "Write `--also b --also c`", "b,c"),
        (&["O", "--also", "d\n e"], "Write `--also d --also e`", "d\n e"),
        (&["P", "--also", " f"], "Write `--also f`", " f"),
        (&["--any-of", "Pixel 7"], "Write `--any-of 'Pixel,7'`", "Pixel 7"),
        (&["--any-of", " a,Pixel 8"], "Write `--any-of 'a,Pixel 8'`", " a"),
    ] {
        for (command, rest) in [("exec", &["--", "true"][..]), ("acquire", &[])] {
            must_contain(&run(&apis, &[&[command], names, rest].concat()).must_exit(2).stderr, &[advice, "--exact"]);
            apis[0].get(locked).unwrap().must_be(404, "not_held");
            let exact = run(&apis, &[&[command, "--exact"], names, rest].concat()).must_exit(0);
            assert!(!exact.stderr.contains("warning"), "{exact:?}");
        }
        apis[0].get(locked).unwrap().must_be_ok();
    }
}

#[test]
fn a_name_that_looks_like_a_pattern_is_paused_only_with_exact() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    for (name, advice) in [("deploy/*", "`pause deploy/NAME`"), ("dir/", "`pause dir/NAME`"), ("L\r", "line break")] {
        let exec = ["exec", "--exact", name, "true"];
        must_contain(&run(&apis, &["pause", name, "--reason=sale"]).must_exit(2).stderr, &[advice, "--exact"]);
        run(&apis, &exec).must_exit(0);
        run(&apis, &["pause", name, "--reason=sale", "--exact"]).must_exit(0);
        run(&apis, &exec).must_exit(75);
        run(&apis, &["resume", name]).must_exit(0);
        run(&apis, &exec).must_exit(0);
    }
}
