//! Random histories of shared locks, semaphores and sets, against a model that follows the queue rule word for word.
//!
//! The arbiter has to give the same answers through full batches, refused batches, restating, failovers and snapshots.
//! Holds end at multiples of 200 ms and waits 100 ms later, so that the order within one moment never matters.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::*;

const LOCKS: [&str; 3] = ["K", "L", "M"];

#[derive(Clone, Debug)]
enum Step {
    /// These waiting requests are cancelled, then these requests are decided together, after a refused batch or not.
    Round(Vec<Index>, Vec<Ask>, bool),
    Pass,
    /// A new leader has no waiters. It rebuilds its table from a snapshot and the log behind it.
    Failover,
}

#[derive(Clone, Debug)]
enum Ask {
    /// A script line without its number.
    Acquire(String),
    Release(Index),
    Renew(Index),
    Break(Index),
}

fn step() -> impl Strategy<Value = Step> {
    let ask = prop_oneof![
        8 => acquire_line().prop_map(Ask::Acquire),
        4 => any::<Index>().prop_map(Ask::Release),
        1 => any::<Index>().prop_map(Ask::Renew),
        1 => any::<Index>().prop_map(Ask::Break),
    ];
    let cancels = prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(any::<Index>(), 1..3)];
    let round = (cancels, prop::collection::vec(ask, 0..6), any::<bool>());
    prop_oneof![
        12 => round.prop_map(|(cancels, asks, is_refused)| Step::Round(cancels, asks, is_refused)),
        6 => Just(Step::Pass),
        1 => Just(Step::Failover),
    ]
}

fn acquire_line() -> impl Strategy<Value = String> {
    let locks = select(&["K", "K", "K", "L", "L", "M", "K+L", "L+K", "L+M", "M+K", "K+L+M"][..]);
    let share =
        select(&["", "shared", "shared", "shared", "of=2", "of=4", "of=4", "of=4 permits=3", "of=8 permits=2"][..]);
    let who = (select(&["-", "-", "-", "A", "B"][..]), select(&["", "", "", "", "rid=R", "rid=S queued=600"][..]));
    let times = (1_u64..8, select(&[0, 100, 500, 1_100, 3_100][..]), select(&[0, 0, 0, 400][..]));
    (locks, share, who, times).prop_map(|(locks, share, (owner, rid), (ttl, wait, delay))| {
        format!("acquire {owner} {locks} {share} {rid} ttl={} wait={wait} delay={delay}", ttl * 200)
    })
}

/// A hold is named by the request that made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Said {
    Granted { hold: u64, renewed: bool },
    Held,
    Reused,
    Done,
    NotHolder,
}

#[derive(Clone, Debug)]
struct Holder {
    id: u64,
    asked: Acquire,
    deadline: u64,
    is_cooldown: bool,
}

#[derive(Clone, Debug)]
struct Queued {
    position: (i64, u64),
    asked: Acquire,
    /// Its requests, each with the end of its wait.
    requests: Vec<(u64, u64)>,
}

#[derive(Default)]
struct Model {
    now: u64,
    holds: Vec<Holder>,
    queue: Vec<Queued>,
    said: BTreeMap<u64, Said>,
}

fn overlap(one: &Acquire, other: &Acquire) -> bool {
    one.terms().locks().any(|lock| takes(other, lock))
}

fn takes(asked: &Acquire, lock: &LockKey) -> bool {
    asked.terms().locks().any(|taken| taken == lock)
}

fn has_same_owner(one: &Acquire, other: &Acquire) -> bool {
    one.owner.is_some() && one.owner == other.owner
}

fn respects_all_limits(shares: &[Share]) -> bool {
    let taken: u32 = shares.iter().map(|share| share.permits()).sum();
    shares.iter().filter_map(|share| share.limit()).all(|limit| taken <= limit)
}

impl Model {
    fn position(&self, number: u64, asked: &Acquire) -> (i64, u64) {
        (i64::try_from(self.now).unwrap() - i64::try_from(asked.queued_ms).unwrap(), number)
    }

