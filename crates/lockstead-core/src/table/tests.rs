use proptest::prelude::*;

use super::*;

use crate::Extent;
use crate::name::{LockName, Metadata};
use crate::record::{Cooldown, DropReason, Live, Mode};
use crate::units::{Token, Ttl, WallTime};

fn lock(name: &str) -> LockKey {
    LockKey::in_default(&LockName::parse(name).unwrap())
}

fn hold(name: &str, fence: u64, deadline: u64) -> Hold {
    Hold {
        lock: lock(name),
        fence: Fence(fence),
        token: Token([7; 16]),
        owner: None,
        request_id: None,
        key: None,
        mode: Mode::Exclusive,
        ttl: Ttl::from_request(Some(100 + i64::try_from(deadline).unwrap()), Ttl::MAX_MS_DEFAULT).unwrap(),
        deadline: LeaseTime(deadline),
        delay_ms: 0,
        acquired_at: WallTime(0),
        metadata: Metadata::default(),
        cooldown: None,
        done: false,
        waited_ms: 0,
        steps: None,
        use_number: 0,
        extent: Extent::default(),
    }
}

fn drop_of(name: &str, fence: u64) -> Record {
    Record::Drop { lock: lock(name), fence: Fence(fence), reason: DropReason::Released }
}

/// The renewal that gives a hold the TTL and the deadline of [`hold`].
fn renewal(fence: u64, deadline: u64) -> Record {
    let Hold { fence, ttl, deadline, .. } = hold("any", fence, deadline);
    Record::Renew { fence, ttl, deadline }
}

/// Applies each batch (time, records) in term 1 at indexes from 1.
fn table_of(batches: Vec<(u64, Vec<Record>)>) -> Table {
    let mut table = Table::default();
    for (index, (time, records)) in (1..).zip(batches) {
        assert_eq!(table.apply(index, 1, Batch { term: 1, time: LeaseTime(time), records }), Applied::Done);
    }
    table
}

#[test]
fn a_hold_is_in_force_until_it_is_dropped_whatever_the_time() {
    let table = table_of(vec![(10, vec![Record::Hold(hold("L", 1, 20))]), (5_000, vec![])]);
    assert_eq!(table.holds(&lock("L")), [hold("L", 1, 20)]);
    assert_eq!(table.time(), LeaseTime(5_000));
    assert_eq!(table.next_end(), Some(LeaseTime(20)));
    assert_eq!(table.live_records(), 1);
    let table = table_of(vec![(10, vec![Record::Hold(hold("L", 1, 20))]), (11, vec![drop_of("L", 1)])]);
    assert_eq!(table.holds(&lock("L")), []);
    assert_eq!((table.live_records(), table.next_end()), (0, None));
}

#[test]
fn the_holds_of_redis_clients_are_found_by_their_fences() {
    let redis = |name, fence| Hold { extent: Extent::via(crate::Via::Redis), ..hold(name, fence, 20) };
    let granted = [redis("d", 1), redis("c", 2), hold("native", 3, 20), redis("b", 4), redis("a", 5), redis("e", 6)];
    let renewed = Hold { deadline: LeaseTime(90), ..redis("c", 2) };
    let expired = Hold { cooldown: Some(Cooldown::Expired.into()), ..redis("e", 6) };
    let changes = vec![Record::Hold(renewed), drop_of("b", 4), Record::Hold(expired)];
    let table = table_of(vec![(1, granted.map(Record::Hold).into()), (2, changes)]);
    let from = |fence| table.redis_holds(Fence(fence)).map(|hold| hold.lock.name()).collect::<String>();
    assert_eq!([0, 2, 3, 6].map(from), ["dca", "ca", "a", ""]);
}

