//! Steps, and the released holds that they keep: the invariants of `steps.rs`.

use super::*;

/// The start of most scripts about steps: A holds L, and its step `a` runs.
pub(super) const STEP_RUNS: &str = "
    1 acquire A L rid=R
    go
    > log L#1 until 1000
    > 1 granted #1 ttl=1000 left=1000 fresh *
    2 step L A begin a
    go
    > log L#1 until 1000 [a@1000]
    > 2 renewed #1 ttl=1000 left=1000 *";

/// The two ways to release that hold, each with its answer while one step is live.
const RELEASES: [(&str, &str); 2] = [("step L A release #1", "#1 released steps=1"), ("release L #1", "Released")];

/// As [`STEP_RUNS`], but the hold lasts until 5000 and has a delay of 300 ms.
const STEP_RUNS_WITH_DELAY: &str = "
    1 acquire A L ttl=5000 delay=300
    go
    > log L#1 until 5000
    > 1 granted #1 ttl=5000 left=5000 fresh *
    2 step L A begin a ttl=1000
    go
    > log L#1 until 5000 [a@1000]
    > 2 renewed #1 ttl=1000 left=1000 *";

#[test]
fn a_step_lasts_at_most_for_the_ttl_of_its_hold_and_renews_the_hold() {
    check(&format!(
        "{STEP_RUNS}
         time 100
         3 step L A begin b ttl=9000
         go
         > log L#1 until 1100 [a@1000 b@1100]
         > 3 renewed #1 ttl=1000 left=1000 *
         time 200
         4 step L A begin c ttl=300
         go
         > log L#1 until 1200 [a@1000 b@1100 c@500]
         > 4 renewed #1 ttl=300 left=300 *"
    ));
}

#[test]
fn neither_a_step_nor_its_hold_is_shortened_by_a_renewal() {
    check(&format!(
        "{STEP_RUNS}
         3 renew L #1 ttl=100
         4 step L A renew a ttl=100
         5 step L A begin a ttl=100
         go
         > log L#1 until 1000 [a@1000], L#1 until 1000 [a@1000]
         > 3 renewed #1 ttl=1000 left=1000
         > 4 renewed #1 ttl=100 left=100 *
         > 5 renewed #1 ttl=100 left=100 *
         6 step L A release #1
         7 step L A renew a ttl=100
         go
         > log L#1 released until 1000 [a@1000], L#1 released until 1000 [a@1000]
         > 6 #1 released steps=1 *
         > 7 renewed #1 ttl=100 left=100 *"
    ));
}

#[test]
fn a_deadline_counts_from_the_latest_possible_time_and_a_step_expires_by_the_earliest() {
    check(&format!(
        "{STEP_RUNS}
         time 999 late=50
         3 step L A renew a ttl=200
         go
         > log L#1 until 2049 [a@1249]
         > 3 renewed #1 ttl=200 left=200 *
         time 1248 late=50
         4 step L A release #1
         go
         > log L#1 released until 1249 [a@1249]
         > 4 #1 released steps=1 *"
    ));
}

#[test]
fn a_step_reports_its_wait_less_the_drift_of_the_clocks() {
    check(&format!(
        "{STEP_RUNS_WITH_DELAY}
         3 step L A begin b ttl=500
         time 2000
         go
         > log L#1 until 7000 [b@2500]
         > 3 renewed #1 ttl=500 left=500 waited=1982 *"
    ));
}

#[test]
fn a_renewal_of_the_hold_keeps_its_steps_and_does_not_renew_them() {
    check(&format!(
        "{STEP_RUNS}
         time 500
         3 renew L A
         4 acquire A L ttl=2000 label=x
         go
         > log L#1 until 2500 [a@1000]
         > 4 granted #1 ttl=2000 left=2000 renewed *
         > 3 renewed #1 ttl=2000 left=2000
         time 600
         5 renew L #1
         6 release L #1
         go
         > log #1 for 2000 until 2600, L#1 released until 1000 [a@1000]
         > 5 renewed #1 ttl=2000 left=2000 *
         > 6 Released *"
    ));
}

