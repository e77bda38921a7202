//! The work of one round is bounded, also where its records are short: a `Drop` may end a hold of 64 locks.

use super::*;

const HOLDS: u64 = 200;

fn names(hold: u64) -> String {
    (0..64).map(|name| format!("{hold}-{name}")).collect::<Vec<_>>().join("+")
}

/// Holds of 64 locks each, which expire at 1000.
fn with_sets() -> Script {
    let mut script = Script::default();
    for hold in 1..=HOLDS {
        script.run(&format!("{hold} acquire - {}", names(hold)));
    }
    settle(&mut script);
    script
}

/// Runs this line until no hold from before is left. Gives the most holds that one entry has ended.
fn most_ended_at_once(script: &mut Script, line: &str) -> usize {
    let left = |script: &Script| script.table.all_holds().filter(|hold| hold.fence.0 <= HOLDS).count();
    let mut most = 0;
    while left(script) > 0 {
        let before = left(script);
        script.run(line);
        assert!(left(script) < before, "a round made no progress");
        most = most.max(before - left(script));
    }
    most
}

#[test]
fn sets_of_locks_end_a_few_per_entry_however_they_end() {
    for request in ["release LOCK #FENCE", "giveback LOCK #FENCE"] {
        let mut script = with_sets();
        for hold in 1..=HOLDS {
            let request = request.replace("LOCK", &format!("{hold}-0")).replace("FENCE", &hold.to_string());
            script.run(&format!("{} {request}", HOLDS + hold));
        }
        assert_eq!(most_ended_at_once(&mut script, "go"), 32, "{request}");
    }
    for round in ["go", "go upto=1000"] {
        let mut script = with_sets();
        script.run("time 1000");
        assert_eq!(most_ended_at_once(&mut script, round), 32, "expiry in {round:?}");
    }
}

#[test]
fn an_acquire_over_a_limit_ends_only_a_few_expired_sets() {
    let mut script = with_sets();
    for line in ["limits locks=1 sweep=0", "time 1000", "1000 acquire - L", "go"] {
        script.run(line);
    }
    assert_eq!(script.table.live_records() as u64, HOLDS - 8);
}

#[test]
fn holds_with_large_labels_end_over_several_entries() {
    let mut script = Script::default();
    for hold in 1..=HOLDS {
        script.run(&format!("{hold} acquire - {hold} label={}", "v".repeat(4_000)));
    }
    settle(&mut script);
    for hold in 1..=HOLDS {
        script.run(&format!("{} release {hold} #{hold}", HOLDS + hold));
    }
    assert!((100..130).contains(&most_ended_at_once(&mut script, "go")));
}

#[test]
fn refusals_of_sets_take_several_rounds_although_they_log_nothing() {
    let mut script = with_sets();
    for hold in 1..=HOLDS {
        script.run(&format!("{} acquire - {}", HOLDS + hold, names(hold)));
    }
    let (outcomes, rounds) = settle(&mut script);
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Outcome::Held(_))));
    assert_eq!((outcomes.len() as u64, rounds), (HOLDS, 7));
}
