//! Holders and waiters while the leader dies, stands still or hands over.

use std::time::Duration;

use futures::future::{join, join_all, join3};
use lockstead_api::MemberChange;

use super::*;

/// Renews a lock every 400 ms until a moment. No renewal may take longer than the bound.
async fn keep_renewing(stage: &Stage, machines: &[usize], held: &Held, until_ms: u64, bound_ms: u64) {
    while now() < until_ms {
        stage.renew_through(machines, held, bound_ms).await;
        sleep_ms(400).await;
    }
}

#[test]
fn a_holder_renews_and_a_free_lock_is_granted_soon_after_the_leader_is_killed() {
    play(Plan::plain(3), async |stage| {
        let (leader, survivors) = stage.leader_and_followers::<2>();
        let held = stage.take(leader, "a", 5_000).await;
        let _killed = stage.kill(&[leader]);
        join(stage.renew_through(&survivors, &held, 600), stage.take_through(&survivors, "b", 1_000, 600)).await;
    });
}

#[test]
fn the_time_of_a_lock_stands_still_while_all_nodes_are_down_and_then_goes_on() {
    play(Plan::plain(3), async |stage| {
        let held = stage.take(1, "a", 30_000).await;
        sleep_ms(2_000).await;
        let before_ms = stage.holder(1, "a").await.left_ms;
        let killed = stage.kill(&[1, 2, 3]);
        sleep_ms(5_000).await;
        stage.heal(killed);
        stage.until_all_ready(2_000).await;
        // Up to one tick was never logged.
        let after_ms = stage.holder(1, "a").await.left_ms;
        assert!((before_ms - 1_000..=before_ms + stage.world.plan.tick_ms).contains(&after_ms), "{after_ms}");
        sleep_ms(2_000).await;
        assert!((2_000..2_050).contains(&(after_ms - stage.holder(1, "a").await.left_ms)));
        stage.renew(1, &held).await;
    });
}

#[test]
fn locks_that_are_renewed_through_the_followers_outlive_a_stopped_leader() {
    play(Plan::plain(3), async |stage| {
        let (leader, [first, second]) = stage.leader_and_followers();
        let until_ms = now() + 7_000;
        let holders = [[first, second], [second, first]].map(async |machines| {
            let held = stage.take(machines[0], &machines[0].to_string(), 4_000).await;
            keep_renewing(&stage, &machines, &held, until_ms, 1_800).await;
        });
        let stop = async {
            sleep_ms(100).await;
            let stopped = stage.freeze(&[leader], Freeze::Stopped);
            sleep_ms(5_000).await;
            stage.heal(stopped);
        };
        join(join_all(holders), stop).await;
        stage.check_all_serve().await;
    });
}

/// Each node has a waiter, and each follower a holder that renews. Only a node that is killed may leave a call unanswered.
fn check_waits_and_renewals(replace_leader: impl AsyncFnOnce(&Stage) + 'static) {
    play(Plan::plain(3), async |stage| {
        let ((_, followers), term, began) = (stage.leader_and_followers::<2>(), stage.term(), now());
        stage.take(1, "contended", LONG_TTL_MS).await;
        let holders = followers.map(async |at| {
            let held = stage.take(at, &at.to_string(), 3_000).await;
            keep_renewing(&stage, &followers, &held, began + 4_000, 600).await;
        });
        let waiters = [1, 2, 3].map(async |at| {
            let call = Call { patience_ms: 60_000, ..Call::to(at, 4_000 + TIME_LEFT_MS) };
            let outcome = stage.ask(call, &stage.wish("contended", 1_000, 4_000)).await;
            assert!(matches!(outcome, Ok(Outcome::Held(_)) | Err(_)), "{outcome:?}");
            assert!(now() - began < call.time_left_ms + 100, "m{at} has missed its deadline");
        });
        let fault = async {
            stage.until_waiting("contended", 3).await;
            replace_leader(&stage).await;
            stage.next_leader(term, 600).await;
        };
        join3(join_all(holders), join_all(waiters), fault).await;
    });
}

#[test]
fn waits_and_renewals_outlive_the_kill_of_the_leader() {
    check_waits_and_renewals(async |stage| drop(stage.kill(&[stage.leader()])));
}

#[test]
fn waits_and_renewals_outlive_a_leader_that_shuts_down() {
    check_waits_and_renewals(async |stage| {
        stage.call(stage.leader(), |replica| async move { replica.hand_over(Duration::from_secs(2)).await }).await;
    });
}

