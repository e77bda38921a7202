//! Who blocks whom, and what counts as a possible deadlock.

use super::*;
use crate::insight::{Link, LinkExtra, QueueReport};
use crate::keys::Readable;

/// Plays lines such as `p holds A shared`, `p waits A`, or any line of a script. `p` is the label `pid`, and may be followed
/// by further labels, as in `p,standby:true`.
fn play(lines: &str) -> Script {
    let mut script = Script::default();
    for (number, line) in (1..).zip(lines.split(';')) {
        let acquire = |(pid, what): (&str, &str)| {
            format!("{number} acquire - {what} ttl=900000 wait=300000 labels=host:h,pid:{}", pid.trim())
        };
        let asked = line.split_once(" holds ").or_else(|| line.split_once(" waits "));
        script.run(&asked.map_or_else(|| line.to_owned(), acquire));
        script.run("go");
    }
    script
}

fn report(script: &Script, now_ms: u64, readable: Readable) -> QueueReport {
    let survey = script.arbiter.survey(&script.table, LocalTime(now_ms), WallTime(WALL_START_MS + now_ms));
    Chains::new(survey).report(&QueuesAsk { readable, lock: None, shown_max: 100 })
}

/// Each queue as `LOCK: LINK…`. A link is `LOCK=PID` for a holder or `LOCK<PID` for an earlier waiter, with `!` in a cycle.
fn shown(report: &QueueReport) -> Vec<String> {
    let link = |Link { lock, hold, labels, is_in_cycle, .. }: &Link| {
        let (lock, sign) = (lock.as_ref().map_or("?", LockKey::name), if hold.is_some() { "=" } else { "<" });
        format!(" {lock}{sign}{}{}", labels.get("pid").unwrap_or("?"), if *is_in_cycle { "!" } else { "" })
    };
    let queues = report.shown.iter();
    queues
        .map(|it| format!("{}:{}", it.waited_for.lock.name(), it.chain.iter().map(link).collect::<String>()))
        .collect()
}

fn chains(lines: &str, now_ms: u64) -> Vec<String> {
    shown(&report(&play(lines), now_ms, Readable::default()))
}

fn cycles(lines: &str, now_ms: u64) -> u64 {
    report(&play(lines), now_ms, Readable::default()).cycles
}

const CROSSED: &str = "p holds A; q holds B; p waits B; q waits A";

#[test]
fn a_chain_leads_to_the_holder_at_its_end() {
    let lines = "p holds A; q holds B; r holds C; s waits A; p waits B has=1; q waits C has=2?";
    assert_eq!(chains(lines, 90_000), ["A: A=p B=q C=r", "B: B=q C=r", "C: C=r"]);
}

#[test]
fn a_guess_from_the_process_alone_makes_no_chain_outside_of_a_cycle() {
    assert_eq!(chains("p holds A; q holds B; s waits A; p waits B", 90_000), ["A: A=p", "B: B=q"]);
    let into_a_cycle = format!("{CROSSED}; t holds C; u waits C; t waits A");
    assert_eq!(chains(&into_a_cycle, 90_000)[2], "C: C=t");
    let behind_a_bystander = "p holds A; q holds B; s waits A; p waits B; q waits A";
    assert_eq!(chains(behind_a_bystander, 90_000), ["A: A=p! B=q!", "B: B=q! A=p!"]);
}

#[test]
fn a_cycle_is_flagged_once_it_has_lasted_and_comes_before_older_waits() {
    assert_eq!(chains(CROSSED, 4_999), ["B: B=q", "A: A=p"]);
    let lines = format!("r holds C; s waits C; t holds D; u waits D; {CROSSED}; t waits A has=2?");
    assert_eq!(chains(&lines, 5_000), ["B: B=q! A=p!", "A: A=p! B=q!", "C: C=r", "D: D=t A=p! B=q!"]);
    assert_eq!((cycles(&lines, 4_999), cycles(&lines, 5_000)), (0, 1));
}

#[test]
fn threads_of_a_busy_service_are_no_deadlock() {
    assert_eq!(cycles("p holds A; q waits A; p waits A", 200_000), 0, "a thread waits for another");
    assert_eq!(cycles("p holds A; p holds B; p waits B; p waits A", 200_000), 0, "one process");
    let granted_later = "r holds C; q holds B; p waits B; time 2000; p holds A; q waits A";
    assert_eq!(cycles(granted_later, 200_000), 0, "p got a lock while it waited");
    let with_threads = format!("{CROSSED}; p waits B");
    assert_eq!((cycles(&with_threads, 59_999), cycles(&with_threads, 60_000)), (0, 1));
}

