//! Access to steps: API keys, the cluster's level, limits, and the secrecy of their ids.

use super::script_steps::STEP_RUNS;
use super::*;
use crate::encoding;
use crate::name::{METADATA_BYTES_MAX, OWNER_BYTES_MAX};
use crate::record::{BATCH_HEADER_BYTES, REQUEST_BYTES_MAX};
use crate::request::Limited;
use crate::steps::STEPS_MAX;
use crate::terms::{LIMIT_MAX, NAMES_BYTES_MAX, NAMES_MAX};
use crate::units::FENCE_MAX;

const TWO_KEYS: &str = "
    1 key one new 1 acquire:*
    2 key two new 2 acquire:*
    go
    > log key one 1, key two 1
    > 1 KeyChanged *
    > 2 KeyChanged *";

#[test]
fn another_key_learns_whose_hold_it_is_and_can_change_nothing() {
    check_in_order(&format!(
        "{TWO_KEYS}
         3 acquire A L by=1
         4 step L A begin a by=1
         5 step L A find by=2
         6 step L B find by=2
         7 step L A begin b by=2
         8 step L A renew a by=2
         9 step L A end a by=2
         10 step L A release #1 by=2
         11 step L A find by=1
         go
         > log L#1 until 1000, L#1 until 1000 [a@1000]
         > 3 granted #1 ttl=1000 left=1000 *
         > 4 renewed #1 ttl=1000 left=1000 *
         > 5 owned with one
         > 6 NotHolder
         > 7 NotHolder
         > 8 NotHolder
         > 9 NotHolder
         > 10 NotHolder
         > 11 #1 held steps=1
         12 step L A release #1 by=1
         13 step L A find by=2
         go
         > log L#1 released until 1000 [a@1000]
         > 12 #1 released steps=1 *
         > 13 NotHolder"
    ));
}

#[test]
fn no_key_ends_the_step_of_another_in_advance() {
    check_in_order(&format!(
        "{TWO_KEYS}
         3 step L A end a by=2
         4 acquire A L by=1
         5 step L A begin a by=1
         go
         > log L#1 until 1000, L#1 until 1000 [a@1000]
         > 3 NotHolder
         > 4 granted #1 ttl=1000 left=1000 *
         > 5 renewed #1 ttl=1000 left=1000 *"
    ));
}

#[test]
fn a_hold_without_a_key_belongs_to_the_first_key_that_begins_a_step() {
    check_in_order(&format!(
        "{TWO_KEYS}
         3 acquire A L
         4 step L A find by=2
         5 step L A begin a by=1
         6 step L A find by=2
         7 step L A begin b
         go
         > log L#1 until 1000, L#1 until 1000 [a@1000]
         > 3 granted #1 ttl=1000 left=1000 *
         > 4 #1 held steps=0
         > 5 renewed #1 ttl=1000 left=1000 *
         > 6 owned with one
         > 7 NotHolder"
    ));
}

#[test]
fn a_step_needs_the_right_to_acquire_all_locks_of_its_hold() {
    check_in_order(
        "1 key narrow new 1 acquire:K
         2 key reader new 2 read:*
         3 acquire A K+L
         4 step K A find by=2
         5 step K A find by=3
         6 step L A begin a by=1
         go
         > log key narrow 1, key reader 1, K+L#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 granted #1 ttl=1000 left=1000 fresh *
         > 4 Denied(Lacks(Acquire))
         > 5 Denied(UnknownKey)
         > 6 Denied(Lacks(Acquire))",
    );
    let mut script = script_after(&["1 key narrow new 1 acquire:K", "2 acquire A K+L", "3 step K A begin a"]);
    for change in ["find", "begin b", "renew a", "end a", "release #1"] {
        script.run(&format!("4 step K A {change} by=1"));
        let denied = show_outcome(&Outcome::denied_unnamed(crate::keys::Verb::Acquire));
        assert_eq!(script.run("go"), [format!("4 {denied}")], "{change}");
    }
}