    fn fits(&self, Queued { position, asked, .. }: &Queued) -> bool {
        let earlier = || self.queue.iter().filter(|other| other.position < *position).map(|other| &other.asked);
        let fits_on = |lock| {
            let all = self.holds.iter().map(|hold| &hold.asked).chain(earlier()).chain([asked]);
            respects_all_limits(
                &all.filter(|other| takes(other, lock)).map(|other| other.terms().share).collect::<Vec<_>>(),
            )
        };
        let live = self.holds.iter().filter(|hold| !hold.is_cooldown).map(|hold| &hold.asked);
        let mut rivals = live.chain(earlier().filter(|other| other.terms() != asked.terms()));
        asked.terms().locks().all(fits_on) && !rivals.any(|other| has_same_owner(asked, other) && overlap(asked, other))
    }

    fn serve(&mut self) {
        self.queue.sort_by_key(|waiter| waiter.position);
        while let Some(at) = self.queue.iter().position(|waiter| self.fits(waiter)) {
            let Queued { mut asked, requests, .. } = self.queue.remove(at);
            let id = requests[0].0;
            self.said.extend(requests.iter().map(|(number, _)| (*number, Said::Granted { hold: id, renewed: false })));
            let is_twin =
                |other: &mut Queued| has_same_owner(&asked, &other.asked) && other.asked.terms() == asked.terms();
            for twin in self.queue.extract_if(.., is_twin).collect::<Vec<_>>() {
                (asked.ttl, asked.delay_ms) = (asked.ttl.max(twin.asked.ttl), asked.delay_ms.max(twin.asked.delay_ms));
                self.said.extend(
                    twin.requests.iter().map(|(number, _)| (*number, Said::Granted { hold: id, renewed: true })),
                );
            }
            self.holds.push(Holder { id, deadline: self.now + asked.ttl.as_ms(), asked, is_cooldown: false });
        }
    }

    fn acquire(&mut self, number: u64, asked: Acquire) {
        let (position, request) = (self.position(number, &asked), (number, self.now + asked.wait_ms));
        let is_retry_of = |other: &Acquire| {
            asked.request_id.is_some() && asked.request_id == other.request_id && overlap(&asked, other)
        };
        let is_same = |other: &Acquire| asked.owner == other.owner && asked.terms() == other.terms();
        let live = |hold: &&mut Holder| !hold.is_cooldown;
        if let Some(waiter) = self.queue.iter_mut().find(|waiter| is_retry_of(&waiter.asked)) {
            if is_same(&waiter.asked) {
                (waiter.position, waiter.asked) = (waiter.position.min(position), asked);
                waiter.requests.push(request);
            } else {
                self.said.insert(number, Said::Reused);
            }
        } else if let Some(hold) = self.holds.iter_mut().filter(live).find(|hold| is_retry_of(&hold.asked)) {
            let granted = Said::Granted { hold: hold.id, renewed: false };
            self.said.insert(number, if is_same(&hold.asked) { granted } else { Said::Reused });
        } else if let Some(hold) =
            self.holds.iter_mut().filter(live).find(|hold| asked.owner.is_some() && is_same(&hold.asked))
        {
            hold.deadline = hold.deadline.max(self.now + asked.ttl.as_ms());
            hold.asked.delay_ms = hold.asked.delay_ms.max(asked.delay_ms);
            self.said.insert(number, Said::Granted { hold: hold.id, renewed: true });
        } else {
            self.queue.push(Queued { position, asked, requests: vec![request] });
        }
        self.serve();
        self.end_waits();
    }

