//! The record of a renewal: small, unless more than its times change.

use super::*;

#[test]
fn a_renewal_of_any_kind_writes_only_its_times() {
    check(
        "1 acquire A K+L shared
         2 acquire - L shared
         go
         > log K+L#1 until 1000, L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         time 300
         3 renew L #1
         4 renew K A ttl=2000
         5 renew L #2
         go
         > log #1 for 1000 until 1300, #1 for 2000 until 2300, #2 for 1000 until 1300
         > 3 renewed #1 ttl=1000 left=1000 *
         > 4 renewed #1 ttl=2000 left=2000 *
         > 5 renewed #2 ttl=1000 left=1000 *
         6 acquire A K+L shared ttl=70000
         7 renew L #2
         go
         > log #1 for 70000 until 70300
         > 6 granted #1 ttl=70000 left=70000 renewed *
         > 7 renewed #2 ttl=1000 left=1000
         time 1300
         8 get L
         go
         > log L#2 Expired
         > 8 got [K+L#1 A left=69000, #2 - left=0] waiting []",
    );
}

#[test]
fn any_other_change_writes_the_whole_hold() {
    check(
        "1 acquire A L
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 10
         2 acquire A L label=x
         go
         > log L#1 until 1010
         > 2 granted #1 ttl=1000 left=1000 renewed *
         time 20
         3 acquire A L label=x delay=5
         go
         > log L#1 until 1020
         > 3 granted #1 ttl=1000 left=1000 renewed *
         time 30
         4 renew L #1 by=admin
         go
         > log L#1 until 1030
         > 4 renewed #1 ttl=1000 left=1000 *
         time 40
         5 renew L #1 done
         go
         > log L#1 until 1040
         > 5 renewed #1 ttl=1000 left=1000 *",
    );
}

#[test]
fn a_hold_that_is_renewed_in_flight_is_restated_once_and_with_its_new_deadline() {
    check_with(
        "1 acquire - L
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         lag 9
         time 10
         2 renew L #1
         go
         > log #1 for 1000 until 1010
         > 2 renewed #1 ttl=1000 left=1000 *
         time 20
         3 renew L #1
         go upto=1
         > log again L#1 until 1010, #1 for 1000 until 1020
         > 3 renewed #1 ttl=1000 left=1000 *
         time 30
         4 renew L #1
         go upto=1
         > log #1 for 1000 until 1030
         > 4 renewed #1 ttl=1000 left=1000 *
         go upto=1
         time 1029
         go
         time 1030
         go
         > log L#1 Expired",
        |_, _| {},
    );
}

#[test]
fn an_entry_has_about_a_thousand_renewals_at_most() {
    let mut script = Script::default();
    for number in 1..=1_500 {
        script.run(&format!("{number} acquire - L{number}"));
    }
    settle(&mut script);
    script.run("time 10");
    for number in 1..=1_500 {
        script.run(&format!("{} renew L{number} #{number}", 1_500 + number));
    }
    let (outcomes, batches) = settle(&mut script);
    assert_eq!((outcomes.len(), batches), (1_500, 2));
}

#[test]
fn a_few_renewals_of_each_entry_state_holds_that_keep_a_long_log() {
    let mut script = Script::default();
    for number in 1..=6 {
        script.run(&format!("{number} acquire - L{number}"));
    }
    settle(&mut script);
    let mut stated_after = |applied: u64| {
        script.index = applied;
        script.run("lag 0");
        script.now_ms += 10;
        for number in 1..=6 {
            script.run(&format!("{} renew L{number} #{number}", 10 * applied + number));
        }
        settle(&mut script);
        script.table.by_statement().map(|(index, ..)| index).collect::<Vec<_>>()
    };
    assert_eq!(stated_after(4_000), [1; 6]);
    assert_eq!(stated_after(5_000), [1, 1, 5_001, 5_001, 5_001, 5_001]);
    assert_eq!(stated_after(6_000), [5_001, 5_001, 5_001, 5_001, 6_001, 6_001]);
}