#[test]
fn waits_and_renewals_outlive_a_transfer_of_leadership() {
    check_waits_and_renewals(async |stage| {
        let old = stage.leader();
        let moved = stage.change(old, MemberChange::Lead { to: None }, None).await;
        assert_ne!(moved.unwrap().unwrap().leader, old as u64);
    });
}

#[test]
fn a_lock_ends_in_time_however_often_leadership_is_moved() {
    play(Plan::plain(3), async |stage| {
        let (began, tick_ms) = (now(), stage.world.plan.tick_ms);
        stage.take(1, "a", 10_000).await;
        let moves = async {
            let (mut left_ms, mut without_leader_ms) = (10_000, 0);
            for _ in 0..9 {
                sleep_ms(900).await;
                let (term, asked) = (stage.term(), now());
                stage.change(1, MemberChange::Lead { to: None }, None).await.unwrap().unwrap();
                stage.next_leader(term, 100).await;
                without_leader_ms += now() - asked;
                let before_ms = std::mem::replace(&mut left_ms, stage.holder(1, "a").await.left_ms);
                assert!(left_ms + 900 <= before_ms + tick_ms, "{before_ms} ms were left, and then {left_ms} ms");
            }
            without_leader_ms
        };
        let without_leader_ms = join(moves, stage.take_through(&[1, 2, 3], "a", 1_000, 20_000)).await.0;
        // Each move may cost the time since the last tick.
        assert!(now() - began <= 10_000 + without_leader_ms + 9 * tick_ms + 30, "{}", now() - began);
    });
}

#[test]
fn waiters_that_come_back_after_a_change_of_leader_keep_their_order() {
    play(Plan::plain(3), async |stage| {
        let ((leader, survivors), term) = (stage.leader_and_followers::<2>(), stage.term());
        let held = stage.take(leader, "a", LONG_TTL_MS).await;
        let waiters = [0, 1, 2, 3, 4, 5, 6, 7].map(async |place| {
            sleep_ms(100 * place).await;
            let (mut wish, first_sent) = (stage.wish("a", LONG_TTL_MS, 20_000), now());
            let call = Call::to(survivors[usize::from(place % 2 == 1)], 25_000);
            loop {
                if let Ok(Outcome::Granted(grant)) = stage.client.try_acquire(call, &mut wish, first_sent).await {
                    let fence = grant.fence;
                    stage.release(call.number, &Held { wish, grant }).await;
                    return fence;
                }
                // The last comes back first.
                sleep_ms(1_000 - 20 * place).await;
            }
        });
        let holder = async {
            stage.until_waiting("a", 8).await;
            let _killed = stage.kill(&[leader]);
            let next = stage.next_leader(term, 1_000).await;
            stage.until_waiting("a", 8).await;
            stage.release(next, &held).await;
        };
        let fences = join(join_all(waiters), holder).await.0;
        assert!(fences.is_sorted(), "{fences:?}");
    });
}

#[test]
fn five_restarts_of_the_leader_end_no_lock_early_and_none_late() {
    for nodes in [1, 3] {
        play(Plan::plain(nodes), async |stage| {
            let (all, began, tick_ms) = (stage.voters(), now(), stage.world.plan.tick_ms);
            stage.take(1, "a", 9_000).await;
            let restarts = async {
                let (mut left_ms, mut without_leader_ms) = (9_000, 0);
                for _ in 0..5 {
                    sleep_ms(1_300).await;
                    let (term, killed_at) = (stage.term(), now());
                    stage.heal(stage.kill(&[stage.leader()]));
                    let next = stage.next_leader(term, 1_500).await;
                    without_leader_ms += now() - killed_at;
                    let before_ms = std::mem::replace(&mut left_ms, stage.holder(next, "a").await.left_ms);
                    assert!(left_ms + 1_300 <= before_ms + tick_ms, "{before_ms} ms were left, and then {left_ms} ms");
                }
                without_leader_ms
            };
            let without_leader_ms = join(restarts, stage.take_through(&all, "a", 1_000, 30_000)).await.0;
            // Each restart may cost the time since the last tick.
            assert!(now() - began <= 9_000 + without_leader_ms + 5 * tick_ms + 30, "{}", now() - began);
        });
    }
}