#[test]
fn a_semaphore_or_a_pool_is_stuck_only_if_no_other_holder_can_help() {
    assert_eq!(cycles("p holds S of=2; r holds S of=2; q holds B; p waits B; q waits S of=2", 9_000), 0);
    assert_eq!(cycles("p holds S of=2; r holds S of=2; q holds B; p waits B; r waits B; q waits S of=2", 9_000), 1);
    assert_eq!(cycles("p holds A; r holds C; q holds B; p waits B; q waits A|C", 9_000), 0);
    assert_eq!(cycles("p holds A; p holds C; q holds B; p waits B; q waits A|C", 9_000), 1);
    assert_eq!(cycles("p holds A; r holds C; q holds B; p waits B; q waits A+C", 9_000), 1);
}

/// The extras of each link in the chain of the lock `A`.
fn extras(lines: &str) -> Vec<Vec<LinkExtra>> {
    let queues = report(&play(lines), 9_000, Readable::default()).shown;
    let queue = queues.into_iter().find(|it| it.waited_for.lock.name() == "A").unwrap();
    queue.chain.into_iter().map(|link| link.extras).collect()
}

fn certainty(lines: &str) -> Vec<bool> {
    extras(lines).iter().map(|extras| extras.contains(&LinkExtra::Certain)).collect()
}

#[test]
fn a_chain_is_a_fact_only_as_far_as_its_waiters_name_their_holds() {
    let with = |list: &str| certainty(&format!("p holds A; q holds B; s waits A; p waits B {list}"));
    assert_eq!(with("has=7,1"), [true, true]);
    assert_eq!(with("has=1?"), [true, false]);
    for no_edge in ["none", "?", "7,?", "7", "1,x", "1,", "-1", "1??", "99999999999999999999", &["1"; 33].join(",")] {
        assert_eq!(with(&format!("has={no_edge}")), [true], "{no_edge}");
    }
    let after_a_guess = "p holds A; q holds B; r holds C; s waits A; p waits B has=1?; q waits C has=2";
    assert_eq!(certainty(after_a_guess), [true, false, false]);
    assert_eq!(certainty("p holds A+C; q holds B; s waits A; t waits C; p waits B has=1"), [true, true]);
}

#[test]
fn a_deadlock_is_a_fact_within_one_process_and_behind_queues() {
    let crowd = "p holds A; p holds B; p waits A has=none; p waits B has=none";
    for (lists, is_certain) in
        [("p waits B has=1; p waits A has=2", true), ("p waits B has=1; p waits A has=2?", false)]
    {
        let lines = format!("{crowd}; {lists}");
        assert_eq!((cycles(&lines, 5_000), certainty(&lines)), (1, vec![is_certain; 2]));
    }
    assert_eq!(chains("p holds A; p waits A has=1", 9_000), ["A: A=p!"]);
    assert_eq!(cycles("p holds A; p waits A has=1?", 9_000), 0, "it may have handed its guard on");
}

#[test]
fn holders_that_each_want_another_permit_are_deadlocked() {
    let one = "p holds A of=2; q holds A of=2; p waits A of=2 has=1";
    assert_eq!([cycles(one, 9_000), cycles(&format!("{one}; q waits A of=2 has=2"), 9_000)], [0, 1]);
    let guessed_permit = "p holds A of=2; r holds A of=2; q holds B; p waits B has=1; r waits B; q waits A of=2 has=3";
    assert_eq!((cycles(guessed_permit, 9_000), certainty(guessed_permit)), (1, vec![false; 2]));
}

#[test]
fn a_key_forms_no_edge_from_a_hold_that_it_could_not_have_taken() {
    let with = |scopes| {
        certainty(&format!("p holds A; q holds B; s waits A; 9 key team new 1 {scopes}; r waits B has=1 by=1"))
    };
    assert_eq!([with("acquire:*").len(), with("acquire:B").len()], [2, 1]);
}

#[test]
fn the_end_of_a_chain_says_why_no_program_is_there() {
    let end = |line| extras(&format!("p holds A; q holds B; s waits A; p waits B has=1; {line}")).pop().unwrap().pop();
    assert_eq!(end("9 renew B #2 done"), Some(LinkExtra::Kept));
    assert_eq!(end("9 break B #2"), Some(LinkExtra::Broken));
    assert_eq!(end("9 note B pause"), Some(LinkExtra::WaitsForPaused(lock_key("B"))));
}

const KNOWN_CYCLE: &str = "p holds A; q holds B; p waits B has=1; q waits A has=2";

