//! Pauses of locks, and sequence numbers.

use super::*;
use crate::notes::{PAUSE_BYTES_MAX, PAUSES_MAX, SEQUENCE_BYTES_MAX, SEQUENCE_NAMES_MAX};
use crate::record::REQUEST_BYTES_MAX;
use crate::request::Limited;

#[test]
fn a_lower_number_is_refused_at_its_arrival_and_at_its_turn_and_the_same_runs_again() {
    check(
        "1 acquire - K seq=5
         2 acquire - K seq=4 wait=900
         3 acquire - K seq=7 wait=900
         4 acquire - K seq=6 wait=900
         5 acquire - K seq=7 wait=900
         go
         > log note K seq=5#1, K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 K has seq=5#1
         6 release K #1 result=failed
         go
         > log K#1 Released [Result(Failed)], note K seq=7#2, K#2 until 1000
         > 6 Released *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         7 release K #2
         go
         > log K#2 Released, note K seq=7#3, K#3 until 1000
         > 7 Released *
         > 4 K has seq=7#2
         > 5 granted #3 ttl=1000 left=1000 fresh *
         8 release K #3
         9 acquire - K
         10 get K
         go
         > log K#3 Released, K#4 until 1000
         > 8 Released *
         > 9 granted #4 ttl=1000 left=1000 fresh *
         > 10 got [#4 - left=1000] waiting [] seq=7#3",
    );
}

#[test]
fn a_number_outlasts_an_expiry_and_a_break_until_it_is_reset() {
    check(
        "1 acquire - K seq=5
         2 acquire - L seq=5
         3 break L #2 dead
         go
         > log note K seq=5#1, K#1 until 1000, note L seq=5#2, L#2 until 1000, L#2 broken until 0, L#2 Broken
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 broke #2 left=0 *
         time 1000
         4 acquire - K seq=4
         5 acquire - L seq=4
         6 note K reset #2
         7 note K reset #1
         8 note K reset #1
         9 acquire - K seq=0
         go
         > log K#1 Expired, note K, note K seq=0#3, K#3 until 2000
         > 4 K has seq=5#1
         > 5 L has seq=5#2
         > 6 K has seq=5#1
         > 7 got [] waiting [] *
         > 8 got [] waiting []
         > 9 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_grant_that_reached_nobody_takes_its_number_back() {
    check_in_order(
        "1 acquire - K seq=1
         2 acquire - K+L seq=3 wait=900
         3 acquire - K seq=2 wait=900 rid=R
         go
         > log note K seq=1#1, K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         4 release K #1
         go
         > log K#1 Released, note K seq=3#2, note L seq=3#2, K+L#2 until 1000
         > 4 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         5 giveback K #2
         go
         > log note K seq=1#1, note L, K#2 GivenBack, note K seq=2#3, K#3 until 1000
         > 5 GaveBack *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         6 cancel K rid=R
         go
         > log note K seq=1#1, K#3 GivenBack
         > 6 GaveBack *",
    );
}

#[test]
fn a_retry_with_another_number_is_refused() {
    check(
        "1 acquire - K seq=5 rid=R
         2 acquire - K seq=6 rid=S wait=900
         3 acquire - K seq=4 rid=R
         4 acquire - K rid=R
         5 acquire - K seq=7 rid=S
         6 acquire - K seq=5 rid=R
         go
         > log note K seq=5#1, K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 3 RequestIdReused
         > 4 RequestIdReused
         > 5 RequestIdReused
         > 6 granted #1 ttl=1000 left=1000",
    );
}

#[test]
fn an_owner_renews_its_hold_with_the_same_number_or_with_none_and_waits_with_a_higher_one() {
    check_in_order(
        "1 acquire A K seq=5
         go
         > log note K seq=5#1, K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 100
         2 acquire A K seq=5
         3 acquire A K
         4 acquire A K seq=4
         5 acquire A K seq=6
         6 acquire A K seq=6 wait=900
         go
         > log #1 for 1000 until 1100
         > 2 granted #1 ttl=1000 left=1000 renewed *
         > 3 granted #1 ttl=1000 left=1000 renewed
         > 4 K has seq=5#1
         > 5 held by [#1 A left=1000] queue=0
         7 step K A release #1
         go
         > log K#1 Released, note K seq=6#2, K#2 until 1100
         > 7 #1 released steps=0 *
         > 6 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn an_owner_with_a_number_does_not_join_its_hold_that_has_none() {
    check_in_order(
        "1 acquire A K seq=5
         2 break K #1 dead
         3 acquire A K
         4 acquire A K seq=5
         go
         > log note K seq=5#1, K#1 until 1000, K#1 broken until 0, K#1 Broken, K#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 broke #1 left=0 *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 4 held by [#2 A left=1000] queue=0",
    );
}

#[test]
fn the_waiters_of_an_owner_share_a_grant_only_with_its_number_or_with_none() {
    check(
        "1 acquire B K
         2 acquire A K seq=5 wait=900
         3 acquire A K seq=4 wait=900
         4 acquire A K seq=6 wait=900
         5 acquire A K seq=5 wait=900
         6 acquire A K wait=900
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         7 release K #1
         go
         > log K#1 Released, note K seq=5#2, K#2 until 1000
         > 7 Released *
         > 2 granted #2 ttl=1000 left=1000 *
         > 5 granted #2 ttl=1000 left=1000 renewed *
         > 6 granted #2 ttl=1000 left=1000 renewed *
         8 release K #2
         go
         > log K#2 Released, note K seq=6#3, K#3 until 1000
         > 8 Released *
         > 3 K has seq=5#2
         > 4 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_waiter_with_a_number_does_not_share_its_owners_grant_without_one() {
    check(
        "1 acquire B K
         2 acquire A K wait=900
         3 acquire A K seq=5 wait=900
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         4 release K #1
         go
         > log K#1 Released, K#2 until 1000
         > 4 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         5 release K #2
         go
         > log K#2 Released, note K seq=5#3, K#3 until 1000
         > 5 Released *
         > 3 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn numbers_count_against_the_limits_of_the_cluster_and_of_a_key() {
    check_in_order(
        "limits jobs=2
         1 key ci new 1 acquire:* locks=1
         2 acquire - K seq=1 by=1
         go
         > log key ci 1, note K seq=1#1, K#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         3 release K #1 by=1
         4 acquire - L seq=1 by=1
         5 acquire - L+M seq=1
         6 acquire - L seq=1
         7 acquire - K seq=2 by=1
         8 note K reset #3 by=1
         9 note K pause by=1
         go
         > log K#1 Released, note L seq=1#2, L#2 until 1000, note K seq=2#3, K#3 until 1000
         > 3 Released *
         > 4 SequencesOfKey limit 1 current 1
         > 5 Sequences limit 2 current 1
         > 6 granted #2 ttl=1000 left=1000 fresh *
         > 7 granted #3 ttl=1000 left=1000 fresh *
         > 8 Denied(Lacks(Admin))
         > 9 Denied(Lacks(Admin))",
    );
}

#[test]
fn a_holder_goes_on_through_a_pause_and_the_waiters_keep_their_places() {
    check_in_order(
        "1 acquire A K shared
         2 note K pause
         3 acquire - K shared wait=5000
         4 acquire - K wait=5000
         5 acquire - K shared
         6 acquire A K shared ttl=2000
         go
         > log K#1 until 1000, note K paused, #1 for 2000 until 2000
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 got [#1 A left=1000] waiting [] paused *
         > 5 K is paused
         > 6 granted #1 ttl=2000 left=2000 renewed *
         7 release K #1
         8 get K
         go
         > log K#1 Released
         > 7 Released *
         > 8 got [] waiting [0 0] paused
         9 note K resume
         10 note K resume
         go
         > log note K, K#2 until 1000
         > 9 got [] waiting [0 0] *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 10 got [#2 - left=1000] waiting [0]",
    );
}

#[test]
fn a_pool_passes_a_paused_lock_over_and_a_set_waits_for_it() {
    check(
        "1 note K pause
         2 acquire - K|L
         3 acquire - K|L
         4 acquire - K|
         5 acquire - K+M
         6 acquire - K|L wait=900
         go
         > log note K paused, L#1 until 1000
         > 1 got [] waiting [] paused *
         > 2 L granted #1 ttl=1000 left=1000 fresh *
         > 3 L held by [#1 - left=1000] queue=0
         > 4 K is paused
         > 5 K is paused
         7 note K resume
         go
         > log note K, K#2 until 1000
         > 7 got [] waiting [0] *
         > 6 K granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_set_that_waits_for_a_paused_lock_blocks_nobody_and_has_its_place_again_afterwards() {
    check_in_order(
        "1 acquire - K
         2 acquire A K+L wait=900
         3 acquire A L wait=900
         4 acquire - L wait=900
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         5 note K pause
         6 acquire - K+M wait=900
         7 acquire - M
         8 acquire - M
         go
         > log note K paused, L#2 until 1000, M#3 until 1000
         > 5 got [#1 - left=1000] waiting [0] paused *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 7 granted #3 ttl=1000 left=1000 fresh *
         > 8 held by [#3 - left=1000] queue=0
         9 note K resume
         go
         > log note K
         > 9 got [#1 - left=1000] waiting [0 0] *
         10 release L #2
         11 release K #1
         go
         > log L#2 Released, K#1 Released, K+L#4 until 1000
         > 10 Released *
         > 11 Released *
         > 2 granted #4 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_pause_ends_by_itself_unless_it_was_replaced() {
    check(
        "1 note K pause for=500
         2 note L pause for=500
         3 note L pause
         4 acquire - K wait=900
         5 acquire - L wait=500
         go
         > log note K paused until 500, note L paused until 500, note L paused
         > 1 got [] waiting [] paused until 500 *
         > 2 got [] waiting [] paused until 500 *
         > 3 got [] waiting [] paused *
         time 499
         go
         time 500
         go
         > log note K, K#1 until 1504
         > 4 granted #1 ttl=1000 left=1000 fresh waited=500 *
         > 5 L is paused waited=500",
    );
}

#[test]
fn a_redis_client_keeps_a_paused_lock_but_cannot_take_it() {
    check_in_order(
        "1 swap a K,free,take=500
         2 note K pause
         3 swap b K,#1a,retime=900
         4 swap c K,#1b,take=900
         5 swap d K,#2c,end
         6 swap e K,free,take=500
         go
         > log K#1 until 500, note K paused, K#1 until 900, K#1 Released, K#2 until 900, by a swap, K#2 Released
         > 1 Swapped *
         > 2 got [#1 - left=500] waiting [] paused *
         > 3 Swapped *
         > 4 Swapped *
         > 5 Swapped *
         > 6 seen taken left=1000",
    );
}

#[test]
fn the_pauses_are_bounded_and_all_end_in_full_entries() {
    let mut script = Script::default();
    for number in 0..=PAUSES_MAX {
        script.run(&format!("{number} note {number:01000} pause for=5"));
    }
    script.run(&format!("2000 note {:01000} pause for=7", 0));
    let (outcomes, _) = settle(&mut script);
    let refused: Vec<_> = outcomes.iter().filter(|outcome| !matches!(outcome, Outcome::GotNoted(..))).collect();
    assert_eq!(refused, [&Outcome::LimitExceeded { what: Limited::Pauses, limit: PAUSES_MAX, current: PAUSES_MAX }]);
    script.run("time 7");
    assert!(settle(&mut script).1 > 1);
    assert_eq!(script.table.notes(), &crate::notes::Notes::default());
}

#[test]
fn the_largest_notes_stay_within_their_bounds_and_those_of_a_step() {
    let (mut script, key) = (Script::default(), "k".repeat(64));
    script.run("fence 9000000000000");
    script.run(&format!("1 key {key} new 1 admin:*"));
    let names: Vec<_> = (0..SEQUENCE_NAMES_MAX).map(|number| format!("{number:01024}")).collect();
    // Short labels take the most bytes in the log.
    let short = ('!'..='~').filter(|it| !",:".contains(*it));
    let keys = short.clone().flat_map(|one| short.clone().map(move |other| format!("{one}{other}:")));
    let labels = keys.take(2_040).chain(["host:web-3".to_owned()]).collect::<Vec<_>>().join(",");
    let mut step = |line: &str| {
        script.run(line);
        script.run("decide");
        let batch = script.in_flight.as_ref().unwrap().batch.clone().unwrap();
        assert!(batch.len_bytes() <= REQUEST_BYTES_MAX, "{} bytes", batch.len_bytes());
        script.apply();
        Batch::decode(&batch.into_bytes()).unwrap().records
    };
    let acquire = format!("acquire - {} seq=9007199254740991 labels={labels} rid=R by=1", names.join("+"));
    step(&format!("2 {acquire}"));
    step(&format!("3 release {} #9000000000001", names[0]));
    let record = step(&format!("4 {acquire}")).remove(0);
    assert!(crate::encoding::encoded_bytes(&record) as u64 <= SEQUENCE_BYTES_MAX);
    let Record::Notes(_, notes) = record else { panic!("{record:?}") };
    assert_eq!(notes.earlier.unwrap().labels.get("host"), Some("web-3"));
    let pause = |name: &str| format!("note {name} pause for=315360000000 why={} by=1", "y".repeat(256));
    let record = step(&format!("5 {}", pause(&"x".repeat(1_024)))).remove(0);
    assert!(crate::encoding::encoded_bytes(&record) as u64 <= PAUSE_BYTES_MAX);
    for (number, name) in (6..).zip(&names) {
        step(&format!("{number} {}", pause(name)));
    }
    assert!(step(&format!("99 cancel {} rid=R by=1", names[0])).len() > SEQUENCE_NAMES_MAX);
}

#[test]
fn a_set_that_waits_for_a_paused_lock_keeps_no_redis_client_from_its_other_locks() {
    check_in_order(
        "1 note K pause
         2 acquire - K+L wait=900
         3 swap a L,free,take=500
         go
         > log note K paused, L#1 until 500
         > 1 got [] waiting [] paused *
         > 3 Swapped *",
    );
}
