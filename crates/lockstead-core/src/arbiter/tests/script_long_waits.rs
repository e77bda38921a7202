//! Waits that outlast one request, and the passing of waiters for several locks.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::*;

#[test]
fn a_wait_for_several_locks_keeps_its_place_from_one_request_to_the_next() {
    check(
        "1 acquire - K ttl=90000
         2 acquire - K+L wait=50000 rid=R
         3 acquire - K wait=90000
         go
         > log K#1 until 90000
         > 1 granted #1 ttl=90000 left=90000 fresh *
         time 50000
         go
         > 2 K held by [#1 - left=40000] queue=1 waited=50000
         4 release K #1
         5 acquire - L
         go
         > log K#1 Released
         > 4 Released *
         > 5 held by [] queue=1
         time 50200
         6 acquire - L+K wait=50000 rid=R queued=50100
         go
         > log K+L#2 until 51200
         > 6 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_place_is_kept_for_two_seconds_and_only_after_a_long_request() {
    check(
        "1 acquire - L shared ttl=90000
         2 acquire - L wait=50000 rid=R
         3 acquire - L shared wait=90000 ttl=9000
         4 acquire - L wait=44000 rid=S
         go
         > log L#1 until 90000
         > 1 granted #1 ttl=90000 left=90000 fresh *
         time 50000
         go
         > 4 held by [#1 - left=40000] queue=2 waited=50000
         > 2 held by [#1 - left=40000] queue=1 waited=50000
         state
         > waiting=1 pending=false wait_end=Some(52000) live=1
         time 52000
         go
         > log L#2 until 61468
         > 3 granted #2 ttl=9000 left=9000 fresh waited=52000 *
         state
         > waiting=0 pending=false wait_end=None live=2",
    );
}

#[test]
fn no_reader_passes_a_writer_between_its_polls_and_no_poll_moves_it() {
    check(
        "1 acquire - K shared ttl=9000
         2 acquire - K shared ttl=9000
         3 acquire - K wait=500 rid=R continued
         go
         > log K#1 until 9000, K#2 until 9000
         > 1 granted #1 ttl=9000 left=9000 fresh *
         > 2 granted #2 ttl=9000 left=9000 fresh *
         time 100
         4 acquire - K shared wait=400 rid=S continued
         go
         time 500
         go
         > 3 held by [#1 - left=8500] queue=1 waited=500
         > 4 held by [#1 - left=8500] queue=1 waited=400
         time 2400
         5 acquire - K shared wait=900 rid=S queued=2500
         go
         6 acquire - K rid=R queued=2400
         go
         > log K#3 until 3400
         > 6 held by [#1 - left=6600, #2 - left=6600] queue=1
         > 5 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn the_place_of_a_poll_is_kept_for_five_seconds() {
    let mut script = Script::default();
    for line in ["1 acquire - K shared ttl=9000", "2 acquire - K wait=500 rid=R continued", "go", "time 500", "go"] {
        script.run(line);
    }
    script.run("3 acquire - K shared wait=8000");
    script.run("time 5499");
    assert_eq!(settle(&mut script).0, []);
    script.run("time 5500");
    assert!(matches!(settle(&mut script).0[..], [Outcome::Granted(_)]));
}

#[test]
fn the_latest_period_goes_first_also_between_its_polls() {
    let mut script = Script::default();
    for line in ["1 acquire - K", "2 acquire - K period=1 wait=900", "3 acquire - K period=2 rid=R continued", "go"] {
        script.run(line);
    }
    script.run("4 release K #1");
    assert_eq!(settle(&mut script).0, [Outcome::Released]);
    script.run("5 acquire - K period=2 rid=R");
    assert!(script.run("go")[1].starts_with("5 granted"));
}

#[test]
fn the_kept_places_are_bounded() {
    let mut script = Script::default();
    let pool = (0..64).map(|number| format!("L{number}")).collect::<Vec<_>>();
    script.run(&format!("1 acquire - {}", pool.join("+")));
    for number in 2..1_100 {
        script.run(&format!("{number} acquire - {} rid={number} continued", pool.join("|")));
    }
    settle(&mut script);
    assert_eq!(script.arbiter.queues.len(&lock_key("L0")), 1_024);
}

#[test]
fn those_who_wait_for_a_lock_that_was_unused_for_a_minute_pass_in_their_order() {
    check(
        "1 acquire - K ttl=900000
         2 acquire - K+L wait=900000
         go
         > log K#1 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         time 30000
         3 acquire - K+L wait=900000
         4 acquire - L wait=900000
         5 acquire - L+M wait=900000
         go
         time 59999
         go
         time 60000
         go
         > log L#2 until 61270
         > 4 granted #2 ttl=1000 left=1000 fresh waited=30000 *
         6 acquire - L wait=900000 ttl=5000
         7 release L #2
         go
         > log L#2 Released, L+M#3 until 61270
         > 7 Released *
         > 5 granted #3 ttl=1000 left=1000 fresh waited=30000 *
         time 61270
         go
         > log L#3 Expired
         time 121269
         go
         time 121270
         go
         > log L#4 until 126821
         > 6 granted #4 ttl=5000 left=5000 fresh waited=61270 *",
    );
}

#[test]
fn a_waiter_that_was_passed_is_served_first_as_soon_as_it_fits() {
    check(
        "1 acquire - K ttl=900000
         2 acquire - K+L wait=900000
         3 acquire - L wait=900000
         4 acquire - L wait=900000
         5 acquire - K wait=900000
         go
         > log K#1 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         time 60000
         go
         > log L#2 until 61540
         > 3 granted #2 ttl=1000 left=1000 fresh waited=60000 *
         6 release K #1
         go
         > log K#1 Released
         > 6 Released *
         7 release L #2
         go
         > log L#2 Released, K+L#3 until 61540
         > 7 Released *
         > 2 granted #3 ttl=1000 left=1000 fresh waited=60000 *",
    );
}

#[test]
fn an_owner_passes_its_own_wait_for_several_locks() {
    check(
        "1 acquire A K ttl=900000
         2 acquire A K+L wait=900000
         3 acquire A L wait=900000
         go
         > log K#1 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         time 60000
         go
         > log L#2 until 61540
         > 3 granted #2 ttl=1000 left=1000 fresh waited=60000 *",
    );
}

#[test]
fn those_who_pass_on_several_locks_keep_their_order_and_readers_pass_together() {
    check(
        "1 acquire - K ttl=900000
         2 acquire - K+L+M wait=900000
         3 acquire - L+M shared wait=900000
         4 acquire - L+M shared wait=900000
         5 acquire - M wait=900000
         6 acquire - L+M shared wait=900000
         go
         > log K#1 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         time 60000
         go
         > log L+M#2 until 61540, L+M#3 until 61540
         > 3 granted #2 ttl=1000 left=1000 fresh waited=60000 *
         > 4 granted #3 ttl=1000 left=1000 fresh waited=60000 *
         time 61540
         go
         > log L#2 Expired, L#3 Expired, M#4 until 63093
         > 5 granted #4 ttl=1000 left=1000 fresh waited=61540 *",
    );
}

#[test]
fn nobody_passes_on_a_lock_that_is_held_even_if_there_is_room() {
    check(
        "1 acquire - K of=2 ttl=900000
         2 acquire - L ttl=900000
         3 acquire - K+L of=2 wait=900000
         4 acquire - K of=2 wait=900000
         go
         > log K#1 until 900000, L#2 until 900000
         > 1 granted #1 ttl=900000 left=900000 fresh *
         > 2 granted #2 ttl=900000 left=900000 fresh *
         time 60000
         go
         time 120000
         go",
    );
}

fn line() -> impl Strategy<Value = String> {
    let locks = select(&["K", "L", "M", "K+L", "L+M", "M+K", "K+L+M"][..]);
    let share = select(&["", "", "shared", "of=2", "of=3 permits=2"][..]);
    let who = select(&["-", "-", "-", "A"][..]);
    let wait = select(&["wait=50000 rid=R", "wait=50000 rid=S queued=50000", "wait=9000000", "wait=9000000"][..]);
    let ttl = select(&[1_000, 30_000, 70_000, 9_000_000][..]);
    (who, locks, share, wait, ttl).prop_map(|(who, locks, share, wait, ttl)| {
        format!("acquire {who} {locks} {share} {wait} ttl={ttl} ends=90000000")
    })
}

/// Plays requests with pauses in seconds, then lets 40 minutes go by. Returns all that was printed.
fn play(steps: &[(String, u64)], batch_full_bytes: usize, is_refused: bool) -> Vec<String> {
    let (mut script, mut printed) = (Script::default(), Vec::new());
    script.arbiter.limits.batch_full_bytes = batch_full_bytes;
    let mut go_on = |script: &mut Script, seconds: u64| {
        script.now_ms += seconds * 1_000;
        for rounds in 0.. {
            assert!(rounds < 1_000, "the arbiter makes no progress");
            if is_refused {
                script.run("decide");
                script.run("refuse");
            }
            printed.extend(script.run("go"));
            for lock in ["K", "L", "M"].map(lock_key) {
                let shares = || script.table.holds(&lock).iter().map(|hold| hold.terms().share);
                let permits: u32 = shares().map(Share::permits).sum();
                assert!(shares().filter_map(Share::limit).all(|limit| permits <= limit), "{lock:?} is overfull");
            }
            if !script.arbiter.has_pending() {
                break;
            }
        }
    };
    for (number, (line, seconds)) in (1..).zip(steps) {
        script.run(&format!("{number} {line}"));
        go_on(&mut script, 0);
        go_on(&mut script, *seconds);
    }
    (0..40).for_each(|_| go_on(&mut script, 61));
    for lock in ["K", "L", "M"].map(lock_key) {
        let is_unused = |lock: &LockKey| script.table.holds(lock).is_empty();
        let is_stuck = |waiter: &&Waiter| waiter.acquire.terms().locks().all(is_unused);
        assert!(script.arbiter.queues.in_order(&lock).find(is_stuck).is_none(), "a waiter for unused locks is stuck");
    }
    printed
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
    })]

    #[test]
    fn passing_respects_all_limits_ends_every_deadlock_on_unused_locks_and_can_be_taken_back(
        batch_full_bytes in prop_oneof![Just(32_768_usize), 1_usize..200],
        steps in prop::collection::vec((line(), select(&[0, 0, 1, 10, 50, 61][..])), 1..12),
    ) {
        prop_assert_eq!(play(&steps, batch_full_bytes, false), play(&steps, batch_full_bytes, true));
    }
}
