//! Leaders that are cut off, deposed or slow, and the elections that replace them.

use std::time::Duration;

use futures::future::{join, join_all};
use lockstead_raft::NotReady;

use super::*;

#[test]
fn a_leader_that_is_cut_off_answers_nothing_and_follows_its_successor() {
    play(Plan::plain(3), async |stage| {
        let (old, term) = (stage.leader(), stage.term());
        let held = stage.take(old, "a", LONG_TTL_MS).await;
        let cut = stage.isolate(&[old]);
        assert!(stage.get(Call::to(old, 700), "a").await.is_err());
        assert_eq!(stage.ask(Call::to(old, 700), &stage.wish("a", 1_000, 0)).await, Err(Undecided::NoEffect));
        assert!(stage.ask(Call::to(old, 700), &stage.wish("b", 1_000, 0)).await.is_err());
        assert_eq!(stage.look(old, Replica::readiness), Some(Err(NotReady::NoLeader)));
        stage.renew(stage.next_leader(term, 0).await, &held).await;
        stage.heal(cut);
        stage.until("the old leader is ready", 5_000, || stage.is_ready(old)).await;
        stage.release(old, &held).await;
        assert!(!stage.is_held("b"));
    });
}

#[test]
fn an_entry_without_a_quorum_is_not_given_up_and_nothing_is_decided_behind_it() {
    play(Plan::plain(3), async |stage| {
        let leader = stage.leader();
        stage.take(leader, "lifts the counter", LONG_TTL_MS).await;
        let stopped = stage.freeze(&stage.followers(), Freeze::Stopped);
        let doubtful = stage.wish("doubtful", LONG_TTL_MS, 0);
        assert_eq!(stage.ask(Call::to(leader, 400), &doubtful).await, Err(Undecided::Unknown));
        let behind = stage.wish("behind", LONG_TTL_MS, 0);
        assert_eq!(stage.ask(Call::to(leader, 300), &behind).await, Err(Undecided::NoEffect));
        stage.world.judge.lock().refused(behind.serial);
        stage.heal(stopped);
        // The entry commits after all, and its grant is given back, because nobody was told of it.
        let last_fence = stage.world.judge.lock().table().last_fence();
        assert_eq!(stage.take(leader, "doubtful", 1_000).await.grant.fence.0, last_fence.0 + 2);
    });
}

#[test]
fn an_entry_in_flight_at_the_end_of_its_term_is_unknown_and_not_sent_elsewhere() {
    play(Plan::plain(3), async |stage| {
        let (old, term) = (stage.leader(), stage.term());
        let cut = stage.isolate(&[old]);
        let depose = async {
            stage.next_leader(term, 1_000).await;
            stage.heal(cut);
        };
        let (began, wish) = (now(), stage.wish("a", LONG_TTL_MS, 0));
        assert_eq!(join(stage.ask(Call::to(old, 30_000), &wish), depose).await.0, Err(Undecided::Unknown));
        assert!(now() - began < 3_000 && !stage.is_held("a"));
    });
}

#[test]
fn an_entry_that_is_refused_for_a_lapsed_lease_is_decided_afresh() {
    play(Plan::plain(3), async |stage| {
        let leader = stage.leader();
        let stopped = stage.freeze(&stage.followers(), Freeze::Stopped);
        // After this time without a quorum, openraft takes no entry.
        sleep_ms(1_600).await;
        let heal = async {
            sleep_ms(200).await;
            stage.heal(stopped);
        };
        join(join_all(["a", "b", "c"].map(|name| stage.take(leader, name, 1_000))), heal).await;
    });
}

#[test]
fn a_deposed_leader_decides_nothing_on_the_table_of_its_successor() {
    play(Plan::plain(3), async |stage| {
        let (old, term) = (stage.leader(), stage.term());
        stage.stall_once(old, StallPoint::Decision, 6_000);
        let depose = async {
            sleep_ms(10).await;
            let cut = stage.isolate(&[old]);
            stage.take(stage.next_leader(term, 1_000).await, "of the successor", LONG_TTL_MS).await;
            stage.heal(cut);
        };
        let (outcome, ()) = join(stage.ask(Call::to(old, 10_000), &stage.wish("a", 1_000, 0)), depose).await;
        assert!(is_granted(&outcome), "{outcome:?}");
    });
}

