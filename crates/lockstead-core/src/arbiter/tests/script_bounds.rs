//! Limits, hold-off, ticks, the room in a batch.

use super::*;

#[test]
fn a_full_cluster_refuses_in_any_namespace_but_renews_and_counts_this_batch() {
    check(
        "limits locks=2
         1 acquire A L
         2 acquire - M
         3 acquire - N
         4 acquire A L
         5 acquire - other/N
         go
         > log L#1 until 1000, M#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 Locks limit 2 current 2
         > 4 granted #1 ttl=1000 left=1000 renewed
         > 5 Locks limit 2 current 2",
    );
}

#[test]
fn a_full_cluster_drops_what_has_expired_before_it_refuses() {
    check_in_order(
        "limits locks=2 sweep=0
         1 acquire - L ttl=1000
         2 acquire - M ttl=1000
         3 acquire - L ttl=5000 wait=9000
         go
         > log L#1 until 1000, M#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         time 1000
         4 acquire - N
         5 acquire - O
         6 release L #1
         go
         > log M#2 Expired, N#3 until 2000, L#1 Expired, L#4 until 6009
         > 4 granted #3 ttl=1000 left=1000 fresh *
         > 5 Locks limit 2 current 2
         > 6 NotHolder
         > 3 granted #4 ttl=5000 left=5000 fresh waited=1000 *",
    );
}

/// What the hold of a lock takes, if its name has one letter and it was granted for 1 s in the first seconds.
fn hold_bytes() -> u64 {
    let mut script = Script::default();
    script.run("1 acquire - L");
    script.run("go");
    script.table.live_bytes()
}

#[test]
fn a_hold_has_to_fit_beside_all_others_to_the_byte_but_renewals_always_work() {
    let (one, two, three) = (hold_bytes(), 2 * hold_bytes(), 3 * hold_bytes());
    check(&format!(
        "limits held_bytes={two}
         1 acquire - L
         2 acquire - M
         3 acquire - N wait=5000
         4 acquire - LL
         go
         > log L#1 until 1000, M#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 Bytes limit {two} current {two}
         > 4 Bytes limit {two} current {two}
         5 renew L #1 ttl=60000
         6 release M #2
         7 acquire - LL
         8 acquire - N
         go
         > log #1 for 60000 until 60000, M#2 Released, N#3 until 1000
         > 5 renewed #1 ttl=60000 left=60000 *
         > 6 Released *
         > 7 Bytes limit {two} current {one}
         > 8 granted #3 ttl=1000 left=1000 fresh *
         limits held_bytes={three}
         9 acquire - M
         go
         > log M#4 until 1000
         > 9 granted #4 ttl=1000 left=1000 fresh *",
    ));
}

#[test]
fn as_many_expired_holds_are_dropped_as_a_large_one_needs() {
    let three = 3 * hold_bytes();
    let label = "x".repeat(usize::try_from(hold_bytes()).unwrap() + 1);
    check(&format!(
        "limits held_bytes={three} sweep=0
         1 acquire - K
         2 acquire - L
         3 acquire - M ttl=2000
         go
         > log K#1 until 1000, L#2 until 1000, M#3 until 2000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 granted #3 ttl=2000 left=2000 fresh *
         time 1000
         4 acquire - N
         5 acquire - O label={label}
         go
         > log K#1 Expired, N#4 until 2000, L#2 Expired
         > 4 granted #4 ttl=1000 left=1000 fresh *
         > 5 Bytes limit {three} current {two}
         time 2000
         6 acquire - O label={label}
         go
         > log M#3 Expired, N#4 Expired, O#5 until 3000
         > 6 granted #5 ttl=1000 left=1000 fresh *",
        two = 2 * hold_bytes(),
    ));
}

#[test]
fn a_head_waiter_past_the_limit_is_refused_and_nobody_is_left_on_a_free_lock() {
    check(
        "limits locks=1
         1 acquire - L ttl=1000
         2 acquire - L wait=9000 ttl=1000
         3 acquire - L wait=9000 ttl=1000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         limits locks=0
         4 release L #1
         go
         > log L#1 Released
         > 4 Released *
         > 2 Locks limit 0 current 0
         > 3 Locks limit 0 current 0
         state
         > waiting=0 pending=false wait_end=None live=0",
    );
}

