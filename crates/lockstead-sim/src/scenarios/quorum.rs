//! Nodes without a quorum: they decide nothing, lose nothing, and say that they have no leader.

use futures::future::join4;
use lockstead_core::{Caller, Op, Release};

use super::*;
use crate::workload::lock;

/// Sends each kind of request at once. None may be decided, and the node must say so by the deadline.
async fn check_nothing_is_decided(stage: &Stage, at: usize, held: &Held) {
    let (call, began) = (Call { patience_ms: 60_000, ..Call::to(at, 2_000) }, now());
    let acquire = async |wait_ms| stage.ask(call, &stage.wish("free", 1_000, wait_ms)).await.ok();
    let release = Op::Release(Release { lock: lock("a"), token: None, result: None, use_number: 0 });
    let others = futures::future::join(stage.get(call, "a"), stage.client.send(call, None, &Caller::Trusted, release));
    let (tried, waited, renewed, (got, released)) =
        join4(acquire(0), acquire(1_000), stage.try_renew(call, held), others).await;
    assert_eq!((tried, waited, renewed.ok(), got.ok(), released.ok()), (None, None, None, None, None));
    assert!(now() - began < call.time_left_ms + 50, "{}", now() - began);
}

#[test]
fn a_node_that_is_left_alone_decides_nothing_and_its_holder_renews_when_another_comes_back() {
    for role in [Stage::leader, |stage: &Stage| stage.followers()[0]] {
        play(Plan::plain(3), async move |stage| {
            let survivor = role(&stage);
            let held = stage.take(survivor, "a", 2_000).await;
            let [first, second] = [1, 2].map(|step| stage.kill(&[(survivor + step - 1) % 3 + 1]));
            // The second time, true time is past the TTL.
            for _ in 0..2 {
                check_nothing_is_decided(&stage, survivor, &held).await;
            }
            stage.heal(first);
            stage.renew_through(&[survivor], &held, 5_000).await;
            stage.heal(second);
            stage.check_all_serve().await;
        });
    }
}

/// The ticks of the held lock make the leader's log the longest, so the voter that comes back can't be elected.
#[test]
fn a_voter_that_comes_back_restores_the_quorum_at_once_while_the_heartbeats_pause() {
    play(Plan::plain(3), async |stage| {
        let (leader, [first, second]) = stage.leader_and_followers();
        let held = stage.take(leader, "a", LONG_TTL_MS).await;
        let (_gone, back) = (stage.kill(&[first]), stage.kill(&[second]));
        sleep_ms(2_000).await;
        stage.heal(back);
        stage.renew_through(&[leader], &held, 600).await;
    });
}

#[test]
fn a_holder_renews_after_the_followers_were_stopped_for_longer_than_its_ttl() {
    play(Plan::plain(3), async |stage| {
        let held = stage.take(stage.leader(), "a", 2_000).await;
        let stopped = stage.freeze(&stage.followers(), Freeze::Stopped);
        sleep_ms(3_500).await;
        stage.heal(stopped);
        stage.renew_through(&[1, 2, 3], &held, 2_000).await;
        stage.check_all_serve().await;
    });
}

#[test]
fn a_follower_of_stopped_nodes_is_not_ready_until_they_go_on() {
    play(Plan::plain(3), async |stage| {
        let (leader, [left, other]) = stage.leader_and_followers();
        let stopped = stage.freeze(&[leader, other], Freeze::Stopped);
        stage.until("it has no leader", 3_000, || stage.has_no_leader(left)).await;
        for _ in 0..50 {
            assert!(stage.has_no_leader(left) && stage.view(left).leader.is_none());
            sleep_ms(100).await;
        }
        stage.heal(stopped);
        stage.until_all_ready(5_000).await;
    });
}

#[test]
fn a_follower_of_a_leader_that_lost_its_quorum_is_not_ready() {
    play(Plan::plain(5), async |stage| {
        let (leader, [left, gone @ ..]) = stage.leader_and_followers::<4>();
        let stopped = stage.freeze(&gone, Freeze::Stopped);
        stage.until("neither has a leader", 5_000, || stage.has_no_leader(left) && stage.has_no_leader(leader)).await;
        stage.heal(stopped);
        stage.until_all_ready(5_000).await;
    });
}

#[test]
fn a_follower_that_hears_the_leader_and_cannot_call_it_is_not_ready() {
    play(Plan::plain(3), async |stage| {
        let (leader, [follower, _]) = stage.leader_and_followers();
        let blocked = stage.block_calls(&[follower], &[leader]);
        stage.until("it has no leader", 10_000, || stage.has_no_leader(follower)).await;
        stage.heal(blocked);
        stage.until_all_ready(10_000).await;
    });
}