#[test]
fn leadership_is_handed_over_and_a_waiter_goes_along() {
    play(Plan::plain(3), async |stage| {
        let (old, follower, term) = (stage.leader(), stage.followers()[0], stage.term());
        let held = stage.take(old, "a", LONG_TTL_MS).await;
        let hand_over = async {
            stage.until_waiting("a", 1).await;
            let work =
                |replica: std::sync::Arc<Replica>| async move { replica.hand_over(Duration::from_secs(2)).await };
            stage.world.call(old, 3_000, work).await.unwrap();
            stage.release(stage.next_leader(term, 100).await, &held).await;
        };
        let wish = stage.wish("a", 1_000, 10_000);
        let waiter = async {
            // The follower may lose sight of its call as the leader changes.
            let outcome = stage.ask(Call::to(follower, 15_000), &wish).await;
            if outcome == Err(Undecided::Unknown) {
                stage.ask(Call::to(follower, 15_000), &wish).await
            } else {
                outcome
            }
        };
        assert!(is_granted(&join(waiter, hand_over).await.0));
        assert_eq!(stage.get(Call::to(old, 1_000), "a").await, Err(Undecided::NoEffect));
    });
}

/// The bug tells the leader's task now and then that an entry in its log was not applied, which ends the task.
#[test]
fn a_leader_whose_task_has_ended_gives_up_its_term() {
    play_with_bug("decides-before-append", Plan::plain(1), async |stage| {
        let term = stage.term();
        while stage.ask(Call::to(1, TIME_LEFT_MS), &stage.wish(&now().to_string(), 1_000, 0)).await.is_ok() {}
        stage.take(stage.next_leader(term, 10_000).await, "a", 1_000).await;
    });
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_before_a_lock_of_ten_seconds_is_lost() {
    play(Plan::plain(3), async |stage| {
        let (old, term) = (stage.leader(), stage.term());
        let held = stage.take(old, "a", 10_000).await;
        let _hung = stage.hang_disks(&[old]);
        let next = stage.next_leader(term, 6_000).await;
        assert_ne!(next, old);
        stage.renew(next, &held).await;
    });
}

#[test]
fn syncs_that_were_slow_a_while_ago_delay_no_election() {
    play(Plan::plain(7), async |stage| {
        let slow = stage.slow_syncs(&stage.voters(), 2_500);
        for name in ["a", "b", "c"] {
            stage.take(stage.leader(), name, LONG_TTL_MS).await;
        }
        stage.heal(slow);
        // The first two followers in the order of campaigns are lost with the leader.
        let (term, followers) = (stage.term(), stage.followers());
        let _killed = stage.kill(&[stage.leader(), followers[0], followers[1]]);
        stage.next_leader(term, 2_500).await;
    });
}

#[test]
fn links_that_were_slow_a_while_ago_delay_no_election() {
    play(Plan::plain(7), async |stage| {
        let slow: Vec<_> = stage.voters().into_iter().map(|at| stage.delay(at, 150)).collect();
        sleep_ms(8_000).await;
        let (term, followers) = (stage.term(), stage.followers());
        let _killed = stage.kill(&[stage.leader(), followers[0], followers[1]]);
        // By now the others wait for their turns.
        sleep_ms(1_800).await;
        for damage in slow {
            stage.heal(damage);
        }
        stage.next_leader(term, 2_200).await;
    });
}

#[test]
fn a_distant_voter_delays_no_election_among_near_ones() {
    play(Plan::plain(5), async |stage| {
        let _distant = stage.delay(stage.followers()[0], 350);
        sleep_ms(8_000).await;
        let term = stage.term();
        let _killed = stage.kill(&[stage.leader()]);
        stage.next_leader(term, 600).await;
    });
}
