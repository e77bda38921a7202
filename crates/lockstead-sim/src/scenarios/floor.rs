//! Data below the floor, and a cluster that works at the floor until its upgrade is finished.

use std::time::Duration;

use futures::future::join;
use lockstead_core::{Acquire, Caller, Get, Level, Op, StepChange};
use lockstead_raft::sim::{Probe, StallPoint, inside};
use lockstead_raft::{JoinAs, NotReady, SubmitError};

use super::*;
use crate::old_data::stall_raise;
use crate::workload::{Wish, lock, owner_of, plain_acquire, release_by_token};
use crate::world::Start;

/// Plays a scenario on three voters at level 1. Their leader, m1, does not raise it.
fn play_at_level_one(scenario: impl AsyncFnOnce(Stage) + 'static) {
    play_on_empty_machines("", Plan::plain(3), async |stage| {
        stall_raise(&stage.world, 1);
        operator::install(&stage.world, 1, Start::FoundAtLevelOne);
        for id in [2, 3] {
            operator::install(&stage.world, id, Start::Join(JoinAs::Voter));
        }
        stage.until("all vote", 10_000, || (1..=3).all(|id| stage.is_voter(id))).await;
        scenario(stage).await;
    });
}

/// Plays a scenario on three voters whose leader has raised the level to the floor.
fn play_at_the_floor(scenario: impl AsyncFnOnce(Stage) + 'static) {
    play_at_level_one(async |stage| {
        stage.heal(stage.kill(&[1]));
        until_raised(&stage, &[1, 2, 3]).await;
        stage.until_all_ready(10_000).await;
        scenario(stage).await;
    });
}

/// An acquire with an owner and a sequence number, which needs level 6.
fn numbered_wish(stage: &Stage, name: &str) -> Wish {
    let acquire = Acquire { sequence: Some(7), ..plain_acquire(lock(name), LONG_TTL_MS) };
    let mut wish = stage.client.register(acquire, (Caller::Trusted, None), Vec::new());
    wish.acquire.owner = Some(owner_of(wish.serial));
    wish
}

/// The level of a node's table, and the mark of its directory.
fn levels(stage: &Stage, at: usize) -> Option<(Level, Level)> {
    stage.look(at, |replica| (inside(replica, |state| state.table.level()), Probe(replica).marked()))
}

async fn until_raised(stage: &Stage, machines: &[usize]) {
    until_at(stage, Level::FLOOR, machines).await;
}

async fn until_at(stage: &Stage, level: Level, machines: &[usize]) {
    let is_raised = |at: &usize| levels(stage, *at) == Some((level, level));
    stage.until("the level is raised", 10_000, || machines.iter().all(is_raised)).await;
}

#[test]
fn below_the_floor_a_follower_passes_nothing_on_and_says_why() {
    play_at_level_one(async |stage| {
        let says_why = || stage.look(2, Replica::readiness) == Some(Err(NotReady::BelowFloor));
        stage.until("m2 says why it is not ready", 5_000, says_why).await;
        let (op, time_left) = (Op::Acquire(plain_acquire(lock("a"), 1_000)), Duration::from_secs(1));
        let refused = stage.call(2, |replica| async move { replica.submit(Caller::Trusted, op, time_left).await });
        assert_eq!(refused.await.unwrap_err(), SubmitError::BelowFloor);
        assert_eq!(levels(&stage, 2), Some((Level::ONE, Level::ONE)));
    });
}

#[test]
fn a_request_waits_for_a_raise_that_is_under_way() {
    for asked in [2, 3] {
        play_at_level_one(async move |stage| {
            stage.stall_once(2, StallPoint::Raise, 500);
            stage.stall_once(3, StallPoint::Raise, 500);
            let _death = stage.kill(&[1]);
            stage.until("another leads", 10_000, || stage.world.leader().is_some()).await;
            // It sends one request, and panics unless that is granted.
            stage.take(asked, "a", LONG_TTL_MS).await;
        });
    }
}

#[test]
fn a_quorum_is_enough_for_the_raise_and_the_last_node_follows_when_it_returns() {
    play_at_level_one(async |stage| {
        let death = stage.kill(&[1]);
        until_raised(&stage, &[2, 3]).await;
        let held = stage.take_through(&[2, 3], "a", LONG_TTL_MS, 5_000).await;
        stage.heal(death);
        until_raised(&stage, &[1]).await;
        stage.renew_through(&[1], &held, 5_000).await;
    });
}

#[test]
fn the_next_leader_raises_the_level_however_many_nodes_were_marked() {
    for marked in 1..=3 {
        play_at_level_one(async move |stage| {
            for at in 1..=marked {
                stage.call(at, |replica| async move { Probe(&replica).mark(Level::FLOOR).await }).await;
            }
            stage.heal(stage.kill(&[1, 2, 3]));
            until_raised(&stage, &[1, 2, 3]).await;
            stage.check_all_serve().await;
        });
    }
}

