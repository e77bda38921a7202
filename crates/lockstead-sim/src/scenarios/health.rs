//! Nodes that still answer heartbeats, but can't do their work.

use lockstead_api::MemberChange;
use lockstead_raft::JoinAs;

use super::*;
use crate::faults::links;
use crate::script::{GRANT_MS, patience_ms};
use crate::workload::{LARGE_LABELS, padded};
use crate::world::Start;

/// Waits until a node shows only this member as not healthy, and no room for a failure. Returns the message.
async fn until_unhealthy(stage: &Stage, at: usize, member: usize, reason: &str) -> String {
    let shown = || stage.look(at, Replica::unhealthy).unwrap_or_default();
    let is_shown = || matches!(&shown()[..], [it] if it.id == member as u64 && it.reason == reason);
    stage.until(&format!("m{at} shows m{member} as {reason}"), 15_000, is_shown).await;
    assert_eq!(stage.view(at).failures_tolerated, 0);
    shown().remove(0).message
}

async fn until_all_healthy(stage: &Stage) {
    stage.until("all are healthy", 15_000, || (1..=3).all(|at| stage.view(at).failures_tolerated == 1)).await;
}

/// Two nodes, as messages name them.
fn named([first, second]: [usize; 2]) -> String {
    format!("node {first} (m{first}:7400) and node {second} (m{second}:7400)")
}

#[test]
fn a_leader_that_nobody_can_call_gives_way_and_is_no_spare() {
    play(Plan::plain(3), async |stage| {
        let (old, others) = stage.leader_and_followers();
        let held = stage.take(old, "a", LONG_TTL_MS).await;
        let blocked = stage.block_calls(&others, &[old]);
        stage.renew_through(&others, &held, 10_000).await;
        until_unhealthy(&stage, stage.leader(), old, "silent").await;
        assert_eq!(until_unhealthy(&stage, old, old, "link").await, format!("{} can't call it", named(others)));
        assert!(!stage.is_ready(old));
        stage.heal(blocked);
        until_all_healthy(&stage).await;
    });
}

#[test]
fn a_leader_that_stops_committing_just_after_a_stall_of_all_disks_gives_way_within_its_patience() {
    play(Plan::plain(3), async |stage| {
        let (old, others) = stage.leader_and_followers::<2>();
        assert!(patience_ms(&stage.world) < 100);
        let slow = stage.slow_syncs(&stage.voters(), 2_500);
        for name in ["a", "b", "c"] {
            stage.take(old, name, LONG_TTL_MS).await;
        }
        stage.heal(slow);
        let _narrow =
            stage.damage(|damage, world| damage.change(world, links(&[old], &others), |link| &mut link.narrows, 1));
        let mut large = stage.wish("large", LONG_TTL_MS, 0);
        large.acquire = padded(large.acquire, LARGE_LABELS);
        assert!(stage.ask(Call::to(old, 1_000), &large).await.is_err());
        stage.take_through(&others, "d", LONG_TTL_MS, GRANT_MS + patience_ms(&stage.world)).await;
    });
}

#[test]
fn a_leader_that_cannot_commit_gives_way_although_a_needed_voter_does_not_know_the_newest_one() {
    play(Plan::plain(3), async |stage| {
        let (old, [late, other]) = stage.leader_and_followers();
        let ask_large = async |name| {
            let mut large = stage.wish(name, LONG_TTL_MS, 0);
            large.acquire = padded(large.acquire, LARGE_LABELS);
            stage.ask(Call::to(old, 1_000), &large).await
        };
        let down = stage.kill(&[late]);
        assert!(is_granted(&ask_large("missed").await));
        operator::install(&stage.world, 4, Start::Join(JoinAs::Learner));
        stage.insist_on(old, MemberChange::Promote { id: 4 }).await;
        stage.until("the new node votes", 20_000, || stage.is_voter(4)).await;
        stage.take(old, "a", LONG_TTL_MS).await;

        let others = [late, other, 4];
        let _narrow =
            stage.damage(|damage, world| damage.change(world, links(&[old], &others), |link| &mut link.narrows, 1));
        stage.heal(down);
        assert!(ask_large("stuck").await.is_err());
        stage.take_through(&others, "b", LONG_TTL_MS, 2 * GRANT_MS).await;
    });
}

