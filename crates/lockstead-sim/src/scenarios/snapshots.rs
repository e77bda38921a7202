//! Snapshots, and followers that fall behind them.

use std::time::Duration;

use futures::future::join_all;
use lockstead_api::SnapshotAnswer;
use lockstead_raft::{SnapshotError, sim};

use super::*;
use crate::workload::lock;

async fn take_many(stage: &Stage, at: usize, locks: usize) -> Vec<Held> {
    let mut held = Vec::new();
    for number in 0..locks {
        held.push(stage.take(at, &format!("held {number}"), LONG_TTL_MS).await);
    }
    held
}

/// Takes and releases locks, so that the log grows.
async fn cycle(stage: &Stage, at: usize, cycles: usize) {
    for number in 0..cycles {
        stage.release(at, &stage.take(at, &format!("cycle {number}"), LONG_TTL_MS).await).await;
    }
}

async fn snapshot(stage: &Stage, at: usize, time_max_ms: u64) -> Result<SnapshotAnswer, SnapshotError> {
    stage.call(at, |replica| async move { replica.snapshot(Duration::from_millis(time_max_ms)).await }).await
}

#[test]
fn a_follower_that_lagged_behind_the_purge_gets_the_snapshot_and_the_tail() {
    let short_log = Plan { snapshot_entries: 40, snapshot_bytes: 4_096, tail_bytes_max: 8_192, ..Plan::plain(3) };
    play(short_log, async |stage| {
        let (leader, [lagging, near]) = stage.leader_and_followers();
        let (held, let_go) = (take_many(&stage, leader, 20).await, stage.take(leader, "let go", LONG_TTL_MS).await);
        let installed = |at| stage.look(at, |replica| sim::inside(replica, |inside| inside.snapshots_installed));
        let before = [lagging, near].map(installed);
        sleep_ms(100).await;
        let cut = stage.isolate(&[lagging]);
        stage.release(near, &let_go).await;
        cycle(&stage, near, 150).await;
        let next = stage.view(lagging).last_log + 1;
        let has_purged = |at| stage.look(at, |replica| sim::entries(replica, next, next).is_empty()) == Some(true);
        stage.until("the log is purged", 10_000, || has_purged(leader) && has_purged(near)).await;
        let goal = stage.view(leader).applied;
        stage.heal(cut);
        stage.until("it catches up", 10_000, || stage.is_ready(lagging) && stage.view(lagging).applied >= goal).await;
        assert!(installed(lagging) > before[0]);
        assert_eq!(installed(near), before[1], "a follower within reach is waited for");
        let holders = stage.look(lagging, |replica| replica.read_now(|table| table.holds(&lock("let go")).len()));
        assert_eq!(holders, Some(Ok(0)));
        for held in &held {
            stage.renew_through(&[lagging], held, 10_000).await;
        }
    });
}

#[test]
fn locks_that_are_always_being_renewed_keep_the_log_short_and_outlive_a_restart_of_all_nodes() {
    let short_log = Plan { snapshot_bytes: 1_024, snapshot_entries: 8, tail_bytes_max: 4_096, ..Plan::plain(3) };
    play(Plan { latency_ms: 15, ..short_log }, async |stage| {
        let (leader, held) = (stage.leader(), take_many(&stage, 1, 2).await);
        // The renewals of each lock overlap, so that one is in flight at every round.
        let keep_renewing = async |number: usize| {
            sleep_ms(4 * number as u64).await;
            for _ in 0..60 {
                stage.renew(leader, &held[number % 2]).await;
                let view = stage.view(leader);
                assert!(view.applied - view.snapshot.map_or(0, |it| it.index) < 150, "{view:?}");
            }
        };
        join_all((0..10).map(keep_renewing)).await;
        stage.heal(stage.kill(&[1, 2, 3]));
        for held in &held {
            stage.renew_through(&[1, 2, 3], held, 10_000).await;
        }
    });
}

#[test]
fn a_snapshot_on_request_reaches_all_that_was_logged_and_keeps_every_hold() {
    play(Plan::plain(3), async |stage| {
        let (leader, [follower, _]) = stage.leader_and_followers();
        let held = take_many(&stage, leader, 20).await;
        cycle(&stage, leader, 50).await;
        for at in [follower, leader] {
            let asked_at = stage.view(leader).applied;
            let taken = snapshot(&stage, at, 5_000).await.unwrap();
            assert!(taken.index >= asked_at && taken.built_at > taken.index, "{taken:?} was asked for at {asked_at}");
            assert_eq!(stage.view(at).snapshot.map(|it| (it.index, it.bytes)), Some((taken.index, taken.bytes)));
            assert_eq!(taken.purged_to, taken.index, "no follower within reach lacks any of it");
        }
        // Only the log behind the snapshot can bring the holds back.
        stage.heal(stage.kill(&[1, 2, 3]));
        stage.until_all_ready(5_000).await;
        for held in &held {
            stage.renew(leader, held).await;
        }
    });
}

#[test]
fn a_snapshot_on_request_without_a_quorum_says_so() {
    play(Plan::plain(3), async |stage| {
        take_many(&stage, 1, 3).await;
        let _cut = stage.isolate(&[1, 2, 3]);
        for at in 1..=3 {
            let why = snapshot(&stage, at, 700).await.unwrap_err();
            assert!(matches!(why, SnapshotError::NoLeader | SnapshotError::NotInTime), "{why:?}");
        }
    });
}
