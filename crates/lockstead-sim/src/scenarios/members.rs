//! Changes of the membership that meet a fault, or each other.

use futures::future::join;
use lockstead_api::MemberChange;
use lockstead_core::NodeId;
use lockstead_raft::{JoinAs, sim};

use super::*;
use crate::world::{Start, machine_of};

/// A change of voters takes two entries, and the membership is joint between them. The leader dies when only it has the
/// first, when all have it, when it is committed, and when all have the second. Nobody asks again until no membership is
/// joint. Then the change is repeated, or undone.
fn check_half_done_change(nodes: usize, change: fn(NodeId) -> MemberChange, then: fn(NodeId) -> MemberChange) {
    for dies_after_ms in [0, 15, 28, 45] {
        play(Plan { latency_ms: 10, ..Plan::plain(nodes) }, async move |stage| {
            let (leader, id, term) = (stage.leader(), stage.followers()[0] as NodeId, stage.term());
            let held = stage.take(leader, "a", LONG_TTL_MS).await;
            if matches!(change(id), MemberChange::Promote { .. }) {
                assert!(operator::ask(&stage.world, leader, MemberChange::Demote { id }).await);
            }
            if let Some(node) = &mut stage.world.machine(machine_of(id)).node {
                node.is_leaving = matches!(change(id), MemberChange::Remove { .. });
            }
            let is_joint = |at| stage.look(at, sim::voters).is_some_and(|sets| sets.len() > 1);
            let kill = async {
                while !is_joint(leader) {
                    sleep_ms(1).await;
                }
                sleep_ms(dies_after_ms).await;
                stage.cut_power(leader)
            };
            let down = join(operator::ask(&stage.world, leader, change(id)), kill).await.1;
            // Of two voters that are to stay, both are needed.
            let down = if nodes > 3 { down } else { stage.damage(|_, world| down.undo(world)) };
            stage.renew(stage.next_leader(term, 10_000).await, &held).await;
            stage
                .until("the change is finished", 10_000, || stage.world.judge.lock().members().voters.len() == 1)
                .await;
            stage.heal(down);
            stage.insist_on(leader, then(id)).await;
            let members = stage.world.judge.lock().members().clone();
            assert_eq!(members.voters[0].contains(&id), matches!(then(id), MemberChange::Promote { .. }));
            assert_eq!(members.all.contains(&id), !matches!(then(id), MemberChange::Remove { .. }));
            stage.renew(leader, &held).await;
        });
    }
}

#[test]
fn a_demotion_whose_leader_dies_can_be_repeated_or_undone() {
    check_half_done_change(4, |id| MemberChange::Demote { id }, |id| MemberChange::Demote { id });
    check_half_done_change(3, |id| MemberChange::Demote { id }, |id| MemberChange::Promote { id });
}

#[test]
fn a_removal_whose_leader_dies_can_be_repeated() {
    check_half_done_change(4, |id| MemberChange::Remove { id }, |id| MemberChange::Remove { id });
}

#[test]
fn a_promotion_whose_leader_dies_can_be_repeated() {
    check_half_done_change(4, |id| MemberChange::Promote { id }, |id| MemberChange::Promote { id });
}

/// The successor needs the vote of the leader, whose lease has not ended.
#[test]
fn one_of_two_voters_hands_over_at_once() {
    play(Plan::plain(2), async |stage| {
        let (leader, successor, term) = (stage.leader(), stage.followers()[0], stage.term());
        let asked = operator::ask(&stage.world, leader, MemberChange::Lead { to: Some(successor as u64) });
        assert_eq!(join(asked, stage.next_leader(term, 300)).await, (true, successor));
    });
}

#[test]
fn a_leader_does_not_wait_for_a_successor_that_has_just_lost_its_vote() {
    play(Plan { latency_ms: 15, ..Plan::plain(2) }, async |stage| {
        let (leader, id) = (stage.leader(), stage.followers()[0] as u64);
        let ask = |change| operator::ask(&stage.world, leader, change);
        let done = join(ask(MemberChange::Lead { to: Some(id) }), ask(MemberChange::Demote { id })).await;
        assert_eq!(done, (false, true));
        stage.take(leader, "a", 1_000).await;
    });
}

#[test]
fn a_new_node_joins_although_a_power_cut_has_taken_its_addition() {
    play(Plan::plain(1), async |stage| {
        let (slow, committed) = (stage.slow_syncs(&[1], 1_000), stage.world.judge.lock().committed());
        operator::install(&stage.world, 2, Start::Join(JoinAs::Voter));
        stage.until("the addition is in the log", 5_000, || stage.look(1, sim::last_index) > Some(committed)).await;
        sleep_ms(500).await;
        stage.heal(slow);
        stage.heal(stage.cut_power(1));
        stage.until("the new node votes", 20_000, || stage.world.judge.lock().members().voters == [[1, 2]]).await;
    });
}

#[test]
fn a_newcomer_gets_no_vote_beside_a_voter_that_only_the_leader_knows_to_be_unhealthy() {
    play(Plan::plain(3), async |stage| {
        let (_, [first, second]) = stage.leader_and_followers();
        let blocked = stage.block_calls(&[stage.leader(), first], &[second]);
        sleep_ms(5_000).await;
        operator::install(&stage.world, 4, Start::Join(JoinAs::Voter));
        sleep_ms(10_000).await;
        assert!(!stage.is_voter(4));
        stage.heal(blocked);
        stage.until("the newcomer votes", 15_000, || stage.is_voter(4)).await;
    });
}

#[test]
fn a_leader_without_a_quorum_logs_no_restart_that_it_cannot_record() {
    play(Plan::plain(5), async |stage| {
        let (leader, [back, rest @ ..]) = stage.leader_and_followers::<4>();
        let (first, others) = (stage.kill(&[back]), stage.kill(&rest));
        sleep_ms(3_000).await;
        stage.heal(first);
        sleep_ms(15_000).await;
        assert!(!Stage::has_logged(leader, "record the restart"));
        stage.heal(others);
        let is_recorded = || stage.view(leader).members.iter().any(|it| it.id == back as u64 && it.starts == 2);
        stage.until("the restart is recorded", 20_000, is_recorded).await;
    });
}

#[test]
fn a_change_that_would_lose_the_quorum_is_refused() {
    play(Plan::plain(3), async |stage| {
        let (leader, followers) = (stage.leader(), stage.followers());
        let _killed = stage.kill(&followers[..1]);
        assert!(!operator::ask(&stage.world, leader, MemberChange::Remove { id: followers[1] as u64 }).await);
        stage.take(leader, "a", 1_000).await;
        assert!(operator::ask(&stage.world, leader, MemberChange::Remove { id: followers[0] as u64 }).await);
    });
}
