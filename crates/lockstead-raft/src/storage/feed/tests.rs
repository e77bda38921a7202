//! Tests of the feed, with entries that are applied to a real table.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use lockstead_core::events::{Ending, RING_EVENTS_MAX};
use lockstead_core::history::Search;
use lockstead_core::{
    Batch, Cooldown, DropReason, Extent, Fence, Live, LockName, Metadata, Mode, Record, RequestId, Share, Table, Token,
    Ttl, WallTime,
};
use proptest::prelude::*;

use super::*;

/// Later than any clock that runs these tests, so that the history is complete from before it.
const MIDNIGHT: u64 = 100_000_000_000_000;

struct Node {
    table: Table,
    feed: Feed,
    index: u64,
}

impl Default for Node {
    fn default() -> Self {
        Self { table: Table::default(), feed: crate::sim::empty_feed(), index: 0 }
    }
}

impl Node {
    fn with_history(bytes: usize) -> Self {
        let mut node = Self::default();
        node.feed.begin_history(Recorded { history: History::new(bytes), upto: None, has_gap: true });
        node
    }

    /// Applies an entry, one second of lease time after the one before.
    fn apply(&mut self, records: impl IntoIterator<Item = Record>) {
        self.index += 1;
        let batch = Batch { term: 1, time: LeaseTime(self.index * 1_000), records: records.into_iter().collect() };
        let push = &mut |time, event| self.feed.push(time, event);
        self.table.apply_with_events(self.index, 1, &batch.encode(), push).unwrap();
        self.feed.applied(self.index);
    }

    /// Takes and releases each of these locks.
    fn cycle(&mut self, names: impl Iterator<Item = String>) {
        let holds: Vec<_> =
            names.zip(self.table.last_fence().0 + 1..).map(|(name, fence)| hold(&name, fence)).collect();
        self.apply(holds.iter().flat_map(|hold| [Record::Hold(hold.clone()), end(hold, DropReason::Released)]));
    }

    fn watch(&mut self, watched: Watched) -> Cursor {
        let mut cursor = Cursor::new(watched, false);
        assert!(self.feed.read(&mut cursor, usize::MAX).is_none(), "a new cursor needs a state");
        self.feed.place_now(&mut cursor);
        assert_eq!(self.read(&mut cursor), Some(Vec::new()));
        cursor
    }

    fn read(&mut self, cursor: &mut Cursor) -> Option<Vec<Change>> {
        Some(self.feed.read(cursor, usize::MAX)?.iter().map(|seen| seen.change).collect())
    }

    /// The names of the past holds with this prefix, in the order of their ends.
    fn search(&mut self, prefix: &str) -> Vec<String> {
        let (view, watched) = (self.feed.history_view(), Watched::Prefix(prefix.to_owned()));
        let found: BTreeSet<_> = view.search(&watched).0.map(|(at, lock, _)| (at, lock.name().to_owned())).collect();
        found.into_iter().map(|(_, name)| name).collect()
    }

    fn history(&self, name: &str) -> Vec<(Ending, u64)> {
        self.feed.history().of(&lock(name)).0.map(|past| (past.ending, past.held_ms())).collect()
    }
}

fn lock(name: &str) -> LockKey {
    LockKey::in_default(&LockName::parse(name).unwrap())
}

fn named(name: &str) -> Watched {
    Watched::Name(LockName::parse(name).unwrap())
}

/// `names` are separated by `+`, in their order.
fn hold(names: &str, fence: u64) -> Hold {
    let mut locks = names.split('+').map(lock);
    Hold {
        lock: locks.next().unwrap(),
        fence: Fence(fence),
        token: Token([7; 16]),
        owner: None,
        request_id: RequestId::parse("a secret request id").ok(),
        key: None,
        mode: Mode::Shared,
        extent: Extent::new(Share::SHARED, locks.collect()),
        ttl: Ttl::DEFAULT,
        deadline: LeaseTime(0),
        delay_ms: 0,
        acquired_at: WallTime(MIDNIGHT),
        metadata: Metadata::default(),
        cooldown: None,
        done: false,
        waited_ms: 0,
        steps: None,
        use_number: 0,
    }
}

fn end(hold: &Hold, reason: DropReason) -> Record {
    Record::Drop { lock: hold.lock.clone(), fence: hold.fence, reason }
}