    fn change(&mut self, number: u64, ask: &Ask, id: u64) {
        let is_found = |hold: &Holder| hold.id == id && (!hold.is_cooldown || matches!(ask, Ask::Break(_)));
        let found = self.holds.iter().position(is_found);
        self.said.insert(number, if found.is_some() { Said::Done } else { Said::NotHolder });
        let Some(at) = found else { return };
        let hold = &mut self.holds[at];
        match ask {
            Ask::Release(_) => drop(self.holds.remove(at)),
            Ask::Renew(_) => hold.deadline = hold.deadline.max(self.now + 1_000),
            _ if hold.is_cooldown => {}
            _ => (hold.deadline, hold.is_cooldown) = (hold.deadline + hold.asked.delay_ms, true),
        }
        self.serve();
    }

    fn leave(&mut self, number: u64) {
        self.queue.retain_mut(|waiter| {
            waiter.requests.retain(|(waiting, _)| *waiting != number);
            !waiter.requests.is_empty()
        });
    }

    fn waiting(&self) -> impl Iterator<Item = (u64, u64)> {
        self.queue.iter().flat_map(|waiter| waiter.requests.iter().copied())
    }

    fn end_waits(&mut self) {
        while let Some((number, _)) = self.waiting().filter(|(_, ends)| *ends <= self.now).min() {
            self.leave(number);
            self.said.insert(number, Said::Held);
            self.serve();
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.holds.retain_mut(|hold| {
            if hold.deadline == self.now && !hold.is_cooldown {
                (hold.deadline, hold.is_cooldown) = (self.now + hold.asked.delay_ms, true);
            }
            hold.deadline > self.now
        });
        self.serve();
        self.end_waits();
    }
}

struct World {
    script: Script,
    model: Model,
    requests: u64,
    log: Vec<(u64, Vec<u8>)>,
    outcomes: BTreeMap<u64, Outcome>,
}

impl World {
    fn fence_of(&self, hold: u64) -> Fence {
        let Some(Outcome::Granted(grant)) = self.outcomes.get(&hold) else { panic!("{hold} was not granted") };
        grant.fence
    }

    fn round(&mut self, cancels: &[Index], asks: &[Ask], is_refused: bool) {
        let (holds, waiting) = (self.model.holds.clone(), self.model.waiting().collect::<Vec<_>>());
        for cancel in cancels.iter().filter(|_| !waiting.is_empty()) {
            self.script.run(&format!("cancel {}", cancel.get(&waiting).0));
            self.model.leave(cancel.get(&waiting).0);
        }
        let mut in_order = BTreeMap::new();
        for ask in asks {
            self.requests += 1;
            let on_hold = |index: &Index, verb: &str, rest: &str| {
                let hold = holds.get(index.index(holds.len().max(1)))?;
                let lock = hold.asked.terms().locks().last()?.name();
                Some((format!("{verb} {lock} #{} {rest}", self.fence_of(hold.id).0), hold.id))
            };
            let line = match ask {
                Ask::Acquire(line) => Some((line.clone(), 0)),
                Ask::Release(index) => on_hold(index, "release", ""),
                Ask::Renew(index) => on_hold(index, "renew", "ttl=1000"),
                Ask::Break(index) => on_hold(index, "break", ""),
            };
            let Some((line, hold)) = line else { continue };
            self.script.run(&format!("{} {line}", self.requests));
            let asked = matches!(ask, Ask::Acquire(_)).then(|| acquire(&line.split_whitespace().collect::<Vec<_>>()));
            let now = (i64::try_from(self.model.now).unwrap(), self.requests);
            in_order.insert(
                asked.as_ref().map_or(now, |asked| self.model.position(self.requests, asked)),
                (ask, asked, hold),
            );
        }
        self.model.serve();
        for ((_, number), (ask, asked, hold)) in in_order {
            match asked {
                Some(asked) => self.model.acquire(number, asked),
                None => self.model.change(number, ask, hold),
            }
        }
        self.go(is_refused);
    }