/// A script in which these requests were decided one after another.
fn script_after(lines: &[&str]) -> Script {
    let mut script = Script::default();
    for line in lines {
        outcome_of(&mut script, line);
    }
    script
}

fn outcome_of(script: &mut Script, line: &str) -> Outcome {
    script.run(line);
    settle(script).0.remove(0)
}

#[test]
fn a_hold_has_at_most_256_live_steps_and_all_of_them_can_be_renewed() {
    let mut script = script_after(&["1 acquire A L delay=100", "2 step L A begin short ttl=100"]);
    for number in 1..STEPS_MAX {
        outcome_of(&mut script, &format!("3 step L A begin s{number}"));
    }
    let (full, renewed) = ("Steps limit 256 current 256", "renewed #1 ttl=1000 left=1000");
    for (time, change, expected) in [
        (0, "begin x", full),
        (0, "renew s1", renewed),
        (0, "begin s1", renewed),
        (0, "end s1", "#1 held steps=255"),
        (0, "begin x", renewed),
        (199, "begin y", full),
        (200, "begin y", renewed),
        (200, "begin z", full),
    ] {
        script.run(&format!("time {time}"));
        let outcome = outcome_of(&mut script, &format!("4 step L A {change}"));
        assert_eq!(show_outcome(&outcome), expected, "{change} at {time}");
    }
    assert_eq!(script.table.holds(&lock_key("L"))[0].running_steps().len(), STEPS_MAX);
}

#[test]
fn a_new_step_has_to_fit_to_the_byte_but_a_renewal_a_release_and_an_end_always_work() {
    let one = script_after(&["1 acquire A L rid=R", "2 step L A begin a"]).table.live_bytes();
    // A step takes 16 bytes for its id, and here 3 for its deadline.
    let (too_few, two) = (one + 18, one + 19);
    check(&format!(
        "{STEP_RUNS}
         limits held_bytes={too_few}
         3 step L A begin b
         go
         > 3 Bytes limit {too_few} current {one}
         limits held_bytes={two}
         4 step L A begin b
         go
         > log L#1 until 1000 [a@1000 b@1000]
         > 4 renewed #1 ttl=1000 left=1000 *
         limits held_bytes=0
         5 renew L A ttl=90000
         6 step L A renew a
         7 step L A begin b
         go
         > log #1 for 90000 until 90000, L#1 until 90000 [b@1000 a@90000], L#1 until 90000 [a@90000 b@90000]
         > 5 renewed #1 ttl=90000 left=90000 *
         > 6 renewed #1 ttl=90000 left=90000 *
         > 7 renewed #1 ttl=90000 left=90000 *
         8 step L A end a
         9 release L #1
         go
         > log L#1 until 90000 [b@90000], L#1 released until 90000 [b@90000]
         > 8 #1 held steps=1 *
         > 9 Released *"
    ));
}

/// The labels that take the most bytes in the log: as many as possible, with the shortest keys.
fn largest_labels() -> Metadata {
    let single = || (0..128_u8).map(char::from);
    let double = single().flat_map(|first| single().map(move |second| String::from_iter([first, second])));
    let keys = std::iter::once(String::new()).chain(single().map(String::from));
    let keys = keys.chain(double.take((METADATA_BYTES_MAX - 128) / 2));
    Metadata::parse(keys.map(|key| (key, String::new())).collect()).unwrap()
}

