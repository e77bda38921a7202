//! Requests for any one lock of a pool.

use super::*;

#[test]
fn a_request_gets_the_first_lock_of_its_list_that_has_room() {
    check(
        "1 acquire - L
         2 acquire - L|M|K
         3 acquire - L|M|K
         4 acquire - L|M|K
         5 acquire - A|B of=2
         6 acquire - A|B of=2
         7 acquire - A|B of=2
         go
         > log L#1 until 1000, M#2 until 1000, K#3 until 1000, A#4 until 1000, A#5 until 1000, B#6 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 M granted #2 ttl=1000 left=1000 fresh *
         > 3 K granted #3 ttl=1000 left=1000 fresh *
         > 4 L held by [#1 - left=1000] queue=0
         > 5 A granted #4 ttl=1000 left=1000 fresh *
         > 6 A granted #5 ttl=1000 left=1000 fresh *
         > 7 B granted #6 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_waiter_that_is_granted_leaves_its_other_queues() {
    check(
        "1 acquire - K
         2 acquire - L shared
         3 acquire - L|K wait=900
         4 acquire - L shared wait=900
         go
         > log K#1 until 1000, L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         5 release K #1
         go
         > log K#1 Released, K#3 until 1000, L#4 until 1000
         > 5 Released *
         > 3 K granted #3 ttl=1000 left=1000 fresh *
         > 4 granted #4 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_waiter_gets_its_preferred_lock_if_several_become_free_at_once() {
    check(
        "1 acquire - K+L
         2 acquire - L|K wait=900
         3 acquire - L|K wait=900
         go
         > log K+L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         4 release K #1
         go
         > log K#1 Released, L#2 until 1000, K#3 until 1000
         > 4 Released *
         > 2 L granted #2 ttl=1000 left=1000 fresh *
         > 3 K granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_waiter_gets_its_preferred_lock_if_the_grant_before_it_makes_room_there() {
    check(
        "1 acquire - B of=4 permits=3
         2 acquire - A
         3 acquire - B|A of=4 permits=2 wait=900
         4 acquire - B|A of=4 wait=900
         go
         > log B#1 until 1000, A#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         5 release A #2
         go
         > log A#2 Released, A#3 until 1000, B#4 until 1000
         > 5 Released *
         > 3 A granted #3 ttl=1000 left=1000 fresh *
         > 4 B granted #4 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_waiter_gets_its_preferred_lock_if_the_waiter_before_it_passes_on_another() {
    check(
        "1 acquire - B of=4 permits=3 ttl=900000
         2 acquire - K ttl=900000
         3 acquire - A+K wait=900000
         4 acquire - B|A of=4 permits=2 wait=900000
         5 acquire - B|A of=4 wait=900000
         go
         > log B#1 until 900000, K#2 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         > 2 granted #2 ttl=900000 left=900000 fresh *
         time 60000
         go
         > log A#3 until 61540, B#4 until 61540
         > 4 A granted #3 ttl=1000 left=1000 fresh waited=60000 *
         > 5 B granted #4 ttl=1000 left=1000 fresh waited=60000 *",
    );
}

#[test]
fn a_request_that_meets_an_expired_hold_is_not_refused_for_waiters_that_get_other_locks() {
    check(
        "1 acquire - A+B+C+D
         2 acquire - D|C|B|A wait=9000
         3 acquire - D|C|B|A wait=9000
         4 acquire - D|C|B|A wait=9000
         go
         > log A+B+C+D#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 1000
         5 acquire - A
         go
         > log A#1 Expired, D#2 until 2009, C#3 until 2009, B#4 until 2009, A#5 until 2000
         > 2 D granted #2 ttl=1000 left=1000 fresh waited=1000 *
         > 3 C granted #3 ttl=1000 left=1000 fresh waited=1000 *
         > 4 B granted #4 ttl=1000 left=1000 fresh waited=1000 *
         > 5 granted #5 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_retry_finds_its_grant_although_a_preferred_lock_is_free_now() {
    check(
        "1 acquire - K
         2 acquire - K|L rid=R
         go
         > log K#1 until 1000, L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 L granted #2 ttl=1000 left=1000 fresh *
         3 release K #1
         4 acquire - K|L rid=R
         5 acquire - K|L rid=R of=2
         6 acquire - M|K rid=S
         7 acquire - M|K rid=S
         go
         > log K#1 Released, M#3 until 1000
         > 3 Released *
         > 4 L granted #2 ttl=1000 left=1000
         > 5 RequestIdReused
         > 6 M granted #3 ttl=1000 left=1000 *
         > 7 M granted #3 ttl=1000 left=1000",
    );
}

#[test]
fn a_key_has_to_allow_every_name() {
    check(
        r#"1 key narrow new 1 acquire:K*
         2 acquire - K|secret by=1
         go
         > log key narrow 1
         > 1 KeyChanged *
         > 2 DeniedFurther { verb: Acquire, lock: Some(default:"secret") }"#,
    );
}

#[test]
fn a_waiter_is_in_each_queue_and_is_counted_once() {
    check(
        "1 acquire - K+L+M
         2 acquire - L|K|M wait=900
         go
         > log K+L+M#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 100
         3 acquire - K wait=900
         4 get K
         go
         > 4 got [K+L+M#1 - left=900] waiting [100 0]
         waits
         > 2 for 2 locks, 100
         > L 1 for 100
         > K 1 for 0",
    );
}

#[test]
fn a_waiter_passes_on_one_lock_that_a_set_has_kept_unused_for_a_minute() {
    check(
        "1 acquire - K ttl=900000
         2 acquire - K+L wait=900000
         3 acquire - K|L wait=900000
         go
         > log K#1 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         time 60000
         go
         > log L#2 until 61540
         > 3 L granted #2 ttl=1000 left=1000 fresh waited=60000 *",
    );
}

#[test]
fn a_grant_is_given_back_under_the_lock_that_it_is_for() {
    let mut script = Script::default();
    for line in ["1 acquire - K", "2 acquire - K|L"] {
        script.run(line);
    }
    let give_back = settle(&mut script).0[1].give_back(&lock_key("K"));
    assert_eq!(give_back, Some(GiveBack { lock: lock_key("L"), fence: Fence(2), term: 7 }));
}

#[test]
fn waiters_for_large_pools_are_granted_a_few_per_entry() {
    let names: Vec<_> = (0..64).map(|name| name.to_string()).collect();
    let mut script = Script::default();
    script.run(&format!("1 acquire - {}", names.join("+")));
    for number in 2..=200 {
        script.run(&format!("{number} acquire - {} shared wait=900", names.join("|")));
    }
    settle(&mut script);
    script.run("201 release 0 #1");
    script.run("go");
    assert!((20..32).contains(&script.table.live_records()), "{}", script.table.live_records());
    settle(&mut script);
    assert_eq!(script.table.holds(&lock_key("0")).len(), 199);
}
