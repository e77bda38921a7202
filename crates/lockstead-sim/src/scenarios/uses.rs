//! Holds that are acquired again while a proxy still has a release of them.

use lockstead_core::{Caller, Get, Op, StepChange};

use super::*;
use crate::workload::{lock, owner_of, release_by_token};

/// The first uses of two holds. Later acquires find one by its owner, and the other by its request id.
async fn take_two(stage: &Stage) -> [Held; 2] {
    let mut wishes = ["by owner", "by request id"].map(|name| stage.wish(name, LONG_TTL_MS, 0));
    wishes[0].acquire.owner = Some(owner_of(wishes[0].serial));
    wishes[0].acquire.request_id = None;
    let mut holds = Vec::new();
    for mut wish in wishes {
        wish.acquire.new_use = true;
        wish.has_chosen_id = wish.acquire.request_id.is_some();
        let outcome = stage.ask(Call::to(stage.leader(), TIME_LEFT_MS), &wish).await.unwrap();
        holds.push(Held { grant: outcome.grant().expect("the lock is free").clone(), wish });
    }
    holds.try_into().ok().expect("two holds")
}

/// Gives up a release call whose tries have not arrived, and acquires the hold again.
async fn begin_next_use(stage: &Stage, at: usize, Held { wish, grant }: &Held) {
    stage.world.judge.lock().release_call_begins(wish.serial, grant.fence);
    stage.world.judge.lock().release_call_ends(grant.fence);
    sleep_ms(1).await;
    let outcome = stage.ask(Call::to(at, TIME_LEFT_MS), wish).await.unwrap();
    assert_eq!(outcome.grant().map(|again| again.fence), Some(grant.fence));
}

fn by_token(Held { wish, grant }: &Held, use_number: u64) -> Op {
    release_by_token(wish, grant, None, use_number)
}

async fn deliver(stage: &Stage, at: usize, Held { wish, grant }: &Held, release: Op) -> Outcome {
    stage.client.send_release(Call::to(at, TIME_LEFT_MS), wish, grant.fence, release).await.expect("it is decided")
}

/// Two holds are in their third use. After `upset`, the node that it returns must refuse the releases of the first two.
async fn late_releases_after(stage: Stage, upset: impl AsyncFnOnce(&Stage) -> usize) {
    let holds = take_two(&stage).await;
    for held in &holds {
        begin_next_use(&stage, stage.leader(), held).await;
        begin_next_use(&stage, stage.followers()[0], held).await;
        stage.renew(stage.leader(), held).await;
    }

    let at = upset(&stage).await;
    let [owned, chosen] = &holds;
    let by_fence = |number| stage.client.step_op(&owned.wish, StepChange::Release(owned.grant.fence, number));
    for late in [0, 1] {
        for (held, release) in
            [(chosen, by_token(chosen, late)), (owned, by_token(owned, late)), (owned, by_fence(late))]
        {
            assert_eq!(deliver(&stage, at, held, release).await, Outcome::OtherUse(2));
        }
    }
    for (held, release) in [(chosen, by_token(chosen, 3)), (owned, by_fence(3))] {
        begin_next_use(&stage, at, held).await;
        stage.world.judge.lock().release_call_begins(held.wish.serial, held.grant.fence);
        deliver(&stage, at, held, release).await;
    }
    assert!(!stage.is_held("by owner") && !stage.is_held("by request id"));
}

fn check_numbers_survive(upset: impl AsyncFnOnce(&Stage) -> usize + 'static) {
    play(Plan::plain(3), async |stage| late_releases_after(stage, upset).await);
}

#[test]
fn a_follower_forwards_new_uses_and_use_numbers() {
    check_numbers_survive(async |stage| stage.followers()[0]);
}

#[test]
fn use_numbers_survive_a_failover() {
    check_numbers_survive(upsets::fail_over);
}

#[test]
fn use_numbers_survive_a_power_cut_of_all_nodes() {
    check_numbers_survive(upsets::cut_all_power);
}

#[test]
fn use_numbers_reach_a_new_node_that_gets_a_snapshot_and_then_leads() {
    check_numbers_survive(upsets::lead_with_new_node);
}

#[test]
fn each_request_of_a_forwarded_batch_keeps_its_new_use_or_its_use_number() {
    play(Plan::plain(3), async |stage| {
        let [owned, chosen] = &take_two(&stage).await;
        let call = Call { held_back_ms: Some(1), ..Call::to(stage.followers()[0], TIME_LEFT_MS) };
        let send = async |of_owned: Op, of_chosen: Op| {
            let read = (None, Op::Get(Get { lock: lock("other") }));
            let requests = vec![(Some(owned.wish.serial), of_owned), read, (Some(chosen.wish.serial), of_chosen)];
            let replies = stage.client.send_together(call, &Caller::Trusted, requests).await;
            [0, 2].map(|position| replies[position].as_ref().unwrap().outcome.clone())
        };
        begin_next_use(&stage, stage.leader(), owned).await;
        send(Op::Acquire(owned.wish.acquire.clone()), Op::Acquire(chosen.wish.acquire.clone())).await;
        assert_eq!(send(by_token(owned, 1), by_token(chosen, 2)).await, [Outcome::OtherUse(2), Outcome::OtherUse(1)]);

        for Held { wish, grant } in [owned, chosen] {
            stage.world.judge.lock().release_call_begins(wish.serial, grant.fence);
        }
        assert_eq!(send(by_token(owned, 2), by_token(chosen, 1)).await, [Outcome::Released, Outcome::Released]);
    });
}

#[test]
fn the_judge_finds_a_release_that_ends_a_later_use() {
    let scenario = boxed(async |stage| late_releases_after(stage, async |stage| stage.leader()).await);
    let violation = report_of("release-ignores-use", Plan::plain(3), after_founding(scenario)).violation.unwrap();
    assert!(violation.rule == Rule::Uses && violation.text.contains("by a call that was over"), "{violation:?}");
}
