//! Disks that are put back to a snapshot, as people recover virtual machines.

use std::time::Duration;

use lockstead_core::{Caller, Fence, HoldOff, Op, WallTime};
use lockstead_raft::NewLineage;
use lockstead_raft::sim::MemoryDisk;

use super::*;
use crate::workload::{lock, plain_acquire};
use crate::world::EPOCH_MS;

const ALL: [usize; 3] = [1, 2, 3];
const YEAR_MS: i64 = 365 * 86_400_000;

fn snapshot(stage: &Stage, machines: &[usize]) -> Vec<(usize, MemoryDisk)> {
    machines.iter().map(|at| (*at, stage.world.machine(*at).disk.copy())).collect()
}

async fn roll_back(stage: &Stage, snapshots: &[(usize, MemoryDisk)], down_ms: u64) {
    let killed = stage.kill(&snapshots.iter().map(|(at, _)| *at).collect::<Vec<_>>());
    sleep_ms(down_ms).await;
    for (at, disk) in snapshots {
        stage.world.machine(*at).disk = disk.copy();
    }
    stage.heal(killed);
}

fn set_all_clocks(stage: &Stage, error_ms: i64) {
    for at in ALL {
        stage.set_wall_clock_error(at, error_ms);
    }
}

/// The fencing token of a new lock, of which the judge knows nothing.
async fn next_fence(stage: &Stage) -> Fence {
    stage.until_all_ready(10_000).await;
    let op = Op::Acquire(plain_acquire(lock(&now().to_string()), 1_000));
    let asking = stage.call(1, |node| async move { node.submit(Caller::Trusted, op, Duration::from_secs(5)).await });
    match asking.await.unwrap().outcome {
        Outcome::Granted(grant) => grant.fence,
        other => panic!("{other:?}"),
    }
}

/// The highest fencing token of three terms.
async fn grant_through_failovers(stage: &Stage) -> Fence {
    for _ in 0..2 {
        next_fence(stage).await;
        let killed = stage.kill(&[stage.leader()]);
        sleep_ms(2_000).await;
        stage.heal(killed);
    }
    next_fence(stage).await
}

#[test]
fn fencing_tokens_rise_after_all_disks_were_put_back_however_old_the_cluster_is() {
    for age_ms in [0, 3 * YEAR_MS] {
        play(Plan::plain(3), async move |stage| {
            stage.world.is_judged.set(false);
            set_all_clocks(&stage, age_ms);
            sleep_ms(1_000).await;
            let snapshots = snapshot(&stage, &ALL);
            for _ in 0..2 {
                let highest = grant_through_failovers(&stage).await;
                roll_back(&stage, &snapshots, 3_000).await;
                let next = next_fence(&stage).await;
                assert!(next > highest, "{next:?} after {highest:?}");
            }
        });
    }
}

#[test]
fn a_restore_passes_the_tokens_of_a_wrong_clock_whether_or_not_its_backup_knows_them() {
    play(Plan::plain(3), async |stage| {
        stage.world.is_judged.set(false);
        let before = stage.look(1, Replica::back_up).unwrap().unwrap();
        set_all_clocks(&stage, 20 * YEAR_MS);
        sleep_ms(1_000).await;
        let highest = grant_through_failovers(&stage).await;
        set_all_clocks(&stage, 0);
        sleep_ms(1_000).await;
        let after = stage.look(1, Replica::back_up).unwrap().unwrap();

        let restored_at = WallTime(EPOCH_MS + now() + 1_000);
        assert!(highest.0 > restored_at.0 * 1_000, "the wrong clock has lifted nothing");
        let lineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };
        for backup in [before, after] {
            assert!(lineage.residue(&backup.residue, backup.taken_at, restored_at).unwrap().last_fence > highest);
        }
    });
}

#[test]
fn a_quorum_that_was_put_back_elects_the_far_voter_that_knows_a_held_lock() {
    for (voters, down_ms) in [(3, 2_000), (3, 2_150), (3, 2_300), (5, 2_000)] {
        play(Plan::plain(voters), async move |stage| {
            let _far = stage.delay(voters, 100);
            sleep_ms(2_000).await;
            let snapshots = snapshot(&stage, &(1..voters).collect::<Vec<_>>());
            let held = stage.take(1, "a", LONG_TTL_MS).await;
            sleep_ms(500).await;
            let term = stage.term();
            roll_back(&stage, &snapshots, down_ms).await;
            assert_eq!(stage.next_leader(term, 10_000).await, voters);
            stage.check_all_serve().await;
            stage.renew(1, &held).await;
        });
    }
}

#[test]
fn a_silent_voter_delays_a_cold_start_only_briefly() {
    for later_ms in [0, 100, 1_000, 5_000] {
        play(Plan::plain(3), async move |stage| {
            let _silent = (stage.isolate(&[3]), stage.kill(&[3]));
            let first = stage.kill(&[1]);
            let second = stage.kill(&[2]);
            stage.heal(first);
            sleep_ms(later_ms).await;
            stage.heal(second);
            stage.take_through(&[1, 2], "a", 1_000, 4_200).await;
        });
    }
}
