//! Wrong wall clocks, and what each node shows of the others.

use std::time::Duration;

use lockstead_api::MemberVitals;
use lockstead_core::{Caller, Get, KeyAction, KeyChange, KeyHash, KeyName, Op, Scope};

use super::*;
use crate::workload::lock;
use crate::world::EPOCH_MS;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: i64 = 86_400_000;

fn shown(stage: &Stage, at: usize, member: usize) -> MemberVitals {
    let all = stage.look(at, |replica| replica.vitals(&replica.view())).expect("the node runs");
    all.into_iter().find(|vitals| vitals.id == member as u64).expect("a member")
}

fn is_a_day_ahead(vitals: MemberVitals) -> bool {
    vitals.clock_skew_ms.is_some_and(|skew_ms| skew_ms.abs_diff(DAY_MS) < 1_000)
}

/// Sends a request past the judge, who knows nothing of the expiry of API keys.
async fn submit(stage: &Stage, at: usize, by: Caller, op: Op) -> Outcome {
    let time_left = Duration::from_millis(TIME_LEFT_MS);
    stage.call(at, |replica| async move { replica.submit(by, op, time_left).await }).await.unwrap().outcome
}

#[test]
fn one_wrong_clock_is_shown_and_neither_revives_a_key_nor_ends_one() {
    play(Plan::plain(3), async |stage| {
        let (leader, [follower, _]) = stage.leader_and_followers();
        let (expired, valid) = (KeyHash([1; 32]), KeyHash([2; 32]));
        for (name, hash, length_ms) in [("expired", expired, 1), ("valid", valid, HOUR_MS)] {
            let scopes = vec![Scope::parse("read:*").unwrap()];
            let action = KeyAction::New { hash, scopes, expires_in_ms: Some(length_ms), locks_max: None };
            submit(&stage, leader, Caller::Admin, Op::Key(KeyChange::new(KeyName::parse(name).unwrap(), action))).await;
        }
        sleep_ms(3_000).await;
        let read = async |key| submit(&stage, leader, Caller::Key(key), Op::Get(Get { lock: lock("a") })).await;
        let is_right = |time_ms: u64| time_ms.abs_diff(EPOCH_MS + now()) < 1_000;
        for error_ms in [-DAY_MS, DAY_MS] {
            stage.set_wall_clock_error(leader, error_ms);
            assert!(matches!((read(expired).await, read(valid).await), (Outcome::Denied(_), Outcome::NotHeld)));
            assert!(is_right(stage.look(leader, Replica::back_up).unwrap().unwrap().taken_at.0));
        }
        let blames_leader = |at| {
            let vitals = shown(&stage, at, leader);
            vitals.round_trip_us.and(vitals.sync_us).is_some() && is_a_day_ahead(vitals)
        };
        stage.until("every node shows the wrong clock", 10_000, || (1..=3).all(blames_leader)).await;

        // It starts again while a voter is down, so it can read only two clocks.
        let _killed = stage.kill(&[follower]);
        stage.heal(stage.kill(&[leader]));
        let knows_time = || stage.look(leader, Replica::cluster_time).is_some_and(|time| is_right(time.0));
        stage.until("it learns the time", 10_000, knows_time).await;
    });
}

#[test]
fn the_wrong_clock_of_a_voter_that_is_down_is_still_shown() {
    play(Plan::plain(3), async |stage| {
        let (leader, [wrong, _]) = stage.leader_and_followers();
        stage.set_wall_clock_error(wrong, DAY_MS);
        stage.until("the wrong clock is shown", 10_000, || is_a_day_ahead(shown(&stage, leader, wrong))).await;
        let _killed = stage.kill(&[wrong]);
        stage.until("the voter is lost", 10_000, || shown(&stage, leader, wrong).round_trip_us.is_none()).await;
        assert!(is_a_day_ahead(shown(&stage, leader, wrong)));
    });
}

#[test]
fn a_follower_gives_the_leaders_verdict_whomever_it_reaches_itself() {
    play(Plan::plain(3), async |stage| {
        let (leader, [follower, missed]) = stage.leader_and_followers();
        let _blocked = stage.block_calls(&[leader], &[missed]);
        let is_counted = || {
            stage.view(follower).failures_tolerated == 0
                && shown(&stage, follower, missed).answers_leader == Some(false)
        };
        stage.until("the follower counts the member that only the leader misses", 10_000, is_counted).await;
        assert_eq!(stage.leader(), leader);
    });
}
