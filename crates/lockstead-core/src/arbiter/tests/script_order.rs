//! The order of the pending requests: holders go first, but that changes no queue, and passes no end of their hold.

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
         > log #2 for 1000 until 1500, K#1 Released, #3 for 1000 until 1500, K#4 until 1500, N#5 until 1500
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
        let mut script = Script::default();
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
    let mut script = Script::default();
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

/// The outcomes of the next rounds by request, in the order of their decisions.
fn decided(script: &mut Script) -> Vec<(u64, Outcome)> {
    let mut answers = Vec::new();
    while script.arbiter.has_pending() {
        script.decide(false, None);
        let round = script.in_flight.as_ref().unwrap();
        answers.extend(round.answers.iter().map(|answer| (answer.number.0, answer.outcome.clone())));
        script.apply();
    }
    answers
}

#[test]
fn an_owner_that_releases_and_then_acquires_gets_a_new_hold() {
    check(
        "1 acquire A K
         go
         > log K#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         2 release K #1
         3 acquire A K
         4 acquire B K
         go
         > log K#1 Released, K#2 until 1000
         > 2 Released *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         > 4 held by [#2 A left=1000] queue=0",
    );
}

#[test]
fn no_request_confirms_a_hold_before_its_earlier_end() {
    let ends = ["release K #1", "release L #1", "break K #1", "break L #1 dead", "renew K #1 done", "renew L A done"];
    let confirmations = [
        "acquire A K+L",
        "acquire A K+L rid=S queued=400",
        "acquire A K+L rid=R queued=400",
        "renew K #1",
        "renew L A",
    ];
    let of_owner = ends.iter().flat_map(|end| confirmations.map(|confirmation| ("A", *end, confirmation)));
    let without_owner = [
        ("-", "cancel K rid=R", "renew L #1"),
        ("-", "cancel K rid=R", "acquire - K+L rid=R queued=400"),
        ("-", "release K #1", "acquire - K+L rid=R queued=400"),
    ];
    for (owner, end, confirmation) in of_owner.chain(without_owner) {
        // With a waiter and an older acquire, a release is put off. With many renewals, the others get their turn first.
        for (has_waiter, renewals) in [(false, 0), (true, 0), (false, 800)] {
            let mut script = Script::default();
            script.run(&format!("1 acquire {owner} K+L rid=R"));
            script.run("2 acquire - M");
            settle(&mut script);
            script.run("time 500");
            if has_waiter {
                script.run("3 acquire - L wait=900");
                settle(&mut script);
                script.run("4 acquire - N rid=T queued=100");
            }
            for number in 0..renewals {
                script.run(&format!("{} renew M #2", 10 + number));
            }
            script.run(&format!("1000 {end}"));
            script.run(&format!("1001 {confirmation}"));
            let order: Vec<_> = decided(&mut script).into_iter().map(|it| it.0).filter(|it| *it >= 1_000).collect();
            assert_eq!(order, [1_000, 1_001], "{end}, {confirmation}, waiter: {has_waiter}, renewals: {renewals}");
        }
    }
}

#[test]
fn a_redis_client_that_deletes_its_key_and_then_extends_it_finds_it_gone() {
    let mut script = Script::default();
    script.run("1 swap a K,free,take=500");
    settle(&mut script);
    script.run("2 swap b K,#1a,end");
    script.run("3 swap c K,#1a,retime=900");
    assert_eq!(decided(&mut script), [(2, Outcome::Swapped), (3, Outcome::Seen(vec![Found::free()]))]);
}