#[test]
fn names_are_in_order_however_late_they_are_first_listed() {
    let long = "x".repeat(40);
    let names = ["b", "a\0", &format!("{long}2"), "a", &format!("{long}1"), "gone"];
    let grants = || (1..).zip(names).map(|(fence, name)| Record::Hold(hold(name, fence, 20))).collect();
    let pair = Hold { extent: Extent::new(crate::Share::EXCLUSIVE, vec![lock("d")]), ..hold("c", 9, 20) };
    let listed = |last| {
        let table = table_of(vec![(1, grants()), (2, vec![drop_of("gone", 6), Record::Hold(last)])]);
        table.locks("", "").map(|(lock, _)| lock.name().replace(&long, "x")).collect::<Vec<_>>()
    };
    assert_eq!(listed(hold("c", 9, 20)), ["a", "a\0", "b", "c", "x1", "x2"]);
    assert_eq!(listed(pair), ["a", "a\0", "b", "c", "d", "x1", "x2"]);
}

#[test]
fn a_hold_stated_again_is_replaced_whole_and_counted_once() {
    for again in [Record::Hold(hold("L", 1, 90)), Record::Restate(Live::Hold(hold("L", 1, 90)))] {
        let table = table_of(vec![(1, vec![Record::Hold(hold("L", 1, 20))]), (2, vec![again])]);
        assert_eq!(table.holds(&lock("L")), [hold("L", 1, 90)]);
        assert_eq!(table.live_records(), 1);
        assert_eq!(table.expired(LeaseTime(89)).count(), 0);
        assert_eq!(table.expired(LeaseTime(90)).collect::<Vec<_>>(), [(&lock("L"), Fence(1))]);
        assert_eq!(table.stated_at(&lock("L"), Fence(1)), Some(2));
        assert_eq!(table.by_statement().collect::<Vec<_>>(), [(2, &lock("L"), Fence(1))]);
    }
}

#[test]
fn a_renewal_changes_the_times_of_its_hold_on_all_its_locks_and_is_no_statement() {
    let shared = |name, fence, deadline| Hold { mode: Mode::Shared, ..hold(name, fence, deadline) };
    let pair =
        |deadline| Hold { extent: Extent::new(crate::Share::SHARED, vec![lock("L")]), ..shared("K", 1, deadline) };
    let grants = |deadline| vec![Record::Hold(pair(deadline)), Record::Hold(shared("L", 2, 30))];
    let table = table_of(vec![(1, grants(20)), (1, vec![renewal(1, 70_000)])]);
    let granted_so = table_of(vec![(1, grants(70_000))]);
    assert_eq!(table, granted_so);
    assert_eq!((table.snapshot_index(2), table.live_bytes()), (0, granted_so.live_bytes()));
    assert_eq!(table.expired(LeaseTime(69_999)).collect::<Vec<_>>(), [(&lock("L"), Fence(2))]);
    assert!(table.holders(&lock("L")).unwrap().expired(LeaseTime(69_999)).eq([&shared("L", 2, 30)]));
}

#[test]
fn a_renewal_of_an_absent_hold_or_of_a_cooldown_only_raises_the_longest_ttl() {
    let cooldown = Hold { cooldown: Some(Cooldown::Expired.into()), ..hold("L", 1, 20) };
    let mut table = table_of(vec![(1, vec![Record::Hold(cooldown.clone())])]);
    let records = vec![renewal(1, 500), renewal(2, 900)];
    let bytes = Batch { term: 1, time: LeaseTime(2), records }.encode();
    table.apply_with_events(2, 1, &bytes, &mut |_, event| panic!("{event:?}")).unwrap();
    assert!(table.all_holds().eq([&cooldown]));
    assert_eq!((table.residue().ttl_max_ms, table.last_fence()), (1_000, Fence(1)));
}

