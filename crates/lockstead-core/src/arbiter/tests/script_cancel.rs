//! Cancels by request id.

use super::*;

#[test]
fn a_cancel_gives_the_hold_back_whatever_its_claim_and_refuses_later_copies() {
    check(
        "1 acquire - K rid=R delay=500
         2 acquire - K rid=R
         3 acquire - K wait=900
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 granted #1 ttl=1000 left=1000
         4 cancel K rid=R
         5 cancel K rid=R
         6 acquire - K rid=R wait=900
         go
         > log K#1 GivenBack, K#2 until 1000
         > 4 GaveBack *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 5 CancelNoted
         > 6 Cancelled",
    );
}

#[test]
fn the_kept_hold_an_owners_hold_and_a_cooldown_stay() {
    check(
        "1 acquire - K rid=R ttl=9000
         2 acquire A L rid=S ttl=9000
         3 acquire - M rid=T delay=500
         go
         > log K#1 until 9000, L#2 until 9000, M#3 until 1000
         > 1 granted #1 ttl=9000 left=9000 fresh *
         > 2 granted #2 ttl=9000 left=9000 fresh *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         time 1000
         4 cancel K rid=R except=1
         5 cancel L rid=S
         6 cancel M rid=T
         go
         > log M#3 expired until 1500
         > 4 CancelNoted
         > 5 CancelNoted
         > 6 CancelNoted
         7 release K #1
         8 acquire - K rid=R
         9 acquire A L rid=S
         go
         > log K#1 Released
         > 7 Released *
         > 8 Cancelled
         > 9 Cancelled",
    );
}

#[test]
fn a_cancel_ends_a_wait_and_a_kept_place() {
    check(
        "1 acquire - K shared
         2 acquire A K wait=900 rid=R
         3 acquire - K+L rid=S continued
         4 acquire - K shared wait=900
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 3 K held by [#1 - left=1000] queue=1
         5 cancel K rid=R
         go
         > 2 Cancelled
         > 5 CancelNoted
         6 cancel K+L rid=S
         go
         > log K#2 until 1000
         > 6 CancelNoted
         > 4 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn another_key_cancels_nothing_now_or_in_advance() {
    let mut script = Script::default();
    for line in ["1 key one new 1 acquire:*", "2 key other new 2 acquire:*", "3 key narrow new 3 acquire:K", "go"] {
        script.run(line);
    }
    let mut outcome = |line| script.run(line).into_iter().chain(script.run("go")).last().unwrap_or_default();
    assert_eq!(outcome("4 cancel K rid=R by=2"), "4 CancelNoted");
    assert!(outcome("5 acquire - K rid=R by=1").starts_with("5 granted"));
    assert_eq!(outcome("6 acquire - K rid=S wait=900 by=1"), "");
    assert_eq!(outcome("7 cancel K rid=R by=2"), "7 OtherKey");
    assert_eq!(outcome("8 cancel K rid=S by=2"), "8 OtherKey");
    assert!(outcome("9 cancel K|L rid=R by=3").starts_with("9 DeniedFurther"));
    assert!(outcome("10 cancel K rid=R by=1").starts_with("6 granted"));
}

#[test]
fn an_id_is_refused_for_two_minutes_and_not_after_a_round_that_was_taken_back() {
    check(
        "1 cancel K rid=R
         2 cancel L rid=S
         decide
         > 1 CancelNoted
         > 2 CancelNoted
         cancel 2
         refuse
         go
         > 1 CancelNoted
         time 119999
         3 acquire - K rid=R
         4 acquire - L rid=S
         go
         > log L#1 until 120999
         > 3 Cancelled
         > 4 granted #1 ttl=1000 left=1000 fresh *
         time 120000
         5 acquire - K rid=R
         go
         > log K#2 until 121000
         > 5 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_flood_of_cancels_pushes_out_the_oldest() {
    let mut script = Script::default();
    for number in 0..=250_000 {
        script.run(&format!("{number} cancel K rid={number}"));
    }
    settle(&mut script);
    script.run("250001 acquire - K rid=1");
    script.run("250002 acquire - K rid=0");
    assert!(matches!(settle(&mut script).0[..], [Outcome::Cancelled, Outcome::Granted(_)]));
}
