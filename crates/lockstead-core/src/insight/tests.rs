use super::*;
use crate::{
    Caller, Key, KeyHash, KeyName, KeySecret, Keys, LocalTime, LockKey, LockName, Readable, Scope, Table, WallTime,
};

const MINUTE_MS: u64 = 60_000;

fn held(name: &str, held_ms: u64) -> Counted {
    let lock = LockKey::in_default(&LockName::parse(name).unwrap());
    Counted::of_lock(&lock, Figures { held_ms, holds: 1, ..Figures::default() })
}

fn ask() -> TopAsk {
    TopAsk { readable: Readable::default(), prefix: String::new(), window_ms: WINDOW_MS_MAX, count: 10 }
}

fn top(contention: &mut Contention, now_ms: u64, ask: &TopAsk) -> Top {
    let survey = Survey::new(Vec::new(), &Table::default(), WallTime(now_ms));
    contention.recent(LocalTime(now_ms), ask.window_ms, &Table::default(), survey).top(ask)
}

fn held_ms(rows: &[(LockKey, Figures)]) -> Vec<(&str, u64)> {
    rows.iter().map(|(name, figures)| (name.name(), figures.held_ms)).collect()
}

fn readable(scopes: &[&str]) -> Readable {
    let (hash, scopes) = (KeyHash([1; 32]), scopes.iter().map(|scope| Scope::parse(scope).unwrap()).collect());
    let (name, secrets) = (KeyName::parse("team").unwrap(), vec![KeySecret { hash, until: None }]);
    let key = Key { name, revision: 1, secrets, scopes, changed_at: WallTime(0), expires_at: None, locks_max: None };
    Keys::from(vec![key]).readable(&Caller::Key(hash), WallTime(0)).unwrap()
}

#[test]
fn names_add_up_under_their_prefixes_as_far_as_the_caller_may_read() {
    let mut contention = Contention::new(LocalTime(0));
    let names = [("orders/17", 1), ("orders/18", 2), ("app:lock:é", 4), ("plain", 8), ("orders/17", 16)];
    contention.add(LocalTime(0), &names.map(|(name, ms)| held(name, ms)));
    let all = top(&mut contention, 0, &ask());
    assert_eq!(held_ms(&all.locks), [("orders/17", 17), ("plain", 8), ("app:lock:é", 4), ("orders/18", 2)]);
    assert_eq!((held_ms(&all.prefixes), all.is_approximate), (vec![("orders/", 19), ("app:lock:", 4)], false));
    let part = top(&mut contention, 0, &TopAsk { readable: readable(&["read:orders/18", "read:app*"]), ..ask() });
    assert_eq!(held_ms(&part.locks), [("app:lock:é", 4), ("orders/18", 2)]);
    assert_eq!(held_ms(&part.prefixes), [("app:lock:", 4)]);
    let first = top(&mut contention, 0, &TopAsk { prefix: "o".to_owned(), count: 1, ..ask() });
    assert_eq!(held_ms(&first.locks), [("orders/17", 17)]);
}

#[test]
fn names_add_up_before_their_ids_and_their_folders_stay() {
    let mut contention = Contention::new(LocalTime(0));
    let names = [
        ("shop/user-17", 1),
        ("shop/user-18", 2),
        ("import_5b0c3f2a-9d18-4e6f-b7c0-5d21e8a94c63", 4),
        ("import_deadbeef-abcd-4e6f-b7c0-5d21e8a94c63", 8),
        ("s3.über.7", 16),
        ("no-number", 32),
    ];
    contention.add(LocalTime(0), &names.map(|(name, ms)| held(name, ms)));
    let expected = [("s3.über.", 16), ("import_", 12), ("shop/", 3), ("shop/user-", 3)];
    assert_eq!(held_ms(&top(&mut contention, 0, &ask()).prefixes), expected);
}

#[test]
fn a_window_has_whole_minutes_since_the_start_of_the_term() {
    let mut contention = Contention::new(LocalTime(500));
    for (minute, ms) in [(0, 1), (30, 2), (58, 4)] {
        contention.add(LocalTime(500 + minute * MINUTE_MS), &[held("L", ms)]);
    }
    let mut seen = |minute: u64, minutes: u64| {
        let top = top(&mut contention, 900 + minute * MINUTE_MS, &TopAsk { window_ms: minutes * MINUTE_MS, ..ask() });
        (top.since.0, top.locks.first().map(|(_, figures)| figures.held_ms))
    };
    assert_eq!([seen(59, 60), seen(59, 1)], [(500, Some(7)), (500 + 58 * MINUTE_MS, Some(4))]);
    assert_eq!([seen(61, 60), seen(119, 60)], [(500 + MINUTE_MS, Some(6)), (500 + 59 * MINUTE_MS, None)]);
}

#[test]
fn a_flood_of_one_time_names_hides_neither_a_hot_lock_nor_a_slow_one() {
    let mut contention = Contention::new(LocalTime(0));
    contention.add(LocalTime(0), &[held("slow", 9_000)]);
    for number in 0..200_000 {
        let hot = (number % 200 == 0).then(|| held("hot", 1));
        let counted: Vec<_> = hot.into_iter().chain([held(&format!("once/{number}/x"), number % 50)]).collect();
        contention.add(LocalTime(number), &counted);
    }
    let top = top(&mut contention, 200_000, &ask());
    assert_eq!(held_ms(&top.locks)[..2], [("slow", 9_000), ("hot", 1_000)]);
    assert_eq!((held_ms(&top.prefixes)[0], top.is_approximate), (("once/", 4_900_000), true));
}

#[test]
fn a_tally_shrinks_to_its_limit_with_the_longest_names_too() {
    let mut tally = tally::Tally::default();
    for number in 1..500 {
        let lock = LockKey::in_default(&LockName::parse(&format!("{number:01000}")).unwrap());
        tally.add(&lock, lock.len_bytes(), Figures { held_ms: number, waited_ms: 500 - number, ..Figures::default() });
    }
    tally.close(50_000);
    assert!((10..=44).contains(&tally.sums().count()) && tally.bytes() <= 50_000);
}

#[test]
fn the_parts_of_a_prefix_are_in_order_and_do_not_overlap() {
    let readable = readable(&["read:b/x", "acquire:b/*", "read:a", "read:ab*", "admin:a", "read:/*"]);
    let parts =
        |prefix| format!("{:?}", readable.parts_of(prefix)).replace(['"', '(', ')'], "").replace("LockName", "");
    assert_eq!(parts(""), "[Prefix/, Namea, Prefixab, Prefixb/]");
    assert_eq!([parts("b/y"), parts("c")], ["[Prefixb/y]", "[]"]);
    assert!(!readable.has_metrics() && self::readable(&["read:/metrics"]).has_metrics());
}