#[test]
fn a_renewal_makes_the_event_that_its_whole_hold_would() {
    let request_id = crate::RequestId::parse(&"r".repeat(16)).ok();
    let labelled = |deadline| Hold {
        owner: OwnerName::parse("me").ok(),
        request_id: request_id.clone(),
        metadata: Metadata::parse(vec![("k".to_owned(), "v".to_owned())]).unwrap(),
        ..hold("L", 1, deadline)
    };
    let [small, whole] = [renewal(1, 50), Record::Hold(labelled(50))].map(|record| {
        let (mut table, mut events) = (table_of(vec![(1, vec![Record::Hold(labelled(20))])]), Vec::new());
        let bytes = Batch { term: 1, time: LeaseTime(2), records: vec![record] }.encode();
        table.apply_with_events(2, 1, &bytes, &mut |_, event| events.push(event)).unwrap();
        events
    });
    assert_eq!((small.len(), small), (1, whole));
}

#[test]
fn an_event_says_that_a_hold_is_released_and_has_none_of_its_steps() {
    use crate::events::{Change, Ending};
    use crate::steps::{RunningStep, StepId, Steps};
    let stated = |is_released| {
        let running = vec![RunningStep { id: StepId(Token([9; 16])), deadline: LeaseTime(20) }];
        Record::Hold(Hold { steps: Some(Box::new(Steps { running, is_released })), ..hold("L", 1, 20) })
    };
    let records = vec![Record::Hold(hold("L", 1, 20)), stated(false), renewal(1, 50), stated(true), drop_of("L", 1)];
    let bytes = Batch { term: 1, time: LeaseTime(2), records }.encode();
    let mut events = Vec::new();
    Table::default().apply_with_events(1, 1, &bytes, &mut |_, event| events.push(event)).unwrap();
    assert!(events.iter().all(|event| event.hold.running_steps().is_empty()), "{events:?}");
    let shown: Vec<_> = events.iter().map(|event| (event.change, event.ending, event.hold.is_released())).collect();
    let expected = [
        (Change::Held, None, false),
        (Change::Renewed, None, false),
        (Change::Renewed, None, false),
        (Change::Renewed, None, true),
        (Change::Ended(Ending::Released), Some(Ending::Released), false),
    ];
    assert_eq!(shown, expected);
}

#[test]
fn a_drop_of_an_absent_hold_is_nothing() {
    let table = table_of(vec![(1, vec![Record::Hold(hold("L", 2, 20)), drop_of("L", 1), drop_of("M", 2)])]);
    assert_eq!(table.holds(&lock("L")), [hold("L", 2, 20)]);
    assert_eq!(table.live_records(), 1);
}

#[test]
fn a_batch_of_another_term_changes_nothing_not_even_time() {
    let mut table = table_of(vec![(1, vec![Record::Hold(hold("L", 1, 20))])]);
    let before = table.clone();
    let batch = Batch { term: 1, time: LeaseTime(99), records: vec![drop_of("L", 1), Record::Hold(hold("M", 9, 9))] };
    assert_eq!(table.apply(2, 2, batch.clone()), Applied::Void);
    assert_eq!(table, before);
    assert_eq!(table.apply(2, 1, batch), Applied::Done);
    assert_ne!(table, before);
}

#[test]
fn time_last_fence_and_longest_ttl_never_fall_and_are_raised_by_restates() {
    let long = Record::Restate(Live::Hold(hold("L", 9, 800)));
    let table = table_of(vec![(50, vec![long]), (40, vec![Record::Hold(hold("M", 3, 20)), drop_of("L", 9)])]);
    let residue = table.residue();
    assert_eq!((residue.time, residue.last_fence, residue.ttl_max_ms), (LeaseTime(50), Fence(9), 900));
    assert_eq!(Table::from_residue(&residue).residue(), residue);
    assert_eq!(Table::from_residue(&residue).live_records(), 0);
}

