//! The figures that rounds report, and the facts that they leave for the history.

use super::*;
use crate::events::Event;
use crate::insight::{Census, Contention, Prefixes, TopAsk};
use crate::keys::Readable;

/// What the rounds of a script have reported and logged. Each line is followed by a round.
struct Played {
    script: Script,
    contention: Contention,
    waits_ms: Vec<u64>,
    ends: Vec<Event>,
}

fn play(lines: &str) -> Played {
    let script = Script::default();
    let mut played = Played { script, contention: Contention::new(LocalTime(0)), waits_ms: vec![], ends: vec![] };
    for line in lines.split(';') {
        let Played { script, contention, waits_ms, ends } = &mut played;
        script.run(line);
        script.run("decide");
        let round = script.in_flight.as_ref().unwrap();
        contention.add(LocalTime(script.now_ms), &round.counted);
        waits_ms.extend(&round.waits_ms);
        if let Some(batch) = round.batch.clone() {
            let observe = &mut |_, event: Event| ends.extend(event.ending.map(|_| event));
            script.table.clone().apply_with_events(script.index + 1, 7, &batch.into_bytes(), observe).unwrap();
        }
        script.apply();
    }
    played
}

/// The locks of `top`, each with its time waited, time held, refusals, expiries and holds.
fn top(lines: &str) -> Vec<String> {
    let Played { script: Script { arbiter, table, now_ms, .. }, mut contention, .. } = play(lines);
    let survey = arbiter.survey(&table, LocalTime(now_ms), WallTime(WALL_START_MS + now_ms));
    let ask = TopAsk { readable: Readable::default(), prefix: String::new(), window_ms: 900_000, count: 10 };
    let top = contention.recent(LocalTime(now_ms), ask.window_ms, &table, survey).top(&ask);
    let rows = top
        .locks
        .iter()
        .map(|(lock, it)| (lock.name(), [it.waited_ms, it.held_ms, it.refusals, it.expiries, it.holds]));
    rows.map(|(name, figures)| format!("{name} {figures:?}")).collect()
}

/// A wait of 700 ms in two requests, and a retry of the second after its grant.
const LONG_WAIT: &str = "1 acquire - L; 2 acquire - L wait=500 rid=a continued; time 500;
                         3 acquire - L wait=500 rid=a queued=500 continued; time 700; 4 release L #1;
                         5 acquire - L rid=a queued=700";

#[test]
fn a_wait_counts_once_and_whole() {
    let played = play(&format!("{LONG_WAIT}; time 750; 6 release L #2"));
    assert_eq!(played.waits_ms, [0, 700]);
    assert_eq!(played.ends.iter().map(|end| end.hold.waited_ms).collect::<Vec<_>>(), [0, 700]);
    assert_eq!(top(&format!("{LONG_WAIT}; time 750")), ["L [700, 750, 0, 0, 2]"]);
}

#[test]
fn waits_in_vain_count_and_those_of_standbys_do_not() {
    let lines = "1 acquire - L; 2 acquire - L wait=100; 3 acquire - L wait=900; 4 acquire - L wait=900;
                 5 acquire - L wait=100 labels=standby:true; 6 acquire - L wait=900 labels=standby:true;
                 7 acquire - K+L; time 100; time 300; cancel 3; time 400";
    assert_eq!(top(lines), ["L [800, 400, 2, 0, 1]"]);
    let standby = "1 acquire - L; 2 acquire - L wait=900 labels=standby:true; time 300; 3 release L #1";
    assert_eq!(play(standby).waits_ms, [0]);
}

#[test]
fn a_hold_counts_once_however_it_ends() {
    let lines = "1 acquire - A delay=100; 2 acquire - B; 3 acquire - C; 4 acquire - D+E; time 10; 5 renew B #2 done;
                 time 20; 6 break C #3 dead; time 1000; time 2000";
    let expected = [
        "A [0, 1000, 0, 1, 1]",
        "D [0, 1000, 0, 1, 1]",
        "E [0, 1000, 0, 1, 1]",
        "C [0, 20, 0, 0, 1]",
        "B [0, 10, 0, 0, 1]",
    ];
    assert_eq!(top(lines), expected);
}

