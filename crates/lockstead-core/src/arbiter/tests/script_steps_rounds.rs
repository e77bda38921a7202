//! Steps and rounds: the order of pending requests, refused rounds, entries in flight, restating and a new leader.

use super::script_steps::STEP_RUNS;
use super::*;

#[test]
fn a_step_passes_acquires_that_have_been_queued_for_longer() {
    check(&format!(
        "{STEP_RUNS}
         time 500
         3 acquire - M rid=S queued=400
         4 step L A renew a
         go
         > log L#1 until 1500 [a@1500], M#2 until 1500
         > 4 renewed #1 ttl=1000 left=1000 *
         > 3 granted #2 ttl=1000 left=1000 fresh *"
    ));
}

#[test]
fn an_owners_acquire_does_not_pass_its_release_by_fence() {
    check(&format!(
        "{STEP_RUNS}
         3 step L A release #1
         4 acquire A L
         go
         > log L#1 released until 1000 [a@1000]
         > 3 #1 released steps=1 *
         > 4 held by [#1 A released left=1000] queue=0"
    ));
}

#[test]
fn no_step_begins_or_is_renewed_before_an_earlier_break() {
    for change in ["begin b", "renew a"] {
        check(&format!(
            "{STEP_RUNS}
             3 break L #1 dead
             4 step L A {change}
             go
             > log L#1 broken until 0, L#1 Broken
             > 3 broke #1 left=0 *
             > 4 NotHolder"
        ));
    }
}

#[test]
fn a_step_that_begins_before_a_release_keeps_the_lock_and_one_after_it_is_refused() {
    check(&format!(
        "{STEP_RUNS}
         3 step L A begin b
         4 release L #1
         5 step L A begin c
         go
         > log L#1 until 1000 [a@1000 b@1000], L#1 released until 1000 [a@1000 b@1000]
         > 3 renewed #1 ttl=1000 left=1000 *
         > 4 Released *
         > 5 NotHolder"
    ));
}

/// A script in which `first` has happened to the hold of A. Request 4 waits for its lock, and request 5 is pending,
/// although it has been queued for longer.
fn with_overtaken_acquire(first: &str) -> Script {
    let mut script = Script::default();
    for line in ["1 acquire A L", "go", "2 step L A begin a", "go", &format!("3 step L A {first}"), "go"] {
        script.run(line);
    }
    for line in ["time 100", "4 acquire B L wait=900", "go", "time 200", "5 acquire C L wait=900 rid=R queued=150"] {
        script.run(line);
    }
    script
}

#[test]
fn a_release_by_fence_and_the_end_of_the_last_step_do_not_change_who_gets_the_lock() {
    for (first, last) in [("end a", "release #1"), ("release #1", "end a")] {
        let mut script = with_overtaken_acquire(first);
        script.run(&format!("6 step L A {last}"));
        let printed = script.run("go");
        assert_eq!(printed[1..], ["6 #1 released steps=0 *", "5 granted #2 ttl=1000 left=1000 fresh *"], "{last}");
    }
}

#[test]
fn no_step_begins_before_a_release_that_is_put_off() {
    for release in ["release L #1", "step L A release #1"] {
        let mut script = with_overtaken_acquire("end a");
        script.run(&format!("6 {release}"));
        script.run("7 step L A begin b");
        assert!(script.run("go").contains(&"7 NotHolder".to_owned()), "{release}");
    }
}

#[test]
fn a_refused_round_leaves_no_step_and_no_claim() {
    check(
        "1 acquire A L
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         2 step L A begin a
         decide
         > log L#1 until 1000 [a@1000]
         > 2 renewed #1 ttl=1000 left=1000 *
         refuse
         cancel 2
         3 step L A find
         4 giveback L #1
         go
         > log L#1 GivenBack
         > 3 #1 held steps=0
         > 4 GaveBack *",
    );
}

#[test]
fn a_refused_round_leaves_no_release_and_remembers_no_end() {
    check(&format!(
        "{STEP_RUNS}
         3 step L A begin b
         4 step L A end b
         5 step L A release #1
         decide
         > log L#1 until 1000 [a@1000 b@1000], L#1 until 1000 [a@1000], L#1 released until 1000 [a@1000]
         > 3 renewed #1 ttl=1000 left=1000 *
         > 4 #1 held steps=1 *
         > 5 #1 released steps=1 *
         refuse
         cancel 4
         cancel 5
         go
         > log L#1 until 1000 [a@1000 b@1000]
         > 3 renewed #1 ttl=1000 left=1000 *"
    ));
}

#[test]
fn the_sweep_ends_no_released_hold_whose_step_was_renewed_in_flight() {
    let script = format!(
        "{STEP_RUNS}
         lag 9
         time 999
         3 release L #1
         go
         > log L#1 released until 1000 [a@1000]
         > 3 Released *
         4 step L A renew a
         go
         > log L#1 released until 1999 [a@1999]
         > 4 renewed #1 ttl=1000 left=1000 *
         time 1000
         5 renew L #1
         6 acquire A L rid=R
         go
         > 5 NotHolder
         > 6 held by [#1 A released left=999] queue=0"
    );
    check_with(&script, |_, _| {});
}

#[test]
fn a_hold_expires_at_the_earlier_deadline_that_a_release_in_flight_has_given_it() {
    let script = format!(
        "{STEP_RUNS}
         3 renew L A ttl=9000
         go
         > log #1 for 9000 until 9000
         > 3 renewed #1 ttl=9000 left=9000 *
         lag 9
         4 release L #1
         go
         > log L#1 released until 1000 [a@1000]
         > 4 Released *
         time 1000
         5 acquire B L
         go
         > log L#1 Expired, L#2 until 2000
         > 5 granted #2 ttl=1000 left=1000 fresh *"
    );
    check_with(&script, |_, _| {});
}

#[test]
fn a_restated_hold_keeps_its_steps_and_stays_released() {
    check(&format!(
        "{STEP_RUNS}
         3 release L #1
         go upto=2
         > log again L#1 until 1000 [a@1000], L#1 released until 1000 [a@1000]
         > 3 Released *
         go upto=3
         > log again L#1 released until 1000 [a@1000]
         4 step L A end a
         go
         > log L#1 Released
         > 4 #1 released steps=0 *"
    ));
}

#[test]
fn a_new_leader_knows_the_steps_from_a_snapshot_and_the_restated_hold() {
    let mut old = Script::default();
    for line in ["1 acquire A L", "go", "2 step L A begin a", "3 release L #1", "go", "decide upto=2"] {
        old.run(line);
    }
    let restated = old.in_flight.take().unwrap().batch.unwrap().into_bytes();
    let mut script = Script::new(8, Limits::default(), &old.table.residue());
    script.index = 3;
    script.table.apply_encoded(3, 7, &restated).unwrap();
    for (line, expected) in [
        ("4 giveback L #1", "4 GaveBack"),
        ("5 acquire A L", "5 held by [#1 A released left=1000] queue=0"),
        ("6 step L A renew a", "6 renewed #1 ttl=1000 left=1000 *"),
        ("7 step L A end a", "7 #1 released steps=0 *"),
    ] {
        script.run(line);
        assert_eq!(script.run("go").last().unwrap(), expected);
    }
}
