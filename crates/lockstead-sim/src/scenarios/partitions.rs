//! Links that are cut, cut in one direction, or slow.

use futures::future::{join, join4};

use super::*;

#[test]
fn a_leader_whose_packets_are_dropped_decides_nothing_while_its_lock_passes_on() {
    play(Plan::plain(3), async |stage| {
        let (old, others) = stage.leader_and_followers::<2>();
        let first = stage.take(old, "a", 2_000).await;
        let (cut, until_ms) = (stage.isolate(&[old]), now() + 6_000);
        let ask_old = async {
            let call = Call::to(old, 300);
            while now() < until_ms {
                let (taken, free) = (stage.wish("a", 1_000, 0), stage.wish("b", 1_000, 0));
                let (got, renewed) = (stage.get(call, "a"), stage.try_renew(call, &first));
                let ends = join4(got, renewed, stage.ask(call, &taken), stage.ask(call, &free)).await;
                assert!(matches!(ends, (Err(_), Err(_), Err(_), Err(_))), "{ends:?}");
            }
        };
        let second = join(stage.take_through(&others, "a", LONG_TTL_MS, 4_000), ask_old).await.0;
        stage.heal(cut);
        stage.until_all_ready(10_000).await;
        assert_ne!(stage.leader(), old);
        assert_eq!(stage.holder(old, "a").await.fence, second.grant.fence);
        stage.renew(old, &second).await;
    });
}

#[test]
fn a_leader_that_is_heard_but_hears_no_responses_blocks_no_lock() {
    play(Plan::plain(3), async |stage| {
        let old = stage.leader();
        stage.take(old, "a", 3_000).await;
        let blocked = stage.block_responses(old, &stage.followers());
        stage.take_through(&[1, 2, 3], "a", 1_000, 12_000).await;
        stage.heal(blocked);
        stage.check_all_serve().await;
    });
}

/// The ticks of the held lock make that follower's log the longest, and its vote is needed, so nobody else can win.
#[test]
fn a_leader_without_a_quorum_is_replaced_by_its_last_follower_wherever_that_stands_in_the_order_of_campaigns() {
    for (election_ms, place) in [(3_000, 3), (1_800, 0)] {
        play(Plan { election_ms, ..Plan::plain(5) }, async move |stage| {
            let (old, mut others) = (stage.leader(), stage.followers());
            let held = stage.take(old, "a", LONG_TTL_MS).await;
            let bridge = others.remove(place);
            let _faults = (stage.kill(&others[2..]), stage.partition(&[old], &others[..2]));
            stage.renew_through(&[others[0], others[1], bridge], &held, 15_000).await;
        });
    }
}

#[test]
fn a_follower_that_is_cut_off_decides_nothing_and_unseats_nobody_when_it_comes_back() {
    play(Plan::plain(3), async |stage| {
        let ((leader, [follower, _]), term) = (stage.leader_and_followers(), stage.term());
        let cut = stage.isolate(&[follower]);
        let held = stage.take(leader, "a", LONG_TTL_MS).await;
        assert!(stage.ask(Call::to(follower, TIME_LEFT_MS), &stage.wish("b", 1_000, 0)).await.is_err());
        stage.heal(cut);
        stage.renew_through(&[follower], &held, 10_000).await;
        assert_eq!((stage.leader(), stage.view(leader).term), (leader, term));
    });
}

/// A follower that has missed its leader once has ended openraft's lease for the rest of the term.
#[test]
fn a_follower_that_hears_its_leader_again_supports_no_campaign() {
    play(Plan { election_ms: 1_800, ..Plan::plain(3) }, async |stage| {
        let (leader, term) = (stage.leader(), stage.term());
        for follower in stage.followers() {
            let blocked = stage.block_calls(&[leader], &[follower]);
            let says_why = || Stage::has_logged(follower, "a leader that can't reach this node");
            stage.until("it says why it has no leader", 15_000, says_why).await;
            stage.heal(blocked);
            stage.until_all_ready(15_000).await;
        }
        assert_eq!(stage.view(leader).term, term);
    });
}

#[test]
fn nodes_that_are_far_apart_work_and_fail_over_with_the_defaults() {
    play(Plan { latency_ms: 100, ..Plan::plain(3) }, async |stage| {
        let term = stage.term();
        stage.heal(stage.kill(&[stage.leader()]));
        stage.next_leader(term, 10_000).await;
        stage.check_all_serve().await;
    });
}

/// A connection may take as long as an election.
#[test]
fn a_node_behind_slow_links_with_elections_to_match_passes_requests_on() {
    play(Plan { election_ms: 4_000, ..Plan::plain(3) }, async |stage| {
        let (leader, [far, _]) = stage.leader_and_followers();
        let _slow = stage.delay(far, 300);
        // After this it has no connection left.
        stage.heal(stage.kill(&[far]));
        stage.until_all_ready(15_000).await;
        stage.renew(leader, &stage.take(far, "a", 20_000).await).await;
    });
}
