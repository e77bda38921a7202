//! Requests whose callers leave, or whose way to the leader breaks.

use std::time::Duration;

use futures::future::join;
use lockstead_core::{Caller, Op, OwnerName};

use super::*;
use crate::workload::{Kind, Workload};

#[test]
fn a_grant_that_reaches_nobody_is_given_back_at_whichever_moment_its_caller_leaves() {
    play(Plan { latency_ms: 5, ..Plan::plain(3) }, async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            for (patience_ms, held_back_ms) in (1..=32).map(|patience_ms| (patience_ms, None)).chain([(50, Some(99))]) {
                let name = format!("{at}/{patience_ms}");
                let call = Call { patience_ms, held_back_ms, ..Call::to(at, TIME_LEFT_MS) };
                if stage.ask(call, &stage.wish(&name, LONG_TTL_MS, 0)).await.is_err() {
                    sleep_ms(80).await;
                    assert!(!stage.is_held(&name), "{name}");
                }
            }
        }
    });
}

#[test]
fn a_batch_is_one_entry_and_all_its_grants_are_given_back_at_whichever_moment_its_caller_leaves() {
    play(Plan { latency_ms: 5, tick_ms: 60_000, ..Plan::plain(3) }, async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            for patience_ms in 1..=40 {
                let names = [1, 2, 3].map(|number| format!("{at}/{patience_ms}/{number}"));
                let wishes = names.iter().map(|name| stage.wish(name, LONG_TTL_MS, 0));
                let requests = wishes.map(|wish| (Some(wish.serial), Op::Acquire(wish.acquire))).collect();
                let call = Call { patience_ms, held_back_ms: Some(5), ..Call::to(at, TIME_LEFT_MS) };
                let before = stage.world.judge.lock().committed();
                let replies = stage.client.send_together(call, &Caller::Trusted, requests).await;
                sleep_ms(80).await;
                let is_answered = replies.iter().all(Result::is_ok);
                assert_eq!(names.each_ref().map(|name| stage.is_held(name)), [is_answered; 3], "{names:?}");
                assert!(is_answered || patience_ms < 40, "{replies:?}");
                assert!(!is_answered || stage.world.judge.lock().committed() == before + 1, "{names:?}");
            }
        }
    });
}

#[test]
fn a_waiter_that_leaves_is_skipped_at_the_leader_and_behind_a_follower() {
    play(Plan::plain(3), async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            let held = stage.take(at, "a", LONG_TTL_MS).await;
            let leaves = Call { patience_ms: 100, ..Call::to(at, 25_000) };
            assert!(stage.ask(leaves, &stage.wish("a", LONG_TTL_MS, 20_000)).await.is_err());
            let (next, ()) = join(stage.take(at, "a", LONG_TTL_MS), stage.release(at, &held)).await;
            assert_eq!(next.grant.fence.0, held.grant.fence.0 + 1);
            stage.release(at, &next).await;
        }
    });
}

#[test]
fn a_release_and_the_grant_to_the_next_waiter_are_one_entry() {
    play(Plan { tick_ms: 60_000, ..Plan::plain(1) }, async |stage| {
        let held = stage.take(1, "a", LONG_TTL_MS).await;
        let before = stage.world.judge.lock().committed();
        let release = async {
            stage.until_waiting("a", 1).await;
            stage.release(1, &held).await;
        };
        join(stage.take(1, "a", LONG_TTL_MS), release).await;
        assert_eq!(stage.world.judge.lock().committed(), before + 1);
    });
}

#[test]
fn a_retry_gets_the_grant_that_it_has_also_from_the_next_leader() {
    play(Plan::plain(3), async |stage| {
        let (leader, term) = (stage.leader(), stage.term());
        let Held { wish, grant } = stage.take(leader, "a", LONG_TTL_MS).await;
        let _killed = stage.kill(&[leader]);
        let again = stage.ask(Call::to(stage.next_leader(term, 1_000).await, TIME_LEFT_MS), &wish).await.unwrap();
        assert_eq!(again.grant().map(|it| (it.fence, it.token, it.fresh)), Some((grant.fence, grant.token, false)));
    });
}