#[test]
fn a_search_finds_each_name_with_the_prefix_even_while_another_reader_shares_the_history() {
    let mut node = Node::with_history(1 << 20);
    node.cycle(["jobs/a", "jobsite", "7/jobs/b", "db/1+jobs/c+jobs/d"].map(str::to_owned).into_iter());
    let reader = node.feed.history_view();
    node.cycle(["jobs/7/e".to_owned()].into_iter());
    for _ in 0..2 {
        assert_eq!(node.search("jobs/"), ["jobs/a", "jobs/c", "jobs/d", "jobs/7/e"]);
        assert_eq!(node.search("jobs").len(), 5);
        assert_eq!(node.search("7/"), ["7/jobs/b"]);
        assert_eq!(node.search("").len(), 7);
    }
    assert!(node.history("jobs/7/e").is_empty());
    drop(reader);
    assert_eq!(node.search("jobs/7").len(), node.history("jobs/7/e").len());
}

#[test]
fn the_newest_holds_are_the_first_of_a_whole_search_on_every_page() {
    let mut node = Node::with_history(1 << 20);
    let names = |number| [format!("a/{number}+a/{number}0+b/1"), format!("a/x/{number}"), "b/1".to_owned()];
    (0..9).for_each(|number| node.cycle(names(number).into_iter()));
    let _reader = node.feed.history_view();
    (9..12).for_each(|number| node.cycle(names(number).into_iter()));
    let view = node.feed.history_view();
    let is_wanted = |lock: &LockKey| !lock.name().contains('3');
    for watched in [named("b/1"), named("a/10"), Watched::Prefix(String::new()), Watched::Prefix("a/".to_owned())] {
        for (since_ms, count_max) in [(0, 1), (0, 4), (0, 100), (MIDNIGHT, 4), (MIDNIGHT + 1, 4)] {
            let (since, (all, complete_since)) = (WallTime(since_ms), view.search(&watched));
            let mut all: Vec<_> = all.filter(|(_, lock, past)| is_wanted(lock) && past.ended_at >= since).collect();
            all.sort_by_key(|(position, ..)| std::cmp::Reverse(*position));
            let mut search = Search { watched: &watched, since, before: None, count_max };
            for page in all.chunks(count_max).chain([&[][..]]) {
                assert_eq!(view.newest(search, is_wanted), (page.to_vec(), complete_since), "{search:?}");
                search.before = page.last().map(|(position, ..)| *position);
            }
        }
    }
}

#[test]
fn a_page_of_the_history_reads_little_more_than_it_shows() {
    let mut node = Node::with_history(16 << 20);
    for round in 0..100 {
        node.cycle((0..100).map(|number| format!("{}/{round}-{number}", ["jobs", "orders"][number % 2])));
    }
    let (view, watched) = (node.feed.history_view(), Watched::Prefix(String::new()));
    for before in [None, Some(Position::end_of(50))] {
        let (search, mut looked_at) = (Search { watched: &watched, since: WallTime(0), before, count_max: 10 }, 0);
        let count = |_: &LockKey| {
            looked_at += 1;
            true
        };
        assert_eq!(view.newest(search, count).0.len(), 10);
        assert!(looked_at <= 20, "{looked_at}");
    }
}

#[test]
fn a_merge_has_each_hold_once_keeps_to_its_budget_and_says_what_was_forgotten() {
    let [mut small, mut large] = [20_000, 1 << 20].map(Node::with_history);
    for node in [&mut small, &mut large] {
        node.cycle(["deploy+prod".to_owned()].into_iter());
        node.cycle((0..200).map(|number| format!("orders/{number}")));
    }
    large.cycle(["later".to_owned()].into_iter());
    let encoded = |history: &History| {
        let mut bytes = Vec::new();
        history.encode_onto(&mut bytes, &[]);
        bytes
    };
    let (small, large) = (small.feed.history(), large.feed.history());
    let kept = |history: &History, prefix: &str| history.search(&Watched::Prefix(prefix.to_owned())).0.count();
    let union = small.merged(&encoded(large), 2).unwrap();
    assert_eq!(encoded(&union), encoded(small));
    assert_eq!([kept(&union, "deploy"), kept(&union, "prod"), kept(&union, "later")], [1, 1, 0]);
    let reloaded = History::new(1 << 20).merged(&encoded(small), 2).unwrap();
    assert_eq!(kept(&reloaded, "orders/"), kept(small, "orders/"));
    assert!(
        reloaded.of(&lock("orders/0")).1 >= WallTime(MIDNIGHT) && reloaded.of(&lock("prod")).1 < WallTime(MIDNIGHT)
    );
    assert!(small.merged(&encoded(large)[..100], 2).is_err());
}

