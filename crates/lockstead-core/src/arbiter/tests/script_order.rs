//! The order of the pending requests: holders go first, and that changes no queue.

use super::*;

#[test]
fn renewals_and_releases_pass_acquires_that_have_been_queued_for_longer() {
    check(
        "1 acquire - K
         2 acquire A L
         3 acquire - M
         go
         > log K#1 until 1000, L#2 until 1000, M#3 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         time 500
         4 acquire - K rid=R queued=400
         5 acquire B N
         6 release K #1
         7 renew M #3
         8 acquire A L
         go
         > log L#2 until 1500, K#1 Released, M#3 until 1500, K#4 until 1500, N#5 until 1500
         > 8 granted #2 ttl=1000 left=1000 renewed *
         > 6 Released *
         > 7 renewed #3 ttl=1000 left=1000 *
         > 4 granted #4 ttl=1000 left=1000 fresh *
         > 5 granted #5 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_release_passes_only_the_acquires_that_would_queue_behind_the_waiters() {
    for (end, owner) in [("release", "-"), ("giveback", "-"), ("release", "A")] {
        let mut script = at_level_2();
        for line in ["1 acquire - K+L", "go", "time 100", "2 acquire - L wait=900", "go", "time 200"] {
            script.run(line);
        }
        script.run("3 acquire - M");
        script.run(&format!("4 {end} K #1"));
        script.run(&format!("5 acquire {owner} L wait=900 rid=R queued=150"));
        script.run("decide");
        let answered = script.in_flight.iter().flat_map(|round| &round.answers).map(|answer| answer.number.0);
        assert_eq!(answered.collect::<Vec<_>>(), [4, 5, 3], "{end} {owner}");
    }
}

#[test]
fn an_endless_flood_of_renewals_leaves_acquires_a_quarter_of_the_turns() {
    let mut script = at_level_2();
    script.run("1 acquire - K");
    settle(&mut script);
    for number in 2..=3_001 {
        script.run(&format!("{number} acquire - K"));
        script.run(&format!("{} renew K #1", number + 10_000));
    }
    let (outcomes, _) = settle(&mut script);
    let is_renewal = |outcome: &&Outcome| matches!(outcome, Outcome::Renewed(_));
    assert_eq!(outcomes.iter().take_while(is_renewal).count(), 768);
    assert_eq!(outcomes[..2_048].iter().filter(is_renewal).count(), 1_536);
}
