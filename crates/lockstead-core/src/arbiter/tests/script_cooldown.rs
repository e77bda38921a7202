//! Delays, and holds that are broken from outside.

use super::{check, check_in_order};

#[test]
fn a_hold_with_a_delay_keeps_its_lock_taken_after_it_has_expired_and_not_after_a_release() {
    check(
        "1 acquire - L ttl=1000 delay=5000
         2 acquire - M ttl=1000 delay=5000
         3 acquire - L wait=9000
         go
         > log L#1 until 1000, M#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         4 release M #2
         5 acquire - M
         go
         > log M#2 Released, M#3 until 1000
         > 4 Released *
         > 5 granted #3 ttl=1000 left=1000 fresh *
         time 1100
         go
         > log L#1 expired until 6100, M#3 Expired
         time 6099
         6 get L
         go
         > 6 got [#1 - expired left=1] waiting [6099]
         time 6100
         go
         > log L#1 Expired, L#4 until 7154
         > 3 granted #4 ttl=1000 left=1000 fresh waited=6100 *",
    );
}

#[test]
fn a_grant_that_is_given_back_leaves_no_delay() {
    check(
        "1 acquire - L delay=5000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         2 giveback L #1
         3 acquire - L
         go
         > log L#1 GivenBack, L#2 until 1000
         > 2 GaveBack *
         > 3 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn nobody_renews_releases_repeats_resumes_or_gives_back_a_cooldown() {
    check_in_order(
        "1 acquire A L ttl=1000 delay=5000 rid=R
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 1000
         2 renew L #1
         3 renew L A
         4 release L #1
         5 acquire A L rid=R
         6 giveback L #1
         go
         > log L#1 expired until 6000
         > 2 NotHolder
         > 3 NotHolder
         > 4 NotHolder
         > 5 held by [#1 A expired left=5000] queue=0
         > 6 GaveBack",
    );
}

#[test]
fn a_broken_hold_keeps_its_lock_taken_for_as_long_as_its_holder_may_count_on_it() {
    check_in_order(
        "1 acquire A L ttl=20000 delay=3000
         2 acquire - L wait=60000
         go
         > log L#1 until 20000
         > 1 granted #1 ttl=20000 left=20000 fresh *
         time 5000
         3 break L #1
         4 renew L #1
         5 break L #1
         6 break L #2
         go
         > log L#1 broken until 23000
         > 3 broke #1 left=18000 *
         > 4 NotHolder
         > 5 broke #1 left=18000
         > 6 NotHolder
         time 22999
         7 release L #1
         go
         > 7 NotHolder
         time 23000
         go
         > log L#1 Expired, L#2 until 24207
         > 2 granted #2 ttl=1000 left=1000 fresh waited=23000 *",
    );
}

#[test]
fn a_hold_whose_holder_is_dead_ends_at_once_also_if_it_was_broken_before() {
    check(
        "1 acquire - L ttl=20000 delay=3000
         2 acquire - M ttl=20000
         3 acquire - L wait=60000
         go
         > log L#1 until 20000, M#2 until 20000
         > 1 granted #1 ttl=20000 left=20000 fresh *
         > 2 granted #2 ttl=20000 left=20000 fresh *
         4 break L #1 dead
         5 break M #2
         6 break M #2 dead
         go
         > log L#1 broken until 0, L#1 Broken, L#3 until 1000, M#2 broken until 20000, M#2 broken until 0, M#2 Broken
         > 4 broke #1 left=0 *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         > 5 broke #2 left=20000 *
         > 6 broke #2 left=0 *",
    );
}

#[test]
fn of_the_delays_that_an_owner_asks_for_the_longest_counts() {
    check(
        "1 acquire A L ttl=9000 delay=500
         2 acquire B M ttl=1000
         3 acquire A M wait=9000 delay=500
         4 acquire A M wait=9000
         5 acquire A M wait=9000 delay=800
         go
         > log L#1 until 9000, M#2 until 1000
         > 1 granted #1 ttl=9000 left=9000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         6 acquire A L ttl=1000 delay=700
         7 acquire A L ttl=1000 delay=100
         8 release M #2
         go
         > log L#1 until 9000, M#2 Released, M#3 until 1000
         > 6 granted #1 ttl=9000 left=9000 renewed *
         > 7 granted #1 ttl=9000 left=9000 renewed
         > 8 Released *
         > 3 granted #3 ttl=1000 left=1000 *
         > 4 granted #3 ttl=1000 left=1000 renewed *
         > 5 granted #3 ttl=1000 left=1000 renewed *
         time 9000
         go
         > log M#3 expired until 9800, L#1 expired until 9700",
    );
}

#[test]
fn waits_are_told_lock_by_lock_the_oldest_first() {
    check(
        "1 acquire - K
         2 acquire - L
         3 acquire - M
         go
         > log K#1 until 1000, L#2 until 1000, M#3 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         waits
         > 0 for 0 locks, 0
         4 acquire - K wait=900
         time 100
         5 acquire - L wait=900
         time 200
         6 acquire - M wait=900 rid=R queued=50
         7 acquire - M wait=900
         go
         time 300
         waits
         > 4 for 3 locks, 300
         > K 1 for 300
         > L 1 for 200
         > M 2 for 150
         waits shown=2
         > 4 for 3 locks, 300
         > K 1 for 300
         > M 2 for 150
         cancel 4
         waits shown=1
         > 3 for 2 locks, 200
         > M 2 for 150",
    );
}
