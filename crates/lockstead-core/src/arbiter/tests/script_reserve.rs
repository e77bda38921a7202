//! The reserve of sequence numbers, pauses and job records.

use super::*;

/// How many records two API keys, a caller without a key, and then the first key again get, one after the other.
fn shares(jobs_max: u64, tries: u64, line: impl Fn(u64) -> String) -> [usize; 4] {
    let mut script = Script::new(7, Limits { jobs_max, ..Limits::default() }, &empty_residue());
    script.run("1 key web new 1 admin:*");
    script.run("2 key shop new 2 admin:*");
    settle(&mut script);
    let mut number = 2;
    ["by=1", "by=2", "", "by=1"].map(|caller| {
        for _ in 0..tries {
            number += 1;
            script.run(&format!("{number} {} {caller}", line(number)));
        }
        settle(&mut script).0.iter().filter(|outcome| !matches!(outcome, Outcome::LimitExceeded { .. })).count()
    })
}

#[test]
fn a_key_that_fills_a_limit_leaves_room_for_others() {
    for option in ["seq=1", "period=1"] {
        let line = |number| format!("acquire - L{number} {option}");
        assert_eq!(shares(100, 130, line), [100, 10, 5, 0], "{option}");
    }
    let pause = |number| format!("note L{number} pause");
    assert_eq!(shares(100, 1_001, pause), [1_000, 100, 50, 0]);
}

#[test]
fn long_names_of_one_key_leave_bytes_for_the_jobs_of_others() {
    let taken = shares(10_000, 6_500, |number| format!("acquire - {number:01024} period=1"));
    assert!(matches!(taken, [5_500..6_500, 550..650, 275..325, 0]), "{taken:?}");
}