#[test]
fn a_list_has_the_names_in_order_byte_by_byte() {
    let names = ["b", "a/2", "a", "a/10", "a/1", "a0", "\0", "é"];
    let holds = names.iter().zip(1..).map(|(name, fence)| Record::Hold(hold(name, fence, 20)));
    let table = table_of(vec![(1, holds.collect())]);
    let listed = |prefix, after| table.locks(prefix, after).map(|(lock, _)| lock.name()).collect::<Vec<_>>();
    assert_eq!(listed("", ""), ["\0", "a", "a/1", "a/10", "a/2", "a0", "b", "é"]);
    assert_eq!(listed("a/", ""), ["a/1", "a/10", "a/2"]);
    assert_eq!(listed("a", "a"), ["a/1", "a/10", "a/2", "a0"]);
    assert_eq!(listed("a/", "a/11"), ["a/2"], "the last one before may be gone");
    assert_eq!(listed("a/1", "b"), [""; 0]);
    assert_eq!(listed("c", "a"), [""; 0]);
}

#[test]
fn cooldowns_are_counted() {
    let cooling = Hold { cooldown: Some(Box::new(Cooldown::Expired)), ..hold("L", 1, 20) };
    let mut batches = vec![(1, vec![Record::Hold(hold("L", 1, 20)), Record::Hold(hold("M", 2, 20))])];
    assert_eq!(table_of(batches.clone()).cooldowns(), 0);
    batches.push((2, vec![Record::Hold(cooling.clone()), Record::Restate(Live::Hold(cooling))]));
    assert_eq!(table_of(batches.clone()).cooldowns(), 1);
    batches.push((3, vec![drop_of("L", 1)]));
    assert_eq!(table_of(batches).cooldowns(), 0);
}

#[test]
fn retired_nodes_stay_retired_and_outlive_the_table() {
    let mut table = Table::default();
    table.retire(3);
    table.retire(3);
    assert!(table.is_retired(3) && !table.is_retired(4));
    let table = Table::from_residue(&table.residue());
    assert!(table.is_retired(3) && table.retired().iter().eq(&[3]));
}

#[test]
fn the_longest_delay_outlives_its_hold() {
    let delayed = Record::Hold(Hold { delay_ms: 40, ..hold("L", 1, 20) });
    let table = table_of(vec![(1, vec![delayed, drop_of("L", 1), Record::Hold(hold("L", 2, 20))])]);
    assert_eq!(table.residue().delay_max_ms, 40);
}

#[test]
fn live_bytes_are_what_restating_all_live_records_takes() {
    let long = Hold { metadata: Metadata::parse(vec![("k".to_owned(), "v".repeat(900))]).unwrap(), ..hold("L", 1, 20) };
    let restated_bytes = |hold: &Hold| {
        let again = Record::Restate(Live::Hold(hold.clone()));
        (Batch { term: 1, time: LeaseTime(0), records: vec![again] }.encode().len() - crate::record::BATCH_HEADER_BYTES)
            as u64
    };
    let mut batches = vec![(1, vec![Record::Hold(long.clone()), Record::Hold(hold("M", 2, 20))])];
    assert_eq!(table_of(batches.clone()).live_bytes(), restated_bytes(&long) + restated_bytes(&hold("M", 2, 20)));
    batches.push((2, vec![Record::Hold(hold("L", 1, 70_000))]));
    let of_both = restated_bytes(&hold("L", 1, 70_000)) + restated_bytes(&hold("M", 2, 20));
    assert_eq!(table_of(batches.clone()).live_bytes(), of_both);
    assert_eq!(table_of(batches.clone()).oldest_statement(), Some(1));
    batches.push((3, vec![drop_of("M", 2), drop_of("M", 2), drop_of("L", 1)]));
    assert_eq!((table_of(batches.clone()).live_bytes(), table_of(batches).oldest_statement()), (0, None));
}

#[test]
fn equal_tables_may_have_come_about_in_different_ways() {
    let direct = table_of(vec![(9, vec![]), (9, vec![Record::Hold(hold("L", 2, 20)), Record::Hold(hold("M", 3, 20))])]);
    let detour = table_of(vec![
        (9, vec![Record::Hold(hold("K", 1, 20)), Record::Hold(hold("M", 3, 20))]),
        (9, vec![drop_of("K", 1), Record::Hold(hold("L", 2, 20)), Record::Hold(hold("M", 3, 20))]),
    ]);
    assert_eq!(direct, detour);
    let stated_later =
        table_of(vec![(9, vec![Record::Hold(hold("M", 3, 20))]), (9, vec![Record::Hold(hold("L", 2, 20))])]);
    assert_ne!(direct, stated_later);
    assert_ne!(stated_later, direct);
}