#[test]
fn a_release_under_a_step_frees_the_lock_when_the_step_ends() {
    for (release, answer) in RELEASES {
        check(&format!(
            "{STEP_RUNS}
             3 {release}
             4 acquire B L wait=9000
             go
             > log L#1 released until 1000 [a@1000]
             > 3 {answer} *
             5 step L A find
             6 get L
             go
             > 5 #1 released steps=1
             > 6 got [#1 A released left=1000] waiting [0]
             7 step L A end a
             8 step L A find
             go
             > log L#1 Released, L#2 until 1000
             > 7 #1 released steps=0 *
             > 4 granted #2 ttl=1000 left=1000 fresh *
             > 8 NotHolder"
        ));
    }
}

#[test]
fn the_end_of_a_step_keeps_the_hold_and_a_release_after_it_frees_the_lock_at_once() {
    for (release, answer) in [("step L A release #1", "#1 released steps=0"), ("release L #1", "Released")] {
        check(&format!(
            "{STEP_RUNS}
             time 100
             3 step L A end a
             4 step L A find
             5 {release}
             go
             > log L#1 until 1000, L#1 Released
             > 3 #1 held steps=0 *
             > 4 #1 held steps=0
             > 5 {answer} *"
        ));
    }
}

#[test]
fn a_request_for_another_owner_lock_fence_or_step_changes_nothing() {
    check(&format!(
        "{STEP_RUNS}
         3 step L B begin b
         4 step L B end a
         5 step L B release #1
         6 step M A find
         7 step L A release #2
         8 step L A renew b
         9 step L A end b
         go
         > 3 NotHolder
         > 4 NotHolder
         > 5 NotHolder
         > 6 NotHolder
         > 7 NotHolder
         > 8 NotHolder
         > 9 NotHolder"
    ));
}

#[test]
fn a_released_hold_has_the_latest_deadline_of_its_steps_and_ends_with_the_last_of_them() {
    check(&format!(
        "{STEP_RUNS}
         3 step L A begin b ttl=400
         4 step L A begin c ttl=600
         5 step L A release #1
         go
         > log L#1 until 1000 [a@1000 b@400], L#1 until 1000 [a@1000 b@400 c@600], L#1 released until 1000 [a@1000 b@400 c@600]
         > 3 renewed #1 ttl=400 left=400 *
         > 4 renewed #1 ttl=600 left=600 *
         > 5 #1 released steps=3 *
         6 step L A end a
         go
         > log L#1 released until 600 [b@400 c@600]
         > 6 #1 released steps=2 *
         time 300
         7 step L A renew b ttl=400
         8 step L A end c
         9 step L A end b
         go
         > log L#1 released until 700 [c@600 b@700], L#1 released until 700 [b@700], L#1 Released
         > 7 renewed #1 ttl=400 left=400 *
         > 8 #1 released steps=1 *
         > 9 #1 released steps=0 *"
    ));
}

#[test]
fn only_its_running_steps_renew_a_released_hold() {
    for (release, answer) in RELEASES {
        check_in_order(&format!(
            "{STEP_RUNS}
             3 {release}
             go
             > log L#1 released until 1000 [a@1000]
             > 3 {answer} *
             time 500
             4 step L A begin b
             5 renew L #1
             6 renew L A
             7 release L #1
             8 acquire A L
             9 acquire A L rid=R
             10 cancel L rid=R
             go
             > 4 NotHolder
             > 5 NotHolder
             > 6 NotHolder
             > 7 NotHolder
             > 8 held by [#1 A released left=500] queue=0
             > 9 held by [#1 A released left=500] queue=0
             > 10 CancelNoted
             11 step L A release #1
             12 step L A begin a ttl=600
             13 step L A renew a
             go
             > log L#1 released until 1000 [a@1000], L#1 released until 1100 [a@1100], L#1 released until 1500 [a@1500]
             > 11 #1 released steps=1 *
             > 12 renewed #1 ttl=600 left=600 *
             > 13 renewed #1 ttl=1000 left=1000 *"
        ));
    }
}

#[test]
fn the_owners_next_acquire_waits_for_its_released_hold_and_gets_a_new_one_without_steps() {
    check(&format!(
        "{STEP_RUNS}
         3 release L #1
         4 acquire A L wait=9000 rid=R
         go
         > log L#1 released until 1000 [a@1000]
         > 3 Released *
         5 step L A end a
         6 step L A renew a
         7 step L A release #1
         8 step L A find
         go
         > log L#1 Released, L#2 until 1000
         > 5 #1 released steps=0 *
         > 4 granted #2 ttl=1000 left=1000 fresh *
         > 6 NotHolder
         > 7 NotHolder
         > 8 #2 held steps=0"
    ));
}

#[test]
fn a_released_hold_expires_with_its_last_step() {
    check(&format!(
        "{STEP_RUNS}
         3 release L #1
         4 acquire B L wait=9000
         go
         > log L#1 released until 1000 [a@1000]
         > 3 Released *
         time 999
         go
         time 1000
         go
         > log L#1 Expired, L#2 until 2009
         > 4 granted #2 ttl=1000 left=1000 fresh waited=1000 *"
    ));
}

#[test]
fn an_expired_step_is_not_renewed_and_without_a_delay_it_keeps_no_lock() {
    check(&format!(
        "{STEP_RUNS}
         3 renew L A ttl=5000
         go
         > log #1 for 5000 until 5000
         > 3 renewed #1 ttl=5000 left=5000 *
         time 1000
         4 step L A renew a
         5 step L A begin a
         6 step L A find
         7 release L #1
         go
         > log L#1 Released
         > 4 NotHolder
         > 5 NotHolder
         > 6 #1 held steps=0
         > 7 Released *"
    ));
}

#[test]
fn a_released_hold_whose_step_expires_keeps_its_lock_for_the_delay() {
    check(&format!(
        "{STEP_RUNS_WITH_DELAY}
         3 release L #1
         go
         > log L#1 released until 1000 [a@1000]
         > 3 Released *
         time 1000
         4 step L A end a
         go
         > log L#1 expired until 1300
         > 4 NotHolder
         time 1300
         go
         > log L#1 Expired"
    ));
}

#[test]
fn a_release_within_the_delay_of_an_expired_step_starts_a_cooldown() {
    for (release, answer) in RELEASES {
        check(&format!(
            "{STEP_RUNS_WITH_DELAY}
             time 1299
             3 step L A renew a
             4 {release}
             5 acquire B L
             go
             > log L#1 released until 1000 [a@1000], L#1 expired until 1599
             > 3 NotHolder
             > 4 {answer} *
             > 5 held by [#1 A expired left=300] queue=0"
        ));
    }
}

#[test]
fn a_step_leaves_no_delay_once_that_has_passed_or_the_step_has_reported_its_end() {
    check(&format!(
        "{STEP_RUNS_WITH_DELAY}
         time 1300
         3 release L #1
         go
         > log L#1 Released
         > 3 Released *"
    ));
    check(&format!(
        "{STEP_RUNS_WITH_DELAY}
         time 1100
         3 step L A end a
         4 release L #1
         go
         > log L#1 until 5000, L#1 Released
         > 3 #1 held steps=0 *
         > 4 Released *"
    ));
}

#[test]
fn a_break_stops_the_steps_and_keeps_the_lock_until_they_and_the_delay_are_over() {
    check_in_order(&format!(
        "{STEP_RUNS_WITH_DELAY}
         3 release L #1
         4 break L #1
         5 step L A renew a
         6 step L A end a
         7 step L A find
         8 acquire B L
         go
         > log L#1 released until 1000 [a@1000], L#1 broken until 1300
         > 3 Released *
         > 4 broke #1 left=1300 *
         > 5 NotHolder
         > 6 NotHolder
         > 7 NotHolder
         > 8 held by [#1 A broken left=1300] queue=0"
    ));
    check_in_order(&format!(
        "{STEP_RUNS}
         3 break L #1
         4 step L A release #1
         go
         > log L#1 broken until 1000
         > 3 broke #1 left=1000 *
         > 4 NotHolder"
    ));
}

#[test]
fn a_break_of_a_dead_holder_frees_the_lock_under_its_steps() {
    check_in_order(&format!(
        "{STEP_RUNS}
         3 release L #1
         4 break L #1 dead
         5 acquire B L
         6 step L A renew a
         go
         > log L#1 released until 1000 [a@1000], L#1 broken until 0, L#1 Broken, L#2 until 1000
         > 3 Released *
         > 4 broke #1 left=0 *
         > 5 granted #2 ttl=1000 left=1000 fresh *
         > 6 NotHolder"
    ));
}

#[test]
fn late_copies_revive_no_step_that_has_ended() {
    check(&format!(
        "{STEP_RUNS}
         3 step L A end a
         4 step L A renew a
         5 step L A begin a
         6 step L A end a
         go
         > log L#1 until 1000
         > 3 #1 held steps=0 *
         > 4 NotHolder
         > 5 NotHolder
         > 6 NotHolder"
    ));
}

#[test]
fn an_end_that_overtakes_its_beginning_refuses_it_for_two_minutes() {
    check(
        "1 step L A end a
         2 acquire A L ttl=500000
         go
         > log L#1 until 500000
         > 1 NotHolder
         > 2 granted #1 ttl=500000 left=500000 fresh *
         time 119999
         3 step L A begin a
         go
         > 3 NotHolder
         time 120000
         4 step L A renew a
         5 step L A begin a ttl=100
         go
         > log L#1 until 620000 [a@120100]
         > 4 NotHolder
         > 5 renewed #1 ttl=100 left=100 *",
    );
}

#[test]
fn a_hold_that_has_had_a_step_is_not_given_back() {
    check(&format!(
        "{STEP_RUNS}
         3 giveback L #1
         4 step L A end a
         5 giveback L #1
         go
         > log L#1 until 1000
         > 3 GaveBack
         > 4 #1 held steps=0 *
         > 5 GaveBack"
    ));
}

#[test]
fn shared_holds_have_their_own_steps_and_only_the_owner_waits_for_a_released_one() {
    check_in_order(
        "1 acquire A L shared
         2 step L A begin a
         3 step L A release #1
         4 acquire A L shared wait=9000
         5 acquire B L shared
         go
         > log L#1 until 1000, L#1 until 1000 [a@1000], L#1 released until 1000 [a@1000], L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 renewed #1 ttl=1000 left=1000 *
         > 3 #1 released steps=1 *
         > 5 granted #2 ttl=1000 left=1000 fresh *
         6 step L B renew a
         7 step L B release #1
         8 step L B release #2
         9 step L A end a
         go
         > log L#2 Released, L#1 Released, L#3 until 1000
         > 6 NotHolder
         > 7 NotHolder
         > 8 #2 released steps=0 *
         > 9 #1 released steps=0 *
         > 4 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_released_hold_keeps_all_its_locks_and_each_of_them_finds_its_steps() {
    check_in_order(
        "1 acquire A K+L of=2 permits=2
         2 step K A begin a
         3 step L A release #1
         4 acquire - K of=2 wait=9000
         5 acquire - L of=2 wait=9000
         go
         > log K+L#1 until 1000, K+L#1 until 1000 [a@1000], K+L#1 released until 1000 [a@1000]
         > 1 granted #1 ttl=1000 left=1000 *
         > 2 renewed #1 ttl=1000 left=1000 *
         > 3 #1 released steps=1 *
         6 step L A end a
         go
         > log K#1 Released, K#2 until 1000, L#3 until 1000
         > 6 #1 released steps=0 *
         > 4 granted #2 ttl=1000 left=1000 fresh *
         > 5 granted #3 ttl=1000 left=1000 fresh *",
    );
}