    fn go(&mut self, is_refused: bool) {
        for rounds in 0.. {
            assert!(rounds < 1_000, "the arbiter makes no progress");
            let restating = Some(Restating { upto: self.script.index.saturating_sub(8), bytes_max: 200 });
            if is_refused {
                self.script.decide(false, restating);
                self.script.run("refuse");
            }
            self.script.decide(false, restating);
            let round = self.script.in_flight.as_ref().unwrap();
            for answer in &round.answers {
                assert_eq!(self.outcomes.insert(answer.number.0, answer.outcome.clone()), None, "answered twice");
            }
            self.log.extend(round.batch.clone().map(|batch| (self.script.arbiter.term(), batch.into_bytes())));
            self.script.apply();
            self.check_bounds();
            if !self.script.arbiter.has_pending() {
                break;
            }
        }
        self.compare();
    }

    /// After every batch, each limit is respected and each hold is on all its locks.
    fn check_bounds(&self) {
        let table = &self.script.table;
        for lock in LOCKS.map(lock_key) {
            assert!(respects_all_limits(&table.holds(&lock).iter().map(|hold| hold.terms().share).collect::<Vec<_>>()));
        }
        for hold in table.all_holds() {
            assert!(hold.terms().locks().all(|lock| table.holds(lock).contains(hold)), "half of {hold:?}");
        }
        assert_eq!(table.places(), table.all_holds().map(|hold| hold.terms().places()).sum::<u64>());
    }

    fn compare(&self) {
        assert!(self.outcomes.keys().eq(self.model.said.keys()), "{:?} against {:?}", self.outcomes, self.model.said);
        for (number, said) in &self.model.said {
            let is_same = match (said, &self.outcomes[number]) {
                (Said::Granted { hold, renewed }, Outcome::Granted(grant)) => {
                    (grant.fence, grant.renewed) == (self.fence_of(*hold), *renewed)
                }
                (
                    Said::Done,
                    Outcome::Released | Outcome::Renewed(_) | Outcome::Broken(_) | Outcome::BrokenSeveral(..),
                )
                | (Said::Held, Outcome::Held(_))
                | (Said::Reused, Outcome::RequestIdReused)
                | (Said::NotHolder, Outcome::NotHolder) => true,
                _ => false,
            };
            assert!(is_same, "request {number}: {:?}, not {said:?}", self.outcomes[number]);
        }
        for lock in LOCKS.map(lock_key) {
            let modelled = self.model.holds.iter().filter(|hold| takes(&hold.asked, &lock));
            let expected: BTreeSet<_> =
                modelled.map(|hold| (self.fence_of(hold.id), hold.deadline, hold.is_cooldown)).collect();
            let held = self
                .script
                .table
                .holds(&lock)
                .iter()
                .map(|hold| (hold.fence, hold.deadline.0, hold.cooldown.is_some()));
            assert_eq!(held.collect::<BTreeSet<_>>(), expected, "{lock:?}");
        }
    }

    fn fail_over(&mut self) {
        let mut table = Table::from_residue(&self.script.table.residue());
        let snapshot_index = self.script.table.snapshot_index(self.script.index);
        for (index, (term, batch)) in (1..).zip(&self.log).filter(|(index, _)| *index > snapshot_index) {
            table.apply_encoded(index, *term, batch).unwrap();
        }
        assert_eq!(table, self.script.table);
        self.script.table = table;
        self.script.arbiter = Arbiter::new(self.script.arbiter.term() + 1, self.script.arbiter.limits);
        self.model.queue.clear();
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
    })]

    #[test]
    fn the_arbiter_answers_as_the_queue_rule_says(
        batch_full_bytes in prop_oneof![Just(32_768_usize), 1_usize..400],
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let limits = Limits { batch_full_bytes, sweep_max: 2, ..Limits::default() };
        let script = Script::new(7, limits, &Residue { level: Level::TWO, ..Residue::default() });
        let mut world = World { script, model: Model::default(), requests: 0, log: Vec::new(), outcomes: BTreeMap::new() };
        for step in steps {
            match step {
                Step::Round(cancels, asks, is_refused) => world.round(&cancels, &asks, is_refused),
                Step::Failover => world.fail_over(),
                Step::Pass => for _ in 0..2 {
                    world.model.pass(100);
                    world.script.now_ms += 100;
                    world.go(false);
                },
            }
        }
    }
}
