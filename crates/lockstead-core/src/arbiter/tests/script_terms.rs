//! Shared locks, semaphores and sets: the cases that the model leaves out, and the rule by example.

use super::*;
use crate::terms::NAMES_BYTES_MAX;

#[test]
fn readers_do_not_pass_a_waiting_writer_and_go_on_when_it_leaves() {
    check(
        "1 acquire - L shared
         2 acquire - L wait=5000
         3 acquire - L shared
         4 acquire - L shared wait=5000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 3 held by [#1 - left=1000] queue=1
         cancel 2
         state
         > waiting=1 pending=true wait_end=Some(5000) live=1
         go
         > log L#2 until 1000
         > 4 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn the_lowest_limit_counts_while_it_holds_or_waits_ahead() {
    check(
        "1 acquire - L of=2
         2 acquire - L of=4
         3 acquire - L of=4 wait=5000
         4 acquire - L of=4 wait=5000
         5 acquire - L wait=5000
         go
         > log L#1 until 1000, L#2 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         6 release L #1
         go
         > log L#1 Released, L#3 until 1000, L#4 until 1000
         > 6 Released *
         > 3 granted #3 ttl=1000 left=1000 fresh *
         > 4 granted #4 ttl=1000 left=1000 fresh *
         time 1000
         go
         > log L#2 Expired, L#3 Expired, L#4 Expired, L#5 until 2009
         > 5 granted #5 ttl=1000 left=1000 fresh waited=1000 *",
    );
}

#[test]
fn a_set_is_one_record_and_keeps_its_free_locks_from_later_requests() {
    check(
        "1 acquire - L
         2 acquire - L+K wait=5000
         3 acquire - K
         4 acquire - M+L
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 3 held by [] queue=1
         > 4 L held by [#1 - left=1000] queue=1
         5 release L #1
         6 get L
         go
         > log L#1 Released, K+L#2 until 1000
         > 5 Released *
         > 2 granted #2 ttl=1000 left=1000 fresh *
         > 6 got [K+L#2 - left=1000] waiting []
         7 renew L #2 ttl=2000
         8 release L #2
         9 get K
         go
         > log #2 for 2000 until 2000, K#2 Released
         > 7 renewed #2 ttl=2000 left=2000 *
         > 8 Released *
         > 9 NotHeld",
    );
}

#[test]
fn the_cooldown_of_a_reader_keeps_out_only_writers() {
    check(
        "1 acquire - L shared delay=500
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         time 1000
         2 acquire - L shared ttl=100
         3 acquire - L wait=5000
         go
         > log L#1 expired until 1500, L#2 until 1100
         > 2 granted #2 ttl=100 left=100 fresh *
         time 1499
         go
         > log L#2 Expired
         time 1500
         go
         > log L#1 Expired, L#3 until 2504
         > 3 granted #3 ttl=1000 left=1000 fresh waited=500 *",
    );
}

#[test]
fn limits_count_each_name_and_expired_holds_make_room_first() {
    check(
        "limits locks=3
         1 acquire - A+B of=9 permits=5
         2 acquire - K+L
         go
         > log A+B#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         > 2 Locks limit 3 current 2
         time 1000
         3 key worker new 1 acquire:* locks=2
         4 acquire - K+L+M by=1
         5 acquire - K+L by=1
         6 acquire - M by=1
         go
         > log key worker 1, A#1 Expired, K+L#2 until 2000
         > 3 KeyChanged *
         > 4 LocksOfKey limit 2 current 0
         > 5 granted #2 ttl=1000 left=1000 fresh *
         > 6 LocksOfKey limit 2 current 2",
    );
}

#[test]
fn a_key_has_to_allow_every_name_and_learns_of_no_other() {
    check_in_order(
        r#"1 key narrow new 1 admin:K*
         2 acquire - K+secret
         3 acquire - K+secret by=1
         4 acquire - K+K2 by=1
         5 get K by=1
         go
         > log key narrow 1, K+secret#1 until 1000
         > 1 KeyChanged *
         > 2 granted #1 ttl=1000 left=1000 fresh *
         > 3 DeniedFurther { verb: Acquire, lock: Some(default:"secret") }
         > 4 K held by [K#1 - left=1000] queue=0
         > 5 got [K#1 - left=1000] waiting []
         6 break K #1 by=1
         7 renew K #1 by=1
         8 release K #1 by=1
         go
         > 6 DeniedFurther { verb: Admin, lock: None }
         > 7 DeniedFurther { verb: Acquire, lock: None }
         > 8 DeniedFurther { verb: Acquire, lock: None }"#,
    );
}

#[test]
fn work_that_is_done_on_one_lock_refuses_a_set_with_it() {
    check(
        "1 acquire - L
         2 acquire - K+L wait=5000 unless-done
         3 acquire - K wait=5000
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         4 renew L #1 done
         go
         > log L#1 until 1000, K#2 until 1000
         > 4 renewed #1 ttl=1000 left=1000 *
         > 2 L done by [#1 - left=1000] queue=0
         > 3 granted #2 ttl=1000 left=1000 fresh *",
    );
}

#[test]
fn a_shared_holder_cannot_declare_the_work_of_others_done() {
    check(
        "1 acquire - L shared
         go
         > log L#1 until 1000
         > 1 granted #1 ttl=1000 left=1000 fresh *
         2 renew L #1 done
         3 acquire - L unless-done
         go
         > 2 renewed #1 ttl=1000 left=1000
         > 3 held by [#1 - left=1000] queue=0",
    );
}

#[test]
fn ten_thousand_readers_come_in_over_several_batches_and_few_are_shown() {
    let mut script = Script::default();
    script.run("1 acquire - L");
    for number in 2..10_002 {
        script.run(&format!("{number} acquire - L of=100000 permits=2 wait=5000"));
    }
    settle(&mut script);
    script.run("20000 release L #1");
    let (outcomes, batches) = settle(&mut script);
    assert_eq!(outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Granted(_))).count(), 10_000);
    assert!(batches > 10, "{batches}");
    for line in ["20001 release L #2", "20002 get L", "20003 acquire - L"] {
        script.run(line);
    }
    let (outcomes, _) = settle(&mut script);
    let [_, Outcome::GotPart(view, unshown), Outcome::Held(held)] = &outcomes[..] else { panic!("{}", outcomes.len()) };
    assert!(view.holders.iter().map(|holder| holder.fence.0).eq(3..103));
    assert_eq!((unshown.holders, unshown.permits), (9_899, 19_798));
    assert_eq!((&held.holders, &held.unshown), (&view.holders, unshown));
    script.run("time 1000");
    script.run("20004 acquire - L");
    assert!(matches!(settle(&mut script).0[..], [Outcome::Granted(_)]), "all that has expired goes first");
}

#[test]
fn a_renewal_does_not_wait_until_all_waits_for_large_sets_have_ended() {
    let names: Vec<_> = (10..74).map(|number| number.to_string()).collect();
    // One owner's waiters have to be looked at each time that one of them leaves. Strangers cost next to nothing.
    for (owner, is_one_round) in [("-", true), ("A", false)] {
        let mut script = Script::default();
        script.run("1 acquire - 73");
        for number in 2..22 {
            script.run(&format!("{number} acquire {owner} {} shared wait=500", names.join("+")));
        }
        settle(&mut script);
        script.run("time 500");
        script.run("99 renew 73 #1");
        let first = script.run("go");
        assert!(first.last().unwrap().starts_with("99 renewed"), "{first:?}");
        assert_eq!(script.arbiter.waiting() == 0, is_one_round);
        settle(&mut script);
        assert_eq!(script.arbiter.waiting(), 0);
    }
}

#[test]
fn the_largest_sets_fit_into_batches_and_answers() {
    let mut script = Script::default();
    let names: Vec<_> = (0..64).map(|number| format!("{number:0width$}", width = NAMES_BYTES_MAX / 64)).collect();
    let labels =
        (0..2_048_u16).map(|number| [number / 64, number % 64].map(|part| char::from(u8::try_from(part).unwrap())));
    let metadata = Metadata::parse(labels.map(|key| (String::from_iter(key), String::new())).collect()).unwrap();
    for number in 0..20 {
        let line = format!("acquire {number:0256} {} shared delay=60000 rid={number:0114}", names.join("+"));
        let op = Op::Acquire(Acquire { metadata: metadata.clone(), ..acquire(&line.split(' ').collect::<Vec<_>>()) });
        let (number, arrived, ends) = (RequestNumber(number), LocalTime(0), LocalTime(9_000));
        script.arbiter.submit(Request { number, arrived, ends, by: Caller::Admin, op });
    }
    settle(&mut script);
    assert_eq!(script.table.places(), 20 * 64);
    // A cooldown's reason and larger numbers come on top.
    assert!(script.table.live_bytes() / 20 + 512 <= crate::record::REQUEST_BYTES_MAX as u64);
    script.run("time 1000");
    script.run(&format!("20 acquire - {}", names[7]));
    let (outcomes, _) = settle(&mut script);
    let [Outcome::Held(held)] = &outcomes[..] else { panic!("{}", outcomes.len()) };
    assert_eq!((held.holders.len(), held.unshown.holders, script.table.cooldowns()), (3, 17, 20 * 64));
}

#[test]
fn many_refusals_at_once_count_all_holders_but_do_not_all_show_them() {
    let mut script = Script::default();
    for number in 1..=100 {
        script.run(&format!("{number} acquire - L shared"));
    }
    settle(&mut script);
    for number in 101..=1_100 {
        script.run(&format!("{number} acquire - L"));
    }
    let shown = |outcome: Outcome| {
        let Outcome::Held(held) = outcome else { panic!("{outcome:?}") };
        assert_eq!((held.holders[0].fence.0, held.holders.len() as u64 + held.unshown.holders), (1, 100));
        held.holders.len()
    };
    let shown: Vec<_> = settle(&mut script).0.into_iter().map(shown).collect();
    assert_eq!((shown[0], shown[999]), (100, 1));
    assert!(shown.iter().sum::<usize>() < 5_000);
}
