//! Data below the floor, and its raise.

use std::time::Duration;

use lockstead_core::{Caller, Level, Op};
use lockstead_raft::sim::{Probe, StallPoint, inside};
use lockstead_raft::{JoinAs, NotReady, SubmitError};

use super::*;
use crate::old_data::stall_raise;
use crate::workload::{lock, plain_acquire};
use crate::world::Start;

/// Plays a scenario on three voters at level 1. Their leader, m1, does not raise it.
fn play_at_level_one(scenario: impl AsyncFnOnce(Stage) + 'static) {
    play_on_empty_machines("", Plan::plain(3), async |stage| {
        stall_raise(&stage.world, 1);
        operator::install(&stage.world, 1, Start::FoundAtLevelOne);
        for id in [2, 3] {
            operator::install(&stage.world, id, Start::Join(JoinAs::Voter));
        }
        stage.until("all vote", 10_000, || (1..=3).all(|id| stage.is_voter(id))).await;
        scenario(stage).await;
    });
}

/// The level of a node's table, and the mark of its directory.
fn levels(stage: &Stage, at: usize) -> Option<(Level, Level)> {
    stage.look(at, |replica| (inside(replica, |state| state.table.level()), Probe(replica).marked()))
}

async fn until_raised(stage: &Stage, machines: &[usize]) {
    let is_raised = |at: &usize| levels(stage, *at) == Some((Level::FLOOR, Level::FLOOR));
    stage.until("the level is raised", 10_000, || machines.iter().all(is_raised)).await;
}

#[test]
fn below_the_floor_a_follower_passes_nothing_on_and_says_why() {
    play_at_level_one(async |stage| {
        let says_why = || stage.look(2, Replica::readiness) == Some(Err(NotReady::BelowFloor));
        stage.until("m2 says why it is not ready", 5_000, says_why).await;
        let (op, time_left) = (Op::Acquire(plain_acquire(lock("a"), 1_000)), Duration::from_secs(1));
        let refused = stage.call(2, |replica| async move { replica.submit(Caller::Trusted, op, time_left).await });
        assert_eq!(refused.await.unwrap_err(), SubmitError::BelowFloor);
        assert_eq!(levels(&stage, 2), Some((Level::ONE, Level::ONE)));
    });
}

#[test]
fn a_request_waits_for_a_raise_that_is_under_way() {
    for asked in [2, 3] {
        play_at_level_one(async move |stage| {
            stage.stall_once(2, StallPoint::Raise, 500);
            stage.stall_once(3, StallPoint::Raise, 500);
            let _death = stage.kill(&[1]);
            stage.until("another leads", 10_000, || stage.world.leader().is_some()).await;
            // It sends one request, and panics unless that is granted.
            stage.take(asked, "a", LONG_TTL_MS).await;
        });
    }
}

#[test]
fn a_quorum_is_enough_for_the_raise_and_the_last_node_follows_when_it_returns() {
    play_at_level_one(async |stage| {
        let death = stage.kill(&[1]);
        until_raised(&stage, &[2, 3]).await;
        let held = stage.take_through(&[2, 3], "a", LONG_TTL_MS, 5_000).await;
        stage.heal(death);
        until_raised(&stage, &[1]).await;
        stage.renew_through(&[1], &held, 5_000).await;
    });
}

#[test]
fn the_next_leader_raises_the_level_however_many_nodes_were_marked() {
    for marked in 1..=3 {
        play_at_level_one(async move |stage| {
            for at in 1..=marked {
                stage.call(at, |replica| async move { Probe(&replica).mark(Level::FLOOR).await }).await;
            }
            stage.heal(stage.kill(&[1, 2, 3]));
            until_raised(&stage, &[1, 2, 3]).await;
            stage.check_all_serve().await;
        });
    }
}

#[test]
fn finishing_names_a_member_that_is_down_and_marks_nobody_until_it_is_back() {
    play_at_level_one(async |stage| {
        let finish = || stage.call(2, |replica| async move { replica.finish_upgrade().await });
        let death = stage.kill(&[3]);
        let refused = finish().await.unwrap_err().to_string();
        assert!(refused.contains("node 3 does not answer"), "{refused}");
        assert_eq!([1, 2].map(|at| levels(&stage, at)), [Some((Level::ONE, Level::ONE)); 2]);

        stage.heal(death);
        while finish().await.is_err() {
            sleep_ms(200).await;
        }
        until_raised(&stage, &[1, 2, 3]).await;
    });
}
