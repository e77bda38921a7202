//! The holders and waiters of a key whose rights change.

use super::{check, check_in_order};

#[test]
fn a_holder_and_its_owner_go_on_when_their_key_gains_a_scope() {
    check_in_order(
        "1 key worker new 1 acquire:L
         2 acquire me L by=1
         3 acquire me M by=1
         go
         > log key worker 1, L#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 3 Denied(Lacks(Acquire))
         4 key worker set 1 acquire:L,acquire:M
         5 acquire me M by=1
         6 renew L me by=1
         7 key worker set 2 admin:* by=1
         go
         > log key worker 2, M#2 until 1000
         > 4 KeyChanged *
         > 5 granted #2 ttl=1000 left=1000 fresh *
         > 6 renewed #1 ttl=1000 left=1000
         > 7 Denied(Lacks(Admin))",
    );
}

#[test]
fn a_removed_scope_acts_like_a_revocation_for_its_locks_only() {
    check_in_order(
        "1 key worker new 1 acquire:*
         2 acquire me L by=1
         3 acquire me M ttl=9000 by=1
         4 acquire - L wait=9000 by=1
         5 acquire me L wait=9000 by=admin
         go
         > log key worker 1, L#1 until 1000, M#2 until 9000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 3 granted #2 ttl=9000 left=9000 fresh *
         6 key worker set 1 acquire:M,read:L
         7 renew L #1 by=1
         8 release L #1 by=1
         9 acquire me L by=1
         10 renew M #2 by=1
         go
         > log key worker 2
         > 6 KeyChanged *
         > 7 Denied(Lacks(Acquire))
         > 8 Denied(Lacks(Acquire))
         > 9 Denied(Lacks(Acquire))
         > 10 renewed #2 ttl=9000 left=9000
         time 1000
         go
         > log L#1 Expired, L#3 until 2009
         > 4 Denied(Lacks(Acquire)) waited=1000
         > 5 granted #3 ttl=1000 left=1000 fresh waited=1000 *",
    );
}

#[test]
fn a_hold_of_several_locks_is_not_renewed_once_one_of_them_is_out_of_scope() {
    check_in_order(
        "1 key worker new 1 acquire:*
         2 acquire me L+M by=1
         go
         > log key worker 1, L+M#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         3 key worker set 1 acquire:L
         4 renew L #1 by=1
         go
         > log key worker 2
         > 3 KeyChanged *
         > 4 DeniedFurther { verb: Acquire, lock: None }",
    );
}

#[test]
fn a_limit_below_what_is_held_stops_only_new_locks() {
    check_in_order(
        "1 key worker new 1 acquire:*
         2 acquire me L by=1
         3 swap a M,free,take=1000 by=1
         go
         > log key worker 1, L#1 until 1000, M#2 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 3 Swapped *
         4 key worker set 1 acquire:* locks=1
         5 acquire me N by=1
         6 renew L #1 by=1
         7 acquire me L by=1
         8 swap b M,#2a,take=2000 by=1
         9 swap c N,free,take=1000 by=1
         go
         > log key worker 2, M#2 Released, M#3 until 2000
         > 4 KeyChanged *
         > 5 LocksOfKey limit 1 current 2
         > 6 renewed #1 ttl=1000 left=1000
         > 7 granted #1 ttl=1000 left=1000 renewed
         > 8 Swapped *
         > 9 LocksOfKey limit 1 current 2",
    );
}

#[test]
fn a_change_is_compared_with_the_revisions_of_its_own_round() {
    check(
        "1 key worker new 1 read:L
         2 key worker set 1 acquire:*
         3 key worker set 1 acquire:*
         4 key worker set 2 read:L
         5 key worker set 1 acquire:*
         6 acquire - L by=1
         go
         > log key worker 1, key worker 2, key worker 3
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 KeyChanged
         > 4 KeyChanged *
         > 5 KeyRefused(OtherRevision(3))
         > 6 Denied(Lacks(Acquire))",
    );
}