/// Builds the largest hold with names of this length, and with as many steps as it takes. The labels come last, so that
/// no step is refused for them. Returns the script, and the start of a line about those steps.
fn largest_hold(name_bytes: usize) -> (Script, String) {
    let mut script = Script::default();
    script.run(&format!("fence {}", FENCE_MAX.0 - 1));
    script.run(&format!("time {}", 1_u64 << 40));
    outcome_of(&mut script, &format!("1 key {} new 1 admin:*", "k".repeat(64)));
    let names: Vec<_> = (0..NAMES_MAX).map(|number| format!("{number:0name_bytes$}")).collect();
    let owner = "o".repeat(OWNER_BYTES_MAX);
    let terms = format!("{} of={LIMIT_MAX} permits={LIMIT_MAX}", names.join("+"));
    let times = "ttl=86400000 delay=86400000 queued=86400000";
    let line = format!("2 acquire {owner} {terms} {times} rid={} by=1", "r".repeat(114));
    outcome_of(&mut script, &line);
    let step = format!("3 step {} {owner}", names[0]);
    let mut outcomes = (0..).map(|number| outcome_of(&mut script, &format!("{step} begin s{number} by=1")));
    let refusal = outcomes.find(|outcome| !matches!(outcome, Outcome::Renewed(_))).unwrap();
    assert!(matches!(refusal, Outcome::LimitExceeded { what: Limited::Steps, .. }), "{refusal:?}");

    let asked = acquire(&line.split(' ').skip(1).collect::<Vec<_>>());
    let op = Op::Acquire(Acquire { metadata: largest_labels(), request_id: None, new_use: true, ..asked });
    let (arrived, ends) = (LocalTime(script.now_ms), LocalTime(u64::MAX));
    script.arbiter.submit(Request { number: RequestNumber(4), arrived, ends, by: caller("1"), op });
    settle(&mut script);
    (script, step)
}

#[test]
fn the_largest_hold_with_all_its_steps_stays_within_the_bytes_of_one_request() {
    // Names of 248 bytes take 16 KiB with their namespaces.
    for name_bytes in [248, 249, NAMES_BYTES_MAX / NAMES_MAX] {
        let (mut script, step) = largest_hold(name_bytes);
        let hold = script.table.all_holds().next().unwrap();
        assert_eq!(hold.metadata, largest_labels());
        assert!(name_bytes > 248 || hold.running_steps().len() == STEPS_MAX);
        let bytes = BATCH_HEADER_BYTES as u64 + Record::restated_bytes(&Hold { use_number: u64::MAX, ..hold.clone() });
        assert!(bytes <= REQUEST_BYTES_MAX as u64, "{bytes} bytes with names of {name_bytes}");

        // One entry then has the hold twice.
        script.run(&format!("{step} renew s0 by=1"));
        let printed = script.run(&format!("go upto={}", script.index));
        assert!(printed[0].starts_with("log again") && printed[1].starts_with("3 renewed"));
    }
}

#[test]
fn no_answer_has_the_id_of_a_step_and_a_view_says_released_on_other_nodes_too() {
    let mut script = script_after(&["1 acquire A K+L"]);
    let StepId(secret) = step_id("very-secret-step");
    for line in [
        "2 step L A begin very-secret-step",
        "3 get L",
        "4 step L A release #1",
        "5 step L A find",
        "6 step L A renew very-secret-step",
        "7 get K",
        "8 acquire B L",
    ] {
        let outcome = outcome_of(&mut script, line);
        let mut bytes = Vec::new();
        encoding::encode_onto(&mut bytes, &outcome);
        assert!(!bytes.windows(16).any(|window| window == secret.0), "{line}");
        assert_eq!(encoding::decode(&bytes), Ok(outcome), "{line}");
    }
    assert_eq!(show_outcome(&outcome_of(&mut script, "9 get K")), "got [K+L#1 A released left=1000] waiting []");
}

#[test]
fn debug_output_does_not_depend_on_the_id_of_a_step() {
    let [one, other] = ["a", "b"].map(|id| {
        let script = script_after(&["1 acquire A L", &format!("2 step L A begin {id}")]);
        let ops = ["begin", "renew", "end"].map(|verb| script.op(&["step", "L", "A", verb, id]));
        format!("{ops:?} {:#?}", script.table.holds(&lock_key("L")))
    });
    assert!(one.contains("RunningStep"), "{one}");
    assert_eq!(one, other);
}