#[test]
fn nothing_is_granted_before_the_hold_off_ends_and_then_the_queue_first() {
    check(
        "hold-off 1000
         1 acquire - L
         2 acquire A L wait=5000
         3 acquire - M wait=200
         tick
         > log tick
         > 1 held by [] queue=0
         apply
         time 200
         go
         > 3 held by [] queue=0 waited=200
         time 999
         4 acquire - L
         tick
         > log tick
         > 4 held by [] queue=1
         apply
         time 1000
         5 acquire - L
         6 acquire - M
         tick
         > log L#1 until 2009, M#2 until 2000
         > 2 granted #1 ttl=1000 left=1000 fresh waited=1000 *
         > 5 held by [#1 A left=1000] queue=0
         > 6 granted #2 ttl=1000 left=1000 fresh *
         apply",
    );
    check(
        "hold-off 1000
         1 acquire - L wait=5000
         2 acquire - L wait=5000
         go
         time 1000
         go
         > log L#1 until 2009
         > 1 granted #1 ttl=1000 left=1000 fresh waited=1000 *
         tick
         > log tick",
    );
}

#[test]
fn the_first_decision_after_a_hold_off_serves_who_waits_and_logs_that_it_is_over() {
    check(
        "hold-off 1000
         time 300
         1 acquire - L wait=8000
         go
         time 750
         tick
         > log tick
         apply
         time 1003
         decide
         > log L#1 until 2009
         > 1 granted #1 ttl=1000 left=1000 fresh waited=703 *
         refuse
         time 1004
         go
         > log L#1 until 2010
         > 1 granted #1 ttl=1000 left=1000 fresh waited=704 *
         2 release L #1
         go
         > log L#1 Released
         > 2 Released *
         tick",
    );
    check(
        "hold-off 1000
         time 999
         go
         time 1003
         1 get L
         decide
         > log tick
         > 1 NotHeld
         refuse
         go
         > log tick
         > 1 NotHeld
         go
         tick",
    );
}

#[test]
fn a_tick_is_logged_only_while_something_lives_and_nothing_else_is_logged() {
    check(
        "tick
         apply
         1 acquire - L
         tick
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         apply
         time 250
         decide
         apply
         tick
         > log tick
         apply
         2 release L #1
         go
         > log L#1 Released
         > 2 Released *
         tick",
    );
}

#[test]
fn the_last_fence_is_a_limit() {
    check(
        "fence 9007199254740990
         1 acquire - L
         2 acquire - M
         go
         > log L#9007199254740991 until 1000
         > 1 granted #9007199254740991 ttl=1000 left=1000 fresh *
         > 2 Fences limit 9007199254740991 current 9007199254740991",
    );
}

#[test]
fn below_the_floor_nothing_is_granted() {
    let mut script =
        Script::new(7, Limits::default(), &Residue { level: Level(Level::FLOOR.0 - 1), ..Residue::default() });
    script.run("1 acquire - L");
    assert_eq!(script.run("go"), ["1 NeedsUpgrade"]);
}

/// Runs rounds until nothing is pending; gives the size of each batch.
fn decide_all(script: &mut Script) -> Vec<usize> {
    let mut sizes = Vec::new();
    while script.arbiter.has_pending() {
        script.decide(false, None);
        let round = script.in_flight.as_ref().unwrap();
        sizes.extend(round.batch.as_ref().map(BatchEncoder::len_bytes));
        script.apply();
        assert!(sizes.len() < 1_000, "the arbiter makes no progress");
    }
    sizes
}

#[test]
fn a_round_is_cut_once_its_batch_is_full() {
    let mut script = Script::new(7, Limits { batch_full_bytes: 1_000, ..Limits::default() }, &empty_residue());
    for number in 1..=200 {
        script.run(&format!("{number} acquire - lock-{number:03}"));
    }
    let sizes = decide_all(&mut script);
    let record_bytes = script.table.all_holds().map(|hold| Batch {
        term: 7,
        time: LeaseTime(0),
        records: vec![Record::Hold(hold.clone())],
    });
    let largest = record_bytes.map(|batch| batch.encode().len() - crate::record::BATCH_HEADER_BYTES).max().unwrap();
    let (last, full) = sizes.split_last().unwrap();
    assert!(*last < 1_000 + largest, "{sizes:?}");
    assert!(full.iter().all(|bytes| *bytes >= 1_000 && *bytes < 1_000 + largest), "{sizes:?}");
    assert_eq!(script.table.live_records(), 200);
    // In order, though cut.
    let fence_of = |number: u64| script.table.holds(&lock_key(&format!("lock-{number:03}")))[0].fence.0;
    assert!((1..=200).all(|number| fence_of(number) == number));
}

#[test]
fn expiries_and_waits_cut_by_a_full_batch_go_on_in_the_next() {
    let limits = Limits { batch_full_bytes: 300, ..Limits::default() };
    let mut script = Script::new(7, limits, &empty_residue());
    for number in 1..=60 {
        script.run(&format!("{number} acquire - lock-{number:03} ttl=1000"));
        script.run(&format!("{} acquire - lock-{number:03} ttl=90000 wait={}", 1_000 + number, 1_000 + number % 2));
    }
    decide_all(&mut script);
    assert_eq!(script.arbiter.waiting(), 60);
    script.run("time 1000");
    script.decide(false, None);
    script.apply();
    let sizes = decide_all(&mut script);
    assert!(sizes.len() > 5 && sizes.iter().all(|bytes| *bytes <= 400), "{sizes:?}");
    assert_eq!(script.arbiter.waiting(), 0);
    assert!(script.table.all_holds().all(|hold| hold.deadline == LeaseTime(91_009)));
    assert_eq!(script.table.live_records(), 60);
}

#[test]
fn a_lock_with_more_expired_holds_than_a_batch_takes_is_freed_over_several() {
    // No lock has so many yet; shared holds will.
    let mut script = Script::default();
    let name = "n".repeat(1_000);
    script.run(&format!("1 acquire - {name}"));
    script.run("go");
    let hold = script.table.holds(&lock_key(&name))[0].clone();
    let records = (2..100).map(|fence| Record::Hold(crate::record::Hold { fence: Fence(fence), ..hold.clone() }));
    script.table.apply(2, 7, Batch { term: 7, time: LeaseTime(0), records: records.collect() });
    script.run("time 5000");
    script.run(&format!("2 acquire - {name}"));
    script.run("3 acquire - M");
    let sizes = decide_all(&mut script);
    assert!(sizes.len() == 4 && sizes.iter().all(|bytes| *bytes < 34_000), "{sizes:?}");
    assert_eq!((script.table.holds(&lock_key(&name)).len(), script.table.live_records()), (1, 2));
}

#[test]
fn a_release_that_fills_the_batch_frees_the_lock_and_the_next_round_begins_with_the_next_waiter() {
    check(
        "limits bytes=1
         1 acquire - L ttl=60000
         2 acquire - L wait=5000
         go
         > log L#1 until 60000
         > 1 granted #1 ttl=60000 left=60000 fresh *
         go
         3 release L #1
         go
         > log L#1 Released
         > 3 Released *
         state
         > waiting=1 pending=true wait_end=Some(5000) live=0
         4 acquire - L
         5 acquire - L wait=5000 rid=R queued=1
         go
         > log L#2 until 1000
         > 2 granted #2 ttl=1000 left=1000 fresh *
         go
         > 4 held by [#2 - left=1000] queue=1
         state
         > waiting=1 pending=false wait_end=Some(5000) live=1",
    );
}

#[test]
fn a_hand_over_takes_one_batch_wherever_it_has_room() {
    check(
        "limits bytes=100
         1 acquire - L ttl=60000
         2 acquire - L wait=5000
         go
         > log L#1 until 60000
         > 1 granted #1 ttl=60000 left=60000 fresh *
         3 release L #1
         go
         > log L#1 Released, L#2 until 1000
         > 3 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn an_expiry_that_fills_the_batch_lets_nobody_pass_and_ends_no_wait() {
    check_in_order(
        "limits bytes=1
         1 acquire - L ttl=1000
         2 acquire - L wait=1000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         go
         time 1000
         3 acquire - L
         decide
         > log L#1 Expired
         refuse
         go
         > log L#1 Expired
         decide
         > log L#2 until 2009
         > 2 granted #2 ttl=1000 left=1000 fresh waited=1000 *
         refuse
         state
         > waiting=1 pending=true wait_end=Some(1000) live=0
         go
         > log L#2 until 2009
         > 2 granted #2 ttl=1000 left=1000 fresh waited=1000 *
         go
         > 3 held by [#2 - left=1000] queue=0",
    );
    check_in_order(
        "limits bytes=1
         1 acquire - L ttl=1000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 1000
         2 acquire - L
         3 release L #1
         go
         > log L#1 Expired
         go
         > log L#2 until 2000
         > 2 granted #2 ttl=1000 left=1000 fresh *
         go
         > 3 NotHolder",
    );
}

#[test]
fn a_waiter_that_leaves_before_its_postponed_grant_is_passed_by() {
    check(
        "limits bytes=1
         1 acquire - L ttl=60000
         2 acquire - L wait=5000 ends=200
         3 acquire - L wait=5000
         4 acquire - L wait=5000
         go
         > log L#1 until 60000
         > 1 granted #1 ttl=60000 left=60000 fresh *
         go
         5 release L #1
         go
         > log L#1 Released
         > 5 Released *
         cancel 3
         time 200
         go
         > log L#2 until 1201
         > 4 granted #2 ttl=1000 left=1000 fresh waited=200 *
         > 2 overdue
         state
         > waiting=0 pending=false wait_end=None live=1",
    );
}

#[test]
fn five_thousand_waiters_of_one_lock_are_served_one_batch_each_in_order() {
    let mut script = Script::default();
    script.run("1 acquire - L");
    for number in 2..=5_001 {
        script.run(&format!("{number} acquire o{number} L wait=300000 rid=R{number}"));
    }
    script.run("go");
    for number in 2..=5_001_u64 {
        script.run(&format!("{} release L #{}", 10_000 + number, number - 1));
        script.decide(false, None);
        let answers = &script.in_flight.as_ref().unwrap().answers;
        assert_eq!(answers.iter().map(|answer| answer.number.0).collect::<Vec<_>>(), [10_000 + number, number]);
        script.apply();
    }
    assert_eq!(script.arbiter.waiting(), 0);
}

#[test]
fn an_expired_lock_goes_to_its_waiter_however_many_requests_fill_the_batches() {
    let limits = Limits { batch_full_bytes: 1_000, ..Limits::default() };
    let mut world = Script::new(7, limits, &empty_residue());
    world.run("1 acquire - L ttl=1000");
    world.run("2 acquire - L ttl=1000 wait=60000");
    for number in 3..=60 {
        world.run(&format!("{number} acquire - lock-{number} ttl=60000"));
    }
    while world.arbiter.has_pending() {
        world.run("go");
    }
    world.run("time 1000");
    for number in 3..=60 {
        world.run(&format!("{} renew lock-{number} #{} ttl=60000", number + 100, number - 1));
    }
    let printed = world.run("go").join("\n");
    assert!(world.arbiter.has_pending(), "the batch was full: {printed}");
    assert!(printed.contains("2 granted"), "{printed}");
}

#[test]
fn a_lock_for_which_nobody_waits_any_more_is_not_kept_in_mind_during_a_hold_off() {
    let mut world = Script::default();
    world.run("hold-off 60000");
    for line in ["1 acquire - L wait=1000", "2 acquire - M wait=5000", "3 acquire - N wait=5000 ends=1000", "go"] {
        world.run(line);
    }
    assert_eq!(world.arbiter.due_queues.len(), 3);
    for line in ["cancel 2", "time 1000", "decide"] {
        world.run(line);
    }
    assert!(world.arbiter.due_queues.is_empty(), "{:?}", world.arbiter.due_queues);
}
