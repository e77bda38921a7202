//! Who may do what is judged when it is decided.

use super::{check, check_in_order};

#[test]
fn a_key_opens_what_its_scope_says_and_nothing_else() {
    check(
        "1 key worker new 1 acquire:jobs*
         2 acquire - jobs by=1
         go
         > log key worker 1, jobs#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         3 acquire - other by=1
         4 acquire - other by=2
         5 get jobs by=1
         6 break jobs #1 by=1
         7 key worker revoke by=1
         8 get other by=2
         go
         > 3 Denied(Lacks(Acquire))
         > 4 Denied(UnknownKey)
         > 5 got [#1 - left=1000] waiting []
         > 6 Denied(Lacks(Admin))
         > 7 Denied(Lacks(Admin))
         > 8 Denied(UnknownKey)",
    );
}

#[test]
fn nothing_is_granted_renewed_or_released_under_a_revoked_key() {
    check_in_order(
        "1 key worker new 1 acquire:*
         2 key other new 2 acquire:*
         3 acquire me L by=1
         4 acquire - L wait=9000 by=1
         5 acquire me L wait=9000 by=2
         go
         > log key worker 1, key other 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 granted #1 ttl=1000 left=1000 fresh *
         6 key worker revoke
         7 renew L #1 by=1
         8 release L #1 by=1
         go
         > log key worker 2
         > 6 KeyChanged *
         > 7 Denied(UnknownKey)
         > 8 Denied(UnknownKey)
         time 1000
         go
         > log L#1 Expired, L#2 until 2009
         > 4 Denied(UnknownKey) waited=1000
         > 5 granted #2 ttl=1000 left=1000 fresh waited=1000 *",
    );
}

#[test]
fn a_wait_under_a_revoked_key_ends_without_a_word_of_the_holder() {
    check(
        "1 key worker new 1 acquire:*
         2 acquire me L ttl=9000
         3 acquire - L wait=500 by=1
         go
         > log key worker 1, L#1 until 9000
         > 1 KeyChanged *
         > 2 granted #1 ttl=9000 left=9000 fresh *
         4 key worker revoke
         go
         > log key worker 2
         > 4 KeyChanged *
         time 500
         go
         > 3 Denied(UnknownKey) waited=500",
    );
}

#[test]
fn an_owner_and_a_request_id_are_known_within_one_key() {
    check_in_order(
        "1 key one new 1 acquire:*
         2 key two new 2 acquire:*
         3 acquire me L rid=a by=1
         4 acquire me L by=2
         5 renew L me by=2
         6 acquire me L rid=a by=2
         7 acquire me L by=1
         8 renew L me by=1
         9 renew L me
         go
         > log key one 1, key two 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 granted #1 ttl=1000 left=1000 *
         > 4 held by [#1 me left=1000] queue=0
         > 5 NotHolder
         > 6 RequestIdReused
         > 7 granted #1 ttl=1000 left=1000 renewed
         > 8 renewed #1 ttl=1000 left=1000
         > 9 NotHolder",
    );
}

#[test]
fn what_was_taken_without_a_key_goes_on_with_the_first_that_comes() {
    check_in_order(
        "1 acquire me L
         2 key one new 1 acquire:*
         3 key two new 2 acquire:*
         4 acquire me L by=1
         5 acquire me L by=2
         6 acquire me L wait=9000 by=2
         8 renew L me
         go
         > log L#1 until 1000, key one 1, key two 1, L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 KeyChanged *
         > 3 KeyChanged *
         > 4 granted #1 ttl=1000 left=1000 renewed *
         > 5 held by [#1 me left=1000] queue=0
         > 8 NotHolder",
    );
}

#[test]
fn a_key_does_not_inherit_the_locks_of_an_old_one_of_its_name() {
    check(
        "1 key one new 1 acquire:*
         2 acquire me L by=1
         go
         > log key one 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         3 key one revoke
         4 key one new 2 acquire:*
         go
         > log key one 2
         > 3 KeyChanged *
         > 4 KeyRefused(HoldsLocks)
         time 1000
         5 key one new 2 acquire:*
         go
         > log L#1 Expired
         > 5 KeyRefused(HoldsLocks)
         6 key one new 2 acquire:*
         go
         > log key one 3
         > 6 KeyChanged *",
    );
}

#[test]
fn a_grant_to_an_owner_is_shared_within_a_key_only() {
    check_in_order(
        "1 key one new 1 acquire:*
         2 key two new 2 acquire:*
         3 acquire - L
         go
         > log key one 1, key two 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 granted #1 ttl=1000 left=1000 fresh *
         4 acquire me L wait=9000
         5 acquire me L wait=9000 by=1
         6 acquire me L wait=9000 by=2
         7 acquire me L wait=9000 by=2
         8 release L #1
         go
         > log L#1 Released, L#2 until 1000
         > 8 Released *
         > 4 granted #2 ttl=1000 left=1000 fresh *
         9 release L #2
         go
         > log L#2 Released, L#3 until 1000
         > 9 Released *
         > 5 granted #3 ttl=1000 left=1000 fresh *
         10 release L #3
         go
         > log L#3 Released, L#4 until 1000
         > 10 Released *
         > 6 granted #4 ttl=1000 left=1000 *
         > 7 granted #4 ttl=1000 left=1000 renewed *",
    );
}

#[test]
fn a_rotation_that_is_repeated_leaves_the_secret_in_use_working() {
    check(
        "1 key one new 1 acquire:*
         2 key one rotate 2 overlap=100
         3 key one rotate 3 overlap=500
         4 acquire - A by=1
         5 acquire - B by=2
         6 acquire - C by=3
         go
         > log key one 1, key one 2, key one 3, A#1 until 1000, B#2 until 1000, C#3 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 KeyChanged *
         > 4 granted #1 ttl=1000 left=1000 fresh *
         > 5 granted #2 ttl=1000 left=1000 fresh *
         > 6 granted #3 ttl=1000 left=1000 fresh *
         time 100
         7 acquire - D by=1
         8 acquire - E by=2
         9 key one rotate 4
         go
         > log E#4 until 1100, key one 4
         > 7 Denied(UnknownKey)
         > 8 granted #4 ttl=1000 left=1000 fresh *
         > 9 KeyChanged *
         10 acquire - F by=2
         11 acquire - F by=4
         go
         > log F#5 until 1100
         > 10 Denied(UnknownKey)
         > 11 granted #5 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_key_holds_no_more_locks_than_it_may() {
    check(
        "1 key one new 1 acquire:* locks=2
         2 acquire - A by=1
         3 acquire - B by=1
         4 acquire - C by=1
         5 acquire - D
         go
         > log key one 1, A#1 until 1000, B#2 until 1000, D#3 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 4 LocksOfKey limit 2 current 2
         > 5 granted #3 ttl=1000 left=1000 fresh *
         6 release A #1 by=1
         7 acquire - C by=1
         8 acquire - E by=1
         go
         > log A#1 Released, C#4 until 1000
         > 6 Released *
         > 7 granted #4 ttl=1000 left=1000 fresh *
         > 8 LocksOfKey limit 2 current 2",
    );
}

#[test]
fn a_change_that_was_made_already_is_answered_and_not_logged() {
    check(
        "1 key one new 1 acquire:*
         2 key one new 1 acquire:*
         3 key one new 2 acquire:*
         4 key two revoke
         5 key one rotate 3 overlap=100
         6 acquire - L by=1
         go
         > log key one 1, key one 2, L#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged
         > 3 KeyRefused(Exists)
         > 4 KeyRefused(Unknown)
         > 5 KeyChanged *
         > 6 granted #1 ttl=1000 left=1000 fresh *
         time 100
         7 acquire - M by=1
         8 acquire - M by=3
         go
         > log M#2 until 1100
         > 7 Denied(UnknownKey)
         > 8 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_change_that_is_repeated_with_other_values_takes_effect_or_is_refused() {
    check(
        "1 key one new 1 acquire:*
         2 key one new 1 acquire:a
         3 key one rotate 2 overlap=1000
         4 key one rotate 2 overlap=2000
         5 key one rotate 2 overlap=0
         6 acquire - L by=1
         go
         > log key one 1, key one 2, key one 3
         > 1 KeyChanged *
         > 2 KeyRefused(Exists)
         > 3 KeyChanged *
         > 4 KeyChanged
         > 5 KeyChanged *
         > 6 Denied(UnknownKey)",
    );
}

#[test]
fn a_late_copy_of_a_change_brings_no_key_back() {
    check(
        "1 key worker new 1 acquire:*
         2 key worker revoke
         3 key worker new 1 acquire:*
         4 acquire - L by=1
         go
         > log key worker 1, key worker 2
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 KeyRefused(Exists)
         > 4 Denied(UnknownKey)",
    );
}

#[test]
fn a_lock_of_the_administrator_is_nobody_else_s() {
    check_in_order(
        "1 key worker new 1 acquire:*
         2 acquire me L by=admin
         3 acquire me L by=1
         4 renew L me by=1
         5 acquire me L by=admin
         go
         > log key worker 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 *
         > 3 held by [#1 me left=1000] queue=0
         > 4 NotHolder
         > 5 granted #1 ttl=1000 left=1000 renewed",
    );
}

#[test]
fn nobody_shares_the_wait_of_a_revoked_key() {
    check(
        "1 key worker new 1 acquire:*
         2 acquire - L
         3 acquire - L wait=9000 rid=a by=1
         go
         > log key worker 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         4 key worker revoke
         5 acquire - L wait=9000 rid=a
         6 release L #1
         go
         > log key worker 2, L#1 Released, L#2 until 1000
         > 4 KeyChanged *
         > 3 Denied(UnknownKey)
         > 6 Released *
         > 5 granted #2 ttl=1000 left=1000 fresh *",
    );
}