#[test]
fn a_leader_stays_when_all_disks_hang_and_nobody_says_that_all_is_well() {
    play(Plan::plain(3), async |stage| {
        let leader = stage.leader();
        stage.take(leader, "a", LONG_TTL_MS).await;
        let hung = stage.hang_disks(&[1, 2, 3]);
        let blames_leader = |at| {
            let is_named = stage.look(at, Replica::unhealthy).unwrap().iter().any(|member| member.id == leader as u64);
            is_named && stage.view(at).failures_tolerated == 0
        };
        stage.until("no healthy leader is shown", 10_000, || (1..=3).all(blames_leader)).await;
        // The request outlasts the time that the leader would need to give way.
        assert!(stage.ask(Call::to(leader, TIME_LEFT_MS), &stage.wish("b", 1_000, 0)).await.is_err());
        assert!(!Stage::has_logged(leader, "gives up leadership"));
        stage.heal(hung);
        until_all_healthy(&stage).await;
    });
}

/// Restarts a node, and returns the time after which it is ready.
async fn restart(stage: &Stage, at: usize, bound_ms: u64) -> Option<u64> {
    let began = now();
    stage.heal(stage.kill(&[at]));
    while now() < began + bound_ms {
        if stage.is_ready(at) {
            return Some(now() - began);
        }
        sleep_ms(1).await;
    }
    None
}

#[test]
fn a_restarted_node_is_not_ready_while_a_voter_that_works_cannot_call_it() {
    play(Plan::plain(3), async |stage| {
        let (_, [first, second]) = stage.leader_and_followers();
        for (stale, restarted) in [(first, second), (second, first)] {
            let blocked = stage.block_calls(&[stale], &[restarted]);
            assert_eq!(restart(&stage, restarted, 10_000).await, None);
            stage.heal(blocked);
            stage.until_all_ready(10_000).await;
            until_all_healthy(&stage).await;
        }
    });
}

#[test]
fn a_restarted_node_is_not_ready_while_its_link_to_a_follower_is_cut_both_ways() {
    for voters in [3, 5] {
        play(Plan::plain(voters), async |stage| {
            let followers = stage.followers();
            for (restarted, other) in [(followers[0], followers[1]), (followers[1], followers[0])] {
                let cut = stage.partition(&[restarted], &[other]);
                assert_eq!(restart(&stage, restarted, 15_000).await, None, "m{restarted} is ready without m{other}");
                stage.heal(cut);
                stage.until_all_ready(15_000).await;
            }
        });
    }
}

#[test]
fn a_restarted_node_that_cannot_call_a_voter_is_not_ready_before_the_leader_shows_that() {
    play(Plan::plain(3), async |stage| {
        let (leader, [restarted, other]) = stage.leader_and_followers();
        let _blocked = stage.block_calls(&[restarted], &[other]);
        assert!(restart(&stage, restarted, 10_000).await.is_some(), "the verdict blames the other");
        stage.until("the leader shows it", 1_000, || stage.view(leader).failures_tolerated == 0).await;
    });
}

#[test]
fn a_restarted_node_waits_for_no_voter_that_is_down_or_to_blame() {
    play(Plan::plain(5), async |stage| {
        let (leader, [restarted, dead, mute, other]) = stage.leader_and_followers();
        assert!(restart(&stage, restarted, 1_000).await.is_some());
        let _faults = (stage.isolate(&[dead]), stage.block_calls(&[mute], &[leader, restarted, other]));
        sleep_ms(6_000).await;
        assert!(restart(&stage, restarted, 4_000).await.is_some());
    });
}

#[test]
fn a_restarted_node_waits_for_no_voter_that_is_cut_off_from_several_others() {
    for lowest_is_restarted in [true, false] {
        play(Plan::plain(5), async move |stage| {
            let (_, [lowest, second, _, highest]) = stage.leader_and_followers();
            let (restarted, cut_off) = if lowest_is_restarted { (lowest, highest) } else { (highest, lowest) };
            let _cut = stage.partition(&[cut_off], &[restarted, second]);
            sleep_ms(6_000).await;
            assert!(restart(&stage, restarted, 8_000).await.is_some());
        });
    }
}

#[test]
fn links_keep_no_restarted_node_unready_without_a_healthy_quorum() {
    play(Plan::plain(5), async |stage| {
        let (_, [restarted, stale, first, second]) = stage.leader_and_followers();
        let _faults = (stage.kill(&[first, second]), stage.block_calls(&[stale], &[restarted]));
        assert!(restart(&stage, restarted, 8_000).await.is_some());
    });
}

#[test]
fn a_node_that_was_ready_does_not_wait_for_a_voter_that_comes_back() {
    play(Plan::plain(3), async |stage| {
        let (_, [restarted, other]) = stage.leader_and_followers();
        let killed = stage.kill(&[other]);
        assert!(restart(&stage, restarted, 5_000).await.is_some());
        let _blocked = stage.block_calls(&[other], &[restarted]);
        stage.heal(killed);
        for _ in 0..200 {
            sleep_ms(10).await;
            assert!(stage.is_ready(restarted));
        }
    });
}
