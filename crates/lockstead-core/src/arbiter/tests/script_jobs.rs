//! Scheduled jobs: at most one success for each period, whatever happens to the runs.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::jobs::spans::EARLIER_MAX;
use crate::jobs::{JOBS_BYTES_MAX, Jobs, RECORD_BYTES_MAX, Span};

#[test]
fn a_success_ends_the_waits_for_its_period_and_a_later_period_is_served() {
    check(
        "1 acquire - J period=1
         2 acquire - J period=2 wait=5000
         3 acquire - J period=1 wait=5000
         4 acquire - J period=2
         go
         > log job J #1/-/- done=-, J#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 4 held by [#1 - left=1000] queue=2 running=1
         5 release J #1 result=done
         6 acquire - J period=0
         go
         > log job J #1/#1/- done=1, J#1 Released, job J #2/#1/- done=1, J#2 until 1000
         > 3 already job J #1/#1/- done=1
         > 5 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 6 already job J #2/#1/- done=1",
    );
}

#[test]
fn of_the_runs_that_wait_in_a_row_the_latest_period_goes_first() {
    check(
        "1 acquire - J period=1
         2 acquire - J period=2 wait=5000
         3 acquire - J period=3 wait=5000
         4 acquire - J period=3 wait=5000
         5 acquire - J wait=5000
         6 acquire - J period=4 wait=5000
         go
         > log job J #1/-/- done=-, J#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         7 release J #1
         go
         > log J#1 Released, job J #2/-/- done=-, J#2 until 1000
         > 7 Released *
         > 3 granted #2 ttl=1000 left=1000 fresh *
         8 release J #2 result=done
         go
         > log job J #2/#2/- done=3, J#2 Released, J#3 until 1000
         > 2 already job J #2/#2/- done=3
         > 4 already job J #2/#2/- done=3
         > 8 Released *
         > 5 granted #3 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_run_that_fails_expires_or_is_broken_is_one_failure_and_may_be_repeated() {
    check(
        "1 acquire - J period=1
         2 acquire - J period=1 wait=5000 delay=100
         3 acquire - J period=1 wait=5000
         4 acquire - J period=1 wait=5000
         go
         > log job J #1/-/- done=-, J#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         5 release J #1 result=failed
         go
         > log job J #1/-/#1 done=-, J#1 Released, job J #2/-/#1 done=-, J#2 until 1000
         > 5 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         time 1000
         6 release J #2 result=done
         7 acquire - J period=1
         go
         > log job J #2/-/#2 done=- Expired, J#2 expired until 1100
         > 6 NotHolder
         > 7 held by [#2 - expired left=100] queue=2
         time 1100
         go
         > log J#2 Expired, job J #3/-/#2 done=- Expired, J#3 until 2109
         > 3 granted #3 ttl=1000 left=1000 fresh waited=1100 *
         8 break J #3 dead
         go
         > log job J #3/-/#3 done=- Broken, J#3 broken until 0, J#3 Broken, job J #4/-/#3 done=- Broken, J#4 until 2109
         > 8 broke #3 left=0 *
         > 4 granted #4 ttl=1000 left=1000 fresh waited=1100 *
         9 release J #4
         10 acquire - J
         go
         > log J#4 Released, J#5 until 2100
         > 9 Released *
         > 10 granted #5 ttl=1000 left=1000 fresh *
         11 release J #5 result=done
         go
         > log J#5 Released [Result(Done)]
         > 11 Released *",
    );
}

#[test]
fn a_retry_is_matched_first_and_only_with_its_own_period() {
    check(
        "1 acquire - J period=1 rid=R
         2 acquire - J period=2 rid=S wait=5000
         3 acquire - J period=1 rid=R zone=Other
         4 acquire - J period=2 rid=R
         5 acquire - J rid=R
         6 acquire - J period=3 rid=S
         go
         > log job J #1/-/- done=-, J#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 *
         > 3 granted #1 ttl=1000 left=1000
         > 4 RequestIdReused
         > 5 RequestIdReused
         > 6 RequestIdReused",
    );
}

#[test]
fn mistakes_are_refused_until_an_operator_resets_or_forgets_the_job() {
    check(
        r#"limits jobs=1
         1 acquire - J period=61
         2 acquire - K period=1
         3 job J #1 forget
         go
         > log job J #1/-/- done=-, J#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 Jobs limit 1 current 1
         > 3 JobRefused(Running)
         4 release J #1 result=done
         5 acquire - J period=1
         6 job J #7 reset
         7 job K #1 reset
         8 job J #1 reset
         9 acquire - J period=1 zone=Other
         go
         > log job J #1/#1/- done=61, J#1 Released, job J #1/#1/- done=-
         > 4 Released *
         > 5 JobRefused(Ahead(WallTime(1700000061000)))
         > 6 JobRefused(OtherStart(Fence(1)))
         > 7 JobRefused(Unknown)
         > 8 JobChanged *
         > 9 JobRefused(OtherZone("UTC"))
         10 acquire - J period=1 zone=Other agreeing=UTC
         11 key runner new 1 acquire:J
         12 break J #2 dead
         13 job J #2 forget by=1
         14 job J #2 forget
         15 acquire - K period=1
         go
         > log job J #2/#1/- done=- spans=1, J#2 until 1000, key runner 1, job J #2/#1/#2 done=- Broken spans=1, J#2 broken until 0, J#2 Broken, forget J, job K #3/-/- done=-, K#3 until 1000
         > 10 granted #2 ttl=1000 left=1000 fresh *
         > 11 KeyChanged *
         > 12 broke #2 left=0 *
         > 13 Denied(Lacks(Admin))
         > 14 JobChanged *
         > 15 granted #3 ttl=1000 left=1000 fresh *"#,
    );
}

#[test]
fn a_keys_limit_bounds_its_new_jobs_apart_from_its_locks() {
    check_in_order(
        "1 key shop new 1 acquire:* locks=1
         2 key other new 2 acquire:*
         3 acquire - J period=1 by=1
         go
         > log key shop 1, key other 1, job J #1/-/- done=-, J of shop, J#1 until 1000
         > 1 KeyChanged *
         > 2 KeyChanged *
         > 3 granted #1 ttl=1000 left=1000 fresh *
         4 release J #1 by=1
         5 acquire - K period=1 by=1
         6 acquire - K period=1 by=2
         7 giveback K #2
         8 acquire - K period=1 by=1
         go
         > log J#1 Released, job K #2/-/- done=-, K of other, K#2 until 1000, K#2 GivenBack, job K #3/-/- done=-, K#3 until 1000
         > 4 Released *
         > 5 JobsOfKey limit 1 current 1
         > 6 granted #2 ttl=1000 left=1000 fresh *
         > 7 GaveBack *
         > 8 granted #3 ttl=1000 left=1000 fresh *
         9 release K #3 by=1
         10 job J #1 reset
         11 acquire - L period=1 by=1
         12 job J #1 forget
         13 acquire - L period=1 by=1
         14 giveback L #4
         15 acquire - J period=1 by=1
         go
         > log K#3 Released, job J #1/-/- done=-, forget J, job L #4/-/- done=-, L of shop, L#4 until 1000, L#4 GivenBack
         > 9 Released *
         > 10 JobChanged *
         > 11 JobsOfKey limit 1 current 1
         > 12 JobChanged *
         > 13 granted #4 ttl=1000 left=1000 fresh *
         > 14 GaveBack *
         > 15 JobsOfKey limit 1 current 1",
    );
}

#[test]
fn a_declaration_changes_no_run_and_counts_anew_only_with_a_new_schedule() {
    check(
        "1 declare - J period=1
         2 declare - J period=2
         3 acquire - J period=3
         go
         > log job J #0/-/- done=- after=1, job J #1/-/- done=- after=1, J#1 until 1000
         > 1 JobChanged *
         > 2 JobChanged
         > 3 granted #1 ttl=1000 left=1000 fresh *
         5 release J #1 result=done
         6 declare - J period=9 zone=Other hourly
         7 declare - J period=9 overdue=5
         8 declare - J period=9 hourly
         go
         > log job J #1/#1/- done=3 after=1, J#1 Released, job J #1/#1/- done=3 overdue=5 after=1, job J #1/#1/- done=3 overdue=5 after=9 spans=1
         > 5 Released *
         > 6 JobRefused(OtherZone(\"UTC\"))
         > 7 JobChanged *
         > 8 JobChanged *"
    );
}

#[test]
fn a_pause_ends_the_waits_but_not_the_run_and_needs_an_admin() {
    check(
        "1 key host new 1 acquire:*
         2 acquire - J period=1
         3 acquire - J period=1 wait=900
         4 pause J by=1
         5 pause K
         go
         > log key host 1, job J #1/-/- done=-, J#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 4 Denied(Lacks(Admin))
         > 5 JobRefused(Unknown)
         6 pause J by=admin
         7 release J #1 result=3
         8 acquire - J period=2
         9 resume J
         10 acquire - J period=2
         11 break J #2 by=admin
         go
         > log job J #1/-/- done=- paused, job J #1/-/#1 done=- paused Exit(3), J#1 Released, job J #1/-/#1 done=- Exit(3), job J #2/-/#1 done=- Exit(3), J#2 until 1000, job J #2/-/#2 done=- Broken, by admin.lockstead, J#2 broken until 1000
         > 6 JobChanged *
         > 3 paused by Some(\"admin.lockstead\")
         > 7 Released *
         > 8 paused by Some(\"admin.lockstead\")
         > 9 JobChanged *
         > 10 granted #2 ttl=1000 left=1000 *
         > 11 broke #2 left=1000 *"
    );
}

#[test]
fn a_full_table_takes_every_result_and_stays_within_its_bytes() {
    let mut script = Script::default();
    let (name, zone) = (|number: u64| format!("{number:01024}"), "z".repeat(64));
    let host = Metadata::parse(vec![("host".to_owned(), format!("a{}", "é".repeat(99)))]).unwrap();
    for number in 1..6_000 {
        let asked = acquire(&["acquire", "-", &name(number), "period=1", &format!("zone={zone}")]);
        let op = Op::Acquire(Acquire { metadata: host.clone(), ..asked });
        let (number, arrived, ends) = (RequestNumber(number), LocalTime(0), LocalTime(9_000));
        script.arbiter.submit(Request { number, arrived, ends, by: Caller::Trusted, op });
    }
    let (outcomes, _) = settle(&mut script);
    assert!(matches!(outcomes.last(), Some(Outcome::LimitExceeded { what: crate::Limited::JobBytes, .. })));
    for number in 1..=script.table.jobs().count() {
        script.run(&format!("{} release {} #{number} result=done", 10_000 + number, name(number)));
    }
    assert!(settle(&mut script).0.iter().all(|outcome| *outcome == Outcome::Released));

    let (most, first) = (WallTime(u64::MAX), script.table.jobs().list("", "").next().unwrap());
    assert_eq!(first.last_success.as_ref().unwrap().host.as_ref().unwrap().as_str().len(), 63);
    let host = crate::name::HostLabel::parse(&"h".repeat(64)).ok();
    let run = Run { fence: Fence(u64::MAX), period: most, started_at: most, duration_ms: Some(u64::MAX), host };
    let mut largest = Job { due_since: most, done_period: Some(most), ..Job::clone(first) };
    (largest.last_start, largest.last_success, largest.last_failure) = (run.clone(), Some(run.clone()), Some(run));
    largest.schedule.expression = CronExpression::parse(&"*".repeat(256)).unwrap();
    let (reason, by) = (BreakReason::parse(&"r".repeat(256)).unwrap(), crate::KeyName::parse(&"k".repeat(64)).ok());
    largest.notes = JobNotes {
        pause: Some(Box::new(Pause { reason, at: most, by })),
        overdue_after_ms: Some(u64::MAX),
        counts_after: Some(most),
        failure: Some(Failure::Exit(255)),
        earlier: vec![Span { schedule: largest.schedule.clone(), after: Some(most), until: most }; EARLIER_MAX],
    };
    assert!(crate::encoding::encoded_bytes(&Record::of_job(largest.clone())) as u64 <= largest.reserved_bytes());
    assert!(largest.reserved_bytes() <= RECORD_BYTES_MAX);

    let mut bytes = vec![7];
    script.table.jobs().encode_onto(&mut bytes);
    assert!(bytes.len() as u64 <= JOBS_BYTES_MAX);
    assert_eq!(Jobs::decode_behind(&bytes), Ok((7_u8, script.table.jobs().clone())));
}

fn line() -> impl Strategy<Value = String> {
    let lock = || prop::sample::select(&["J", "K"][..]);
    let result = prop::sample::select(&["result=done", "result=done", "result=failed", ""][..]);
    prop_oneof![
        6 => (lock(), 0..12, 0..2, 0..2).prop_map(|(lock, period, wait, delay)| format!("acquire - {lock} period={period} wait={} delay={}", wait * 3_000, delay * 300)),
        1 => lock().prop_map(|lock| format!("acquire - {lock} wait=2000")),
        6 => (lock(), result).prop_map(|(lock, result)| format!("release {lock} # {result}")),
        1 => (lock(), prop::sample::select(&["", "dead"][..])).prop_map(|(lock, dead)| format!("break {lock} # {dead}")),
        1 => (lock(), prop::sample::select(&["reset", "forget"][..])).prop_map(|(lock, action)| format!("job {lock} # {action}")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
    })]

    /// The model knows only the answers: which periods were granted under which fence, and which releases were accepted.
    #[test]
    fn no_period_is_granted_after_its_success_and_a_snapshot_keeps_the_records(
        batch_full_bytes in prop_oneof![Just(32_768_usize), 1_usize..400],
        rounds in prop::collection::vec((prop::collection::vec(line(), 0..5), 0_u64..500, 0..10), 1..50),
    ) {
        let limits = Limits { batch_full_bytes, ..Limits::default() };
        let mut script = Script::new(7, limits, &empty_residue());
        let (mut asked, mut log) = (Vec::new(), Vec::new());
        let (mut periods, mut done) = (BTreeMap::new(), BTreeMap::<LockKey, BTreeSet<WallTime>>::new());
        for (lines, pass_ms, fault) in rounds {
            script.now_ms += pass_ms;
            for line in lines {
                let lock = lock_key(line.split(' ').nth(1).filter(|word| *word != "-").unwrap_or("J"));
                let started = script.table.jobs().get(&lock).map(|job| job.last_start.fence);
                let fence = script.table.holds(&lock).first().map(|hold| hold.fence).or(started).unwrap_or_default();
                let line = line.replace('#', &format!("#{}", fence.0));
                script.run(&format!("{} {line}", asked.len()));
                asked.push((script.op(&line.split_whitespace().collect::<Vec<_>>()), fence));
            }
            if fault == 0 {
                script.decide(false, None);
                script.run("refuse");
            }
            loop {
                script.decide(false, None);
                let round = script.in_flight.as_ref().unwrap();
                // A success is recorded just before the waits that it ends are answered.
                let (refusals, others): (Vec<_>, Vec<_>) =
                    round.answers.iter().partition(|answer| matches!(answer.outcome, Outcome::JobRefused(_)));
                let mut highest: BTreeMap<_, _> = done.iter().map(|(lock, done)| (lock.clone(), done.last().copied())).collect();
                for Answer { number, outcome, .. } in others.into_iter().chain(refusals) {
                    let (op, fence) = &asked[usize::try_from(number.0).unwrap()];
                    let done = done.entry(op.locks().next().unwrap().clone()).or_default();
                    let highest = highest.entry(op.locks().next().unwrap().clone()).or_default();
                    match (op, outcome) {
                        (Op::Acquire(acquire), Outcome::Granted(grant)) => if let Some(period) = acquire.period() {
                            prop_assert!(done.last() < Some(&period), "{period:?} after {done:?}");
                            periods.insert(grant.fence, period);
                        },
                        (Op::Acquire(acquire), Outcome::JobRefused(_)) => prop_assert!(acquire.period() <= *highest),
                        (Op::Release(Release { result: Some(RunResult::Done), .. }), Outcome::Released) => {
                            prop_assert!(periods.get(fence).is_none_or(|period| done.insert(*period)));
                            *highest = done.last().copied().max(*highest);
                        }
                        (Op::Job(_), Outcome::JobChanged) => done.clear(),
                        _ => {}
                    }
                }
                log.extend(round.batch.clone().map(|batch| (script.arbiter.term, batch.into_bytes())));
                script.apply();
                if !script.arbiter.has_pending() {
                    break;
                }
            }
            for (lock, done) in &done {
                prop_assert_eq!(script.table.jobs().get(lock).and_then(|job| job.done_period), done.last().copied());
            }
            if fault == 1 {
                let (mut table, snapshot_index) = (Table::from_residue(&script.table.residue()), script.table.snapshot_index(script.index));
                for (index, (term, batch)) in (1..).zip(&log).filter(|(index, _)| *index > snapshot_index) {
                    table.apply_encoded(index, *term, batch).unwrap();
                }
                prop_assert_eq!(&table, &script.table);
                script.arbiter = Arbiter::new(script.arbiter.term + 1, limits);
            }
        }
    }
}
