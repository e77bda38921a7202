//! Faults that hit all nodes at once. What a node does about its own trouble must not make them worse.

use futures::future::{join, join_all};
use lockstead_raft::sim::Bounds;

use super::*;
use crate::faults::{Damage, links};

/// Makes the new connections of the leader fail, and after 2 s those of all others.
async fn fail_all_dials(stage: &Stage) -> Damage {
    let mut damage = Damage::default();
    damage.fail_dials(&stage.world, &[vec![stage.leader()], stage.followers()].concat(), 2_000).await;
    damage
}

fn has_lost_leader(stage: &Stage, at: usize) -> bool {
    stage.look(at, Replica::has_lost_leader).unwrap()
}

#[test]
fn a_leader_stays_if_new_connections_fail_on_it_first_and_then_everywhere() {
    for nodes in [3, 5] {
        play(Plan::plain(nodes), async |stage| {
            let (leader, term) = (stage.leader(), stage.term());
            let held = stage.take(leader, "a", 10_000).await;
            let _failing = fail_all_dials(&stage).await;
            for at in stage.voters().into_iter().cycle().take(30) {
                stage.renew(at, &held).await;
                sleep_ms(500).await;
            }
            assert_eq!(stage.term(), term);
            assert!(Stage::has_logged(leader, "stays the leader") && !Stage::has_logged(leader, "no majority"));
            assert!(stage.voters().into_iter().all(|at| stage.is_ready(at) && !has_lost_leader(&stage, at)));
            assert_eq!(stage.view(leader).failures_tolerated, 0);
        });
    }
}

#[test]
fn a_leader_whose_disk_hangs_stays_while_the_others_cannot_elect_and_goes_on_afterwards() {
    play(Plan::plain(3), async |stage| {
        let (leader, others) = stage.leader_and_followers::<2>();
        let held = stage.take(leader, "a", LONG_TTL_MS).await;
        let hung = stage.hang_disks(&[leader]);
        sleep_ms(2_000).await;
        let _failing =
            stage.damage(|it, world| it.change(world, links(&others, &others), |link| &mut link.failed_dials, 1));
        sleep_ms(4_000).await;
        stage.heal(hung);
        stage.renew_through(&[leader], &held, 2_000).await;
        assert!(!Stage::has_logged(leader, "gives up leadership"));
    });
}

#[test]
fn a_leader_whose_new_connections_alone_fail_gives_way_and_names_the_error() {
    play(Plan::plain(3), async |stage| {
        let ((old, others), term) = (stage.leader_and_followers::<2>(), stage.term());
        let _failing =
            stage.damage(|it, world| it.change(world, links(&[old], &others), |link| &mut link.failed_dials, 1));
        assert_ne!(stage.next_leader(term, 4_000).await, old);
        assert!(Stage::has_logged(
            old,
            &format!("lost contact with node {0} (m{0}:7400): no new connections", others[0])
        ));
        let unhealthy = stage.look(old, Replica::unhealthy).unwrap();
        assert!(unhealthy[0].message.ends_with(": no new connections"), "{unhealthy:?}");
    });
}

#[test]
fn a_long_queue_of_acquires_makes_no_follower_turn_holders_away() {
    let bounds = Bounds { entry_bytes: 100, flights: 1, ..Bounds::default() };
    play(Plan { bounds, sync_ms: 100, ..Plan::plain(3) }, async |stage| {
        let (leader, ends) = (stage.leader(), now() + 8_000);
        let names: Vec<_> = (0..100).map(|name| name.to_string()).collect();
        let flood = join_all(names.iter().map(|name| stage.take(leader, name, LONG_TTL_MS)));
        let watch = async {
            while now() < ends {
                assert!(stage.followers().into_iter().all(|at| stage.is_ready(at) && !has_lost_leader(&stage, at)));
                sleep_ms(100).await;
            }
            assert!(!names.iter().all(|name| stage.is_held(name)), "the queue was too short");
        };
        join(flood, watch).await;
    });
}

#[test]
fn a_node_sends_its_clients_away_only_if_another_may_have_a_leader() {
    play(Plan::plain(5), async |stage| {
        let (leader, followers) = stage.leader_and_followers::<4>();
        stage.take(leader, "a", LONG_TTL_MS).await;
        let hung = stage.hang_disks(&stage.voters());
        sleep_ms(12_000).await;
        assert!(followers.iter().all(|at| !stage.is_ready(*at) && !has_lost_leader(&stage, *at)));
        stage.heal(hung);
        stage.until_all_ready(15_000).await;

        let (leader, [a, b, c, d]) = stage.leader_and_followers();
        for cut_from in [&[leader][..], &[leader, c, d]] {
            let cut = stage.partition(&[a, b], cut_from);
            stage.until("they are sent away", 9_000, || has_lost_leader(&stage, a) && has_lost_leader(&stage, b)).await;
            stage.heal(cut);
            stage.until_all_ready(15_000).await;
        }
    });
}