#[test]
fn a_request_whose_link_breaks_after_it_was_sent_is_unknown_and_not_sent_again() {
    play(Plan::plain(3), async |stage| {
        let follower = stage.followers()[0];
        stage.take(follower, "a", LONG_TTL_MS).await;
        let reset = async {
            stage.until_waiting("a", 1).await;
            stage.world.net.reset_all(follower);
        };
        let (outcome, ()) = join(stage.ask(Call::to(follower, 8_000), &stage.wish("a", 1_000, 3_000)), reset).await;
        assert_eq!(outcome, Err(Undecided::Unknown));
        stage.until_waiting("a", 0).await;
    });
}

#[test]
fn every_node_takes_every_request() {
    play(Plan::plain(3), async |stage| {
        for (at, elsewhere) in [(1, 2), (2, 3), (3, 1)] {
            let held = stage.take(at, "a", 60_000).await;
            let refused = stage.ask(Call::to(elsewhere, TIME_LEFT_MS), &stage.wish("a", 1_000, 0)).await;
            assert!(matches!(refused, Ok(Outcome::Held(by)) if by.holders[0].fence == held.grant.fence));
            let renewed = stage.try_renew(Call::to(elsewhere, TIME_LEFT_MS), &held).await;
            assert!(matches!(renewed, Ok(Outcome::Renewed(it)) if it.fence == held.grant.fence && it.left_ms > 59_900));
            assert!(stage.holder(elsewhere, "a").await.left_ms > 59_900);
            stage.release(elsewhere, &held).await;
            let again = stage.client.release(Call::to(at, TIME_LEFT_MS), &held.wish, &held.grant, None).await;
            assert_eq!(again, Ok(Outcome::NotHolder));
        }
    });
}

#[test]
fn a_grant_that_was_held_back_stays_once_it_is_delivered() {
    play(Plan::plain(3), async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            let (name, call) = (at.to_string(), Call { held_back_ms: Some(99), ..Call::to(at, TIME_LEFT_MS) });
            assert!(is_granted(&stage.ask(call, &stage.wish(&name, LONG_TTL_MS, 0)).await));
            sleep_ms(1_000).await;
            assert!(stage.is_held(&name));
        }
    });
}

#[test]
fn a_request_id_finds_its_grant_through_another_node_but_not_with_other_terms() {
    play(Plan::plain(3), async |stage| {
        let Held { wish, grant } = stage.take(1, "a", LONG_TTL_MS).await;
        let again = stage.ask(Call::to(2, TIME_LEFT_MS), &wish).await.unwrap();
        assert_eq!(again.grant().map(|it| (it.fence, it.token, it.fresh)), Some((grant.fence, grant.token, false)));
        let mut other = wish.acquire;
        other.owner = OwnerName::parse("me").ok();
        let (op, time_left) = (Op::Acquire(other), Duration::from_millis(TIME_LEFT_MS));
        let reply = stage.call(3, |replica| async move { replica.submit(Caller::Trusted, op, time_left).await }).await;
        assert_eq!(reply.unwrap().outcome, Outcome::RequestIdReused);
    });
}

/// The order of polls is judged only in a calm, so few random seeds would find the bug.
#[test]
fn waiters_keep_their_places_between_polls_and_a_leader_that_forgets_them_is_found() {
    let broken_rule = |seed, bug| {
        let plan = Plan { kinds: vec![Kind::Poll], clients: 6, locks: 1, abandoned_percent: 5, ..Plan::plain(3) };
        let report = crate::play(seed, bug, plan, Dice::new(seed), async |world| {
            operator::found(&world).await;
            let _workload = Workload::start(&world);
            sleep_ms(1_000).await;
            world.judge.lock().begin_calm();
            sleep_ms(60_000).await;
        });
        report.violation.map(|violation| violation.rule)
    };
    assert_eq!(broken_rule(1, ""), None);
    assert_eq!((1..=10).find_map(|seed| broken_rule(seed, "poll-loses-place")), Some(Rule::Order));
}
