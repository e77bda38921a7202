//! Rounds behind entries that the table lacks. All other scripts also run that way, until time passes in them.

use super::*;

fn check(script: &str) {
    check_with(script, |_, _| {});
}

#[test]
fn a_waiter_for_two_locks_does_not_get_one_that_was_granted_in_flight() {
    check(
        "1 acquire - A shared
         go
         > log A#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         lag 9
         2 acquire - B
         3 acquire - A+B wait=5000
         go
         > log B#2 until 1000
         > 2 granted #2 ttl=1000 left=1000 fresh *
         4 release A #1
         go
         > log A#1 Released
         > 4 Released *
         5 release B #2
         go
         > log B#2 Released, A+B#3 until 1000
         > 5 Released *
         > 3 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn the_sweep_ends_no_hold_that_was_renewed_or_ended_in_flight() {
    check(
        "1 acquire - K
         2 acquire - L
         go
         > log K#1 until 1000, L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         lag 9
         time 999
         3 renew K #1
         go
         > log #1 for 1000 until 1999
         > 3 renewed #1 ttl=1000 left=1000 *
         time 1000
         go
         > log L#2 Expired
         go
         time 1999
         go
         > log K#1 Expired",
    );
}

#[test]
fn restating_goes_on_behind_what_is_in_flight() {
    check(
        "1 acquire - K
         2 acquire - L
         3 acquire - M
         go
         > log K#1 until 1000, L#2 until 1000, M#3 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         lag 9
         4 release L #2
         go upto=1 bytes=1
         > log again K#1 until 1000, L#2 Released
         > 4 Released *
         go upto=1
         > log again M#3 until 1000
         go upto=1",
    );
}

#[test]
fn entries_are_forgotten_although_some_are_always_in_flight() {
    let mut script = Script::default();
    script.run("lag 4");
    for number in 1..200 {
        script.run(&format!("{number} acquire - L{number}"));
        script.run("go");
        let overlays = script.arbiter.in_flight.overlays().into_iter().flatten();
        assert!(overlays.map(|overlay| overlay.locks.len()).sum::<usize>() <= 8, "after {number} entries");
    }
}
