//! Followers whose disks hang. They could answer heartbeats, but must not pass for a quorum.

use lockstead_api::MemberChange;
use lockstead_api::MemberError;

use super::*;
use crate::faults::Damage;

/// Hangs these disks, and sends a write that waits for them.
async fn hang_with_a_write(stage: &Stage, machines: &[usize]) -> Damage {
    let hung = stage.hang_disks(machines);
    let _any_outcome = stage.ask(Call::to(stage.leader(), 1_000), &stage.wish("written", 1_000, 0)).await;
    hung
}

#[test]
fn a_leader_does_not_give_way_to_followers_whose_disks_hang_too() {
    play(Plan::plain(3), async |stage| {
        let leader = stage.leader();
        let vote = || stage.look(leader, |replica| replica.view().term);
        let (before, own) = (vote(), hang_with_a_write(&stage, &[leader]).await);
        // They have not reported their disks yet when the leader's counts.
        let _others = hang_with_a_write(&stage, &stage.followers()).await;
        sleep_ms(5_000).await;
        stage.heal(own);
        sleep_ms(100).await;
        assert_eq!(vote(), before);
    });
}

#[test]
fn a_sync_that_outlasts_the_lease_costs_no_election() {
    play(Plan::plain(3), async |stage| {
        let (leader, term) = (stage.leader(), stage.term());
        let hung = hang_with_a_write(&stage, &stage.followers()).await;
        sleep_ms(1_000).await;
        stage.heal(hung);
        stage.take(leader, "a", 1_000).await;
        assert_eq!(stage.term(), term);
    });
}

#[test]
fn leadership_is_not_moved_to_a_voter_whose_disk_has_just_begun_to_hang() {
    play(Plan::plain(3), async |stage| {
        let (leader, [hung, _]) = stage.leader_and_followers();
        let _hung = hang_with_a_write(&stage, &[hung]).await;
        let moved = stage.change(leader, MemberChange::Lead { to: Some(hung as u64) }, None).await;
        assert!(matches!(moved, Some(Err(MemberError::Refused(_)))), "{moved:?}");
    });
}

#[test]
fn a_change_does_not_count_on_a_voter_whose_disk_has_just_begun_to_hang() {
    play(Plan::plain(3), async |stage| {
        let (leader, followers) = (stage.leader(), stage.followers());
        let _hung = hang_with_a_write(&stage, &followers[..1]).await;
        assert!(!operator::ask(&stage.world, leader, MemberChange::Demote { id: followers[1] as u64 }).await);
        stage.take(leader, "a", 1_000).await;
    });
}
