//! The model of the periods that a job owes: only a success clears one, and a pause excuses only those that began in it.
//!
//! The model lists each period as it begins, and knows nothing of spans. A schedule is a number of seconds here.

use proptest::prelude::*;
use proptest::sample::select;

use super::seed::check_random;
use super::*;
use crate::jobs::spans::EARLIER_MAX;

#[derive(Clone, Debug)]
enum Step {
    Seconds(u64),
    Declare(u64),
    /// A run with another schedule or the present one, and the end of the line that releases it.
    Run(Option<u64>, &'static str),
    Pause,
    Resume,
}

#[test]
fn only_a_success_clears_a_period_that_is_owed() {
    let step = prop_oneof![
        8 => (1_u64..8).prop_map(Step::Seconds),
        3 => (2_u64..30).prop_map(Step::Declare),
        2 => (prop::option::weighted(0.3, 2_u64..30), select(&["result=done", "result=failed", ""][..]))
            .prop_map(|(every, result)| Step::Run(every, result)),
        2 => Just(Step::Pause),
        4 => Just(Step::Resume),
    ];
    check_random(1_000, &prop::collection::vec(step, 1..80), |steps| drop(World::after(&steps)));
}

#[test]
fn hosts_that_declare_two_schedules_in_turn_excuse_no_period_for_long() {
    // Each period begins while the record has the other schedule.
    let turns = [Step::Declare(14), Step::Seconds(10), Step::Declare(10), Step::Seconds(4), Step::Declare(14)];
    assert_eq!(World::after(&[&[Step::Seconds(1)], &turns[..]].concat()).first_owed(), Some(10));
}

#[test]
fn a_failure_counts_for_a_period_that_began_just_before_its_schedule_was_declared() {
    let steps = [Step::Run(None, "result=done"), Step::Seconds(7), Step::Declare(7), Step::Run(None, "result=failed")];
    assert_eq!([3, 4].map(|count| World::after(&steps[..count]).first_owed()), [None, Some(7)]);
}

struct World {
    script: Script,
    requests: u64,
    every: u64,
    is_paused: bool,
    /// The periods that are owed, each with its schedule.
    owed: Vec<(u64, u64)>,
    /// The schedule at each declaration and resumption.
    changes: Vec<u64>,
    /// Set once something has happened after which the job may owe more than `owed`.
    may_owe_more: bool,
}

impl World {
    fn after(steps: &[Step]) -> Self {
        let script = Script::default();
        let (owed, changes) = (Vec::new(), vec![10]);
        let mut world = Self { script, requests: 0, every: 10, is_paused: false, owed, changes, may_owe_more: false };
        world.ask("declare", 10);
        for step in steps {
            world.take(step);
            let (found, listed) = (world.first_owed(), world.owed.iter().map(|(period, _)| *period).min());
            assert!(found.unwrap_or(u64::MAX) <= listed.unwrap_or(u64::MAX), "{step:?} has cleared {listed:?}");
            let is_exact = !world.may_owe_more && world.changes.len() <= EARLIER_MAX + 1;
            assert!(found == listed || !is_exact, "{found:?} is owed after {step:?}");
            assert!(world.job().notes.earlier.len() <= EARLIER_MAX);
        }
        world
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Seconds(count) => {
                let begun = (self.second() + 1..=self.second() + count).filter(|at| at % self.every == 0);
                self.owed.extend(begun.filter(|_| !self.is_paused).map(|period| (period, self.every)));
                self.script.now_ms = (self.second() + count) * 1_000;
            }
            Step::Declare(every) => {
                self.ask("declare", every);
                self.may_owe_more |= every != self.every && self.changes.contains(&every);
                self.changes.push(every);
                self.every = every;
            }
            Step::Run(every, result) => self.run(every.unwrap_or(self.every), result),
            Step::Pause => {
                self.send("pause J");
                self.is_paused = true;
            }
            Step::Resume => {
                self.send("resume J");
                self.changes.extend(std::mem::take(&mut self.is_paused).then_some(self.every));
            }
        }
    }

    fn run(&mut self, every: u64, result: &str) {
        let (before, period) = (self.job().last_start.fence.0, self.second() - self.second() % every);
        self.ask("acquire", every);
        let fence = self.job().last_start.fence.0;
        if fence == before {
            return;
        }
        self.send(&format!("release J #{fence} {result}"));
        // The first run counts even for the period of the declaration.
        self.owed.extend((before == 0 && period == 0).then_some((0, every)));
        if result == "result=done" {
            self.owed.retain(|owed| owed.0 > period && owed.1 == every);
        }
        let has_new_schedule = self.changes.iter().any(|earlier| *earlier != every);
        self.may_owe_more |= every != self.every || result == "result=failed" && has_new_schedule;
        self.every = every;
    }

    fn ask(&mut self, verb: &str, every: u64) {
        let period = self.second() - self.second() % every;
        self.send(&format!("{verb} - J period={period} cron={every} at={}", self.script.now_ms + 1));
    }

    fn send(&mut self, line: &str) {
        (self.requests, self.script.now_ms) = (self.requests + 1, self.script.now_ms + 1);
        self.script.run(&format!("{} {line}", self.requests));
        self.script.run("go");
    }

    /// The second of the first period that has begun and is owed, according to the record.
    fn first_owed(&self) -> Option<u64> {
        let owed = self.job().spans().into_iter().filter_map(|span| {
            let every_ms = span.schedule.expression.as_str().parse().unwrap_or(1) * 1_000;
            span.owed_from(self.job(), |time| {
                Some(WallTime(WALL_START_MS + (time.0 + 1 - WALL_START_MS).next_multiple_of(every_ms)))
            })
        });
        owed.min().map(|time| (time.0 - WALL_START_MS) / 1_000).filter(|second| *second <= self.second())
    }

    fn job(&self) -> &Job {
        self.script.table.jobs().get(&lock_key("J")).unwrap()
    }

    fn second(&self) -> u64 {
        self.script.now_ms / 1_000
    }
}