#[test]
fn a_chain_does_not_end_at_a_holder_that_surely_waits() {
    assert_eq!(chains(KNOWN_CYCLE, 2_000), ["B: B=q A=p B=q", "A: A=p B=q A=p"]);
    let semaphore = "p holds S of=2; r holds S of=2; q holds B; q waits S of=2 has=3; p waits B has=1";
    assert_eq!(chains(semaphore, 9_000), ["S: S=r", "B: B=q S=r"]);
}

#[test]
fn a_cycle_through_a_hold_of_several_locks_names_the_one_that_it_waits_for() {
    let lines = "p holds A+B; q holds C; p waits C has=1; q waits B has=2; z waits A";
    assert_eq!(chains(lines, 9_000)[2], "A: A=p C=q! B=p!");
}

#[test]
fn a_deadlock_comes_before_older_guesses_and_stays_a_fact_beside_a_long_chain() {
    let guess = "r holds C; s holds D; r waits D; s waits C";
    assert_eq!(chains(&format!("{guess}; p holds A; p waits A has=3"), 9_000)[0], "A: A=p!");
    let holds = (3..80).map(|fence| format!("r holds L{fence}"));
    let waits = (4..80).map(|fence| format!("r waits L{} has={fence}", fence - 1));
    let lines = format!("{KNOWN_CYCLE}; {}", holds.chain(waits).collect::<Vec<_>>().join(";"));
    assert_eq!((cycles(&lines, 9_000), certainty(&lines)), (1, vec![true; 2]));
}

#[test]
fn a_waiter_counts_between_its_polls() {
    let script = play("p holds A; 2 acquire - A wait=500 rid=a continued; time 600");
    assert_eq!(report(&script, 600, Readable::default()).requests, 1);
}

#[test]
fn readers_deadlock_by_upgrading_and_behind_a_waiting_writer() {
    assert_eq!(cycles("p holds A shared; q holds A shared; p waits A; q waits A", 9_000), 1);
    let behind_a_writer = "p holds A shared; q holds B; w waits A; q waits A shared; p waits B";
    assert_eq!(chains(behind_a_writer, 9_000), ["A: A=p! B=q! A<w!", "B: B=q! A<w! A=p!"]);
}

#[test]
fn execs_of_one_shell_are_joined_by_their_marks_alone() {
    assert_eq!(cycles("p,exec:1 holds A; q holds B; p,exec:1 waits B; q waits A", 9_000), 0, "two containers");
    assert_eq!(cycles("p,exec:10 holds A; q,exec:20 holds B; p,exec:11 waits B; q,exec:21 waits A", 9_000), 0);
    assert_eq!(cycles("p,exec:10 holds A; p,exec:20 holds B; r,exec:10:1 waits B; s,exec:20:2 waits A", 9_000), 1);
}

#[test]
fn a_standby_forms_no_edge_and_comes_last() {
    let script = play("p holds A; q holds B; p,standby:true waits B; time 3000; q waits A");
    let report = report(&script, 90_000, Readable::default());
    assert_eq!(shown(&report), ["A: A=p", "B:"]);
    assert_eq!((report.requests, report.standbys, report.longest_wait_ms, report.cycles), (2, 1, 87_000, 0));
    assert_eq!(script.arbiter.longest_wait_ms(LocalTime(90_000)), Some(87_000));
}

#[test]
fn a_lost_or_finished_hold_waits_for_nothing() {
    assert_eq!(cycles(&format!("{CROSSED}; 9 break A #1"), 9_000), 0);
    assert_eq!(cycles(&format!("{CROSSED}; 9 renew A #1 done"), 9_000), 0);
}

#[test]
fn a_key_sees_no_name_and_no_holder_beyond_its_scope() {
    let script = play(&format!("{CROSSED}; r holds C; s waits C; 9 key team new 1 read:A"));
    let readable = script.table.keys().readable(&caller("1"), WallTime(WALL_START_MS)).unwrap();
    let report = report(&script, 9_000, readable);
    assert_eq!(shown(&report), ["A: A=p! ?<?!"]);
    assert_eq!((report.requests, report.locks, report.cycles), (1, 1, 1));
}

#[test]
fn a_long_chain_is_no_cycle_and_a_long_cycle_is_one() {
    let holds: String = (0..100).fold(String::new(), |all, at| all + &format!("p{at} holds L{at};"));
    let waits = |count: usize| (0..count).map(|at| format!("p{at} waits L{}", (at + 1) % 100)).collect::<Vec<_>>();
    assert_eq!([99, 100].map(|count| cycles(&(holds.clone() + &waits(count).join(";")), 9_000)), [0, 1]);
}
