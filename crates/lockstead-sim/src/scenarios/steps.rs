//! Steps, and holds that are released under them.

use futures::future::join;
use lockstead_core::steps::STEPS_MAX;
use lockstead_core::{Caller, Limited, StepChange, StepId, StepReport};

use super::*;
use crate::workload::ttl;

fn report(held: &Held, steps: u64) -> StepReport {
    StepReport { fence: held.grant.fence, is_released: false, steps }
}

fn released(held: &Held, steps: u64) -> Outcome {
    Outcome::Steps(StepReport { is_released: true, ..report(held, steps) })
}

async fn begin(stage: &Stage, held: &Held, ttl_ms: u64) -> StepId {
    let id = stage.client.new_step_id();
    let outcome = stage.step(stage.leader(), held, StepChange::Begin(id, Some(ttl(ttl_ms)))).await;
    assert!(matches!(outcome, Outcome::Renewed(_)), "{outcome:?}");
    id
}

async fn release_by_fence(stage: &Stage, at: usize, held: &Held) -> Outcome {
    stage.world.judge.lock().give_up(held.wish.serial);
    stage.step(at, held, StepChange::Release(held.grant.fence, 0)).await
}

/// Two holds have two steps each, and one of them is released. After `upset`, the node that it returns must know all that.
fn check_steps_survive(upset: impl AsyncFnOnce(&Stage) -> usize + 'static) {
    play(Plan::plain(3), async |stage| {
        let (open, over) =
            (stage.take_as_owner("open", LONG_TTL_MS).await, stage.take_as_owner("over", LONG_TTL_MS).await);
        let mut pipelines = Vec::new();
        for (name, held) in [("open", &open), ("over", &over)] {
            pipelines.push((
                name,
                held,
                begin(&stage, held, LONG_TTL_MS).await,
                begin(&stage, held, LONG_TTL_MS).await,
            ));
        }
        stage.release(stage.followers()[0], &over).await;

        let at = upset(&stage).await;
        assert_eq!(stage.step(at, &open, StepChange::Find).await, Outcome::Steps(report(&open, 2)));
        assert_eq!(stage.step(at, &over, StepChange::Find).await, released(&over, 2));
        assert_eq!(release_by_fence(&stage, at, &open).await, released(&open, 2));
        for (name, held, first, last) in pipelines {
            let late = StepChange::Begin(stage.client.new_step_id(), None);
            assert_eq!(stage.step(at, held, late).await, Outcome::NotHolder);
            assert_eq!(stage.try_renew(Call::to(at, TIME_LEFT_MS), held).await, Ok(Outcome::NotHolder));
            let end_steps = async {
                stage.until_waiting(name, 1).await;
                assert_eq!(stage.step(at, held, StepChange::End(first)).await, released(held, 1));
                assert!(matches!(stage.step(at, held, StepChange::Renew(last, None)).await, Outcome::Renewed(_)));
                assert_eq!(stage.holder(at, name).await.fence, held.grant.fence);
                assert_eq!(stage.step(at, held, StepChange::End(last)).await, released(held, 0));
            };
            join(stage.take(at, name, 1_000), end_steps).await;
        }
    });
}

#[test]
fn steps_and_a_released_hold_survive_a_failover() {
    check_steps_survive(upsets::fail_over);
}

#[test]
fn steps_and_a_released_hold_survive_a_power_cut_of_all_nodes() {
    check_steps_survive(upsets::cut_all_power);
}

#[test]
fn steps_and_a_released_hold_survive_a_restart_from_a_snapshot_with_a_purged_log() {
    check_steps_survive(upsets::restart_from_snapshots);
}

#[test]
fn steps_and_a_released_hold_reach_a_new_node_that_gets_a_snapshot_and_then_leads() {
    check_steps_survive(upsets::lead_with_new_node);
}

#[test]
fn a_silent_step_keeps_a_released_hold_for_its_own_ttl_also_across_a_failover() {
    play(Plan::plain(3), async |stage| {
        let (held, term, began) = (stage.take_as_owner("a", LONG_TTL_MS).await, stage.term(), now());
        begin(&stage, &held, 3_000).await;
        assert_eq!(release_by_fence(&stage, stage.leader(), &held).await, released(&held, 1));
        let _death = stage.kill(&[stage.leader()]);
        stage.take(stage.next_leader(term, 10_000).await, "a", 1_000).await;
        assert!((3_000..6_000).contains(&(now() - began)), "granted after {} ms", now() - began);
    });
}

#[test]
fn a_hold_refuses_a_step_over_its_limit_until_another_has_ended() {
    play(Plan::plain(3), async |stage| {
        let (held, at) = (stage.take_as_owner("a", LONG_TTL_MS).await, stage.followers()[0]);
        let first = begin(&stage, &held, LONG_TTL_MS).await;
        for _ in 1..STEPS_MAX {
            begin(&stage, &held, LONG_TTL_MS).await;
        }
        let further = StepChange::Begin(stage.client.new_step_id(), None);
        let refusal = stage.step(at, &held, further).await;
        assert!(matches!(refusal, Outcome::LimitExceeded { what: Limited::Steps, .. }), "{refusal:?}");
        stage.step(at, &held, StepChange::End(first)).await;
        assert!(matches!(stage.step(at, &held, further).await, Outcome::Renewed(_)));
    });
}

/// In a seed, a client that counts on its step finds this bug first. Here the step's client never reads its reply.
#[test]
fn the_log_alone_shows_a_release_that_ignores_steps() {
    let broken_rule = |bug| {
        rule_broken_by(bug, Plan::plain(3), async |stage| {
            let held = stage.take_as_owner("a", LONG_TTL_MS).await;
            let begin = stage.client.step_op(&held.wish, StepChange::Begin(stage.client.new_step_id(), None));
            stage.client.ask(Some(held.wish.serial), &Caller::Trusted, begin).await;
            release_by_fence(&stage, stage.leader(), &held).await;
        })
    };
    assert_eq!(broken_rule(""), None);
    assert_eq!(broken_rule("release-ignores-steps"), Some(Rule::Steps));
}