#[test]
fn a_result_and_a_wait_are_logged() {
    let lines = "1 acquire - L; 2 acquire - L wait=900; time 5; 3 release L #1 result=done; 4 release L #2 result=3";
    let ends = play(lines).ends.into_iter();
    let logged: Vec<_> = ends.map(|end| (end.hold.waited_ms, end.details.and_then(|details| details.result))).collect();
    assert_eq!(logged, [(0, Some(RunResult::Done)), (5, Some(RunResult::FailedAs(Failure::Exit(3))))]);
}

#[test]
fn an_end_has_the_fingerprint_of_the_token_that_its_holder_had() {
    let played = play("1 acquire - A delay=100; 2 acquire - B; 3 release B #2; time 1000");
    let tokens = [2, 1].map(|fence| played.script.tokens[&fence]);
    assert_eq!(played.ends.iter().map(|end| end.hold.token).collect::<Vec<_>>(), tokens.map(Token::fingerprint));
    assert!(tokens.iter().all(|token| token.fingerprint() != *token && token.fingerprint().0[4..] == [0; 12]));
}

/// Each prefix with its holds, its longest hold, its waiters and its longest wait. Pages of any size must give the same.
fn census(prefixes: &[&str], lines: &str) -> Vec<String> {
    let Script { arbiter, table, now_ms, .. } = play(lines).script;
    let prefixes = Prefixes::new(prefixes.iter().map(ToString::to_string).collect());
    let [whole, paged @ ..] = [100, 1, 2, 3].map(|page_holds| {
        let mut censuses = arbiter.census(&prefixes, LocalTime(now_ms));
        let mut next = Some(Fence(u64::MAX));
        while let Some(below) = next {
            next = prefixes.count_holds(&table, below, page_holds, WallTime(WALL_START_MS + now_ms), &mut censuses);
        }
        censuses
    });
    assert!(paged.iter().all(|censuses| *censuses == whole), "{whole:?} and {paged:?}");
    let row = |it: Census| [it.held, it.longest_hold_ms, it.waiting, it.longest_wait_ms];
    prefixes.texts().iter().zip(whole).map(|(prefix, it)| format!("{prefix} {:?}", row(it))).collect()
}

#[test]
fn a_hold_or_wait_counts_once_under_each_prefix_of_its_locks() {
    let lines = "1 acquire - a1+a2+b; time 100; 2 acquire - ab1; 3 acquire - c; 4 acquire - a1+a2 wait=900; time 300;
                 5 acquire - c|b wait=900 rid=a queued=250; time 400";
    let expected = ["a [2, 400, 1, 300]", "ab [1, 300, 0, 0]", "b [1, 400, 1, 350]", "d [0, 0, 0, 0]"];
    assert_eq!(census(&["b", "d", "ab", "a"], lines), expected);
}

#[test]
fn kept_locks_and_cooldowns_are_not_held() {
    let lines =
        "1 acquire - A; 2 acquire - B; 3 acquire - C ttl=100 delay=900; 4 renew A #1 done; 5 break B #2; time 200;
                 6 acquire - D; time 300";
    assert_eq!(census(&[""], lines), [" [1, 100, 0, 0]"]);
}

#[test]
fn a_standby_is_no_waiter_and_its_hold_is_the_longest_only_as_a_run_of_a_job() {
    let lines = "1 acquire - L labels=standby:true; 2 acquire - L wait=900 labels=standby:true; time 100;
                 3 acquire - J period=1 labels=standby:true; time 300";
    assert_eq!(census(&["", "L"], lines), [" [2, 200, 0, 0]", "L [1, 0, 0, 0]"]);
}