#[test]
fn each_change_is_one_event_and_each_hold_ends_once_in_the_history() {
    let mut node = Node::with_history(1 << 20);
    let (mut plain, mut all) = (node.watch(named("L")), Cursor::new(named("L"), true));
    node.feed.place_now(&mut all);
    let (lost, kept) = (hold("L", 1), hold("K+L", 2));
    for record in [
        Record::Hold(lost.clone()),
        Record::Hold(lost.clone()),
        Record::Restate(Live::Hold(lost.clone())),
        Record::Hold(Hold { cooldown: Some(Box::new(Cooldown::Expired)), ..lost.clone() }),
        end(&lost, DropReason::Expired),
        Record::Hold(kept.clone()),
        Record::Hold(Hold { done: true, ..kept.clone() }),
        end(&kept, DropReason::Expired),
    ] {
        node.apply([record]);
    }
    let (over, expired) = (Change::Ended(Ending::CooldownOver), Change::Ended(Ending::Expired));
    let mut expected = vec![Change::Held, Change::Cooldown, over, Change::Held, Change::Done, expired];
    assert_eq!(node.read(&mut plain), Some(expected.clone()));
    expected.insert(1, Change::Renewed);
    let seen = node.feed.read(&mut all, usize::MAX).unwrap();
    assert_eq!(seen.iter().map(|seen| seen.change).collect::<Vec<_>>(), expected);
    assert!(seen.iter().all(|seen| seen.hold.token != lost.token && seen.hold.request_id.is_none()));
    assert_eq!(node.history("L"), [(Ending::Done, 1_000), (Ending::Expired, 3_000)]);
    assert_eq!(node.history("K"), [(Ending::Done, 1_000)]);
}

#[test]
fn an_event_wakes_only_those_who_watch_its_lock() {
    let mut node = Node::default();
    let prefixes = ["", "a", "a/", "a/b", "a/a", "a/aé", "a/bé", "a/bé/", "b"].map(|text| Watched::Prefix(text.into()));
    let mut cursors: Vec<_> = prefixes.into_iter().chain(["a", "a/bé"].map(named)).map(|it| node.watch(it)).collect();
    node.apply([Record::Hold(hold("a/bé", 1))]);
    for cursor in &mut cursors {
        assert_eq!(cursor.readable().now_or_never().is_some(), cursor.watched().has(&lock("a/bé")), "{cursor:?}");
        node.read(cursor);
    }
    node.apply([Record::Hold(hold("a/bé", 1))]);
    assert!(cursors.iter_mut().all(|cursor| cursor.readable().now_or_never().is_none()), "none wants renewals");
}

#[test]
fn only_a_watcher_that_has_missed_one_of_its_events_needs_a_state() {
    let mut node = Node::default();
    let (mut slow, mut quiet) = (node.watch(named("busy")), node.watch(named("quiet")));
    let before = quiet.position();
    node.cycle(std::iter::repeat_n("busy".to_owned(), RING_EVENTS_MAX / 2 + 1));
    node.apply([Record::Hold(hold("quiet", 1 << 40))]);
    assert_eq!((node.read(&mut slow), node.read(&mut quiet)), (None, Some(vec![Change::Held])));
    assert!(!node.feed.place_after(&mut slow, before));
    assert!(!node.feed.place_after(&mut slow, Position::end_of(node.index + 1)), "an id from the future");
    node.feed.skip_to(node.index + 9);
    assert!(quiet.readable().now_or_never().is_some());
    assert_eq!(node.read(&mut quiet), None, "a snapshot was installed");
}

#[test]
fn a_read_ends_between_two_locks_of_one_hold_and_the_next_goes_on_there() {
    let mut node = Node::default();
    let mut cursor = node.watch(Watched::Prefix(String::new()));
    node.apply([Record::Hold(hold("a+b+c", 1)), Record::Hold(hold("d", 2))]);
    for name in ["a", "b", "c", "d"] {
        let seen = node.feed.read(&mut cursor, 1).unwrap();
        assert_eq!(seen.iter().map(|seen| seen.lock.name()).collect::<Vec<_>>(), [name]);
    }
    assert_eq!((node.read(&mut cursor), cursor.position()), (Some(Vec::new()), Position::end_of(1)));
}