#[test]
fn the_snapshot_index_lies_below_the_oldest_live_statement() {
    let mut batches = vec![(1, vec![Record::Hold(hold("L", 1, 20))]), (2, vec![Record::Hold(hold("M", 2, 20))])];
    assert_eq!(table_of(batches.clone()).snapshot_index(2), 0);
    batches.push((3, vec![Record::Restate(Live::Hold(hold("L", 1, 20)))]));
    assert_eq!(table_of(batches.clone()).snapshot_index(3), 1);
    batches.push((4, vec![drop_of("M", 2)]));
    assert_eq!(table_of(batches.clone()).snapshot_index(4), 2);
    batches.push((5, vec![drop_of("L", 1)]));
    assert_eq!(table_of(batches).snapshot_index(8), 8);
}

#[test]
fn ticks_are_needed_while_a_hold_lives_and_until_the_log_has_passed_a_hold_off() {
    let hold_off = Residue { no_grant_before: LeaseTime(100), ..Residue::default() };
    let mut table = Table::from_residue(&hold_off);
    assert_eq!(table.no_grant_before(), LeaseTime(100));
    for (index, time, end) in [(1, 0, Some(100)), (2, 99, Some(100)), (3, 100, None), (4, 101, None)] {
        table.apply(index, 1, Batch { term: 1, time: LeaseTime(time), records: Vec::new() });
        let end = end.map(LeaseTime);
        assert_eq!((table.hold_off_end(), table.next_end(), table.needs_ticks()), (end, end, end.is_some()));
    }
    assert_eq!(table.snapshot_index(5), 5);
    assert!(table_of(vec![(500, vec![Record::Hold(hold("L", 1, 20))])]).needs_ticks());
}

/// A history of log entries: (term of the entry, batch).
type History = Vec<(u64, Batch)>;

fn record() -> impl Strategy<Value = Record> {
    let name = prop::sample::select(&["K", "L", "M"][..]);
    (name, 1_u64..6, 0_u64..50, 0_u8..8).prop_map(|(name, fence, deadline, kind)| match kind {
        0..=1 => Record::Hold(hold(name, fence, deadline)),
        2 => Record::Restate(Live::Hold(hold(name, fence, deadline))),
        3..=4 => renewal(fence, 100 * deadline),
        _ => drop_of(name, fence),
    })
}

fn history() -> impl Strategy<Value = History> {
    let entry = (prop::collection::vec(record(), 0..5), 0_u64..100, prop::bool::weighted(0.15));
    prop::collection::vec(entry, 1..40).prop_map(|entries| {
        entries
            .into_iter()
            .map(|(records, time, void)| (3 + u64::from(void), Batch { term: 3, time: LeaseTime(time), records }))
            .collect()
    })
}

fn replay(table: &mut Table, history: &History, from: u64, to: u64) {
    for index in from..=to {
        let (term, batch) = &history[usize::try_from(index - 1).unwrap()];
        table.apply(index, *term, batch.clone());
    }
}

