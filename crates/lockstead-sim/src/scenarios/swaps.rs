//! Swaps of Redis clients whose responses from the leader are lost.

use futures::future::join;
use lockstead_core::Share;
use lockstead_core::swap::{Change, Standing, Step, Swap};

use super::*;
use crate::judge::{Request, label_of};
use crate::workload::{lock, request_id, ttl};

/// Sends a swap that takes or ends the lock `a`.
async fn swap(stage: &Stage, at: usize, expected: Standing, ttl_ms: Option<u64>) -> Result<Outcome, Undecided> {
    let request = Request { locks: vec![lock("a")], share: Share::EXCLUSIVE, ..Request::default() };
    let serial = stage.world.judge.lock().register(request);
    let change = Some(ttl_ms.map_or(Change::End, |ttl_ms| Change::Take(ttl(ttl_ms), label_of(serial))));
    let swap = Swap { request_id: request_id(serial, 0), steps: vec![Step { lock: lock("a"), expected, change }] };
    stage.client.swap_at(at, serial, swap).await
}

fn standing(stage: &Stage) -> Standing {
    let hold = stage.world.judge.lock().table().holds(&lock("a"))[0].clone();
    Standing::Open { fence: hold.fence, request_id: hold.request_id.unwrap() }
}

/// Sends a swap through a follower. Its response is held back until something else has happened, and then it is lost.
async fn lose_response(
    stage: &Stage,
    (expected, ttl_ms): (Standing, Option<u64>),
    meanwhile: impl Future<Output = ()>,
) -> Result<Outcome, Undecided> {
    let (leader, [follower, _]) = stage.leader_and_followers();
    // The follower needs an open connection.
    stage.get(Call::to(follower, TIME_LEFT_MS), "a").await.unwrap();
    let blocked = stage.block_responses(follower, &[leader]);
    let lose = async {
        meanwhile.await;
        stage.world.net.reset_all(follower);
        stage.heal(blocked);
    };
    join(swap(stage, follower, expected, ttl_ms), lose).await.0
}

#[test]
fn a_take_whose_response_is_lost_counts_as_applied_although_the_lock_has_passed_on() {
    play(Plan::plain(3), async |stage| {
        let pass_on = async {
            stage.until("it is applied", 100, || stage.is_held("a")).await;
            assert_eq!(swap(&stage, stage.leader(), standing(&stage), None).await, Ok(Outcome::Swapped));
            stage.take(stage.leader(), "a", LONG_TTL_MS).await;
        };
        assert_eq!(lose_response(&stage, (Standing::Free, Some(LONG_TTL_MS)), pass_on).await, Ok(Outcome::Swapped));
    });
}

#[test]
fn an_end_whose_response_is_lost_counts_as_applied() {
    play(Plan::plain(3), async |stage| {
        assert_eq!(swap(&stage, 1, Standing::Free, Some(LONG_TTL_MS)).await, Ok(Outcome::Swapped));
        let applied = stage.until("it is applied", 100, || !stage.is_held("a"));
        assert_eq!(lose_response(&stage, (standing(&stage), None), applied).await, Ok(Outcome::Swapped));
    });
}

#[test]
fn a_refused_take_whose_response_is_lost_stays_refused() {
    play(Plan::plain(3), async |stage| {
        stage.take(1, "a", LONG_TTL_MS).await;
        let outcome = lose_response(&stage, (Standing::Free, Some(LONG_TTL_MS)), sleep_ms(50)).await;
        assert!(matches!(outcome, Ok(Outcome::Seen(_))), "{outcome:?}");
    });
}

#[test]
fn a_take_whose_ttl_has_run_out_before_it_is_settled_is_unknown() {
    play(Plan::plain(3), async |stage| {
        let expire = async {
            stage.until("it is applied", 100, || stage.is_held("a")).await;
            stage.until("it expires", 200, || !stage.is_held("a")).await;
        };
        assert_eq!(lose_response(&stage, (Standing::Free, Some(100)), expire).await, Err(Undecided::Unknown));
    });
}

#[test]
fn a_take_whose_node_never_hears_of_it_again_is_unknown() {
    play(Plan::plain(3), async |stage| {
        let cut_off = async {
            stage.until("it is applied", 100, || stage.is_held("a")).await;
            let _cut = stage.isolate(&stage.followers()[..1]);
        };
        assert_eq!(lose_response(&stage, (Standing::Free, Some(LONG_TTL_MS)), cut_off).await, Err(Undecided::Unknown));
    });
}