#[test]
fn a_read_examines_a_bounded_number_of_locks() {
    let mut node = Node::default();
    let mut cursor = node.watch(named("quiet"));
    let set = (10..74).map(|name| name.to_string()).collect::<Vec<_>>().join("+");
    node.cycle(["quiet".to_owned()].into_iter().chain(std::iter::repeat_n(set, 40)).chain(["quiet".to_owned()]));
    assert_eq!([(); 3].map(|()| node.read(&mut cursor).unwrap().len()), [2, 2, 0]);
}

#[test]
fn a_flood_of_one_time_names_does_not_push_out_a_deployment() {
    let floods: [fn(u64) -> String; 5] = [
        |number| format!("orders/{number}"),
        |number| format!("ci/build-{number}"),
        |number| format!("{:08x}-{:04x}", number.wrapping_mul(0x9e37_79b9), number % 0xffff),
        |number| {
            format!("user/{}@example.com", number.to_string().bytes().map(|it| char::from(it + 55)).collect::<String>())
        },
        |_| "deploy/staging".to_owned(),
    ];
    for flood in floods {
        let mut node = Node::with_history(100_000);
        let rare = ["deploy/prod", "ci/release-v1.2", "nightly", "db"];
        node.cycle(rare.map(str::to_owned).into_iter());
        node.cycle((0..5_000).map(flood));
        for name in rare {
            assert_eq!(node.history(name).len(), 1, "{name} after {}", flood(4_999));
            assert!(node.feed.history().of(&lock(name)).1 < WallTime(MIDNIGHT));
        }
        let kept: usize = (0..5_000).step_by(50).map(|number| node.history(&flood(number)).len().min(1)).sum();
        let last = node.history(&flood(4_999)).len();
        assert!((1..500).contains(&last) && (kept < 10 || last > 1), "the budget holds: {kept} and {last}");
        assert_eq!(node.feed.history().of(&lock(&flood(0))).1, WallTime(MIDNIGHT), "it says what it has forgotten");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

    /// The watcher is cut off after any event, even between two locks of one hold, and goes on at the other node.
    #[test]
    fn a_watcher_that_moves_sees_each_event_once(
        steps in prop::collection::vec((prop::collection::vec(0..10_usize, 0..6), 0..4_usize), 1..30),
    ) {
        const NAMES: [&str; 5] = ["a", "a/1", "a/1+a/2+b", "a/2+a/3", "b"];
        let (mut nodes, watched) = ([Node::default(), Node::default()], Watched::Prefix("a/".to_owned()));
        let (mut live, mut known, mut fence) = (Vec::<Hold>::new(), BTreeSet::new(), 0);
        let mut last = nodes[0].watch(watched.clone()).position();
        for (turn, (choices, taken)) in steps.into_iter().chain([(Vec::new(), usize::MAX)]).enumerate() {
            let records: Vec<_> = choices.into_iter().map(|choice| {
                if choice >= NAMES.len() && !live.is_empty() {
                    return end(&live.remove(choice % live.len()), DropReason::Released);
                }
                fence += 1;
                live.push(hold(NAMES[choice % NAMES.len()], fence));
                Record::Hold(hold(NAMES[choice % NAMES.len()], fence))
            }).collect();
            for node in &mut nodes {
                node.apply(records.clone());
            }
            let (feed, mut cursor) = (&mut nodes[turn % 2].feed, Cursor::new(watched.clone(), false));
            prop_assert!(feed.place_after(&mut cursor, last));
            for seen in feed.read(&mut cursor, usize::MAX).unwrap().into_iter().take(taken) {
                let key = (seen.lock, seen.hold.fence);
                let is_news = if seen.change == Change::Held { known.insert(key) } else { known.remove(&key) };
                prop_assert!(is_news && seen.position > last);
                last = seen.position;
            }
        }
        let held = watched.holds(&nodes[0].table).map(|(lock, hold)| (lock.clone(), hold.fence));
        prop_assert_eq!(known.into_iter().collect::<Vec<_>>(), held.collect::<Vec<_>>());
    }
}