/// Whether every table built from a snapshot that `capture` takes at `built_at` equals a full replay from there on.
fn converges(history: &History, capture: impl Fn(&Table, u64) -> (Residue, u64)) -> bool {
    let last = history.len() as u64;
    (0..=last).all(|built_at| {
        let mut full = Table::default();
        replay(&mut full, history, 1, built_at);
        let (residue, snapshot_index) = capture(&full, built_at);
        let mut installed = Table::from_residue(&residue);
        replay(&mut installed, history, snapshot_index + 1, built_at);
        (built_at..=last).all(|index| {
            if index > built_at {
                replay(&mut full, history, index, index);
                replay(&mut installed, history, index, index);
            }
            installed == full && installed.snapshot_index(index) == full.snapshot_index(index)
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_snapshot_and_the_log_after_its_index_give_the_table_of_a_full_replay(history in history()) {
        prop_assert!(converges(&history, |table, last_applied| (table.residue(), table.snapshot_index(last_applied))));
    }

    #[test]
    fn the_orders_and_counts_are_those_of_the_holds(history in history(), first_read in any::<prop::sample::Index>()) {
        let (mut table, first_read) = (Table::default(), first_read.index(history.len() + 1) as u64);
        replay(&mut table, &history, 1, first_read);
        let _ = table.next_end();
        replay(&mut table, &history, first_read + 1, history.len() as u64);
        let mut deadlines: Vec<_> = table.all_holds().map(|hold| (hold.deadline, hold.fence, hold.lock.clone())).collect();
        deadlines.sort();
        let ordered = table.orders().deadlines.iter().map(|(deadline, fence)| (*deadline, *fence, table.hold_of(*fence).lock.clone()));
        prop_assert_eq!(deadlines, ordered.collect::<Vec<_>>());
        // Histories of this test grant one fence in several locks, which no arbiter does.
        prop_assert_eq!(table.locks("", "").map(|(lock, _)| table.holds(lock).len()).sum::<usize>(), table.live_records());
        prop_assert_eq!(table.all_holds().map(Record::restated_bytes).sum::<u64>(), table.live_bytes());
        let oldest = table.all_holds().filter_map(|hold| table.stated_at(&hold.lock, hold.fence)).min();
        prop_assert_eq!(oldest.map_or(99, |stated_at| stated_at - 1), table.snapshot_index(99));
    }
}

/// What the wrong readings of a snapshot would do to this history: a long hold, a newer one that ends, a late tick.
fn telling_history() -> History {
    let batches = [(50, vec![]), (10, vec![Record::Hold(hold("L", 7, 99))]), (20, vec![drop_of("L", 7)]), (30, vec![])];
    batches.into_iter().map(|(time, records)| (3, Batch { term: 3, time: LeaseTime(time), records })).collect()
}

#[test]
fn the_wrong_readings_of_a_snapshot_would_diverge() {
    let history = telling_history();
    assert!(converges(&history, |table, last_applied| (table.residue(), table.snapshot_index(last_applied))));
    // With the last applied entry as its index, a snapshot loses every hold.
    assert!(!converges(&history, |table, last_applied| (table.residue(), last_applied)));
    // A snapshot index at the oldest statement itself, not below it, loses that one.
    assert!(!converges(&history, |table, last| (table.residue(), (table.snapshot_index(last) + 1).min(last))));
    // Time, last fence and longest TTL outlive the entries that raised them.
    let without = |change: fn(&mut Residue)| {
        move |table: &Table, last_applied: u64| {
            let mut residue = table.residue();
            change(&mut residue);
            (residue, table.snapshot_index(last_applied))
        }
    };
    assert!(!converges(&history, without(|residue| residue.time = LeaseTime(30))));
    assert!(!converges(&history, without(|residue| residue.last_fence = Fence(0))));
    assert!(!converges(&history, without(|residue| residue.ttl_max_ms = 0)));
}

#[test]
fn a_cluster_is_founded_once_more_than_half_of_its_founders_vote_and_stays_so() {
    let mut table = Table::from_residue(&Residue { founders: 5, ..Residue::default() });
    for (voters, founders) in [(1, 5), (2, 5), (3, 0), (1, 0)] {
        table.note_voters(voters);
        assert_eq!(table.founders(), founders, "{voters} voters");
    }
    let mut pair = Table::from_residue(&Residue { founders: 2, ..Residue::default() });
    pair.note_voters(1);
    assert_eq!(pair.founders(), 2, "one of two is not more than half");
}