#[test]
fn finishing_names_a_member_that_is_down_and_marks_nobody_until_it_is_back() {
    play_at_level_one(async |stage| {
        let finish = || stage.call(2, |replica| async move { replica.finish_upgrade().await });
        let death = stage.kill(&[3]);
        let refused = finish().await.unwrap_err().to_string();
        assert!(refused.contains("node 3 does not answer"), "{refused}");
        assert_eq!([1, 2].map(|at| levels(&stage, at)), [Some((Level::ONE, Level::ONE)); 2]);

        stage.heal(death);
        while finish().await.is_err() {
            sleep_ms(200).await;
        }
        until_raised(&stage, &[1, 2, 3]).await;

        // From below the floor, it takes a second call to reach the newest level.
        finish().await.unwrap();
        until_at(&stage, Level::NEWEST, &[1, 2, 3]).await;
    });
}

#[test]
fn at_the_floor_every_node_refuses_what_needs_level_6_until_the_upgrade_is_finished() {
    play_at_the_floor(async |stage| {
        let (held, numbered) = (stage.take_as_owner("a", LONG_TTL_MS).await, numbered_wish(&stage, "b"));
        let (id, before) = (stage.client.new_step_id(), stage.committed_hold("a"));
        let begin = StepChange::Begin(id, None);
        let release = StepChange::Release(held.grant.fence, 0);
        for at in 1..=3 {
            for change in [StepChange::Find, begin, StepChange::Renew(id, None), release] {
                assert_eq!(stage.step(at, &held, change).await, Outcome::NeedsUpgrade);
            }
            assert_eq!(stage.ask(Call::to(at, TIME_LEFT_MS), &numbered).await, Ok(Outcome::NeedsUpgrade));
        }
        assert_eq!((stage.committed_hold("a"), stage.committed_hold("b")), (before, None));

        // The follower has not applied the raise when it is asked, so it has to catch up first.
        let (leader, [follower, _]) = stage.leader_and_followers();
        let finish = operator::try_to_finish_upgrade(&stage.world, leader);
        let lag = async {
            while levels(&stage, follower) != Some((Level::FLOOR, Level::NEWEST)) {
                sleep_ms(1).await;
            }
            stage.damage(|damage, world| damage.change(world, vec![(leader, follower)], |link| &mut link.delay_ms, 100))
        };
        assert!(join(finish, lag).await.0);
        assert_eq!(levels(&stage, follower), Some((Level::FLOOR, Level::NEWEST)));
        assert!(matches!(stage.step(follower, &held, begin).await, Outcome::Renewed(_)));
        assert!(is_granted(&stage.ask(Call::to(follower, TIME_LEFT_MS), &numbered).await));
    });
}

#[test]
fn at_the_floor_a_new_use_and_a_use_number_need_an_upgrade_and_change_nothing() {
    play_at_the_floor(async |stage| {
        let Held { wish, grant } = &stage.take_as_owner("a", LONG_TTL_MS).await;
        let (free, before) = (stage.wish("b", LONG_TTL_MS, 0), stage.committed_hold("a"));
        let new_use = |wish: &Wish| (Some(wish.serial), Op::Acquire(Acquire { new_use: true, ..wish.acquire.clone() }));
        let requests = vec![new_use(wish), new_use(&free), (Some(wish.serial), release_by_token(wish, grant, None, 1))];
        for at in 1..=3 {
            let call = Call::to(at, TIME_LEFT_MS);
            let in_batch = Call { held_back_ms: Some(1), ..call };
            let mut replies = stage.client.send_together(in_batch, &Caller::Trusted, requests.clone()).await;
            for (serial, op) in requests.clone() {
                replies.push(stage.client.send(call, serial, &Caller::Trusted, op).await);
            }
            for reply in replies {
                assert_eq!(reply.unwrap().outcome, Outcome::NeedsUpgrade);
            }
        }
        assert_eq!((stage.committed_hold("a"), stage.committed_hold("b")), (before, None));
        assert_eq!(stage.client.release(Call::to(1, TIME_LEFT_MS), wish, grant, None).await, Ok(Outcome::Released));
    });
}

#[test]
fn at_the_floor_a_follower_refuses_only_the_requests_of_a_batch_that_need_level_6() {
    play_at_the_floor(async |stage| {
        let held = stage.take_as_owner("a", LONG_TTL_MS).await;
        let (numbered, plain) = (numbered_wish(&stage, "b"), stage.wish("c", LONG_TTL_MS, 0));
        let begin = stage.client.step_op(&held.wish, StepChange::Begin(stage.client.new_step_id(), None));
        let requests = vec![
            (Some(held.wish.serial), begin),
            (Some(plain.serial), Op::Acquire(plain.acquire)),
            (Some(numbered.serial), Op::Acquire(numbered.acquire)),
            (None, Op::Get(Get { lock: lock("a") })),
        ];
        let call = Call { held_back_ms: Some(1), ..Call::to(stage.followers()[0], TIME_LEFT_MS) };
        let replies = stage.client.send_together(call, &Caller::Trusted, requests).await;
        let outcomes: Vec<_> = replies.into_iter().map(|reply| reply.unwrap().outcome).collect();
        assert!(
            matches!(
                outcomes[..],
                [Outcome::NeedsUpgrade, Outcome::Granted(_), Outcome::NeedsUpgrade, Outcome::Got(_)]
            ),
            "{outcomes:?}"
        );
        assert!(stage.committed_hold("a").is_some_and(|hold| hold.steps.is_none()) && !stage.is_held("b"));
    });
}
