//! Disks that are put back to a snapshot, as people recover virtual machines.

use std::time::Duration;

use futures::future::join_all;
use lockstead_api::MemberChange;
use lockstead_core::{Caller, Fence, HoldOff, Op, WallTime};
use lockstead_raft::NewLineage;
use lockstead_raft::sim::MemoryDisk;

use super::*;
use crate::faults::Damage;
use crate::workload::{lock, plain_acquire};
use crate::world::{Death, EPOCH_MS};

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
    let cases = [(3, 3, 2_000), (3, 3, 2_150), (3, 3, 2_300), (3, 1, 2_000), (5, 5, 2_000), (5, 3, 2_000)];
    for (voters, far, down_ms) in cases {
        play(Plan::plain(voters), async move |stage| {
            let near: Vec<_> = (1..=voters).filter(|at| *at != far).collect();
            stage.insist_on(1, MemberChange::Lead { to: Some(near[0] as u64) }).await;
            let _far = stage.delay(far, 100);
            sleep_ms(2_000).await;
            let snapshots = snapshot(&stage, &near);
            let held = stage.take(near[0], "a", LONG_TTL_MS).await;
            sleep_ms(500).await;
            let term = stage.term();
            roll_back(&stage, &snapshots, down_ms).await;
            assert_eq!(stage.next_leader(term, 10_000).await, far);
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

const DIFFERS: &str = "committed log differs from the leader's";

fn is_running(stage: &Stage, at: usize) -> bool {
    stage.world.machine(at).process.is_some()
}

/// The end of the log, and the snapshots.
fn stored(stage: &Stage, at: usize) -> ((u64, u64), Vec<Vec<u8>>) {
    let disk = stage.world.machine(at).disk.clone();
    (disk.durable().last_entry, disk.snapshots())
}

/// Writes at least this many entries through node 1.
async fn write(stage: &Stage, entries: usize) {
    for _ in 0..entries {
        let op = Op::Acquire(plain_acquire(lock(&now().to_string()), 500));
        let _granted = stage
            .call(1, |node| async move { node.submit(Caller::Trusted, op, Duration::from_secs(5)).await })
            .await
            .unwrap();
    }
}

async fn compact(stage: &Stage, at: usize) {
    sleep_ms(1_000).await;
    stage.call(at, |node| async move { node.snapshot(Duration::from_secs(5)).await }).await.unwrap();
    sleep_ms(100).await;
}

/// Puts the nodes 1 and 2 back to before `lost`, and lets them go on without node 3. That is returned, still down.
async fn fork(stage: &Stage, lost: impl AsyncFnOnce()) -> Damage {
    stage.world.is_judged.set(false);
    for at in ALL {
        stage.let_leave(at);
    }
    let earlier = snapshot(stage, &[1, 2]);
    lost().await;
    let latest = stage.kill(&[3]);
    roll_back(stage, &earlier, 100).await;
    stage.until("two nodes work", 10_000, || stage.is_ready(1) && stage.is_ready(2)).await;
    latest
}

/// Lets the other of the nodes 1 and 2 lead.
async fn hand_over(stage: &Stage) {
    let follower = if stage.leader() == 1 { 2 } else { 1 };
    stage.change(1, MemberChange::Lead { to: Some(follower) }, None).await.unwrap().unwrap();
}

/// Node 3 stops at each start, without a change to its data. The others go on.
async fn check_latest_stops(stage: &Stage, latest: Damage) {
    let before = stored(stage, 3);
    stage.heal(latest);
    for _ in 0..2 {
        stage.world.start(3);
        stage.until("node 3 stops", 5_000, || !is_running(stage, 3) || stage.is_ready(3)).await;
        assert!(!is_running(stage, 3) && Stage::has_logged(3, DIFFERS));
        assert_eq!(stored(stage, 3), before);
        write(stage, 1).await;
    }
}

#[test]
fn a_node_with_the_latest_snapshot_stops_whether_the_second_history_is_shorter_or_longer() {
    for second_history in [0, 20, 100] {
        play(Plan::plain(3), async move |stage| {
            let latest = fork(&stage, async || write(&stage, 20).await).await;
            write(&stage, second_history).await;
            check_latest_stops(&stage, latest).await;
        });
    }
}

/// A new leader searches for the end of a follower's log. With one of these lengths, a step hits that end exactly.
#[test]
fn a_node_with_the_latest_snapshot_stops_wherever_a_new_leader_searches_its_log() {
    for lost in 12..=20 {
        play(Plan::plain(3), async move |stage| {
            let latest = fork(&stage, async || write(&stage, lost).await).await;
            write(&stage, 40).await;
            hand_over(&stage).await;
            check_latest_stops(&stage, latest).await;
        });
    }
}

#[test]
fn a_node_that_stops_for_its_history_keeps_its_uncommitted_tail() {
    // On a long link, the leader has several entries in flight.
    play(Plan { latency_ms: 40, ..Plan::plain(3) }, async |stage| {
        stage.insist_on(1, MemberChange::Lead { to: Some(3) }).await;
        let latest = fork(&stage, async || {
            while stage.view(3).committed < 13 {
                write(&stage, 1).await;
            }
            let cut = stage.isolate(&[3]);
            let ask = async |number: u64| {
                sleep_ms(number * 30).await;
                let _unknown = stage.ask(Call::to(3, 100), &stage.wish(&number.to_string(), 1_000, 0)).await;
            };
            join_all((0..8).map(ask)).await;
            let view = stage.view(3);
            assert!((view.committed + 1..=view.last_log).contains(&15), "{view:?}");
            stage.world.stop(3, Death::Kill);
            stage.heal(cut);
        })
        .await;
        // A new leader with 32 to 47 entries begins its search for a match at entry 15.
        while stage.view(1).last_log < 34 {
            write(&stage, 1).await;
        }
        hand_over(&stage).await;
        check_latest_stops(&stage, latest).await;
    });
}

#[test]
fn a_second_history_is_found_if_either_side_has_compacted_its_log() {
    for compacted in [&[3][..], &[1, 2], &[1, 2, 3]] {
        play(Plan { snapshot_bytes: 1, ..Plan::plain(3) }, async move |stage| {
            let lost = async || {
                write(&stage, 20).await;
                if compacted.contains(&3) {
                    compact(&stage, 3).await;
                }
            };
            let latest = fork(&stage, lost).await;
            write(&stage, 100).await;
            for at in compacted.iter().filter(|at| **at != 3) {
                compact(&stage, *at).await;
            }
            check_latest_stops(&stage, latest).await;
        });
    }
}

#[test]
fn a_majority_stops_if_a_node_with_a_later_term_and_another_history_comes_to_lead() {
    play(Plan::plain(3), async |stage| {
        let lost = async || {
            write(&stage, 30).await;
            for to in [2, 3, 2, 3] {
                stage.insist_on(1, MemberChange::Lead { to: Some(to) }).await;
            }
            write(&stage, 1).await;
        };
        let latest = fork(&stage, lost).await;
        write(&stage, 5).await;
        let (follower, leader) = if stage.leader() == 1 { (2, 1) } else { (1, 2) };
        let (before, killed) = (stored(&stage, follower), stage.kill(&[leader]));
        stage.heal(latest);
        stage.until("the follower stops", 10_000, || !is_running(&stage, follower)).await;
        stage.heal(killed);
        stage.until("the former leader stops", 10_000, || !is_running(&stage, leader)).await;
        assert!(Stage::has_logged(1, DIFFERS) && Stage::has_logged(2, DIFFERS) && is_running(&stage, 3));
        assert_eq!(stored(&stage, follower).0.0, before.0.0);
    });
}
